/**
 * A thread of `embeddedInterruptions.test.ts`. It interrupts random calls on keys of its own, and
 * compares every result with a model. A key has a set of possible values in the model: an
 * interrupted write adds its value, and the next call on the key must agree with one and decides.
 */
import { inspect, isDeepStrictEqual } from 'node:util';
import { parentPort, threadId, workerData } from 'node:worker_threads';
import { seededRandom } from '../../../src/base/random.js';
import { attachCache, type CacheHandle } from '../../../src/embedded/index.js';
import { Store } from '../../../src/store/store.js';
import { repeatUntilTimeout, runNearStackLimit } from '../../support/interruptions.js';

export interface InterruptedThreadData {
  readonly handle: CacheHandle;
  /** Another cache, which is never cleared. */
  readonly counterHandle: CacheHandle;
  readonly name: string;
  readonly seed: number;
  /** How many stack overflows, and how many timeouts, must happen inside the core. */
  readonly wanted: number;
  /** One thread clears the cache now and then, and counts the starts and the ends in `clears`. */
  readonly isClearing: boolean;
  readonly clears: Int32Array;
}

export interface InterruptedThreadReport {
  /** The increments of the shared counter that have returned, and those that were interrupted. */
  readonly added: number;
  readonly perhapsAdded: number;
}

/** Maps a key's value before a call to the call's result and the value afterwards. */
type Step = (old: unknown) => readonly [result: unknown, value: unknown];

interface Call {
  readonly kind: string;
  readonly keys: readonly string[];
  readonly step: Step;
  /** Returns a result for each key. */
  readonly run: () => unknown[];
  results?: unknown[];
  /** The clears that had ended before the call, and that had started after it. */
  endedClears?: number;
  startedClears?: number;
}

const { handle, counterHandle, name, seed, wanted, isClearing, clears } =
  workerData as InterruptedThreadData;
const [STARTED, ENDED] = [0, 1];
const random = seededRandom(seed);
const cache = attachCache(handle);
const counters = attachCache(counterHandle);
const store = Store.attach(handle.store);
const lane = new Int32Array(handle.lanes).findIndex((word) => word >> 1 === threadId + 1);
// On Node 20.20, a stack overflow while Node replaces its pool of buffers can make later calls of
// `Buffer.from(string)` return zeros. So the serializer encodes without that pool.
const encoder = new TextEncoder();
const viaSerializer = cache.withSerializer({
  name: 'text',
  encode: (value) => encoder.encode(String(value)),
  decode: (bytes) => Buffer.from(bytes).toString(),
});

const named = (prefix: string): string[] =>
  Array.from({ length: 8 }, (_, n) => `${name} ${prefix} ${n}`);
const [PLAIN, COUNTERS, SERIALIZED] = [named('key'), named('counter'), named('serialized')];
const ALL = [...PLAIN, ...COUNTERS, ...SERIALIZED];
const model = new Map(ALL.map((key) => [key, { values: [undefined as unknown], clears: 0 }]));
const interruptedKinds = new Set<string>();
const shared = { added: 0, perhapsAdded: 0 };
let serial = 0;

const pick = <T>(items: readonly T[]): T => items[random.below(items.length)] as T;

/** Every value is unique. A few are large enough for pages. */
function newValue(): unknown {
  const text = `${name} ${serial++}`;
  const roll = random.below(100);
  if (roll < 30) return { [`field${random.below(5000)}`]: text, ratio: serial / 7 };
  return text.padEnd(roll < 33 ? 40_000 : random.below(500), '.');
}

const IF_ABSENT = { ifAbsent: true } as const;
const WITH_OLD = { returnOld: true } as const;

const read: Step = (old) => [old, old];
const exists: Step = (old) => [old !== undefined, old];
const remove: Step = (old) => [old !== undefined, undefined];
const add: Step = (old) => [Number(old ?? 0) + 1, String(Number(old ?? 0) + 1)];

function singleCall(): Call {
  const [key, counter, other, value] = [pick(PLAIN), pick(COUNTERS), pick(SERIALIZED), newValue()];
  const text = `${name} ${serial}`;
  const [kind, target, step, run] = pick<[string, string, Step, () => unknown]>([
    ['get', key, read, () => cache.get(key)],
    ['getWithMeta', key, read, () => cache.getWithMeta(key)?.value],
    ['has', key, exists, () => cache.has(key)],
    ['ttl', key, exists, () => cache.ttl(key) !== undefined],
    ['touch', key, exists, () => cache.touch(key, '1h')],
    ['set', key, () => [true, value], () => cache.set(key, value)],
    ['set if absent', key, (old) => [!old, old ?? value], () => cache.set(key, value, IF_ABSENT)],
    ['setWithMeta', key, (old) => [old, value], () => cache.setWithMeta(key, value, WITH_OLD).old],
    [
      'getOrSet',
      key,
      (old) => [old ?? value, old ?? value],
      () => cache.getOrSet(key, () => value),
    ],
    ['del', key, remove, () => cache.del(key)],
    ['delWithMeta', key, (old) => [old, undefined], () => cache.delWithMeta(key, WITH_OLD).old],
    ['incr', counter, add, () => cache.incr(counter)],
    ['del', counter, remove, () => cache.del(counter)],
    ['encode', other, () => [true, text], () => viaSerializer.set(other, text)],
    ['decode', other, read, () => viaSerializer.getWithMeta(other)?.value],
  ]);
  return { kind, keys: [target], step, run: () => [run()] };
}

