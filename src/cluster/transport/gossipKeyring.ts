/**
 * The keyring for gossip encryption. Datagrams are encrypted with the first (primary) key and
 * decrypted with any. A key is rotated without downtime in three steps, each applied to all nodes:
 * append the new key, make it primary, remove the old key.
 *
 * Cluster keys are never used directly. Each sender derives its own key for every boot,
 *
 *   HKDF-SHA-256(key, salt: boot id, info: "orlop gossip 1 " + name of the cluster)
 *
 * so no two nodes, and no two boots of one node, use the same nonce under the same key.
 */
import { createHash, createSecretKey, hkdfSync, type KeyObject } from 'node:crypto';
import { setLatest } from '../../base/setLatest.js';
import { KEY_BYTES, KEYS_MAX } from '../../config/keys.js';

/** Maximum cached sender keys per cluster key; the oldest is evicted first. */
const DERIVED_MAX = 4_096;

/** Identifies a key in a datagram without revealing it. */
export function keyTag(key: Uint8Array): number {
  return createHash('sha256').update('orlop key tag').update(key).digest().readUInt16LE(0);
}

interface Entry {
  readonly key: Uint8Array;
  readonly tag: number;
  /** Derived sender keys, by boot id. */
  readonly derived: Map<string, KeyObject>;
}

/** The current cluster keys, and the sender keys derived from them. */
export class GossipKeyring {
  readonly #info: string;
  #entries: readonly Entry[] = [];

  /** Throws `RangeError` if there are no keys or too many. */
  constructor(keys: readonly Uint8Array[], cluster: string) {
    this.#info = `orlop gossip 1 ${cluster}`;
    this.replace(keys);
  }

  /** Replaces all keys. The first is the primary. */
  replace(keys: readonly Uint8Array[]): void {
    if (keys.length === 0 || keys.length > KEYS_MAX) throw new RangeError(`${keys.length} keys`);
    this.#entries = keys.map((key) => ({ key, tag: keyTag(key), derived: new Map() }));
  }

  /** The tag of the primary key. */
  get primaryTag(): number {
    return this.#entries[0]?.tag ?? 0;
  }

  /** The key that the sender `bootId` encrypts with. */
  encryptionKey(bootId: string): KeyObject {
    return this.keysFor(bootId, this.primaryTag)[0] as KeyObject;
  }

  /** The sender's derived keys for a tag: none if it is unknown, several if tags collide. */
  keysFor(bootId: string, tag: number): KeyObject[] {
    return this.#entries
      .filter((entry) => entry.tag === tag)
      .map((entry) => this.#derive(bootId, entry));
  }

  #derive(bootId: string, { key, derived }: Entry): KeyObject {
    const cached = derived.get(bootId);
    if (cached !== undefined) return cached;
    const salt = Buffer.from(bootId, 'hex');
    const senderKey = createSecretKey(
      Buffer.from(hkdfSync('sha256', key, salt, this.#info, KEY_BYTES)),
    );
    setLatest(derived, bootId, senderKey, DERIVED_MAX);
    return senderKey;
  }
}
