/** Replays a trace on Redis, Valkey or memcached with the same memory as Orlop. */
import { systemClock } from '../../../src/base/clock.js';
import type { Binary } from '../../lib/binaries.js';
import { Connection } from '../../lib/driver/connection.js';
import { Server } from '../../lib/servers.js';
import type { Stream } from '../stream.js';
import { type Budget, PAGE_BYTES } from './budget.js';
import { BATCH, CacheAsideClient, type Shard } from './cacheAsideClient.js';
import {
  memcachedProtocol,
  RequestBuffer,
  redisProtocol,
  type TextProtocol,
} from './textProtocols.js';

/** Each server with its eviction policy. */
export const PEERS = [
  'redis allkeys-lru',
  'redis allkeys-lfu',
  'valkey allkeys-lru',
  'valkey allkeys-lfu',
  'memcached',
] as const;
export type Peer = (typeof PEERS)[number];

export interface MemoryReplay {
  readonly misses: number;
  readonly requests: number;
  /** SETs rejected for lack of memory. */
  readonly refusals: number;
  /** The item count at the end. */
  readonly items: number;
  readonly seconds: number;
}

/** One connection cannot saturate a server, so the copies are spread over several. */
const CONNECTIONS_MAX = 4;
const SERVER_THREADS = 1;
/** A key that occurs in no trace. */
const ABSENT_KEY = 999_999_999_999;

/** Starts a server, replays the copies of a trace on it and stops it. */
export async function replayOnPeer(
  stream: Stream,
  { system, path }: Binary,
  peer: Peer,
  budget: Budget,
): Promise<MemoryReplay> {
  const { pages: memoryMb, hashPower } = budget;
  const server = await Server.start(system, { path, threads: SERVER_THREADS, memoryMb, hashPower });
  const connections: Connection[] = [];
  try {
    const count = Math.min(CONNECTIONS_MAX, budget.copies.count);
    while (connections.length < count) connections.push(await Connection.open(server.port));
    return await replay(stream, peer, budget, connections);
  } finally {
    for (const connection of connections) connection.close();
    await server.stop();
  }
}

async function replay(
  stream: Stream,
  peer: Peer,
  budget: Budget,
  connections: readonly Connection[],
): Promise<MemoryReplay> {
  const [first] = connections;
  if (first === undefined) throw new Error('no connection');
  if (peer !== 'memcached') await limitRedis(connections, peer, budget.memoryBytes);
  const protocol = peer === 'memcached' ? memcachedProtocol : redisProtocol;
  const workers = connections.map(
    (connection, index) =>
      new CacheAsideClient(
        connection,
        protocol,
        shardOf(stream, budget, index, connections.length),
      ),
  );
  const startMs = systemClock.monotonicMs();
  await Promise.all(workers.map((worker) => worker.run()));
  const seconds = (systemClock.monotonicMs() - startMs) / 1000;
  const items = await (peer === 'memcached' ? memcachedItems(first, budget) : redisItems(first));
  const misses = workers.reduce((sum, worker) => sum + worker.misses, 0);
  const refusals = workers.reduce((sum, worker) => sum + worker.refusals, 0);
  return { misses, refusals, requests: budget.copies.requests, items, seconds };
}

function shardOf(stream: Stream, budget: Budget, index: number, of: number): Shard {
  const { count, keyCount } = budget.copies;
  const firstCopy = Math.floor((count * index) / of);
  const copies = Math.floor((count * (index + 1)) / of) - firstCopy;
  const { requestsPerCopy } = budget;
  return { keys: stream.keys, keyCount, requestsPerCopy, firstCopy, copies };
}

/** Sends a command and reads until `isComplete` accepts the response. */
async function sendCommand(
  connection: Connection,
  command: string,
  isComplete: (text: string) => boolean,
) {
  const got = await connection.exchange(Buffer.from(`${command}\r\n`), (bytes) =>
    isComplete(bytes.toString('latin1')),
  );
  return got.toString('latin1');
}

const isLine = (text: string): boolean => text.endsWith('\r\n');

/** Whether `text` is a complete RESP bulk string. */
function isBulk(text: string): boolean {
  const head = /^\$(\d+)\r\n/.exec(text);
  return head !== null && text.length >= head[0].length + Number(head[1]) + '\r\n'.length;
}

async function configure(connection: Connection, name: string, value: string): Promise<void> {
  const response = await sendCommand(connection, `CONFIG SET ${name} ${value}`, isLine);
  if (response !== '+OK\r\n') throw new Error(`CONFIG SET ${name} failed: ${response.trim()}`);
}

/**
 * `maxmemory` covers all allocations, so the limit is the budget plus the usage of the empty
 * server, measured after each connection has allocated its buffers.
 */
async function limitRedis(
  connections: readonly Connection[],
  peer: Peer,
  memoryBytes: number,
): Promise<void> {
  for (const connection of connections) await warm(connection, redisProtocol);
  const [first] = connections as readonly [Connection];
  const info = await sendCommand(first, 'INFO memory', isBulk);
  const used = Number(/used_memory:(\d+)/.exec(info)?.[1]);
  if (!(used > 0)) throw new Error('INFO memory did not report used_memory');
  await configure(first, 'maxmemory-policy', peer.replace(/^\w+ /, ''));
  await configure(first, 'maxmemory', String(used + memoryBytes));
}

/** Sends a batch of GETs that miss, so that the server allocates its buffers. */
async function warm(connection: Connection, protocol: TextProtocol): Promise<void> {
  const requests = new RequestBuffer(protocol, BATCH * protocol.get.text.length);
  for (let at = 0; at < requests.bytes.length; ) at = requests.get(at, ABSENT_KEY);
  await connection.exchange(requests.bytes, (got) => got.length === BATCH * protocol.miss.bytes);
}

async function redisItems(connection: Connection): Promise<number> {
  const response = await sendCommand(connection, 'DBSIZE', isLine);
  return Number(response.slice(1).trim());
}

async function memcachedItems(connection: Connection, budget: Budget): Promise<number> {
  const stats = await sendCommand(connection, 'stats', (text) => text.endsWith('END\r\n'));
  const stat = (name: string): number => Number(new RegExp(`STAT ${name} (\\d+)`).exec(stats)?.[1]);
  const allowed = budget.memoryBytes - budget.pages * PAGE_BYTES;
  const hashBytes = stat('hash_bytes');
  if (hashBytes <= allowed) return stat('curr_items');
  throw new Error(`memcached's hash table uses ${hashBytes} bytes; the budget allows ${allowed}`);
}
