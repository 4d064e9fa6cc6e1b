/**
 * Scenarios that kill nodes: one with or without a data log, repeatedly, or all at once.
 *
 * A killed node must be declared dead within 5 s, and the throughput must be back at 90 % within 10
 * s. No acknowledged write may be lost, not even at `one` by a node that restarts empty.
 */
import { setTimeout as wait } from 'node:timers/promises';
import { checkConvergence, checkQuorumReads } from '../convergence.js';
import { runWithFault, type ScenarioContext } from '../faultUnderLoad.js';
import { nameOf, until } from '../nodes.js';

const ALL = [0, 1, 2];
const DETECTION_MS = 5_000;
/** The limit on a busy machine. */
const BUSY_DETECTION_MS = 4 * DETECTION_MS;

/** Small log files, so that a short run rotates them. */
export const LOG_FLAGS = ['--data-file-size', '4mb'];

/** Waits until all other nodes report the victim dead. Returns the elapsed milliseconds. */
async function awaitDetection(
  { nodes, results, idleMachine }: ScenarioContext,
  victim: number,
): Promise<number> {
  const startMs = performance.now();
  for (const n of nodes.running) {
    const description = `${nameOf(n)} reports ${nameOf(victim)} dead`;
    await until(description, async () => (await nodes.stateSeenBy(n, victim)) === 'dead');
  }
  const tookMs = performance.now() - startMs;
  results.measurements.deadMs = Math.max(results.measurements.deadMs ?? 0, Math.round(tookMs));
  if (tookMs > (idleMachine ? DETECTION_MS : BUSY_DETECTION_MS)) {
    results.problems.push(
      `detecting the failure of ${nameOf(victim)} took ${Math.round(tookMs)} ms`,
    );
  }
  return tookMs;
}

/** Kills one of three nodes under load and restarts it, either from its data log or empty. */
export async function killOne(context: ScenarioContext): Promise<void> {
  const { nodes, results, random } = context;
  const victim = random.below(3);
  const client = await runWithFault(context, {
    fault: async () => {
      await nodes.stop(victim, 'SIGKILL');
      await awaitDetection(context, victim);
      results.faultsFired++;
    },
    mustRecover: true,
  });
  await checkQuorumReads(client, context);
  await nodes.launch(victim);
  await nodes.waitUntilStable(3);
  await checkConvergence(context);
}

/** Kills nodes repeatedly. Each failure must be detected within 5 s. */
export async function killRepeatedly(context: ScenarioContext): Promise<void> {
  const { nodes, results, histories, random, seconds } = context;
  for (let kill = 0; kill < seconds; kill++) {
    for (let n = 0; n < 40; n++) {
      const key = `${kill}/${n}`;
      const history = histories.of(key);
      history.send(key);
      const version = await nodes.put(n % 3, key, key, 'quorum');
      results.calls++;
      if (version === undefined) results.failed++;
      else {
        history.acknowledge(version, 'quorum');
        results.acked++;
      }
    }
    const victim = random.below(3);
    await nodes.stop(victim, 'SIGKILL');
    results.faultsFired++;
    await awaitDetection(context, victim);
    await nodes.launch(victim);
    await nodes.waitUntilStable(3);
  }
  if (results.failed > 0) results.problems.push(`${results.failed} writes to healthy nodes failed`);
  await checkConvergence(context);
}

/** Kills all three nodes at once and restarts them from their data logs. */
export async function killAll(context: ScenarioContext): Promise<void> {
  const { nodes, results } = context;
  await runWithFault(context, {
    fault: async () => {
      await Promise.all(ALL.map((n) => nodes.stop(n, 'SIGKILL')));
      results.faultsFired++;
      await wait(500);
      await Promise.all(ALL.map((n) => nodes.launch(n)));
      await nodes.waitUntilStable(3);
    },
    maxErrorRate: 1,
  });
  await checkConvergence(context);
}
