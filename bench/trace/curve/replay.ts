/** Replays a trace as a cache-aside application, on a store that is built like a node's. */
import type { Clock } from '../../../src/base/clock.js';
import { seededRandom } from '../../../src/base/random.js';
import type { Timer, Timers } from '../../../src/base/timers.js';
import { ITEM_BYTES, type Policy } from '../../../src/config/config.js';
import type { HitRatioCurve } from '../../../src/protocol/http/hitRatioCurve.js';
import { requestFrame } from '../../../src/protocol/request.js';
import { STATUS } from '../../../src/protocol/status.js';
import {
  FLAG_NO_VALUE,
  OP_GET,
  OP_SET,
  REQUEST_HEADER_BYTES,
  RESPONSE_STATUS_AT,
} from '../../../src/protocol/wire.js';
import { HitRatioEstimator } from '../../../src/store/curve/estimator.js';
import { DONE, type Lane } from '../../../src/store/lane.js';
import { Store } from '../../../src/store/store.js';
import { type Copies, keyOf } from '../copies.js';
import { KEY_BYTES } from '../store/sizing.js';

export interface Workload {
  readonly keys: Uint32Array;
  readonly copies: Copies;
  readonly policy: Policy;
  readonly valueBytes: number;
  readonly readsPerSecond: number;
  /** Determines the hash function, and so the sample. */
  readonly seed: number;
}

/** Those of a node with one I/O thread. */
const LANES = 2;
const START_MS = 1_700_000_000_000;
/** Long enough for the estimator to read the last samples. */
const LAST_STEP_MS = 1000;

/** Simulated time with one timer, which is all that the estimator needs. */
class TraceTime implements Clock, Pick<Timers, 'after'> {
  #nowMs = START_MS;
  #dueMs = Number.POSITIVE_INFINITY;
  #task = (): void => {};

  nowMs(): number {
    return Math.floor(this.#nowMs);
  }

  monotonicMs(): number {
    return this.#nowMs;
  }

  after(delayMs: number, task: () => void): Timer {
    this.#dueMs = this.#nowMs + delayMs;
    this.#task = task;
    const timer: Timer = { cancel: () => {}, unref: () => timer };
    return timer;
  }

  advance(spanMs: number): void {
    this.#nowMs += spanMs;
    if (this.#nowMs >= this.#dueMs) this.#task();
  }
}

function createStore({ policy, seed }: Workload, memoryBytes: number): Store {
  return Store.create({ memoryBytes, policy, lanes: LANES, random: seededRandom(seed) });
}

/** Returns 1 for each request that hit, and 0 for each that missed. */
function replay(store: Store, workload: Workload, time: TraceTime): Uint8Array {
  const { keys, copies, valueBytes, readsPerSecond } = workload;
  const [lane] = Array.from({ length: LANES }, (_, n) => store.openLane(n)) as [Lane];
  const permissions = store.constant('PERMISSIONS_CLIENT');
  const [key, value] = [Buffer.alloc(KEY_BYTES), Buffer.alloc(valueBytes)];
  const get = requestFrame({ id: 0, opcode: OP_GET, flags: FLAG_NO_VALUE, key });
  const set = requestFrame({ id: 0, opcode: OP_SET, key, value });
  // Unlike direct calls, requests are sampled for the estimate.
  const send = (frame: Uint8Array, id: number, nowMs: number): void => {
    key.writeUInt32BE(id);
    frame.set(key, REQUEST_HEADER_BYTES);
    lane.push(1, permissions, nowMs, frame);
    if (lane.execute(nowMs) !== DONE) throw new Error('a write found no memory');
  };
  const hits = new Uint8Array(copies.requests);
  for (let request = 0; request < hits.length; request++) {
    const id = keyOf(keys, copies, request);
    const nowMs = time.nowMs();
    send(get, id, nowMs);
    const isHit = lane.next() && lane.memory[lane.messageAt + RESPONSE_STATUS_AT] === STATUS.OK;
    hits[request] = Number(isHit);
    if (!isHit) send(set, id, nowMs);
    time.advance(1000 / readsPerSecond);
  }
  return hits;
}

/** Returns 1 for each request that hit a store of this size. */
export function realRun(workload: Workload, memoryBytes: number): Uint8Array {
  return replay(createStore(workload, memoryBytes), workload, new TraceTime());
}

export interface EstimatedRun {
  readonly hits: Uint8Array;
  readonly curve: HitRatioCurve;
  /** The final sampling rate. */
  readonly rate: number;
}

/** Like `realRun`, with a node's estimator. */
export function estimatedRun(workload: Workload, memoryBytes: number): EstimatedRun {
  const store = createStore(workload, memoryBytes);
  const time = new TraceTime();
  const { policy, seed } = workload;
  const estimator = new HitRatioEstimator(
    store,
    { memoryBytes, policy, promotion: 1, itemBytes: ITEM_BYTES.default },
    { clock: time, timers: time, random: seededRandom(seed), log: console },
  );
  estimator.start();
  const hits = replay(store, workload, time);
  time.advance(LAST_STEP_MS);
  return { hits, curve: estimator.curve(), rate: estimator.rate };
}
