/** A connection's read-your-writes state. */
import { SessionToken, type Watermark } from '../../protocol/sessionToken.js';
import type { FrameQueue } from './frameQueue.js';

export class TokenState {
  /** The request id under which token updates are pushed to the client. */
  id: number;
  /** Every response must be at least as new as these watermarks. */
  readonly token: SessionToken;
  /** Watermarks of other nodes that executed forwarded writes, not yet sent to the client. */
  readonly unsent = new SessionToken();
  /** The watermarks that this node had not reached as of the last frame. */
  unmet: readonly Watermark[] = [];
  /** Frames held while the watermarks are checked. */
  waiting: FrameQueue | undefined;
  /** See `FLAG_BEST_EFFORT`. */
  isBestEffort = false;

  constructor(id: number, token: SessionToken) {
    this.id = id;
    this.token = token;
  }

  /** Merges the token of a further SESSION request. */
  renew(id: number, token: SessionToken): void {
    this.id = id;
    for (const watermark of token.watermarks) this.token.record(watermark);
  }
}
