/**
 * The keyring for peer links. The initiator uses the first (primary) key and the responder accepts
 * any, so keys rotate without downtime as they do for gossip. Cluster keys are never used directly:
 * each purpose has its own key, derived with HKDF from the cluster key and the cluster's name.
 */
import { hkdfSync } from 'node:crypto';
import { KEY_BYTES, KEYS_MAX } from '../../config/keys.js';

const KEY_ID_BYTES = 8;

/** The keys that are derived from one cluster key. */
export interface LinkKey {
  /** The PSK identity, which is sent in plain text and does not reveal the key. */
  readonly identity: string;
  /** The pre-shared key of the TLS handshake. */
  readonly psk: Buffer;
  /** The HMAC key of `keyProofs.ts`. */
  readonly proofKey: Buffer;
}

function deriveLinkKey(key: Uint8Array, cluster: string): LinkKey {
  const derive = (purpose: string, bytes: number): Buffer =>
    Buffer.from(hkdfSync('sha256', key, '', `orlop peer ${purpose} 1 ${cluster}`, bytes));
  return {
    identity: derive('key id', KEY_ID_BYTES).toString('hex'),
    psk: derive('psk', KEY_BYTES),
    proofKey: derive('proof', KEY_BYTES),
  };
}

/** The current cluster keys, with change notification. */
export class LinkKeyring {
  readonly cluster: string;
  #clusterKeys: readonly Uint8Array[] = [];
  #derived: readonly LinkKey[] = [];
  readonly #listeners = new Set<() => void>();

  /** Throws `RangeError` if there are no keys or too many. */
  constructor(keys: readonly Uint8Array[], cluster: string) {
    this.cluster = cluster;
    this.replace(keys);
  }

  /** Replaces all keys. Throws `RangeError` if there are none or too many. */
  replace(keys: readonly Uint8Array[]): void {
    if (keys.length === 0 || keys.length > KEYS_MAX) throw new RangeError(`${keys.length} keys`);
    // Copy: small Buffers share a pool, which would be cloned to worker threads with them.
    this.#clusterKeys = keys.map((key) => Uint8Array.from(key));
    this.#derived = keys.map((key) => deriveLinkKey(key, this.cluster));
    for (const listener of [...this.#listeners]) listener();
  }

  /** Subscribes to key changes. Returns a function that unsubscribes. */
  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** The cluster keys, in order. */
  get all(): readonly Uint8Array[] {
    return this.#clusterKeys;
  }

  /** The keys derived from each of them. */
  get derived(): readonly LinkKey[] {
    return this.#derived;
  }

  /** The key used to initiate connections. */
  get primary(): LinkKey {
    return this.#derived[0] as LinkKey;
  }
}
