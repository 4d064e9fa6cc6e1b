/** Counts the keys that a cluster evicts while it is being loaded. */
import { text } from 'node:stream/consumers';
import {
  EVICTIONS_PATH,
  evictedBetween,
  evictionsIn,
  UNKNOWN_EVICTIONS_NOTE,
} from '../protocol/http/omissions.js';
import type { ClientShell } from './connectionFlags.js';
import { warn } from './context.js';
import { streamFromNode } from './nodeHttp.js';

/** Runs `load`, and resolves to the copies evicted meanwhile. Warns if that is unknown. */
export async function countEvictions(
  shell: ClientShell,
  load: () => Promise<unknown>,
): Promise<number> {
  const read = () =>
    streamFromNode(EVICTIONS_PATH, shell)
      .then(text)
      .then(evictionsIn)
      .catch(() => undefined);
  const before = await read();
  await load();
  const evicted = evictedBetween(before, before && (await read()));
  if (evicted === undefined) warn(shell, UNKNOWN_EVICTIONS_NOTE);
  return evicted ?? 0;
}