function scan(): boolean[] {
  const found = new Set(cache.scan({ prefix: name }));
  return ALL.map((key) => found.has(key));
}

function clear(): undefined[] {
  Atomics.add(clears, STARTED, 1);
  cache.clear();
  return ALL.map(() => undefined);
}

/** The number of kinds of calls, each of which must be interrupted. */
const KINDS = 20;

function nextCall(): Call {
  const roll = random.below(1000);
  if (roll < 800) return singleCall();
  const keys = PLAIN.filter(() => random.below(2) === 0);
  const value = newValue();
  const after = (run: () => unknown) => (): undefined[] => {
    run();
    return keys.map(() => undefined);
  };
  if (roll < 850) return { kind: 'getMany', keys, step: read, run: () => cache.getMany(keys) };
  if (roll < 900) {
    const run = after(() => cache.setMany(keys.map((key) => [key, value])));
    return { kind: 'setMany', keys, step: () => [undefined, value], run };
  }
  const erase: Step = () => [undefined, undefined];
  if (roll < 930)
    return { kind: 'delMany', keys, step: erase, run: after(() => cache.delMany(keys)) };
  if (roll < 960)
    return { kind: 'shared', keys: [], step: read, run: () => [counters.incr('shared')] };
  if (roll < 990 || !isClearing) return { kind: 'scan', keys: ALL, step: exists, run: scan };
  return { kind: 'clear', keys: ALL, step: erase, run: clear };
}

function perform(call: Call): void {
  call.endedClears = Atomics.load(clears, ENDED);
  call.results = call.run();
  call.startedClears = Atomics.load(clears, STARTED);
}

/** Advances the model by a call, which has no results if it was interrupted. */
function check({ kind, keys, step, results, endedClears, startedClears }: Call): void {
  if (results === undefined) interruptedKinds.add(kind);
  if (kind === 'shared') shared[results === undefined ? 'perhapsAdded' : 'added']++;
  for (const [n, key] of keys.entries()) {
    const state = model.get(key) as { values: unknown[]; clears: number };
    const mayBeCleared = !isClearing && (startedClears ?? clears[STARTED]) !== state.clears;
    const before = mayBeCleared ? [...state.values, undefined] : state.values;
    const outcomes = before.map(step);
    const after = outcomes
      .filter(([result]) => results === undefined || isDeepStrictEqual(result, results[n]))
      .map(([, value]) => value);
    if (after.length === 0) {
      const [seen, expected] = [results?.[n], before].map((it) => inspect(it, SHORT));
      throw new Error(`${kind} of "${key}" returned ${seen}, but the key had one of ${expected}`);
    }
    state.values = [...new Set(results === undefined ? [...before, ...after] : after)];
    state.clears = endedClears ?? state.clears;
  }
  if (kind === 'clear') Atomics.store(clears, ENDED, Atomics.load(clears, STARTED));
}

const SHORT = { maxStringLength: 20 };

/** Returns whether the core was interrupted. */
function timeOut(): boolean {
  const calls: Call[] = [];
  repeatUntilTimeout(1 + random.below(2), () => {
    const call = nextCall();
    calls.push(call);
    perform(call);
  });
  const wasInCore = store.isHoldingUp(lane);
  calls.forEach(check);
  return wasInCore;
}

function overflow(): boolean {
  const call = nextCall();
  // With more room, it is the recovery from the last interruption that overflows.
  const words = random.below(random.below(4) === 0 ? 8000 : 400);
  const thrown = runNearStackLimit(words, () => perform(call));
  if (thrown !== undefined && !isOverflow(thrown)) throw thrown;
  const wasInCore = store.isHoldingUp(lane);
  check(call);
  return wasInCore;
}

/** The serializers report whatever they catch as the cause of an error of their own. */
function isOverflow(thrown: unknown): boolean {
  return thrown instanceof RangeError || (thrown instanceof Error && isOverflow(thrown.cause));
}

const inCore = { timeouts: 0, overflows: 0 };
const kinds = isClearing ? KINDS : KINDS - 1;
while (Math.min(inCore.timeouts, inCore.overflows) < wanted || interruptedKinds.size < kinds) {
  if (inCore.timeouts < wanted && random.below(8) === 0) inCore.timeouts += Number(timeOut());
  else inCore.overflows += Number(overflow());
  // Without such calls, the next interruption may hit the recovery from this one.
  for (let calls = random.below(5); calls > 0; calls--) {
    const call = nextCall();
    perform(call);
    check(call);
  }
}
parentPort?.postMessage(shared satisfies InterruptedThreadReport);
