/**
 * Scenarios in which a node stays up but misbehaves: pause, partition and clock skew.
 *
 * A pause may lose nothing. The minority of a partition may acknowledge nothing at `quorum`, and
 * commit no topology. A node must not be ready while its clock is skewed.
 */
import { setTimeout as wait } from 'node:timers/promises';
import { sumOf } from '../../../../src/base/sum.js';
import { checkConvergence, checkQuorumReads } from '../convergence.js';
import { runWithFault, type ScenarioContext } from '../faultUnderLoad.js';
import { type Nodes, nameOf, until } from '../nodes.js';
import { ACKED_MIN } from '../results.js';
import type { Skew } from '../skew.js';
import { StallMonitor } from '../stalls.js';

const KEYS = 400;
const WRITERS = 8;
const PAUSE_MS = 10;
const REPAIRED_MS = 30_000;
const AHEAD_MS = 288_000;

/** Pauses one of three nodes with SIGSTOP under load, then resumes it. */
export async function pauseOne(context: ScenarioContext): Promise<void> {
  const { nodes, results, random } = context;
  const victim = random.below(3);
  const [watcher = 0] = nodes.running.filter((n) => n !== victim);
  const client = await runWithFault(context, {
    fault: async () => {
      await nodes.freeze(victim);
      const state = async (): Promise<boolean> => {
        return (await nodes.stateSeenBy(watcher, victim)) === 'dead';
      };
      results.measurements.deadMs = Math.round(await until(`${nameOf(victim)} is dead`, state));
      results.faultsFired++;
    },
    heal: () => nodes.thaw(victim),
    mustRecover: true,
  });
  await nodes.waitUntilStable(3);
  await checkQuorumReads(client, context);
  await checkConvergence(context);
}

/** Writes through the given nodes until stopped: mostly at `one`, sometimes at `quorum`. */
class Writers {
  readonly #context: ScenarioContext;
  readonly #side: readonly number[];
  readonly #work: Promise<unknown>;
  acked = 0;
  quorums = 0;
  rejected = 0;
  #stopped = false;

  constructor(context: ScenarioContext, side: readonly number[]) {
    this.#context = context;
    this.#side = side;
    this.#work = Promise.all(Array.from({ length: WRITERS }, () => this.#write()));
  }

  async #write(): Promise<void> {
    const { nodes, histories, results, random, pauseFactor = 1 } = this.#context;
    while (!this.#stopped) {
      const node = this.#side[random.below(this.#side.length)] ?? 0;
      const level = random.below(8) === 0 ? 'quorum' : 'one';
      const key = `${level}/${random.below(KEYS)}`;
      const history = histories.of(key);
      const value = `${nameOf(node)} ${results.calls++}`;
      history.send(value);
      const version = await nodes.put(node, key, value, level);
      if (version !== undefined) {
        this.acked++;
        results.acked++;
        history.acknowledge(version, level);
      }
      if (level === 'quorum') {
        if (version === undefined) this.rejected++;
        else this.quorums++;
      } else if (version === undefined) results.failed++;
      await wait(pauseFactor * PAUSE_MS);
    }
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#work;
  }
}

/** Checks that an isolated node rejects every operation that needs a majority. */
async function checkMinority(nodes: Nodes, isolated: number): Promise<string[]> {
  const problems: string[] = [];
  const before = (await nodes.viewOf(isolated)).topology?.version;
  const write = await nodes.put(isolated, 'minority', 'x', 'quorum');
  if (write !== undefined) problems.push('the minority acknowledged a quorum write');
  const read = await nodes.request(isolated, '/v1/keys/minority', {
    headers: { 'orlop-level': 'quorum' },
  });
  await read.arrayBuffer();
  if (read.status < 500)
    problems.push(`the minority returned HTTP ${read.status} for a quorum read`);
  const body = JSON.stringify({ id: nameOf(isolated), weight: 2 });
  const headers = { 'content-type': 'application/json' };
  const init = { method: 'POST', body, headers };
  const response = await nodes.request(isolated, '/cache/cluster/nodes', init);
  await response.arrayBuffer();
  if (response.status === 200) problems.push('the minority accepted a topology change');
  const after = (await nodes.viewOf(isolated)).topology?.version;
  if (after !== before)
    problems.push(`the minority moved from topology version ${before} to ${after}`);
  return problems;
}

