/**
 * Single-threaded microbenchmarks of each core command, using benchmark.js. Frames of 64 requests
 * for random keys pass through a lane's inbox, `execute` and outbox.
 */
import Benchmark from 'benchmark';
import { seededRandom } from '../../../src/base/random.js';
import { FrameWriter } from '../../../src/protocol/frameWriter.js';
import { encodeRequest } from '../../../src/protocol/request.js';
import { Arena } from '../../../src/store/arena.js';
import { encodePool } from '../../lib/driver/pool.js';
import { orlopEncoder } from '../../lib/orlopRequests.js';
import { type Row, rateText, table, UNMEASURED } from '../../lib/report.js';
import { sequentialWrites } from '../../lib/requestSequence.js';
import type { Settings } from '../../lib/settings.js';
import { Job } from '../job.js';
import { BenchLane } from '../lane.js';
import { type Case, casesOf } from './cases.js';

const PER_FRAME = 64;
/** Distinct frames per command: about 250,000 requests in total. */
const FRAMES = 4096;
const BYTES_PER_KEY = 512;
const ARENA_BYTES_MIN = 64 * 1024 * 1024;
const MAX_SECONDS = 0.4;
const SEED = 11;

/** Builds the frames of a case. In two-command cases, each pair of requests shares a key. */
function framesOf(benchCase: Case, keys: number): Uint8Array[] {
  const random = seededRandom(SEED);
  const pair = benchCase.counted.length;
  const writer = new FrameWriter();
  return Array.from({ length: FRAMES }, () => {
    writer.clear();
    for (let n = 0, key = 0; n < PER_FRAME; n++) {
      if (n % pair === 0) key = random.below(keys);
      encodeRequest(writer, { id: n, ...benchCase.request(key, n) });
    }
    return writer.frame().slice();
  });
}

/** Measures one case and checks that the core's counters show the expected outcomes. */
function run(benchCase: Case, arena: Arena, lane: BenchLane, keys: number): Benchmark {
  const frames = framesOf(benchCase, keys);
  const before = arena.stats().commands;
  let executed = 0;
  const measured = new Benchmark(
    benchCase.name,
    () => {
      lane.frame(frames[executed % FRAMES] as Uint8Array);
      executed++;
    },
    { maxTime: MAX_SECONDS },
  );
  measured.on('error', () => undefined).run({ async: false });
  if (measured.error) throw measured.error;
  const after = arena.stats().commands;
  for (const [command, outcome] of benchCase.counted) {
    const counted = after[command][outcome] - before[command][outcome];
    const expected = (executed * PER_FRAME) / benchCase.counted.length;
    if (counted !== expected) {
      const evicted = JSON.stringify(arena.stats().evicted);
      const problem = `${counted} of ${expected} ${command} counted as ${outcome}`;
      throw new Error(`${benchCase.name}: ${problem}; evicted ${evicted}`);
    }
  }
  return measured;
}

function rowOf(measured: Benchmark, name: string): Row {
  return {
    ...UNMEASURED,
    system: 'orlop',
    scenario: `micro ${name}`,
    opsPerSecond: measured.hz * PER_FRAME,
    cpuUsPerOp: 1e6 / (measured.hz * PER_FRAME),
  };
}

/** Measures every command, prints the table and returns the rows. */
export function benchMicro(settings: Settings): Row[] {
  const { keys, print } = settings;
  const memoryBytes = Math.max(ARENA_BYTES_MIN, keys * BYTES_PER_KEY);
  const arena = Arena.create({ memoryBytes, lanes: 1 });
  const lane = new BenchLane(arena, 0, 'PERMISSIONS_ALL');
  new Job(lane, encodePool(sequentialWrites(0, keys), 1, orlopEncoder)).pass(PER_FRAME);
  const rows: Row[] = [];
  const lines: string[][] = [];
  for (const benchCase of casesOf(keys)) {
    const measured = run(benchCase, arena, lane, keys);
    rows.push(rowOf(measured, benchCase.name));
    const nsPerOp = 1e9 / (measured.hz * PER_FRAME);
    const rate = rateText(measured.hz * PER_FRAME);
    lines.push([benchCase.name, rate, nsPerOp.toFixed(1), `±${measured.stats.rme.toFixed(1)} %`]);
  }
  print(table(['command', 'rate', 'ns per operation', 'margin'], lines));
  return rows;
}
