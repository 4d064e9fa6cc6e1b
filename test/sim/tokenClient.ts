/** A client with a read-your-writes token that sends each request to a different node. */
import type { Random } from '../../src/base/random.js';
import { SessionToken } from '../../src/protocol/sessionToken.js';
import { STATUS } from '../../src/protocol/status.js';
import { FLAG_WITH_META, LEVEL_ONE, OP_GET, OP_SET } from '../../src/protocol/wire.js';
import type { FullNode } from './fullNode.js';

export interface TokenClientObserver {
  readonly onResponse: () => void;
  readonly onWrite: (key: string, version: bigint) => void;
  /** Called when a read misses the client's own write. */
  readonly onStaleRead: () => void;
}

/** Number of keys that the clients share: `s0`, `s1` and so on. */
export const SHARED_KEYS = 8;
const DEADLINE_MS = 2_000;

export class TokenClient {
  #token = new SessionToken().encode();
  /** The key written last. */
  #lastKey = 's0';
  /** The highest version of each key acknowledged to this client. */
  readonly #ownVersions = new Map<string, bigint>();

  /** Writes or reads a key that is never deleted. */
  sendRandomRequest(node: FullNode, random: Random, observer: TokenClientObserver): void {
    const isWrite = random.below(3) === 0;
    // The last write is the one that other nodes most likely lack.
    const readsLastKey = !isWrite && random.below(2) === 0;
    const key = readsLastKey ? this.#lastKey : `s${random.below(SHARED_KEYS)}`;
    const minVersion = this.#ownVersions.get(key) ?? 0n;
    const base = { flags: FLAG_WITH_META, key, level: LEVEL_ONE, deadlineMs: DEADLINE_MS };
    const request = isWrite ? { ...base, opcode: OP_SET, value: 'v' } : { ...base, opcode: OP_GET };
    node.sendWithToken(SessionToken.decode(this.#token), request, (response, token) => {
      if (response.status !== STATUS.OK && response.status !== STATUS.NOT_FOUND) return;
      observer.onResponse();
      const version = response.version() ?? 0n;
      if (isWrite) this.#recordWrite(key, version, token, observer);
      else if (version < minVersion) observer.onStaleRead();
    });
  }

  #recordWrite(
    key: string,
    version: bigint,
    token: SessionToken,
    observer: TokenClientObserver,
  ): void {
    observer.onWrite(key, version);
    if (version > (this.#ownVersions.get(key) ?? 0n)) this.#ownVersions.set(key, version);
    this.#lastKey = key;
    const merged = SessionToken.decode(this.#token);
    for (const watermark of token.watermarks) merged.record(watermark);
    this.#token = merged.encode();
  }
}
