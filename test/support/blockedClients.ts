/** Starts blocking commands on real connections, and tells when they wait. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { RespClient, RespValue } from './respClient.js';
import { waitFor } from './waitFor.js';

/** The sum of `blocked_clients` over the nodes of these connections. */
export async function countBlocked(...clients: readonly RespClient[]): Promise<number> {
  const infos = await Promise.all(clients.map((client) => client.call('INFO', 'clients')));
  return infos.reduce<number>(
    (sum, it) => sum + Number(/blocked_clients:(\d+)/.exec(`${it}`)?.[1]),
    0,
  );
}

export interface Blocked {
  readonly client: RespClient;
  readonly id: number;
  /** The error of a connection that has closed is its value. */
  readonly reply: Promise<RespValue>;
}

/**
 * Sends the words of `line` on `client`, and resolves once `observer`, a connection to the same
 * node, lists it as blocked.
 */
export async function block(
  observer: RespClient,
  client: RespClient,
  line: string,
): Promise<Blocked> {
  const id = (await client.call('CLIENT', 'ID')) as number;
  const reply = client.call(...line.split(' ')).catch((error: Error) => error);
  await waitFor(async () => {
    const listed = await observer.call('CLIENT', 'LIST', 'ID', id);
    if (!/ flags=\w*b/.test(`${listed}`)) throw new Error(`not blocked: ${listed}`);
  });
  // The waiters of different nodes are ordered by the milliseconds of their clocks.
  await sleep(2);
  return { client, id, reply };
}
