/** A worker thread of the scale benchmark, with a lane in each arena and its own request pool. */
import { parentPort, workerData } from 'node:worker_threads';
import { encodeIntoCompressedBase64 } from 'hdr-histogram-js';
import { LatencyCounts } from '../../../src/cli/bench/latencies.js';
import { Arena } from '../../../src/store/arena.js';
import { awaitBarrier } from '../../lib/barrier.js';
import { encodePool } from '../../lib/driver/pool.js';
import { orlopEncoder } from '../../lib/orlopRequests.js';
import { generateRequests, sequentialWrites } from '../../lib/requestSequence.js';
import { Job, OPS_PER_TICK } from '../job.js';
import { BenchLane } from '../lane.js';
import { FreshKeys } from './freshKeys.js';
import type { Command, RunCommand, ThreadData, ThreadResult } from './messages.js';
import type { Workload } from './workloads.js';

/** Offset by the lane, so that threads do not access the same keys in lockstep. */
const SEED = 41;
/** Frame size for unmeasured work. */
const PER_FRAME = 64;
const EMPTY_RESULT: ThreadResult = {
  operations: 0,
  seconds: 0,
  cpuSeconds: 0,
  waits: 0,
  latencies: '',
};

const data = workerData as ThreadData;
const barrier = new Int32Array(data.barrier);
const resident = new BenchLane(Arena.attach(data.resident), data.lane);
const full = new BenchLane(Arena.attach(data.full), data.lane);
const fresh = new FreshKeys(data.lane);
const freshJob = new Job(full, fresh.pool, (from, to) => fresh.renew(from, to));

let job = freshJob;

function store(from: number, to: number): void {
  new Job(resident, encodePool(sequentialWrites(from, to), 1, orlopEncoder)).pass(PER_FRAME);
}

function overflow(keys: number): void {
  for (let done = 0; done < keys; ) done += freshJob.tick(PER_FRAME);
}

function prepare(workload: Workload): void {
  job = freshJob;
  if (workload.fresh) return;
  const sequence = generateRequests(
    data.keys,
    workload.distribution,
    workload.setShare,
    SEED + data.lane,
  );
  job = new Job(resident, encodePool(sequence, 1, orlopEncoder));
  job.pass(PER_FRAME);
}

/** Checks that the keys this thread wrote last are present. */
function verify(): void {
  fresh.renew(0, OPS_PER_TICK);
  new Job(full, fresh.pool).tick(PER_FRAME);
  new Job(full, fresh.reads(0, OPS_PER_TICK)).pass(PER_FRAME);
}

function run(command: RunCommand): ThreadResult {
  const latencies = new LatencyCounts();
  awaitBarrier(barrier, command.startsAt);
  const cpuBefore = process.cpuUsage();
  const startMs = performance.now();
  const endMs = startMs + command.measuredMs;
  const waitsBefore = resident.waits + full.waits;
  let operations = 0;
  let nowMs = startMs;
  while (nowMs < endMs) {
    const tickStartMs = nowMs;
    const count = job.tick(command.perFrame);
    nowMs = performance.now();
    operations += count;
    latencies.record(nowMs - tickStartMs, count);
  }
  const { user, system } = process.cpuUsage(cpuBefore);
  return {
    operations,
    seconds: (nowMs - startMs) / 1000,
    cpuSeconds: (user + system) / 1e6,
    waits: resident.waits + full.waits - waitsBefore,
    latencies: encodeIntoCompressedBase64(latencies.histogram()),
  };
}

function execute(command: Command): ThreadResult {
  if (command.kind === 'run') return run(command);
  if (command.kind === 'store') store(command.from, command.to);
  else if (command.kind === 'overflow') overflow(command.keys);
  else if (command.kind === 'prepare') prepare(command.workload);
  else verify();
  return EMPTY_RESULT;
}

parentPort?.on('message', (command: Command) => parentPort?.postMessage(execute(command)));
