/** Measures what periodic repair costs a loaded cluster, and checks that it finds a difference. */
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { WebSocket } from 'ws';
import { createCredentials } from '../../../src/cluster/transport/peerCredentials.js';
import { encodeHello } from '../../../src/protocol/hello.js';
import { type Request, requestFrame } from '../../../src/protocol/request.js';
import { firstResponse, type ResponseReader } from '../../../src/protocol/responseReader.js';
import { STATUS } from '../../../src/protocol/status.js';
import * as wire from '../../../src/protocol/wire.js';
import { cpuSecondsOf } from '../../lib/processCpu.js';
import { table } from '../../lib/report.js';
import type { ServerProcess } from '../../lib/serverProcess.js';
import type { Print } from '../benchmark.js';
import type { Nodes } from './nodes.js';

const KEY = 'planted';
const POLL_INTERVAL_MS = 10_000;
const PEER = createCredentials({ cluster: 'orlop', keys: undefined, authToken: undefined });

/** Sends a request as another node would, so that it is neither routed nor replicated. */
async function askAsPeer(
  { port }: ServerProcess,
  request: Omit<Request, 'id'>,
): Promise<ResponseReader> {
  const socket = new WebSocket(`ws://127.0.0.1:${port}${wire.SOCKET_PATH}`, wire.SUBPROTOCOL);
  const ask = async (fields: typeof request): Promise<ResponseReader> => {
    socket.send(requestFrame({ id: 0, ...fields }));
    const response = firstResponse((await once(socket, 'message'))[0]);
    if (response.status === STATUS.OK) return response;
    throw new Error(`opcode ${fields.opcode} failed with status ${response.status}`);
  };
  await once(socket, 'open');
  try {
    await ask({ opcode: wire.OP_HELLO, key: 'orlop-bench', value: encodeHello(PEER.token) });
    return await ask(request);
  } finally {
    socket.close();
  }
}

async function versionAt(server: ServerProcess): Promise<bigint | undefined> {
  const flags = wire.FLAG_PEEK | wire.FLAG_WITH_META;
  return (await askAsPeer(server, { opcode: wire.OP_GET, key: KEY, flags })).version();
}

/** Gives one node a version of a key that the others lack. */
async function plantDifference(server: ServerProcess): Promise<void> {
  const url = `http://127.0.0.1:${server.port}/v1/keys/${KEY}`;
  await fetch(url, { method: 'PUT', body: 'old', headers: { 'orlop-level': 'all' } });
  const version = ((await versionAt(server)) ?? 0n) + 1n;
  const flags = wire.FLAG_VERSION;
  await askAsPeer(server, { opcode: wire.OP_MERGE, key: KEY, value: 'new', flags, version });
}

/** The seconds that a node has spent on repair, and its CPU seconds. */
async function secondsOf({ port, pid }: ServerProcess): Promise<number[]> {
  const metrics = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
  return [Number(/^orlop_repair_seconds_total (\S+)/m.exec(metrics)?.[1]), cpuSecondsOf(pid)];
}

export async function measureRepair(nodes: Nodes, minutes: number, print: Print): Promise<void> {
  const { servers } = nodes;
  const agree = async (): Promise<boolean> =>
    new Set(await Promise.all(servers.map(versionAt))).size === 1;
  const before = await Promise.all(servers.map(secondsOf));
  const startMs = performance.now();
  const elapsed = (): number => (performance.now() - startMs) / 1000;
  await plantDifference(nodes.at(1));
  if (await agree()) throw new Error('the planted difference was replicated');
  let repairedAfter: number | undefined;
  while (elapsed() < 60 * minutes) {
    await sleep(POLL_INTERVAL_MS);
    if (repairedAfter === undefined && (await agree())) repairedAfter = elapsed();
  }
  const lines = (await Promise.all(servers.map(secondsOf))).map((totals, n) => {
    const shares = totals.map((total, at) => (total - (before[n]?.[at] ?? 0)) / elapsed());
    return [`node-${n}`, ...shares.map((share) => `${(100 * share).toFixed(2)} %`)];
  });
  print(table([`share of a core over ${minutes} min`, 'repair (must: 1 %)', 'process'], lines));
  if (repairedAfter === undefined) throw new Error('the planted difference was not repaired');
  print(`the planted difference was repaired on all nodes after ${repairedAfter.toFixed(0)} s`);
}
