/** Helpers for clusters of node processes that gossip over loopback. */
import { setTimeout as wait } from 'node:timers/promises';
import type { MembersDocument } from '../../../src/protocol/http/clusterDocuments.js';
import { httpRequest } from './httpRequest.js';
import { startServer, type TestServer } from './server.js';

/** For tests that threads do not concern: without them, a start takes a third less CPU time. */
export const NO_IO_THREADS = ['--threads', '0'] as const;

/** For a cluster in which no node fails, so that a busy machine cannot get one declared dead. */
export const NO_FAULTS = ['--failure-timeout', '2m'] as const;

/** For a cluster whose node fails only in a last test, so that no stall gets one declared dead. */
export const LATE_FAULTS = ['--failure-timeout', '6s'] as const;

/** For a cluster that has only `--resp-port`, and whose keys need several masters. */
export const SHARDED = ['--unsharded-databases', 'none'] as const;

/** Starts a cluster node. Does not wait for it to join the cluster. */
export function startMember(
  name: string,
  gossipPort: number,
  join: readonly number[],
  flags: readonly string[] = [],
  environment: Readonly<Record<string, string>> = {},
  main?: string,
): Promise<TestServer> {
  const addresses = join.map((port) => `127.0.0.1:${port}`).join(',');
  const identity = ['--name', name, '--gossip-port', String(gossipPort), '--memory', '16mb'];
  const seeds = addresses === '' ? [] : ['--join', addresses];
  return startServer({
    flags: [...identity, ...seeds, ...flags],
    environment,
    main,
    skipReadiness: true,
  });
}

export async function fetchNodes({ httpUrl }: TestServer): Promise<MembersDocument> {
  return JSON.parse(`${(await httpRequest(`${httpUrl}/cache/cluster/nodes`)).bytes}`);
}

/** Formats a node's membership view, for example `a alive, b dead`. */
export async function fetchView(server: TestServer): Promise<string> {
  const { nodes } = await fetchNodes(server);
  return nodes.map(({ id, state }) => `${id} ${state}`).join(', ');
}

/** Waits until a node's membership view equals `view`. Returns the elapsed milliseconds. */
export async function waitForView(
  server: TestServer,
  view: string,
  timeoutMs = 60_000,
): Promise<number> {
  const startMs = performance.now();
  let last = '';
  while (performance.now() - startMs < timeoutMs) {
    last = await fetchView(server);
    if (last === view) return performance.now() - startMs;
    await wait(100);
  }
  throw new Error(`expected view "${view}", but after ${timeoutMs} ms it is "${last}"`);
}
