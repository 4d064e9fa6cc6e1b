/**
 * Counts the keys that a cluster evicts while it is being loaded. A full node accepts each write
 * and evicts another key for it, so the responses do not show what did not fit.
 */
import { text } from 'node:stream/consumers';
import type { ClientShell } from './connectionFlags.js';
import { warn } from './context.js';
import { streamFromNode } from './nodeHttp.js';

/** A value that has moved to the disk tier is not lost until it is dropped from there. */
const SIGNS = new Map([
  ['orlop_database_evictions_total', 1],
  ['orlop_tier_demotions_total', -1],
  ['orlop_tier_dropped_total', 1],
]);

async function readTotal(shell: ClientShell) {
  const page = await text(await streamFromNode('/metrics?scope=cluster', shell));
  let evictions = 0;
  for (const [, name = '', value] of page.matchAll(/^(\w+)\S* (\d+)$/gm))
    evictions += (SIGNS.get(name) ?? 0) * Number(value);
  return { evictions, nodes: page.match(/^orlop_cluster_node_up.* 1$/gm)?.join() };
}

/** Runs `load`, and resolves to the copies evicted meanwhile. Warns if that is unknown. */
export async function countEvictions(
  shell: ClientShell,
  load: () => Promise<unknown>,
): Promise<number> {
  const read = () => readTotal(shell).catch(() => undefined);
  const before = await read();
  await load();
  const after = before && (await read());
  if (before && after && before.nodes === after.nodes)
    return Math.max(0, after.evictions - before.evictions);
  warn(shell, 'cannot tell whether keys were evicted: the metrics of some nodes were unreadable');
  return 0;
}

/** The end of a summary, which is empty without evictions. */
export function evictionsText(evicted: number): string {
  if (evicted === 0) return '';
  return `\nmemory is full: ${evicted} keys were evicted meanwhile, counting each copy`;
}
