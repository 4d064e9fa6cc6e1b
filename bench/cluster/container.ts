/**
 * The peak resident memory of three full nodes with a limit of 512 MiB, under loads that ignore
 * errors and never wait for a reply. A cgroup enforces the limit where the machine allows one. The
 * figure is the kernel's high-water mark, which also counts the pages of Node's own binary. It
 * needs Linux, but no quiet machine.
 */
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { WebSocket } from 'ws';
import { ignore } from '../../src/base/ignore.js';
import { MIB } from '../../src/base/sizes.js';
import { requestFrame } from '../../src/protocol/request.js';
import { OP_GET, OP_HELLO, OP_SET, SOCKET_PATH, SUBPROTOCOL } from '../../src/protocol/wire.js';
import { ORLOP } from '../lib/binaries.js';
import { withMemoryLimit } from '../lib/cgroup.js';
import { type Defer, withCleanup } from '../lib/cleanup.js';
import { OrlopCluster } from '../lib/deployment/orlop.js';
import { type Row, table, UNMEASURED } from '../lib/report.js';
import { encodeCommands } from '../lib/respCalls.js';
import type { ServerProcess } from '../lib/serverProcess.js';
import { isSelected, type Settings } from '../lib/settings.js';

export const LIMIT_MIB = 512;
const DURABLE_DATABASE = '2';
const IDLE_CONNECTIONS = 2000;
const LARGE_BYTES = 500_000;
/** The size of one write of a flood, unless a single value is larger. */
const BATCH_BYTES = 64_000;

interface Node {
  readonly server: ServerProcess;
  readonly respPort: number;
}

interface Link {
  /** Resolves to false once the node has closed the connection. */
  write(bytes: Uint8Array): Promise<boolean>;
  pause(): void;
  close(): void;
}

/** One way of reaching a node. */
interface Protocol {
  open(node: Node): Promise<Link>;
  sets(keys: readonly string[], value: string): Uint8Array;
  gets(keys: readonly string[]): Uint8Array;
}

const times = <T>(length: number, make: (n: number) => T): T[] =>
  Array.from({ length }, (_, n) => make(n));

async function openWebSocket({ server }: Node): Promise<WebSocket> {
  const url = `ws://127.0.0.1:${server.port}${SOCKET_PATH}`;
  // A mask of zeros saves the driver the masking.
  const socket = new WebSocket(url, SUBPROTOCOL, { generateMask: (mask) => mask.fill(0) });
  await once(socket.on('error', ignore), 'open');
  socket.send(requestFrame({ id: 0, opcode: OP_HELLO, value: Uint8Array.of(1, 0, 0, 0) }));
  await once(socket, 'message');
  return socket;
}

const NATIVE: Protocol = {
  async open(node) {
    const socket = await openWebSocket(node);
    return {
      write: (bytes) => new Promise((resolve) => socket.send(bytes, (error) => resolve(!error))),
      pause: () => socket.pause(),
      close: () => socket.terminate(),
    };
  },
  sets(keys, text) {
    const value = Buffer.from(text);
    return Buffer.concat(keys.map((key, id) => requestFrame({ id, opcode: OP_SET, key, value })));
  },
  gets: (keys) => Buffer.concat(keys.map((key, id) => requestFrame({ id, opcode: OP_GET, key }))),
};

const redis = (database: string): Protocol => ({
  async open({ respPort }) {
    const socket = connect(respPort, '127.0.0.1').on('error', ignore).resume();
    socket.write(encodeCommands([['SELECT', database]]));
    return {
      write: (bytes) => new Promise((resolve) => socket.write(bytes, (error) => resolve(!error))),
      pause: () => socket.pause(),
      close: () => socket.destroy(),
    };
  },
  sets: (keys, value) => encodeCommands(keys.map((key) => ['SET', key, value])),
  gets: (keys) => encodeCommands(keys.map((key) => ['GET', key])),
});

/** Writes as fast as the node reads, and connects again if it closes the connection. */
function flood(node: Node, protocol: Protocol, next: () => Uint8Array, defer: Defer, reads = true) {
  let link: Link | undefined;
  let isOver = false;
  defer(() => {
    isOver = true;
    link?.close();
  });
  void (async () => {
    for (; !isOver; await sleep(100)) {
      link = await protocol.open(node).catch(() => undefined);
      if (!reads) link?.pause();
      while (!isOver && (await link?.write(next()))) await sleep(reads ? 0 : 100);
      link?.close();
    }
  })();
}

/** Floods each node through `connections`, with writes that cycle through `totalMib` of values. */
function floodWrites(protocol: Protocol, connections: number, valueBytes: number, totalMib = 400) {
  return (nodes: readonly Node[], defer: Defer): void => {
    const value = 'x'.repeat(valueBytes);
    const perBatch = Math.ceil(BATCH_BYTES / (valueBytes + 40));
    const keys = Math.floor((totalMib * MIB) / (valueBytes + 60));
    let written = 0;
    const nextKey = (): string => `${valueBytes}:${written++ % keys}`;
    const next = (): Uint8Array => protocol.sets(times(perBatch, nextKey), value);
    for (const node of nodes) times(connections, () => flood(node, protocol, next, defer));
  };
}