/** Isolates one node, writes on both sides, then heals the partition. */
export async function partition(context: ScenarioContext): Promise<void> {
  const { nodes, results, random, seconds } = context;
  const isolated = random.below(3);
  const others = nodes.running.filter((n) => n !== isolated);
  const stalls = new StallMonitor(nodes);
  const before = new Writers(context, nodes.running);
  await until('the cluster takes writes', () => before.acked >= ACKED_MIN);
  await before.stop();
  nodes.network.partition([[isolated], others]);
  const sides = [new Writers(context, [isolated]), new Writers(context, others)] as const;
  for (const n of others) {
    await until(
      'it is reported dead',
      async () => (await nodes.stateSeenBy(n, isolated)) === 'dead',
    );
  }
  results.problems.push(...(await checkMinority(nodes, isolated)));
  const majority = await nodes.put(others[0] ?? 0, 'majority', 'x', 'quorum');
  await wait(1000 * seconds);
  await until('both sides take writes', () => sides.every(({ acked }) => acked >= ACKED_MIN));
  await until('the majority takes quorum writes', () => sides[1].quorums > 0);
  const healedMs = performance.now();
  const dropped = nodes.network.heal();
  for (const side of sides) await side.stop();
  if (dropped > 0) results.faultsFired++;
  results.measurements.droppedPackets = dropped;
  results.measurements.minorityRejected = sides[0].rejected;
  if (sides[0].quorums > 0) {
    results.problems.push(`the minority acknowledged ${sides[0].quorums} quorum writes`);
  }
  if (!stalls.stop() || context.idleMachine) {
    if (before.rejected > 0) results.problems.push('a quorum write failed before the fault');
    if (majority === undefined) results.problems.push('the majority rejected a quorum write');
    if (results.failed > 0) results.problems.push(`${results.failed} writes at level one failed`);
  }
  await checkConvergence({ ...context, sinceMs: healedMs });
  const fetched = await repairWithEachPeer(nodes, isolated, others);
  if (fetched !== 0) results.problems.push(`repair fetched ${fetched} items after convergence`);
  results.measurements.repairedMs = Math.round(performance.now() - healedMs);
  if (context.idleMachine && results.measurements.repairedMs > REPAIRED_MS)
    results.problems.push('the repairs ended too late');
}

/**
 * Makes `others` repair from each other by pausing `target`, and from `target` by resuming it.
 * Returns how many items they have fetched. Their digests may differ even if their keys do not,
 * because a node may reuse a hash tree that it built before the last hints arrived.
 */
async function repairWithEachPeer(nodes: Nodes, target: number, others: number[]): Promise<number> {
  const total = async (n: number, name: 'runs' | 'items'): Promise<number> =>
    (await nodes.metric(n, `orlop_repair_${name}_total`)) ?? Number.NaN;
  const fetchedItems = async (): Promise<number> =>
    sumOf(await Promise.all(others.map((n) => total(n, 'items'))), (items) => items);
  const awaitRepairsAfter = async (event: () => unknown): Promise<void> => {
    const before = await Promise.all(others.map((n) => total(n, 'runs')));
    await event();
    for (const [at, n] of others.entries()) {
      const hasRepaired = async (): Promise<boolean> =>
        (await total(n, 'runs')) > (before[at] ?? 0);
      await until(`${nameOf(n)} has completed a repair`, hasRepaired);
    }
  };
  const awaitState = async (state: string): Promise<void> => {
    for (const n of others) {
      await until(
        `the node is ${state}`,
        async () => (await nodes.stateSeenBy(n, target)) === state,
      );
    }
  };
  await awaitState('alive');
  const fetchedBefore = await fetchedItems();
  await awaitRepairsAfter(async () => {
    await nodes.freeze(target);
    await awaitState('dead');
  });
  await awaitRepairsAfter(() => nodes.thaw(target));
  return (await fetchedItems()) - fetchedBefore;
}

/** Sets one node's clock far ahead under load, then corrects it. */
export function clockJump(skew: Skew): (context: ScenarioContext) => Promise<void> {
  return async (context) => {
    const { nodes, results, random } = context;
    const victim = random.below(3);
    const client = await runWithFault(context, {
      fault: async () => {
        const [beforeMs, startMs] = [await nodes.uptimeMs(victim), performance.now()];
        skew.set(victim, AHEAD_MS);
        await until(`the clock of ${nameOf(victim)} has jumped`, async () => {
          const passedMs = performance.now() - startMs;
          const offMs = (await nodes.uptimeMs(victim)) - beforeMs - passedMs;
          results.measurements.skewMs = Math.round(offMs);
          return offMs > AHEAD_MS / 2;
        });
        const unready = `${nameOf(victim)} is not ready`;
        results.measurements.unreadyMs = Math.round(
          await until(unready, async () => !(await nodes.isReady(victim))),
        );
        results.faultsFired++;
      },
      heal: () => skew.set(victim, 0),
    });
    await nodes.waitUntilStable(3);
    await checkQuorumReads(client, context);
    await checkConvergence(context);
  };
}
