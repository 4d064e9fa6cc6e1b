/**
 * The process of one side. Each library has its own, so that its CPU time can be read, and so that
 * V8 optimizes for it alone.
 */
import { messageOf } from '../../src/base/errors.js';
import { median } from '../lib/report.js';
import { type Feature, type Job, KEYS } from './feature.js';
import { FEATURES } from './rows/all.js';
import { type Prepare, SIDES, type SideName } from './sides.js';

export type Order =
  | { readonly type: 'open'; readonly side: SideName; readonly urls: readonly string[] }
  /** The reply says whether this side has the row. */
  | { readonly type: 'prepare'; readonly row: string }
  /** The reply is a `Slice`. */
  | { readonly type: 'run'; readonly callers: number; readonly ms: number }
  | { readonly type: 'finish' };

export interface Slice {
  readonly calls: number;
  readonly seconds: number;
  readonly cpuSeconds: number;
  readonly medianUs: number;
}

export type Reply = { readonly result: unknown } | { readonly error: string };

/** A synchronous job runs so often for each reading of the clock. */
const CALLS_PER_READING = 32;

let prepare: Prepare;
let job: Job | undefined;
let isValid: (result: unknown) => boolean;
const undoSteps: (() => unknown)[] = [];

function check(result: unknown): void {
  if (!isValid(result)) throw new Error(`unexpected result: ${String(result).slice(0, 200)}`);
}

async function run(job: Job, callers: number, ms: number): Promise<Slice> {
  const timesUs: number[] = [];
  let calls = 0;
  const before = process.cpuUsage();
  const startMs = performance.now();
  const call = async (caller: number): Promise<void> => {
    for (let at = caller, nowMs = startMs; nowMs < startMs + ms; ) {
      let count = 0;
      let isSync = true;
      for (; isSync && count < CALLS_PER_READING; count++) {
        const result = job(KEYS[at] as string);
        isSync = !(result instanceof Promise);
        check(isSync ? result : await result);
        at = (at + callers) % KEYS.length;
      }
      const sentMs = nowMs;
      nowMs = performance.now();
      if (caller === 0) timesUs.push(((nowMs - sentMs) * 1000) / count);
      calls += count;
    }
  };
  await Promise.all(Array.from({ length: callers }, (_, caller) => call(caller)));
  const seconds = (performance.now() - startMs) / 1000;
  const { user, system } = process.cpuUsage(before);
  return { calls, seconds, cpuSeconds: (user + system) / 1e6, medianUs: median(timesUs) };
}

async function obey(order: Order): Promise<unknown> {
  if (order.type === 'run') return run(job as Job, order.callers, order.ms);
  if (order.type === 'prepare') {
    const feature = FEATURES.find(({ name }) => name === order.row) as Feature;
    isValid = (feature.isValid ?? Boolean) as typeof isValid;
    job = await prepare(feature, (undo) => undoSteps.unshift(undo));
    return job !== undefined;
  }
  if (order.type === 'open') prepare = await SIDES[order.side].open(order.urls);
  else for (const undo of undoSteps.splice(0)) await undo();
  return true;
}

process.on('message', (order: Order) => {
  const send = (reply: Reply): unknown => process.send?.(reply);
  obey(order).then(
    (result) => send({ result }),
    (error) => send({ error: messageOf(error) }),
  );
});
process.on('disconnect', () => process.exit());