/** Stores a large value through the socket, and reads it. */
async function echoLargeValue(socket: WebSocket, key: string): Promise<void> {
  for (const frame of [NATIVE.sets([key], 'x'.repeat(LARGE_BYTES)), NATIVE.gets([key])]) {
    socket.send(frame);
    await once(socket, 'message');
  }
}

async function readSlowly(nodes: readonly Node[], defer: Defer): Promise<void> {
  const socket = await openWebSocket(nodes[0] as Node);
  defer(() => socket.terminate());
  await echoLargeValue(socket, 'read');
  for (const protocol of [NATIVE, redis('0')]) {
    const requests = protocol.gets(times(20, () => 'read'));
    for (const node of nodes) times(50, () => flood(node, protocol, () => requests, defer, false));
  }
}

type Load = (nodes: readonly Node[], defer: Defer) => void | Promise<void>;

const SMALL = [NATIVE, redis('0')].map((protocol) => floodWrites(protocol, 10, 100));
const LARGE = [NATIVE, redis('0')].map((protocol) => floodWrites(protocol, 10, LARGE_BYTES));
const DURABLE = [100, 50_000].map((bytes) => floodWrites(redis(DURABLE_DATABASE), 10, bytes, 12));

/** Each runs its loads together. */
const PHASES: readonly { name: string; loads: readonly Load[]; freezes?: true }[] = [
  { name: 'flood of large values', loads: LARGE },
  { name: 'flood of small values', loads: SMALL },
  { name: 'flood of durable writes', loads: DURABLE },
  { name: 'slow readers', loads: [readSlowly] },
  { name: 'floods with a frozen peer', loads: [...SMALL, ...LARGE, ...DURABLE], freezes: true },
];

async function startNodes({ listener, defer }: Settings, node?: string): Promise<Node[]> {
  const quota = ['--quota', `${DURABLE_DATABASE}=32mb:noeviction`];
  const flags = ['--memory-limit', `${LIMIT_MIB}mb`, '--listener', listener, ...quota];
  const options = { node, memoryMb: LIMIT_MIB / 4, hasLog: true, resp: 'all', flags } as const;
  const cluster = await new OrlopCluster(ORLOP, options, defer).start();
  return cluster.servers.map((server, n) => ({ server, respPort: cluster.respPort(n) }));
}

/** Throws if the node has been killed. */
function statusBytes({ server: { pid } }: Node, field: string): number {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  const kib = new RegExp(`^${field}:\\s+(\\d+) kB$`, 'm').exec(status)?.[1];
  if (kib === undefined) throw new Error(`the node with the pid ${pid} has ended`);
  return Number(kib) * 1024;
}

/** Returns the high-water mark, and starts a new one. */
function takePeakBytes(node: Node): number {
  const bytes = statusBytes(node, 'VmHWM');
  writeFileSync(`/proc/${node.server.pid}/clear_refs`, '5');
  return bytes;
}

export async function benchContainer(settings: Settings): Promise<Row[]> {
  const phaseMs = 3 * settings.measuredMs;
  const peaks = new Map<string, number[]>();
  const program = settings.node ?? process.execPath;
  const limited = withMemoryLimit(program, LIMIT_MIB * MIB, settings.defer);
  const nodes = await startNodes(settings, limited ?? program);
  const [first, , last] = nodes as [Node, Node, Node];
  // These connections all go to the first node, fill the cluster, and stay until the end.
  for (let n = 0; n < IDLE_CONNECTIONS; n++) {
    const socket = await openWebSocket(first);
    settings.defer(() => socket.terminate());
    await echoLargeValue(socket, `idle:${n}`);
  }
  peaks.set(`${IDLE_CONNECTIONS} idle connections`, nodes.map(takePeakBytes));
  for (const { name, loads, freezes } of PHASES.filter((it) => isSelected(settings, it.name))) {
    await withCleanup(async (defer) => {
      for (const load of loads) await load(nodes, defer);
      if (freezes) {
        process.kill(last.server.pid, 'SIGSTOP');
        await sleep(2 * phaseMs);
        process.kill(last.server.pid, 'SIGCONT');
      }
      await sleep(phaseMs);
    });
    peaks.set(name, nodes.map(takePeakBytes));
  }
  const lines = [...peaks].map(([name, bytes]) => [name, ...bytes.map((it) => toMib(it))]);
  lines.push(['of it, mapped programs', ...nodes.map((it) => toMib(statusBytes(it, 'RssFile')))]);
  settings.print(table([`peak MiB of ${LIMIT_MIB}`, 'node 1', 'node 2', 'node 3'], lines));
  // The kernel can take back the pages of programs, so a cgroup kills no node for those.
  if (limited !== undefined) settings.print('Each node had a cgroup, and none was killed.');
  else if (Math.max(...[...peaks.values()].flat()) >= LIMIT_MIB * MIB) process.exitCode = 1;
  return [...peaks].map(([name, bytes]) => ({
    ...UNMEASURED,
    system: 'orlop',
    scenario: `container ${name}`,
    bytes: Math.max(...bytes),
  }));
}

const toMib = (bytes: number): string => (bytes / MIB).toFixed(0);
