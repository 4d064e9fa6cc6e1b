/**
 * `orlop import --follow`. Each master reports the names of changed keys (CLIENT TRACKING BCAST)
 * from before the scan on, and each such key is read again. A key that changes during its copy is
 * thus copied once more, and no two copies of a key overlap. A name has no database, so it is
 * looked up in all of them. Whenever changes may have been missed, the import starts over.
 * Redis does not report what consumers do to a stream, so the last round copies all streams again.
 *
 * Replication (PSYNC) would be exact, but managed services forbid it, and it needs a parser for
 * each version of RDB and for every write command. Keyspace notifications need CONFIG SET, and do
 * not report a flush. SWAPDB sends no invalidation, and is noticed in INFO commandstats.
 */
import { backoffMs } from '../../base/backoff.js';
import { systemClock } from '../../base/clock.js';
import { InputError } from '../../base/errors.js';
import { sleep, systemTimers } from '../../base/timers.js';
import { OrlopError } from '../../protocol/errors.js';
import { literalPrefixOf, matchesGlob } from '../../protocol/resp/glob.js';
import type { ConnectionOptions } from '../connectionFlags.js';
import { counted } from '../formatValue.js';
import { Backlog } from './backlog.js';
import { ForeignWriteError, type KeySynchronizer } from './keySynchronizer.js';
import { LargeCopies } from './largeCopies.js';
import type { RedisSource } from './redisSource.js';
import {
  type Comparison,
  firstNames,
  matchingNames,
  SAMPLE_KEYS,
  SampleComparison,
} from './sampleComparison.js';
import type { Page, SourceScan } from './sourceScan.js';

/** Between two copies of the backlog. It limits how often a large, busy key is read. */
const PAUSE_MS = 100;
/** A backlog that takes longer would keep the writers waiting. */
const SAFE_MS = 1000;
const STATUS_INTERVAL_MS = 2000;
const MAX_RETRY_MS = 5000;

export interface FollowOptions {
  readonly target: ConnectionOptions;
  readonly match: string;
  /** Whether keys that Orlop already has may be overwritten and deleted. */
  readonly replace: boolean;
  /** Asks for the last copy of the backlog. */
  readonly stop: AbortSignal;
  readonly warn: (message: string) => void;
}

/** One copy of the backlog. */
interface Round {
  readonly keys: number;
  readonly tookMs: number;
  readonly large: LargeCopies;
}

/** Large keys take the same time in each round, however often they change. */
const isCatchingUp = ({ tookMs, large }: Round): boolean => tookMs - large.totalMs > SAFE_MS;

const noteOn = ({ slowest }: LargeCopies): string =>
  slowest === undefined ? '' : `; ${slowest} is large, and is copied whole for each change`;

/** The state and the text after a round that has caught up. `skipped` counts keys by reason. */
export function statusAfter(
  { keys, tookMs, large }: Round,
  skipped: ReadonlyMap<string, number>,
  streams = 0,
): [string, string] {
  const backlog = `backlog ${keys} keys, ${Math.round(tookMs)} ms${noteOn(large)}`;
  const lost = [...skipped].map(([reason, count]) => `${count} ${reason}`);
  if (lost.length > 0) return ['caught up', `${backlog}; skipped ${lost.join(', ')}`];
  const last = streams === 0 ? '' : `, which copies ${counted(streams, 'stream')} once more`;
  const steps = `stop the writers, then press Ctrl-C${last}`;
  if (tookMs <= SAFE_MS) return ['safe to switch', `${backlog}; ${steps}`];
  // The writers wait for the round that is running, and for one more.
  const seconds = Math.ceil((2 * tookMs + PAUSE_MS) / 1000);
  return ['safe with a short stop', `${backlog}; ${steps}; they wait about ${seconds} s`];
}

const startOver = (reason: string): Error => new OrlopError('CHANGES_MISSED', reason);

