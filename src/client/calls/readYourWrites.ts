/**
 * Read-your-writes on the client. Nodes return watermarks for the writes that they acknowledge, and
 * the client merges them into one token shared by all its connections. Before a connection sends
 * its next request, it sends the token if that has changed.
 */

import { FormatError } from '../../base/fields.js';
import { fromBase64Url, toBase64Url } from '../../protocol/base64Url.js';
import { InvalidArgumentError, ProtocolError } from '../../protocol/errors.js';
import type { Request } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { SessionToken } from '../../protocol/sessionToken.js';
import { STATUS } from '../../protocol/status.js';
import { FLAG_BEST_EFFORT, OP_SESSION } from '../../protocol/wire.js';
import type { Settings } from '../options.js';

/** The request id of SESSION on every connection. */
export const SESSION_ID = 0xffff_fffe;

/** A client's read-your-writes session, available as `client.session`. */
export interface ReadYourWritesSession {
  /**
   * An opaque base64url string that covers all writes acknowledged so far, suitable for a cookie or
   * header. Any client given this token, in any process, reads those writes or newer ones.
   */
  readonly token: string;
  /** Also observe the writes that `token` covers. Throws `InvalidArgumentError` if malformed. */
  merge(token: string): void;
}

/** Tracks a client's watermarks, and which revision of them each connection has sent. */
export class SessionTracker implements ReadYourWritesSession {
  /** Called when `merge` has added writes. */
  onMerge: (() => void) | undefined;
  /** Until then no node is told of the session. */
  isActive = false;
  readonly #token = new SessionToken();
  /** Incremented whenever a watermark advances. */
  #revision = 0;
  readonly #flags: number;

  /** `token` continues an earlier session. Throws `InvalidArgumentError` if it is malformed. */
  constructor(token = '', isBestEffort = false) {
    this.#flags = isBestEffort ? FLAG_BEST_EFFORT : 0;
    if (token !== '') this.merge(token);
  }

  /** Covers the writes from now on. */
  activate(): void {
    this.isActive = true;
  }

  get token(): string {
    return toBase64Url(this.#token.encode());
  }

  merge(token: string): void {
    const revision = this.#revision;
    try {
      this.#mergeBytes(fromBase64Url(token));
    } catch (cause) {
      throw new InvalidArgumentError('the session token is malformed', { cause });
    }
    if (this.#revision !== revision) this.onMerge?.();
  }

  #mergeBytes(bytes: Uint8Array): void {
    for (const watermark of SessionToken.decode(bytes).watermarks)
      if (this.#token.record(watermark)) this.#revision++;
  }

  /** Keeps one connection's copy of the token up to date. */
  createSync() {
    let sentRevision = -1;
    let enabled = false;
    return {
      /** The SESSION request to send before the next request; undefined if the node is current. */
      nextRequest: (): Request | undefined => {
        if (!this.isActive || !enabled || sentRevision === this.#revision) return undefined;
        sentRevision = this.#revision;
        const value = this.#token.encode();
        return { id: SESSION_ID, opcode: OP_SESSION, flags: this.#flags, value };
      },
      /** Resets the state for a new connection; `supported` if the node accepts tokens. */
      reset: (supported: boolean): void => {
        enabled = supported;
        sentRevision = -1;
      },
      /** Merges the watermarks in a response. Throws `ProtocolError` if they are malformed. */
      onResponse: (response: ResponseReader): void => {
        if (response.status !== STATUS.OK || !response.hasValue) return;
        const current = sentRevision === this.#revision;
        this.#mergeResponse(response.body());
        // No need to send a node its own watermarks back.
        if (current) sentRevision = this.#revision;
      },
    };
  }

  #mergeResponse(bytes: Uint8Array): void {
    try {
      this.#mergeBytes(bytes);
    } catch (cause) {
      if (!(cause instanceof FormatError)) throw cause;
      throw new ProtocolError(`the node sent malformed watermarks: ${cause.message}`, { cause });
    }
  }
}

/** Undefined for `session: false`. Without the option, a near cache may activate it later. */
export function sessionOf({ session, isSessionImplied }: Settings): SessionTracker | undefined {
  if (session === false && !isSessionImplied) return undefined;
  const tracker = new SessionTracker(typeof session === 'string' ? session : '', isSessionImplied);
  if (session !== false) tracker.activate();
  return tracker;
}
