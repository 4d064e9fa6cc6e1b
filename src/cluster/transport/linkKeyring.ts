/**
 * The keyring for peer links. The initiator uses the first (primary) key and the responder accepts
 * any, so keys rotate without downtime as they do for gossip. Cluster keys are never used directly.
 * Each connection derives one key per direction,
 *
 *   HKDF-SHA-256(key, salt: both nonces, info: "orlop peer link 1 asks " + name of the cluster)
 *
 * with "answers" in place of "asks" for responses. Each side contributes a nonce, so neither can be
 * forced to reuse a key.
 */
import { hkdfSync, timingSafeEqual } from 'node:crypto';
import { KEY_BYTES, KEYS_MAX } from '../../config/keys.js';
import { KEY_ID_BYTES } from './handshakeCodec.js';

/** A cluster key and its id. */
export interface LinkKey {
  /** Identifies the key on the wire without revealing it. */
  readonly id: Uint8Array;
  readonly key: Uint8Array;
}

/** The keys of one connection, one per direction. */
export interface TrafficKeys {
  readonly requests: Uint8Array;
  readonly responses: Uint8Array;
}

function derive(key: Uint8Array, salt: Uint8Array, info: string, bytes: number): Uint8Array {
  return new Uint8Array(hkdfSync('sha256', key, salt, info, bytes));
}

/** Derives the public id of a cluster key. */
export function keyIdOf(key: Uint8Array, cluster: string): Uint8Array {
  return derive(key, new Uint8Array(), `orlop peer key id 1 ${cluster}`, KEY_ID_BYTES);
}

/** The current cluster keys, with change notification. */
export class LinkKeyring {
  readonly cluster: string;
  #entries: readonly LinkKey[] = [];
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
    const copies = keys.map((key) => Uint8Array.from(key));
    this.#entries = copies.map((key) => ({ key, id: keyIdOf(key, this.cluster) }));
    for (const listener of [...this.#listeners]) listener();
  }

  /** Subscribes to key changes. Returns a function that unsubscribes. */
  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** The raw keys, in order. */
  get all(): readonly Uint8Array[] {
    return this.#entries.map(({ key }) => key);
  }

  /** The key used to initiate connections. */
  get primary(): LinkKey {
    return this.#entries[0] as LinkKey;
  }

  /** Finds a key by id, in constant time. */
  find(id: Uint8Array): LinkKey | undefined {
    let found: LinkKey | undefined;
    if (id.length !== KEY_ID_BYTES) return undefined;
    for (const entry of this.#entries) if (timingSafeEqual(entry.id, id)) found = entry;
    return found;
  }

  /** Derives a connection's keys from both sides' nonces. */
  deriveTrafficKeys(
    { key }: LinkKey,
    initiatorNonce: Uint8Array,
    responderNonce: Uint8Array,
  ): TrafficKeys {
    const salt = Buffer.concat([initiatorNonce, responderNonce]);
    const keyFor = (name: string): Uint8Array =>
      derive(key, salt, `orlop peer link 1 ${name} ${this.cluster}`, KEY_BYTES);
    return { requests: keyFor('asks'), responses: keyFor('answers') };
  }
}