export class Follower {
  readonly #scan: SourceScan;
  readonly #synchronizer: KeySynchronizer;
  readonly #options: FollowOptions;
  readonly #pattern: Buffer;
  /** The databases that have had keys in Redis, and their targets. No others are touched. */
  readonly #databases = new Map<number, number>();
  #backlog = new Backlog();
  /** Before that, an error is more likely a mistake than a fault, and is not retried. */
  #hasStarted = false;
  #failures = 0;
  #status = { state: '', text: '', atMs: 0 };

  constructor(scan: SourceScan, synchronizer: KeySynchronizer, options: FollowOptions) {
    this.#scan = scan;
    this.#synchronizer = synchronizer;
    this.#options = options;
    this.#pattern = Buffer.from(options.match);
  }

  /** Runs until it is stopped. Resolves to undefined if the copy is incomplete. */
  async run(): Promise<Comparison | undefined> {
    const { stop, warn } = this.#options;
    while (!stop.aborted) {
      try {
        return await this.#follow();
      } catch (error) {
        const isForeign = error instanceof ForeignWriteError;
        if (!isForeign && !(error instanceof OrlopError && this.#hasStarted)) throw error;
        const ends = isForeign || stop.aborted;
        warn(`not safe to switch: ${error.message}${ends ? '' : '; copying all keys again'}`);
        this.#status.state = '';
        if (ends) return undefined;
      }
      await this.#scan.reset();
      await sleep(systemTimers, backoffMs(this.#failures++, PAUSE_MS, MAX_RETRY_MS));
    }
    return undefined;
  }

  async #follow(): Promise<Comparison> {
    const scan = this.#scan;
    const synchronizer = this.#synchronizer;
    const backlog = new Backlog();
    this.#backlog = backlog;
    const masters = await scan.servers();
    const fingerprint = await fingerprintOf(masters);
    await scan.track(masters, literalPrefixOf(this.#pattern), (names) =>
      backlog.add(names?.filter((name) => matchesGlob(this.#pattern, name)) ?? null),
    );
    const total = await this.#claimDatabases();
    this.#hasStarted = true;
    synchronizer.forgetLosses();
    await this.#pass('checking', this.#targetPages(), (page) => synchronizer.checkOwn(page));
    await this.#pass('pruning', this.#targetPages(), (page) => synchronizer.prune(page));
    await this.#pass(
      `copying about ${total} keys`,
      scan.pages(this.#options.match),
      async (page) => {
        if (!this.#databases.has(page.database)) await this.#claimDatabases();
        await synchronizer.update(page);
        if (backlog.isHalfFull) await this.#copyBacklog();
      },
    );
    if (!scan.isComplete) throw startOver('the scan was incomplete');
    for (let isLast = false; !isLast; ) {
      await sleep(systemTimers, PAUSE_MS);
      isLast = this.#options.stop.aborted;
      if ((await fingerprintOf(await scan.servers())) !== fingerprint)
        throw startOver('Redis has other masters, or has swapped databases');
      const { skipped, streams } = synchronizer;
      const round = await this.#copyBacklog(isLast ? streams.values() : []);
      if (!isCatchingUp(round)) this.#report(...statusAfter(round, skipped, streams.size));
      this.#failures = 0;
    }
    return this.#compareSample();
  }

  async #pass(state: string, pages: AsyncIterable<Page>, step: (page: Page) => Promise<unknown>) {
    let done = 0;
    for await (const page of pages) {
      if (this.#options.stop.aborted) throw startOver('stopped before all keys were copied');
      await this.#receiveChanges();
      await step(page);
      done += page.keys.length;
      if (done > 0) this.#report(state, `${done} done, backlog ${this.#backlog.size} keys`);
    }
  }

  /** Waits for the names of all writes that Redis has acknowledged. */
  async #receiveChanges(): Promise<void> {
    await this.#scan.ping();
    if (this.#backlog.whyIncomplete !== undefined) throw startOver(this.#backlog.whyIncomplete);
  }

  /** `also` has further names to copy, in Latin-1. */
  async #copyBacklog(also: Iterable<string> = []): Promise<Round> {
    await this.#receiveChanges();
    const startMs = systemClock.monotonicMs();
    const names = this.#backlog.takeAll(also);
    // Only now, so that it covers the databases of all these names.
    if (names.length > 0) await this.#claimDatabases();
    const round = { keys: names.length, tookMs: 0, large: new LargeCopies() };
    this.#synchronizer.copier.largeCopies = round.large;
    let left = names.length;
    for (const [database, target] of this.#databases) {
      for await (const page of this.#scan.pagesOfNames(names, database, target)) {
        await this.#synchronizer.checkOwn(page);
        await this.#synchronizer.update(page);
        round.tookMs = systemClock.monotonicMs() - startMs;
        left -= page.keys.length / this.#databases.size;
        if (!isCatchingUp(round)) continue;
        const keys = Math.round(left + this.#backlog.size);
        this.#report('catching up', `backlog ${keys} keys${noteOn(round.large)}`);
      }
    }
    return round;
  }

  /** Adds the databases that now have keys in Redis. Resolves to the number of all keys. */
  async #claimDatabases(): Promise<number> {
    let total = 0;
    let hasOldKeys = false;
    for (const { database, target, keys } of await this.#scan.databases()) {
      if (target === undefined) throw new InputError(this.#scan.map.whyUnplaced(database));
      if (target === 'none') continue;
      total += keys;
      if (this.#databases.has(database)) continue;
      hasOldKeys ||= (await firstNames(this.#options.target, target, this.#pattern)).length > 0;
      if (hasOldKeys && !this.#options.replace) {
        const advice = 'add --replace to overwrite them and delete those that Redis lacks';
        throw new InputError(`database ${target} of Orlop already has keys; ${advice}`);
      }
      this.#databases.set(database, target);
    }
    if (hasOldKeys && this.#hasStarted) throw startOver('Redis uses another database');
    return total;
  }

  async *#targetPages(): AsyncGenerator<Page> {
    for (const [database, target] of this.#databases)
      for await (const names of matchingNames(this.#options.target, target, this.#pattern))
        yield* this.#scan.pagesOfNames(names, database, target);
  }

  /** Compares keys of either side, and then those that have changed since the last copy. */
  async #compareSample(): Promise<Comparison> {
    const { target: orlop, warn } = this.#options;
    const comparison = new SampleComparison(this.#scan, this.#synchronizer.copier, warn);
    for (const [database, target] of this.#databases)
      await comparison.sample(orlop, this.#pattern, database, target);
    await this.#receiveChanges();
    const late = this.#backlog.takeAll().slice(0, SAMPLE_KEYS);
    for (const [database, target] of this.#databases)
      await comparison.compare(late, database, target, 'has changed: Redis still has writers');
    return comparison.result;
  }

  #report(state: string, text: string): void {
    const last = this.#status;
    const atMs = systemClock.monotonicMs();
    const isDue = text !== last.text && atMs - last.atMs >= STATUS_INTERVAL_MS;
    if (state === last.state && !isDue) return;
    this.#status = { state, text, atMs };
    this.#options.warn(`${state}: ${text}`);
  }
}

/** Changes with the events that tracking does not report: a new master, and SWAPDB. */
async function fingerprintOf(masters: readonly RedisSource[]): Promise<string> {
  const lines = masters.map(async (master) => {
    const { host } = master.url;
    // It may lag by any time, so an empty backlog would prove nothing.
    if (await master.isReplica()) throw startOver(`${host} is a replica; --follow needs a master`);
    return `${host} ${(await master.commandCalls()).get('swapdb') ?? 0}`;
  });
  return (await Promise.all(lines)).sort().join();
}
