/** The list of cluster scenarios, and their runner. */
import { messageOf } from '../../../../src/base/errors.js';
import { seededRandom } from '../../../../src/base/random.js';
import { NO_FAULTS } from '../../../e2e/support/cluster.js';
import type { ScenarioContext } from '../faultUnderLoad.js';
import { Histories } from '../history.js';
import { networkProblem } from '../network.js';
import { Nodes, type NodesOptions } from '../nodes.js';
import { RESP_FLAGS } from '../pipelinedClient.js';
import { emptyResults, problemsOf, type Results } from '../results.js';
import { Skew, skewProblem } from '../skew.js';
import {
  changeFullCluster,
  FULL,
  FULL_REGIONS,
  FULL_TIER,
  restartFullRegion,
  restartFullTiers,
} from './full.js';
import { breakLink, changeMasters, cutOff, LAGGING } from './handover.js';
import { killAll, killOne, killRepeatedly, LOG_FLAGS } from './kill.js';
import { contendForLock } from './lock.js';
import { sendInfoAtOnce, startMany } from './overload.js';
import { clockJump, partition, pauseOne } from './partialFailure.js';
import { failUnderQueues, WITH_QUEUES } from './queue.js';
import { failNodes } from './strongFailure.js';
import { replaceNode, restartEmpty } from './strongTopologyChange.js';
import { joinAndLeave, joinOne, rollingRestart, TWO_REPLICAS } from './topologyChange.js';
import { failTransports, type Round } from './transports.js';

export interface RunOptions extends Pick<ScenarioContext, 'onHistory' | 'pauseFactor'> {
  readonly seed: number;
  /** Duration of the load. For the scenarios that have rounds, their number. */
  readonly seconds: number;
  /** True if the machine is otherwise idle. */
  readonly idleMachine: boolean;
}

type NamedRunOptions = RunOptions & { readonly name: string };

export interface Scenario {
  readonly name: string;
  /** The duration in CI (`small`) and before a release (`large`). */
  readonly small: number;
  readonly large: number;
  readonly run: (results: Results, amount: NamedRunOptions) => Promise<void>;
  /** The reason this machine cannot run the scenario, or undefined. */
  readonly problem: () => string | undefined;
}

type ScenarioBody = (context: ScenarioContext) => Promise<void>;

function onCluster(options: NodesOptions, body: ScenarioBody, count = 3): Scenario['run'] {
  return (results, { seed, ...amount }) => {
    const base = {
      results,
      random: seededRandom(seed),
      histories: new Histories(),
      ...amount,
    };
    return Nodes.with(count, { ...options, idleMachine: amount.idleMachine }, (nodes) =>
      body({ ...base, nodes }).finally(async () => {
        results.problems.push(...(await nodes.noMaster.takeProblems()));
      }),
    );
  };
}

async function skewed(results: Results, amount: NamedRunOptions): Promise<void> {
  const skew = new Skew();
  try {
    const environment = (n: number) => skew.environment(n);
    await onCluster({ environment }, clockJump(skew))(results, amount);
  } finally {
    skew.close();
  }
}

const withDataDir = (...flags: string[]): NodesOptions => ({ persistent: true, flags });
const problem = networkProblem;

function handover(name: string, large: number, options: NodesOptions): Scenario {
  const flags = [...LAGGING.flags, ...NO_FAULTS, ...(options.flags ?? [])];
  const run = onCluster({ ...LAGGING, spares: 1, ...options, flags }, changeMasters);
  return { name, small: 1, large, problem, run };
}

/** The short form has one round of each kind, and the long one has each in all three directions. */
function transports(name: string, count: number, ...kinds: Round[]): Scenario {
  const run = onCluster(WITH_QUEUES, failTransports(...kinds), count);
  return { name, small: kinds.length, large: 3 * kinds.length, problem, run };
}

/** These have one size. */
const FULL_SCENARIOS: readonly Scenario[] = [
  { name: 'full', run: onCluster(FULL, changeFullCluster) },
  { name: 'full-tier', run: onCluster(FULL_TIER, restartFullTiers) },
  { name: 'full-regions', run: onCluster(FULL_REGIONS, restartFullRegion, 1) },
].map((scenario) => ({ ...scenario, small: 1, large: 1, problem }));

