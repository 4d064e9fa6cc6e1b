/**
 * The keys of a cluster. Datagrams are sealed with the first key and opened with any, so a key is
 * changed without a gap in three steps on all nodes: the new one is added behind the old one, then
 * put before it, then the old one is taken out.
 *
 * No key seals a datagram itself: each sender has a key of its own for each of its starts,
 *
 *   HKDF-SHA-256(key, salt: boot id, info: "orlop gossip 1 " + name of the cluster)
 *
 * so that two nodes, or one before and after a restart, never use a nonce twice with one key.
 */
import { createHash, createSecretKey, hkdfSync, type KeyObject } from 'node:crypto';
import { KEY_BYTES, KEYS_MAX } from '../../config/clusterKeys.js';

/** Keys of senders that are kept derived; the least recent are derived anew. */
const DERIVED_MAX = 4_096;

/** What names a key in a datagram without telling it. */
export function keyTag(key: Uint8Array): number {
  return createHash('sha256').update('orlop key tag').update(key).digest().readUInt16LE(0);
}

interface Entry {
  readonly key: Uint8Array;
  readonly tag: number;
  /** The keys of senders, by their boots. */
  readonly derived: Map<string, KeyObject>;
}

/** The keys in use; see the top of this file. */
export class GossipKeys {
  readonly #info: string;
  #entries: readonly Entry[] = [];

  /** Throws a `RangeError` without keys. */
  constructor(keys: readonly Uint8Array[], cluster: string) {
    this.#info = `orlop gossip 1 ${cluster}`;
    this.replace(keys);
  }

  /** Puts other keys in place of those there are; the first seals. */
  replace(keys: readonly Uint8Array[]): void {
    if (keys.length === 0 || keys.length > KEYS_MAX) throw new RangeError(`${keys.length} keys`);
    this.#entries = keys.map((key) => ({ key, tag: keyTag(key), derived: new Map() }));
  }

  /** The tag of the key that seals. */
  get sealingTag(): number {
    return this.#entries[0]?.tag ?? 0;
  }

  /** The key that `boot` seals with. */
  sealingKey(boot: string): KeyObject {
    return this.keysFor(boot, this.sealingTag)[0] as KeyObject;
  }

  /** The keys with a tag, as `boot` uses them: one, seldom more, none for a tag of no key. */
  keysFor(boot: string, tag: number): KeyObject[] {
    return this.#entries.filter((one) => one.tag === tag).map((one) => this.#derive(boot, one));
  }

  #derive(boot: string, { key, derived }: Entry): KeyObject {
    const known = derived.get(boot);
    if (known !== undefined) return known;
    const salt = Buffer.from(boot, 'hex');
    const made = createSecretKey(Buffer.from(hkdfSync('sha256', key, salt, this.#info, KEY_BYTES)));
    const [oldest] = derived.keys();
    if (oldest !== undefined && derived.size >= DERIVED_MAX) derived.delete(oldest);
    derived.set(boot, made);
    return made;
  }
}
