/** The store of the results of Next.js's `'use cache'`. */
import { systemClock } from '../base/clock.js';
import { ignore } from '../base/ignore.js';
import { digestOf } from './digest.js';
import type { KeyNamespace } from './keyNamespace.js';
import {
  freshnessOf,
  type Revalidations,
  type Snapshot,
  snapshotAfter,
  ttlMsOf,
} from './nextRevalidations.js';

/** `ReadableStream`, written so that the types also compile without those of the DOM or Node.js. */
type Stream = typeof globalThis extends { ReadableStream: { prototype: infer S } } ? S : unknown;

/** Next.js's `CacheEntry`. Durations are in seconds. */
export interface UseCacheEntry<Value = Stream> {
  readonly value: Value;
  readonly tags: string[];
  readonly stale: number;
  readonly revalidate: number;
  readonly expire: number;
  /** The start of the computation, in milliseconds of `nextClockMs`. */
  readonly timestamp: number;
}

type StoredEntry = UseCacheEntry<Uint8Array> & { readonly snapshot: Snapshot };

/** The clock of Next.js. Unlike the wall clock, it falls behind while a machine is suspended. */
export const nextClockMs = (): number => performance.timeOrigin + systemClock.monotonicMs();

function streamOf(bytes: Uint8Array): ReadableStream<Uint8Array> {
  return new ReadableStream({
    start(controller) {
      controller.enqueue(bytes);
      controller.close();
    },
  });
}

/** A key has the arguments of the call, so it can be long, private, and not valid Unicode. */
const nameOf = async (key: string): Promise<string> => `function:${await digestOf(key)}`;

export class UseCacheStore {
  readonly #keys: KeyNamespace;
  readonly #revalidations: Revalidations;
  readonly #pendingWrites = new Map<string, Promise<void>>();

  constructor(keys: KeyNamespace, revalidations: Revalidations) {
    this.#keys = keys;
    this.#revalidations = revalidations;
  }

  /** `softTags` stand for the path of the reader. */
  async get(key: string, softTags: readonly string[]): Promise<UseCacheEntry | undefined> {
    await this.#pendingWrites.get(key);
    const [found, ofReader] = await Promise.all([
      this.#keys.get<StoredEntry>(await nameOf(key)),
      this.#revalidations.read(softTags),
    ]);
    if (found === undefined) return undefined;
    const { snapshot, value, ...entry } = found;
    const records = new Map([...ofReader, ...(await this.#revalidations.read(entry.tags))]);
    const freshness = freshnessOf(snapshot, [...entry.tags, ...softTags], records);
    if (freshness === 'expired') return undefined;
    // With -1, Next.js serves the entry once more, and renews it.
    const revalidate = freshness === 'stale' ? -1 : entry.revalidate;
    return { ...entry, revalidate, value: streamOf(value) };
  }

  set(key: string, pendingEntry: Promise<UseCacheEntry>): Promise<void> {
    const write = this.#write(key, pendingEntry);
    const settled = write.catch(ignore).then(() => {
      if (this.#pendingWrites.get(key) === settled) this.#pendingWrites.delete(key);
    });
    this.#pendingWrites.set(key, settled);
    return write;
  }

  async #write(key: string, pendingEntry: Promise<UseCacheEntry>): Promise<void> {
    const { value: stream, ...entry } = await pendingEntry;
    // The stream fails if the function threw, which Next.js reports itself.
    const bytes = await new Response(stream).arrayBuffer().catch(ignore);
    if (bytes === undefined || entry.expire <= 0) return;
    const startMs = systemClock.nowMs() - Math.ceil(nextClockMs() - entry.timestamp);
    const snapshot = snapshotAfter(await this.#revalidations.read(entry.tags), startMs);
    const stored: StoredEntry = { ...entry, value: new Uint8Array(bytes), snapshot };
    await this.#keys.set(await nameOf(key), stored, ttlMsOf(entry.expire), { keepInOutage: true });
  }
}