export const SCENARIOS: readonly Scenario[] = [
  { name: 'kill', small: 18, large: 60, problem, run: onCluster({}, killOne) },
  {
    name: 'kill-logged',
    small: 12,
    large: 60,
    problem,
    run: onCluster(withDataDir(...LOG_FLAGS), killOne),
  },
  { name: 'deaths', small: 3, large: 20, problem, run: onCluster({}, killRepeatedly) },
  { name: 'stop', small: 18, large: 60, problem, run: onCluster({}, pauseOne) },
  { name: 'partition', small: 8, large: 45, problem, run: onCluster({}, partition) },
  {
    name: 'skew',
    small: 12,
    large: 60,
    run: skewed,
    problem: () => networkProblem() ?? skewProblem(),
  },
  {
    name: 'join',
    small: 8,
    large: 30,
    problem,
    run: onCluster({ spares: 1, flags: NO_FAULTS }, joinOne),
  },
  {
    name: 'join-leave',
    small: 12,
    large: 60,
    problem,
    run: onCluster({ spares: 1, flags: [...NO_FAULTS, ...TWO_REPLICAS] }, joinAndLeave),
  },
  { name: 'rolling', small: 12, large: 60, problem, run: onCluster(withDataDir(), rollingRestart) },
  {
    name: 'kill-all',
    small: 8,
    large: 30,
    problem,
    run: onCluster(withDataDir(...LOG_FLAGS), killAll),
  },
  handover('handover', 20, withDataDir()),
  handover('handover-diskless', 3, { flags: TWO_REPLICAS }),
  handover('handover-primary', 3, withDataDir('--strategy', 'primary-replica')),
  handover('handover-chain', 3, withDataDir('--strategy', 'chain')),
  { name: 'short-cut', small: 1, large: 20, problem, run: onCluster(LAGGING, cutOff) },
  { name: 'broken-link', small: 2, large: 20, problem, run: onCluster(LAGGING, breakLink) },
  { name: 'queue', small: 5, large: 30, problem, run: onCluster(WITH_QUEUES, failUnderQueues) },
  {
    name: 'queue-5',
    small: 5,
    large: 30,
    problem,
    run: onCluster(WITH_QUEUES, failUnderQueues, 5),
  },
  transports('transports', 3, 'tcp', 'large', 'udp, then a freeze'),
  transports('transports-restart', 3, 'link, then a restart', 'udp'),
  transports('transports-5', 5, 'link, then a restart', 'tcp', 'large'),
  {
    name: 'info-burst',
    small: 3,
    large: 5,
    problem,
    run: onCluster({ flags: RESP_FLAGS }, sendInfoAtOnce),
  },
  { name: 'many-nodes', small: 3, large: 30, problem, run: onCluster({}, startMany, 16) },
  // These repeat a round of faults until the time has passed, so `small` is one round.
  { name: 'strong', small: 1, large: 120, problem, run: onCluster(withDataDir(), failNodes) },
  { name: 'lock', small: 1, large: 90, problem, run: onCluster({}, contendForLock) },
  { name: 'strong-rolling', small: 1, large: 30, problem, run: onCluster({}, restartEmpty) },
  { name: 'strong-rolling-2', small: 1, large: 30, problem, run: onCluster({}, restartEmpty, 2) },
  {
    name: 'strong-replace',
    small: 1,
    large: 1,
    problem,
    run: onCluster({ spares: 1 }, replaceNode),
  },
  ...FULL_SCENARIOS,
];

/**
 * Runs a scenario and collects all failures in `problems`, including a fault that never fired. An
 * unsupported scenario fails, or resolves to undefined with `ORLOP_ALLOW_SKIP=1`.
 */
export async function runScenario(
  scenario: Scenario,
  amount: RunOptions,
): Promise<Results | undefined> {
  const reason = scenario.problem();
  if (reason !== undefined) {
    if (process.env.ORLOP_ALLOW_SKIP === '1') return undefined;
    return { ...emptyResults(), failed: 1, problems: [`not supported on this machine: ${reason}`] };
  }
  const results = emptyResults();
  const options = { ...amount, name: scenario.name };
  await scenario.run(results, options).catch((error) => results.problems.push(messageOf(error)));
  results.problems.splice(0, Number.POSITIVE_INFINITY, ...problemsOf(results));
  return results;
}
