/** The waiters for the locks of one shard, in order of arrival. Part of its replicated state. */
import { createHash } from 'node:crypto';
import { LABEL_END } from '../protocol/lock.js';
import { type Expiring, ExpiryQueue } from './expiryQueue.js';

/** The fields that each request of a waiter sets. */
interface WaitTerms {
  /** The number of its latest request. */
  attempt: number;
  /** The cluster time at which it loses its place. */
  expiryMs: number;
}

/** The key and the owner, which is a result of `publicOwner`, are Latin-1 strings. */
export interface Waiter extends Expiring, WaitTerms {
  readonly key: string;
  readonly owner: string;
  /** See `authors.ts`. */
  readonly author: number;
  expiryMs: number;
}

/** Attempt f64, expiry f64, author f64, key length u16, owner length u8. */
const HEADER_BYTES = 27;

const DIGEST_DIGITS = 16;

/**
 * An owner as it is stored: its label, and a digest in place of its secret. A client that reads
 * the lock cannot renew or release it with that.
 */
export function publicOwner(owner: string): string {
  const digest = createHash('sha256').update(owner, 'latin1').digest('hex');
  return owner.slice(0, owner.lastIndexOf(LABEL_END) + 1) + digest.slice(0, DIGEST_DIGITS);
}

export class LockQueues {
  /** By key and owner. A `Map` keeps the order of insertion. No queue is empty. */
  readonly #queues = new Map<string, Map<string, Waiter>>();
  readonly #expiries = new ExpiryQueue<Waiter>();
  #count = 0;
  #textBytes = 0;

  get count(): number {
    return this.#count;
  }

  *[Symbol.iterator](): Generator<Waiter> {
    for (const queue of this.#queues.values()) yield* queue.values();
  }

  /** The waiter that expires first. */
  get nextToExpire(): Waiter | undefined {
    return this.#expiries.peek();
  }

  find(key: string, owner: string): Waiter | undefined {
    return this.#queues.get(key)?.get(owner);
  }

  firstFor(key: string): Waiter | undefined {
    return this.#queues.get(key)?.values().next().value;
  }

  /** The length of the queue of `key`, and its first `limit` owners. */
  peek(key: string, limit: number): { readonly count: number; readonly owners: string[] } {
    const queue = this.#queues.get(key);
    const owners: string[] = [];
    for (const owner of queue?.keys() ?? []) if (owners.push(owner) === limit) break;
    return { count: queue?.size ?? 0, owners };
  }

  /** Appends an owner to the queue of `key`, or updates it in its place. */
  put(key: string, owner: string, author: number, terms: WaitTerms): Waiter {
    let waiter = this.find(key, owner);
    if (waiter === undefined) {
      waiter = { key, owner, author, ...terms, queueIndex: 0 };
      this.#queues.set(key, (this.#queues.get(key) ?? new Map()).set(owner, waiter));
      this.#count++;
      this.#textBytes += key.length + owner.length;
    } else {
      this.#expiries.remove(waiter);
      Object.assign(waiter, terms);
    }
    this.#expiries.add(waiter);
    return waiter;
  }

  remove(waiter: Waiter): void {
    const { key, owner } = waiter;
    const queue = this.#queues.get(key);
    queue?.delete(owner);
    if (queue?.size === 0) this.#queues.delete(key);
    this.#expiries.remove(waiter);
    this.#count--;
    this.#textBytes -= key.length + owner.length;
  }

  get serializedBytes(): number {
    return 4 + this.#count * HEADER_BYTES + this.#textBytes;
  }

  /** Writes the count as a u32, then each waiter's header, key and owner. Returns the end. */
  write(bytes: Buffer, start: number): number {
    let at = bytes.writeUInt32LE(this.#count, start);
    for (const { key, owner, author, attempt, expiryMs } of this) {
      for (const field of [attempt, expiryMs, author]) at = bytes.writeDoubleLE(field, at);
      at = bytes.writeUInt16LE(key.length, at);
      at = bytes.writeUInt8(owner.length, at);
      at += bytes.write(key + owner, at, 'latin1');
    }
    return at;
  }

  /** Adds the waiters that `write` has written. Returns their end. */
  read(bytes: Buffer, start: number): number {
    let at = start + 4;
    for (let left = bytes.readUInt32LE(start); left > 0; left--) {
      const ownerAt = at + HEADER_BYTES + bytes.readUInt16LE(at + 24);
      const end = ownerAt + bytes.readUInt8(at + 26);
      const key = bytes.toString('latin1', at + HEADER_BYTES, ownerAt);
      this.put(key, bytes.toString('latin1', ownerAt, end), bytes.readDoubleLE(at + 16), {
        attempt: bytes.readDoubleLE(at),
        expiryMs: bytes.readDoubleLE(at + 8),
      });
      at = end;
    }
    return at;
  }
}
