/**
 * The server CPU of gRPC and Thrift: per key for single gets and for batches, and per call for an
 * empty gRPC handler. All servers run at once, and the scenarios alternate within each round.
 */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { packageFile } from '../../src/base/packageRoot.js';
import { cpuSecondsOfAll } from '../lib/cpuComparison.js';
import { cpuRow, median, medianRatio, type Row, table, usText } from '../lib/report.js';
import { freePort, Server } from '../lib/servers.js';
import type { Settings } from '../lib/settings.js';
import { isValueOf, keyText, VALUE_BYTES, writeValue } from '../lib/workload.js';
import { GRPC } from './rpcGrpc.js';
import type { RpcBenchProtocol, RpcClient } from './rpcProtocol.js';
import { THRIFT_BINARY, THRIFT_COMPACT } from './rpcThrift.js';

const PROTOCOLS: readonly RpcBenchProtocol[] = [GRPC, THRIFT_BINARY, THRIFT_COMPACT];

const BATCH_KEYS = 64;
const KEYS = Array.from({ length: 16 * BATCH_KEYS }, (_, index) => Buffer.from(keyText(index)));
/** Until the compiler has optimized the path of a call, it takes much of the CPU time. */
const WARM_UP_ROUNDS = 2;

interface Scenario {
  readonly name: string;
  readonly pid: number;
  readonly clients: readonly RpcClient[];
  readonly keysPerCall: number;
  /** Makes one call for the keys from `first` on, and verifies its response. */
  readonly run: (client: RpcClient, first: number) => Promise<void>;
  /** CPU time per key, for each round. */
  readonly cpuUs: number[];
}

/** Two scenarios whose CPU time is compared. */
type Pair = readonly [ours: Scenario, theirs: Scenario];

function verify(value: Uint8Array | undefined, index: number): void {
  if (value === undefined || !isValueOf(value, 0, index))
    throw new Error(`wrong value for ${keyText(index)}`);
}

async function getOne(client: RpcClient, first: number): Promise<void> {
  verify(await client.get(KEYS[first] as Buffer), first);
}

async function getBatch(client: RpcClient, first: number): Promise<void> {
  const values = await client.batchGet(KEYS.slice(first, first + BATCH_KEYS));
  for (let at = 0; at < BATCH_KEYS; at++) verify(values[at], first + at);
}

async function getNothing(client: RpcClient, first: number): Promise<void> {
  await client.get(KEYS[first] as Buffer);
}

async function preload(client: RpcClient): Promise<void> {
  for (const [index, key] of KEYS.entries()) {
    const value = Buffer.alloc(VALUE_BYTES);
    writeValue(value, 0, index);
    await client.set(key, value);
  }
}

/** Returns the server's CPU time per key, in microseconds. */
async function measure({ pid, clients, keysPerCall, run }: Scenario, ms: number): Promise<number> {
  const [before, endMs] = [cpuSecondsOfAll([pid]), performance.now() + ms];
  let keys = 0;
  const loop = async (client: RpcClient): Promise<void> => {
    while (performance.now() < endMs) {
      const first = keys % KEYS.length;
      keys += keysPerCall;
      await run(client, first);
    }
  };
  await Promise.all(clients.map(loop));
  return ((cpuSecondsOfAll([pid]) - before) * 1e6) / keys;
}

async function prepare(settings: Settings): Promise<Pair[]> {
  const { defer } = settings;
  const connect = async (protocol: RpcBenchProtocol, port: number): Promise<RpcClient[]> => {
    const opening = Array.from({ length: settings.connections }, () => protocol.connect(port));
    const clients = await Promise.all(opening);
    for (const client of clients) defer(() => client.close());
    return clients;
  };
  const pairs: Pair[] = [];
  for (const protocol of PROTOCOLS) {
    const port = await freePort();
    const flags = [protocol.portFlag, String(port), '--listener', settings.listener];
    const server = await Server.start('orlop', { ...settings, memoryMb: 64, flags }, defer);
    const clients = await connect(protocol, port);
    await preload(clients[0] as RpcClient);
    const scenario = (name: string, keysPerCall: number, run: Scenario['run']): Scenario => {
      return {
        name: `${protocol.name} ${name}`,
        pid: server.pid,
        clients,
        keysPerCall,
        run,
        cpuUs: [],
      };
    };
    const single = scenario('get', 1, getOne);
    pairs.push([scenario(`batch of ${BATCH_KEYS}`, BATCH_KEYS, getBatch), single]);
    if (protocol !== GRPC) continue;
    const script = packageFile('dist', 'bench', 'server', 'rpcEmptyServer.js');
    const child = fork(script, { execPath: settings.node ?? process.execPath });
    defer(() => child.kill());
    const [emptyPort] = (await once(child, 'message')) as [number];
    const other = { pid: child.pid ?? 0, clients: await connect(protocol, emptyPort) };
    pairs.push([single, { ...scenario('empty handler', 1, getNothing), ...other }]);
  }
  return pairs;
}

function ratioTable(pairs: readonly Pair[]): string {
  const lines = pairs.map(([ours, theirs]) => {
    const ratio = medianRatio(ours.cpuUs, theirs.cpuUs);
    const times = [ours, theirs].map(({ cpuUs }) => usText(median(cpuUs)));
    return [`${ours.name} / ${theirs.name}`, times.join(' / '), ratio.toFixed(3)];
  });
  return table(['scenarios', 'server CPU µs per key', 'ratio'], lines);
}

export async function benchRpc(settings: Settings): Promise<Row[]> {
  const pairs = await prepare(settings);
  const scenarios = [...new Set(pairs.flatMap(([ours, theirs]) => [theirs, ours]))];
  for (let round = -WARM_UP_ROUNDS; round < settings.rounds; round++) {
    for (const scenario of scenarios) {
      const cpuUs = await measure(scenario, settings.measuredMs);
      if (round >= 0) scenario.cpuUs.push(cpuUs);
    }
  }
  settings.print(ratioTable(pairs));
  return scenarios.map(({ name, cpuUs }) => cpuRow('orlop', `rpc ${name}`, median(cpuUs) * 1000));
}
