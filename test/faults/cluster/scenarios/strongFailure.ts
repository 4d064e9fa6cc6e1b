/**
 * Linearizability and transfers on the strong keyspace while nodes fail.
 *
 * Every shard must take writes during and after each fault of one node, and no call may succeed
 * without a majority. Transfers must keep their total.
 */
import type { OrlopError } from '../../../../src/client/index.js';
import type { ScenarioContext } from '../faultUnderLoad.js';
import { TIMEOUT_MS } from '../load.js';
import { nameOf, WAIT_TIMEOUT_MS } from '../nodes.js';
import { Callers, mayBeApplied, type NamedClient, TAGS } from '../strong/callers.js';
import { heal, NODE_FAULTS, restart } from '../strong/nodeFaults.js';
import { Progress } from '../strong/progress.js';
import { RandomOperations } from '../strong/randomOperations.js';
import { TRANSFERS, Transfers } from '../strong/transfers.js';

/** The successful writes that each shard and each client needs, in and after each fault. */
const WRITES_PER_PHASE = 3;
const NO_MAJORITY_TIMEOUT_MS = 3000;

const clientNameOf = (n: number): string => `the client of node ${nameOf(n)}`;

/**
 * An ordinary client, and one for each node that cannot reach the others. Those keep a deposed
 * leader busy while its successor takes writes, and they use followers.
 */
async function connectAll({ nodes }: ScenarioContext): Promise<NamedClient[]> {
  const options = { timeoutMs: TIMEOUT_MS };
  const clients = [{ name: 'the ordinary client', client: await nodes.client(options) }];
  for (const n of nodes.running)
    clients.push({ name: clientNameOf(n), client: await nodes.client(options, n) });
  return clients;
}

/** Cuts every node off from the others. No call that starts afterwards may succeed. */
async function loseMajority(
  context: ScenarioContext,
  clients: readonly NamedClient[],
  operations: RandomOperations,
): Promise<void> {
  const { nodes, results, idleMachine } = context;
  nodes.network.partition(nodes.running.map((n) => [n]));
  // The nodes may still be processing packets from before, but none that confirms a later call.
  const fromMs = performance.now();
  const options = { timeoutMs: NO_MAJORITY_TIMEOUT_MS };
  const calls = clients.flatMap(({ client: { strong } }) =>
    TAGS.flatMap((tag) => [strong.get(tag, options), strong.set(tag, 'x', options)]),
  );
  for (const call of await Promise.allSettled(calls)) {
    results.calls++;
    if (call.status === 'fulfilled') results.problems.push('a call succeeded without a majority');
    else if (!mayBeApplied(call.reason, results) && idleMachine) {
      const { code } = call.reason as OrlopError;
      if (code !== 'UNAVAILABLE') results.problems.push(`a call without a majority got ${code}`);
    }
  }
  const successes = operations.countSuccesses(fromMs, performance.now());
  if (successes > 0) results.problems.push(`${successes} operations succeeded without a majority`);
  heal(context);
}

async function killAll({ nodes, results }: ScenarioContext): Promise<void> {
  const all = nodes.running;
  await Promise.all(all.map((n) => nodes.stop(n, 'SIGKILL')));
  await Promise.all(all.map((n) => restart(nodes, n)));
  results.faultsFired++;
}

/** Runs rounds of all faults until `seconds` have passed. Needs data directories. */
export async function failNodes(context: ScenarioContext): Promise<void> {
  const { nodes, results, random, seconds } = context;
  const clients = await connectAll(context);
  const admin = await nodes.client({ timeoutMs: WAIT_TIMEOUT_MS });
  const [progress, callers] = [new Progress(), new Callers(results)];
  const operations = new RandomOperations(context, clients, progress);
  const transfers = new Transfers(context, progress);
  const waitForWrites = (phase: string, victim?: number): Promise<void> => {
    const names = [...TAGS, TRANSFERS.applied, ...clients.map(({ name }) => name)];
    const able = names.filter((name) => victim === undefined || name !== clientNameOf(victim));
    return progress.waitFor(phase, able, WRITES_PER_PHASE);
  };
  try {
    await transfers.start(callers, clients, admin);
    operations.start(callers);
    await progress.waitFor('before the faults', Object.values(TRANSFERS), WRITES_PER_PHASE);
    const endMs = performance.now() + seconds * 1000;
    do {
      operations.useNewKeys();
      await waitForWrites('on new keys');
      let next = random.below(3);
      for (const [name, fault] of Object.entries(NODE_FAULTS)) {
        const victim = next++ % 3;
        const title = `the ${name} of node ${nameOf(victim)}`;
        await fault(context, victim, () => waitForWrites(`during ${title}`, victim));
        await waitForWrites(`after ${title}`);
      }
      await loseMajority(context, clients, operations);
      await waitForWrites('after the loss of the majority');
      await killAll(context);
      await waitForWrites('after all nodes were killed');
    } while (performance.now() < endMs);
  } finally {
    await callers.stop();
    operations.check();
  }
  await transfers.check(admin);
}
