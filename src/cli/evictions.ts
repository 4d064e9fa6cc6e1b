/** Counts the keys that a cluster evicts while it is being loaded. */
import { text } from 'node:stream/consumers';
import { EVICTIONS_PATH, evictedBetween, evictionsIn } from '../protocol/http/omissions.js';
import type { ClientShell } from './connectionFlags.js';
import { streamFromNode } from './nodeHttp.js';

/** Runs `load`, and resolves to the copies evicted meanwhile, if that is known. */
export async function countEvictions(
  shell: ClientShell,
  load: () => Promise<unknown>,
): Promise<number | undefined> {
  const read = () =>
    streamFromNode(EVICTIONS_PATH, shell)
      .then(text)
      .then(evictionsIn)
      .catch(() => undefined);
  const before = await read();
  await load();
  return evictedBetween(before, before && (await read()));
}
