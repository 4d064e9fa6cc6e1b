/**
 * Planned changes without data directories: only the Raft groups can keep the strong keys.
 *
 * All keys must keep their values and versions, and the history must be linearizable.
 */
import type { ScenarioContext } from '../faultUnderLoad.js';
import { TIMEOUT_MS } from '../load.js';
import { nameOf, WAIT_TIMEOUT_MS } from '../nodes.js';
import { Callers, TAGS } from '../strong/callers.js';
import { restart } from '../strong/nodeFaults.js';
import { Progress } from '../strong/progress.js';
import { RandomOperations } from '../strong/randomOperations.js';

const KEYS = Array.from({ length: 2000 }, (_, n) => `item/${n}`);
const WRITES_PER_PHASE = 3;

/** Stores keys, runs `change` under load, and checks the keys and the history. */
async function keepsStrongKeys(context: ScenarioContext, change: () => Promise<void>) {
  const { nodes, results } = context;
  const { strong } = await nodes.client({ timeoutMs: WAIT_TIMEOUT_MS });
  const stored = await Promise.all(KEYS.map((key) => strong.setWithMeta(key, key)));
  results.acked += KEYS.length;
  const client = await nodes.client({ timeoutMs: TIMEOUT_MS });
  const [progress, callers] = [new Progress(), new Callers(results)];
  const clients = ['first', 'second'].map((name) => ({ name, client }));
  const operations = new RandomOperations(context, clients, progress);
  try {
    operations.start(callers);
    await progress.waitFor('before the change', TAGS, WRITES_PER_PHASE);
    await change();
    await progress.waitFor('after the change', TAGS, WRITES_PER_PHASE);
  } finally {
    await callers.stop();
    operations.check();
  }
  const items = await Promise.all(KEYS.map((key) => strong.getWithMeta(key)));
  const isKept = (n: number): boolean =>
    items[n]?.value === KEYS[n] && items[n]?.version === stored[n]?.version;
  results.lost += KEYS.filter((_, n) => !isKept(n)).length;
}

/** Restarts each node in turn, and waits for nothing but `/readyz` in between. */
export function restartEmpty(context: ScenarioContext): Promise<void> {
  const { nodes, results, seconds } = context;
  return keepsStrongKeys(context, async () => {
    const endMs = performance.now() + seconds * 1000;
    do {
      for (const n of nodes.running) {
        await nodes.stop(n, 'SIGTERM');
        await restart(nodes, n);
        results.faultsFired++;
      }
    } while (performance.now() < endMs);
  });
}

/**
 * A node joins, one is decommissioned, and another is killed. One original node is left, so the
 * keys are readable only if every group has made the new node a voter and dropped the old one.
 */
export function replaceNode(context: ScenarioContext): Promise<void> {
  const { nodes, results, random } = context;
  return keepsStrongKeys(context, async () => {
    await restart(nodes, 3);
    await nodes.waitUntilStable(4);
    const leaver = random.below(3);
    const path = `/cache/cluster/nodes/${nameOf(leaver)}`;
    await (await nodes.request(leaver, path, { method: 'DELETE' })).arrayBuffer();
    const code = await nodes.waitForExit(leaver);
    if (code !== 0) results.problems.push(`the decommissioned node exited with ${code}`);
    await nodes.stop((leaver + 1) % 3, 'SIGKILL');
    results.faultsFired += 3;
  });
}
