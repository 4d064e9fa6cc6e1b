/** Compares the misses of Orlop and other servers on the same trace with the same memory. */

import { type Binary, ORLOP as OWN_BUILD } from '../../lib/binaries.js';
import { table } from '../../lib/report.js';
import { replayInMemory } from '../store/storeReplay.js';
import type { Stream } from '../stream.js';
import { type Budget, budgetFor, type Limits } from './budget.js';
import { type MemoryReplay, PEERS, type Peer, replayOnPeer } from './peerReplay.js';

const ORLOP = 'orlop';

export interface MemoryRow extends MemoryReplay {
  readonly trace: string;
  readonly system: typeof ORLOP | Peer;
  /** Name and version: `Redis 8.8.0`. */
  readonly server: string;
  /** The items per copy that the memory was sized for. */
  readonly capacity: number;
  readonly copies: number;
  /** The memory that each server had for its items. */
  readonly memoryBytes: number;
}

/** The server's name and version, followed by its eviction policy if that is configurable. */
export function labelOf({ system, server }: MemoryRow): string {
  return system.replace(/^\w+/, server);
}

/** Replays a trace on Orlop and then on each peer. */
export async function compareMemory(
  stream: Stream,
  capacity: number,
  peers: readonly Binary[],
  limits: Limits,
): Promise<MemoryRow[]> {
  const budget = budgetFor(stream, capacity, limits);
  const { copies, memoryBytes } = budget;
  const rows: MemoryRow[] = [];
  const add = (system: MemoryRow['system'], server: string, replay: MemoryReplay): void => {
    const about = {
      trace: stream.name,
      system,
      server,
      capacity,
      copies: copies.count,
      memoryBytes,
    };
    rows.push({ ...about, ...replay });
  };
  add(ORLOP, OWN_BUILD.name, await replayOrlop(stream, budget));
  for (const binary of peers) {
    for (const peer of PEERS.filter((name) => name.startsWith(binary.id))) {
      add(peer, binary.name, await replayOnPeer(stream, binary, peer, budget));
    }
  }
  return rows;
}

async function replayOrlop(stream: Stream, budget: Budget): Promise<MemoryReplay> {
  const { copies, memoryBytes } = budget;
  const keys = stream.keys.subarray(0, budget.requestsPerCopy);
  const replay = await replayInMemory({ ...stream, keys }, copies, memoryBytes);
  const { misses, requests, items, seconds } = replay;
  return { misses, refusals: 0, requests, items, seconds };
}

/** Orlop's relative reduction in misses, compared with `row`. */
export function missReduction(row: MemoryRow, rows: readonly MemoryRow[]): number {
  const own = rows.find(
    ({ system, trace, capacity }) =>
      system === ORLOP && trace === row.trace && capacity === row.capacity,
  );
  if (own === undefined) throw new Error(`Orlop was not replayed on ${row.trace}`);
  return 1 - own.misses / row.misses;
}

const percent = (part: number): string => `${(part * 100).toFixed(1)} %`;

export function memoryTable(rows: readonly MemoryRow[]): string {
  const [first] = rows;
  if (first === undefined) return '';
  const { trace, capacity, copies, memoryBytes, requests } = first;
  const lines = rows.map((row) => [
    labelOf(row),
    String(row.misses),
    (row.misses / row.requests).toFixed(4),
    String(row.items),
    (row.memoryBytes / row.items).toFixed(1),
    row.refusals === 0 ? '' : String(row.refusals),
    row.system === ORLOP ? '' : percent(missReduction(row, rows)),
  ]);
  const head = [
    'equal memory',
    'misses',
    'miss ratio',
    'items',
    'bytes per item',
    'rejected SETs',
    'orlop saves',
  ];
  const mib = (memoryBytes / 1024 ** 2).toFixed(1);
  const perItem = (memoryBytes / copies / capacity).toFixed(1);
  const title =
    `${trace}: ${copies} copies of ${requests / copies} requests, ${mib} MiB: ` +
    `capacity ${capacity} items of ${perItem} bytes per copy`;
  return `${title}\n${table(head, lines)}`;
}

/** One line per peer, with Orlop's mean reduction in misses. */
export function memorySummary(rows: readonly MemoryRow[]): string[] {
  return PEERS.flatMap((peer) => {
    const own = rows.filter(({ system }) => system === peer);
    const [first] = own;
    if (first === undefined) return [];
    const label = labelOf(first);
    const mean = own.reduce((sum, row) => sum + missReduction(row, rows), 0) / own.length;
    return [`orlop vs ${label} at equal memory: ${percent(mean)} fewer misses on average`];
  });
}
