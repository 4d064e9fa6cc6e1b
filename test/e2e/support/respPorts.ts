/** The Redis ports of node processes. */
import type { RespArgument, RespClient } from '../../support/respClient.js';
import type { TestServer } from './server.js';

/** Turns both ports on, on free ports. */
export const RESP_PORT_FLAGS = ['--resp-port', '0', '--resp-cluster-port', '0'] as const;

function portIn({ output }: TestServer, field: string): number {
  const port = new RegExp(`"${field}":(\\d+)`).exec(output())?.[1];
  if (port === undefined) throw new Error(`the node has logged no ${field}:\n${output()}`);
  return Number(port);
}

export const respPortOf = (server: TestServer): number => portIn(server, 'respPort');
export const respClusterPortOf = (server: TestServer): number => portIn(server, 'respClusterPort');

/** The sorted keys of a whole SCAN, with any duplicates. The clients take turns. */
export async function scanAll(
  clients: readonly RespClient[],
  ...options: RespArgument[]
): Promise<string[]> {
  const found: string[] = [];
  let [cursor, turn] = ['0', 0];
  do {
    const page = await clients[turn++ % clients.length]?.call('SCAN', cursor, ...options);
    if (page instanceof Error) throw page;
    const [next, keys] = page as [string, string[]];
    // node-redis 4 converts the cursor to a number.
    if (String(Number(next)) !== next || !Number.isSafeInteger(Number(next)))
      throw new Error(`the cursor ${next} is no decimal integer below 2^53`);
    cursor = next;
    found.push(...keys);
  } while (cursor !== '0');
  return found.sort();
}
