/** Starts real nodes that find each other through a discovery provider. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import { seededRandom } from '../../../src/base/random.js';
import { fetchNodes } from '../../e2e/support/cluster.js';
import { startServer, type TestServer } from '../../e2e/support/server.js';
import { replayLine, seed } from '../../support/seed.js';

export const POLL = { timeout: 180_000, interval: 250 };
export const CLUSTER_KEY = '7'.repeat(64);

export function startNode(name: string, flags: readonly string[]): Promise<TestServer> {
  return startServer({
    flags: ['--name', name, '--threads', '0', '--bootstrap-expect', '3', ...flags],
    environment: { ORLOP_CLUSTER_KEY: CLUSTER_KEY },
    skipReadiness: true,
  });
}

/** Waits until each node has all of `nodes` as members. Fails if any saw a second cluster. */
export async function expectOneCluster(nodes: readonly TestServer[]): Promise<string> {
  const clusterIds = (): string[] => {
    const output = nodes.map((node) => node.output()).join();
    return [...new Set(output.match(/(?<="clusterId":")\w+/g))];
  };
  const isDecided = async (): Promise<boolean> => {
    const views = await Promise.all(nodes.map(fetchNodes));
    const isComplete = views.every(
      ({ topology }) => topology?.members.length === nodes.length && !topology.migrating,
    );
    return isComplete || clusterIds().length > 1;
  };
  await expect
    .poll(isDecided, POLL)
    .toBe(true)
    .catch((cause) => {
      throw new Error(`no cluster:\n${nodes.map((node) => node.output()).join('\n')}`, { cause });
    });
  expect(clusterIds()).toHaveLength(1);
  return clusterIds().join();
}

/** Longer than a bootstrap takes, so that nodes start before, during and after it. */
const START_SPREAD_MS = 12_000;
const ROUNDS = 20;
/** Rounds that run together also show that clusters which share a provider stay apart. */
const CONCURRENT_ROUNDS = 2;

/**
 * Forms a cluster 20 times: of three nodes, or of six, which are enough for two clusters, and with
 * the nodes started all at once, or in a random order at random times.
 */
export async function formRepeatedly(file: string, flags: readonly string[]): Promise<void> {
  console.log(replayLine(file));
  const form = async (round: number): Promise<void> => {
    const random = seededRandom(seed + round);
    const starting = Array.from({ length: round % 2 === 0 ? 3 : 6 }, async (_, at) => {
      if (round % 4 >= 2) await sleep(random.below(START_SPREAD_MS));
      return startNode(`n${at}`, ['--cluster', `round-${round}`, ...flags]);
    });
    const nodes = await Promise.all(starting);
    try {
      await expectOneCluster(nodes);
    } finally {
      await Promise.all(nodes.map((node) => node.stop('SIGKILL')));
    }
  };
  for (let first = 0; first < ROUNDS; first += CONCURRENT_ROUNDS) {
    await Promise.all(Array.from({ length: CONCURRENT_ROUNDS }, (_, at) => form(first + at)));
  }
}
