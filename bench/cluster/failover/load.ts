/** The open-loop load of the failover benchmark: its kinds of requests, and their tallies. */
import { setTimeout as sleep } from 'node:timers/promises';
import { messageOf } from '../../../src/base/errors.js';

export const DEADLINE_MS = 5000;
export const VALUE = 'x'.repeat(100);
export const STORED_KEYS = Array.from({ length: 5000 }, (_, n) => `stored:${n}`);
const INTERVAL_MS = 5;
/** So many keys that the failed node is the master of some. */
const RECENT_WRITES = 20;
/** At this rate V8 compiles for that long, and those of five nodes fill two cores meanwhile. */
const WARM_UP_MS = 12_000;
const AFTER_FAULT_MS = 7000;

/** One client of a protocol. Its methods reject on an error. */
export interface Caller {
  get(key: string): Promise<unknown>;
  /** Stores `VALUE`. */
  set(key: string): Promise<unknown>;
  incr(key: string): Promise<number>;
}

export interface Kind {
  readonly name: string;
  /** Sends request number `n`. It is timed until its end, or until it calls `stopClock`. */
  send(n: number, stopClock: () => void): Promise<unknown>;
}

/** The results of the requests of one kind that had not ended at the time of the fault. */
export interface Tally {
  failures: number;
  slowestMs: number;
  /** Counts by message. */
  readonly errors: Map<string, number>;
}

/** The kinds that every protocol has. `names` are its words for get, set and incr. */
export function kindsOf(
  protocol: string,
  [get, set, incr]: readonly [string, string, string],
  open: () => Caller,
  mayEvict: boolean,
): Kind[] {
  const [reader, follower, writer, counter] = [open(), open(), open(), open()];
  const recent = STORED_KEYS.slice(0, RECENT_WRITES);
  const read = async (n: number): Promise<void> => {
    const value = await reader.get(STORED_KEYS[n % STORED_KEYS.length] as string);
    if (value !== VALUE && !mayEvict) throw new Error('a stored key was missed');
  };
  const write = async (n: number): Promise<void> => {
    const key = `${protocol}:written:${n}`;
    await writer.set(key);
    recent.shift();
    recent.push(key);
  };
  const follow = (n: number) => follower.get(recent[(7 * n) % RECENT_WRITES] as string);
  const increment = async (n: number): Promise<void> => {
    if ((await counter.incr(`${protocol}:counter:${n}`)) !== 1) throw new Error('it ran twice');
  };
  return [
    { name: `${protocol} ${get}`, send: read },
    { name: `${protocol} ${get} of a new write`, send: follow },
    { name: `${protocol} ${set}`, send: write },
    { name: `${protocol} ${incr}`, send: increment },
  ];
}

/** Sends one request, and resolves with its duration and its error, by its deadline. */
function attempt(kind: Kind, n: number): Promise<{ ms: number; error: string | undefined }> {
  return new Promise((resolve) => {
    const startMs = performance.now();
    let stopMs: number | undefined;
    const stopClock = (): number => (stopMs ??= performance.now());
    const end = (error?: string): void => {
      clearTimeout(timer);
      resolve({ ms: stopClock() - startMs, error });
    };
    const timer = setTimeout(end, DEADLINE_MS, 'no answer by the deadline');
    kind.send(n, stopClock).then(
      () => end(),
      (error: unknown) => end(messageOf(error).replace(/\d+/g, 'N')),
    );
  });
}

/** Runs all kinds at once, and calls `fail` after the warm-up. Returns the tallies by name. */
export async function runLoad(
  kinds: readonly Kind[],
  fail: () => void,
): Promise<Map<string, Tally>> {
  const tallies = new Map<string, Tally>(
    kinds.map(({ name }) => [name, { failures: 0, slowestMs: 0, errors: new Map() }]),
  );
  let hasFailed = false;
  const send = async (kind: Kind, n: number): Promise<void> => {
    const { ms, error } = await attempt(kind, n);
    const tally = tallies.get(kind.name) as Tally;
    if (hasFailed) tally.slowestMs = Math.max(tally.slowestMs, ms);
    if (error === undefined) return;
    const message = hasFailed ? error : `before the fault: ${error}`;
    tally.failures++;
    tally.errors.set(message, (tally.errors.get(message) ?? 0) + 1);
  };
  const pending: Promise<void>[] = [];
  const startMs = performance.now();
  for (let n = 0; n * INTERVAL_MS < WARM_UP_MS + AFTER_FAULT_MS; n++) {
    const waitMs = startMs + n * INTERVAL_MS - performance.now();
    if (waitMs > 0) await sleep(waitMs);
    if (n * INTERVAL_MS === WARM_UP_MS) {
      hasFailed = true;
      fail();
    }
    for (const kind of kinds) pending.push(send(kind, n));
  }
  await Promise.all(pending);
  return tallies;
}
