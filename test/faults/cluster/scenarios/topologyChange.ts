/**
 * Scenarios for planned changes: join, decommission and rolling restart.
 *
 * No request may fail in a join. The new node must get 0.7 to 1.3 times its share, the cluster may
 * stream at most 1.3 times that node's bytes, and former owners must clean up.
 */

import { checkConvergence, checkQuorumReads } from '../convergence.js';
import { runWithFault, type ScenarioContext } from '../faultUnderLoad.js';
import { type Nodes, nameOf, until } from '../nodes.js';

const ITEMS = 3_000;
const VALUE = 'v'.repeat(100);
const REPLICAS = 2;
/** Bounds on the data held and moved, as multiples of the new node's fair share. */
const SHARES_MAX = 1.3;
const SHARES_MIN = 0.7;
const CONCURRENCY = 50;
/** Allows for a few keys whose write succeeded but was not acknowledged. */
const SURPLUS = 1.02;
const CLEANUP_TIMEOUT_MS = 240_000;

/** With fewer replicas than nodes, a join has to migrate data. */
export const TWO_REPLICAS = ['--replicas', String(REPLICAS)];

async function fill({ nodes, histories, results }: ScenarioContext): Promise<void> {
  for (let from = 0; from < ITEMS; from += CONCURRENCY) {
    const keys = Array.from({ length: CONCURRENCY }, (_, n) => `item/${from + n}`);
    const puts = keys.map(async (key) => {
      const history = histories.of(key);
      history.send(VALUE);
      const version = await nodes.put(from % 3, key, VALUE, 'all');
      if (version === undefined) throw new Error('a healthy cluster rejected a write');
      history.acknowledge(version, 'quorum');
      results.acked++;
    });
    await Promise.all(puts);
  }
}

/** The number of keys on each node, by node name. */
async function keyCounts(nodes: Nodes, via: number): Promise<Map<string, number>> {
  const status = await (await nodes.request(via, '/cache/cluster/status')).json();
  const { nodes: all } = status as { nodes: { id: string; keys: number | null }[] };
  return new Map(all.map(({ id, keys }) => [id, keys ?? 0]));
}

/** Adds a fourth node and checks how much data it holds and how much was moved in total. */
async function addFourth(
  { nodes, results, histories }: ScenarioContext,
  replicas: number,
): Promise<void> {
  const fetched = async (): Promise<number> =>
    (await nodes.total('orlop_migration_bytes_total')) +
    (await nodes.total('orlop_repair_item_bytes_total'));
  const before = await fetched();
  await nodes.launch(3);
  await nodes.waitUntilStable(4);
  const { acknowledged } = histories;
  const share = replicas / 4;
  const held = ((await keyCounts(nodes, 3)).get(nameOf(3)) ?? 0) / (share * acknowledged.length);
  const allBytes = acknowledged.reduce((sum, { bytes }) => sum + bytes, 0);
  const moved = ((await fetched()) - before) / (share * allBytes);
  results.measurements.heldShares = Number(held.toFixed(2));
  results.measurements.movedShares = Number(moved.toFixed(2));
  if (held > SHARES_MAX || held < SHARES_MIN) {
    results.problems.push(`the new node holds ${held.toFixed(2)} times its fair share`);
  }
  if (moved > SHARES_MAX || moved === 0)
    results.problems.push(`moved ${moved.toFixed(2)} times the fair share`);
  results.faultsFired++;
}

/** A fourth node joins under load, with the default replication factor of 3. */
export async function joinOne(context: ScenarioContext): Promise<void> {
  await fill(context);
  const client = await runWithFault(context, {
    fault: () => addFourth(context, 3),
    maxErrorRate: 0,
  });
  await checkQuorumReads(client, context);
  await checkConvergence(context);
}

/** Waits for cleanup to drop unowned keys. It starts a minute after the migration commits. */
async function awaitCleanup({ nodes, histories, results }: ScenarioContext): Promise<void> {
  const [via = 0] = nodes.running;
  const maxKeys = SURPLUS * REPLICAS * histories.acknowledged.length;
  const sum = async (): Promise<number> => {
    const held = await keyCounts(nodes, via);
    return nodes.running.reduce((total, n) => total + (held.get(nameOf(n)) ?? 0), 0);
  };
  const description = 'former owners have dropped their unowned keys';
  results.measurements.cleanupMs = Math.round(
    await until(description, async () => (await sum()) <= maxKeys, CLEANUP_TIMEOUT_MS),
  );
  const keys = await nodes.total('orlop_cleanup_dropped_total');
  results.measurements.cleanupKeys = keys;
  if (keys === 0) results.problems.push('cleanup dropped no keys');
}

/** A fourth node joins under load, then one of the original nodes is decommissioned. */
export async function joinAndLeave(context: ScenarioContext): Promise<void> {
  const { nodes, results, random } = context;
  await fill(context);
  const client = await runWithFault(context, {
    fault: () => addFourth(context, REPLICAS),
    heal: async () => {
      const leaver = random.below(3);
      const response = await nodes.request(leaver, `/cache/cluster/nodes/${nameOf(leaver)}`, {
        method: 'DELETE',
      });
      await response.arrayBuffer();
      const code = await nodes.waitForExit(leaver);
      if (code !== 0) results.problems.push(`the decommissioned node exited with ${code}`);
      await nodes.waitUntilStable(3);
      results.faultsFired++;
    },
    maxErrorRate: 0,
  });
  await checkQuorumReads(client, context);
  await checkConvergence(context);
  await awaitCleanup(context);
}

/** Restarts each node gracefully in turn, keeping its data directory. */
export async function rollingRestart(context: ScenarioContext): Promise<void> {
  const { nodes, results } = context;
  const client = await runWithFault(context, {
    fault: async () => {
      for (const n of [0, 1, 2]) {
        await nodes.stop(n, 'SIGTERM');
        await nodes.launch(n);
        await until(`node ${n} is ready`, () => nodes.isReady(n));
        await nodes.waitUntilStable(3);
        results.faultsFired++;
      }
    },
    mustRecover: true,
  });
  await checkQuorumReads(client, context);
  await checkConvergence(context);
}
