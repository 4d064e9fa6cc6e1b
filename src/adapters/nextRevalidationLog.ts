/**
 * The latest revalidations of Next.js, in one sorted set. It tells a tag that was never revalidated
 * from one whose record was evicted, and is read only when a record is missing.
 *
 * A member is the hash of a record's name, and its score is a time. The member `HORIZON` has the
 * time before which revalidations may be missing, because the set was trimmed or did not exist.
 */
import { systemClock } from '../base/clock.js';
import { isOutage } from './backlog.js';
import { digestOf } from './digest.js';
import type { KeyNamespace } from './keyNamespace.js';

export interface LastRevalidation {
  readonly atMs: number;
  /** There was no revalidation after `atMs`, and the earlier ones are unknown. */
  readonly isPlaceholder: boolean;
}

const HORIZON = 'horizon';
const MAX_MEMBERS = 4096;
const MEMBERS_AFTER_TRIM = 3072;

/** A collision of two short hashes only causes a miss. */
const membersOf = (names: readonly string[]): Promise<string[]> =>
  Promise.all(names.map(async (name) => (await digestOf(name)).slice(0, 11)));

export class RevalidationLog {
  readonly #keys: KeyNamespace;
  readonly #key: string;

  constructor(keys: KeyNamespace) {
    this.#keys = keys;
    this.#key = keys.key('revalidations');
  }

  /** Resolves to one result for each of `names`. */
  async read(names: readonly string[]): Promise<LastRevalidation[]> {
    // A computation that starts in this millisecond must count as later than a new horizon.
    const beforeMs = systemClock.nowMs() - 1;
    const members = await membersOf(names);
    const [horizonMs, ...times] = await this.#scoresOf(members, beforeMs).catch((error) => {
      if (isOutage(error)) throw error;
      // Pages are still cached if a role or a quota refuses the log.
      return [];
    });
    return names.map((_, at) => {
      const atMs = times[at] ?? undefined;
      return { atMs: atMs ?? horizonMs ?? beforeMs, isPlaceholder: atMs === undefined };
    });
  }

  /** One command reads the horizon and the members, so that no trim comes between them. */
  async #scoresOf(members: readonly string[], newHorizonMs: number): Promise<(number | null)[]> {
    const { client } = this.#keys;
    const read = () => client.call<(number | null)[]>('ZMSCORE', this.#key, HORIZON, ...members);
    const scores = await read();
    if (scores[0] !== null) return scores;
    await client.call('ZADD', this.#key, 'NX', newHorizonMs, HORIZON);
    return read();
  }

  /** A log that refuses a revalidation is deleted, because it would deny that one. */
  async add(names: readonly string[], atMs: number): Promise<void> {
    await this.#append(names, atMs).catch((error) => {
      if (isOutage(error)) throw error;
      return this.#keys.client.del(this.#key);
    });
  }

  async #append(names: readonly string[], atMs: number): Promise<void> {
    const { client } = this.#keys;
    const pairs = (await membersOf(names)).flatMap((member) => [atMs, member]);
    const [, size] = await Promise.all([
      client.call('ZADD', this.#key, 'GT', ...pairs),
      client.sortedSets.size(this.#key),
    ]);
    if (size <= MAX_MEMBERS) return;
    const rank = -MEMBERS_AFTER_TRIM - 1;
    const [last] = await client.sortedSets.range(this.#key, rank, rank);
    if (last === undefined) return;
    await client.call('ZADD', this.#key, 'GT', last.score + 1, HORIZON);
    await client.sortedSets.removeByScore(this.#key, -Infinity, last.score);
  }
}
