/**
 * The load generator ("driver") process. It executes its parent's commands one at a time against
 * one server. A process per server keeps the hot loop monomorphic for one protocol and separates
 * its CPU time from the parent's.
 */
import { encodeIntoCompressedBase64 } from 'hdr-histogram-js';
import { messageOf } from '../../../src/base/errors.js';
import { LEVEL_ONE } from '../../../src/protocol/wire.js';
import { atLevel } from '../orlopRequests.js';
import { churn, generateRequests, sequentialWrites } from '../requestSequence.js';
import { VALUE_BYTES } from '../workload.js';
import { Engine } from './engine.js';
import { memcachedFor } from './memcached.js';
import type {
  ChurnCommand,
  Command,
  OpenCommand,
  PreloadCommand,
  Reply,
  RunCommand,
  RunResult,
} from './messages.js';
import { orlopFor } from './orlop.js';
import { encodePool, type Pool } from './pool.js';
import type { Protocol } from './protocol.js';
import { resp, respFor } from './resp.js';

const PROTOCOLS = { orlop: orlopFor, redis: respFor, memcached: memcachedFor } as const;
/** Keys encoded at a time while preloading. */
const PRELOAD_SLICE = 65_536;
const PRELOAD_DEPTH = 64;
/** Fixed, so that every run requests the keys in the same order. */
const SEED = 20_240_229;

let engine: Engine | undefined;
let protocol: Protocol = resp;
const pools = new Map<string, Pool>();

async function open(command: OpenCommand): Promise<void> {
  protocol = PROTOCOLS[command.system](command.valueBytes ?? VALUE_BYTES);
  engine = await Engine.open(protocol, command.port, command.pid, command.connections, command.tls);
}

function requireEngine(): Engine {
  if (engine === undefined) throw new Error('the driver is not connected');
  return engine;
}

async function preload(command: PreloadCommand): Promise<void> {
  for (let from = 0; from < command.keys; from += PRELOAD_SLICE) {
    const to = Math.min(command.keys, from + PRELOAD_SLICE);
    const pool = encodePool(sequentialWrites(from, to), 1, protocol.encoder);
    const stored = await requireEngine().pass(pool, PRELOAD_DEPTH);
    if (stored !== to - from) throw new Error(`stored ${stored} of ${to - from} keys`);
  }
  const all = poolOf(command.keys, 1, 0);
  const hits = await requireEngine().pass(all, PRELOAD_DEPTH);
  if (hits !== command.keys) throw new Error(`read back only ${hits} of ${command.keys} keys`);
}

async function write(command: ChurnCommand): Promise<void> {
  const sequence = churn(command, SEED + command.from);
  const pool = encodePool(sequence, 1, protocol.encoder);
  const stored = await requireEngine().pass(pool, PRELOAD_DEPTH);
  if (stored !== command.writes) throw new Error(`stored ${stored} of ${command.writes} keys`);
}

function poolOf(keys: number, perFrame: number, setShare: number, level = LEVEL_ONE): Pool {
  const name = `${keys} ${perFrame} ${setShare} ${level}`;
  const encoder = level === LEVEL_ONE ? protocol.encoder : atLevel(protocol.encoder, level);
  const pool =
    pools.get(name) ??
    encodePool(generateRequests(keys, 'uniform', setShare, SEED), perFrame, encoder);
  pools.set(name, pool);
  return pool;
}

async function run(command: RunCommand): Promise<RunResult> {
  const pool = poolOf(command.keys, command.perFrame, command.setShare ?? 0, command.level);
  const { latencies, ...measured } = await requireEngine().measure(pool, command);
  return { ...measured, latencies: encodeIntoCompressedBase64(latencies) };
}

async function execute(command: Command): Promise<Reply> {
  if (command.kind === 'run') return { kind: 'done', result: await run(command) };
  if (command.kind === 'open') await open(command);
  else if (command.kind === 'churn') await write(command);
  else await preload(command);
  return { kind: 'done' };
}

process.on('message', (command: Command) => {
  execute(command)
    .catch((error: unknown): Reply => ({ kind: 'failed', message: messageOf(error) }))
    .then((reply) => process.send?.(reply));
});
process.on('disconnect', () => process.exit(0));
