import { takeViolations } from '../support/violations.js';
import { runBootstrap } from './bootstrapScenario.js';
import { runCombined } from './combinedScenario.js';
import { runConsensus } from './consensusScenario.js';
import { runCrash } from './crashScenario.js';
import { runDamage } from './damageScenario.js';
import { runEdits } from './editsScenario.js';
import { runFull } from './fullScenario.js';
import { runHandover } from './handoverScenario.js';
import { runKills } from './killsScenario.js';
import { runLinks } from './linksScenario.js';
import { runMembership } from './membershipScenario.js';
import { runOperator } from './operatorScenario.js';
import { runQueue } from './queueScenario.js';
import { runRaft } from './raftScenario.js';
import { runRebalance } from './rebalanceScenario.js';
import { runRelay } from './relayScenario.js';
import { runRenewals } from './renewalsScenario.js';
import { runReplaced } from './replacedScenario.js';
import { runReplication } from './replicationScenario.js';
import type { Report } from './report.js';
import { runSending } from './sendingScenario.js';
import { runSiblings } from './siblingsScenario.js';
import { runStale } from './staleScenario.js';
import { runStrongCases } from './strongCases.js';
import { runStrong } from './strongScenario.js';
import { runZone } from './zoneScenario.js';

type Scenario = (seed: number) => Report | Promise<Report>;

const SCENARIOS: Readonly<Record<string, Scenario>> = {
  membership: runMembership,
  consensus: runConsensus,
  bootstrap: runBootstrap,
  rebalance: runRebalance,
  replication: runReplication,
  edits: runEdits,
  renewals: runRenewals,
  replaced: runReplaced,
  stale: runStale,
  siblings: runSiblings,
  combined: runCombined,
  relay: runRelay,
  handover: runHandover,
  crash: runCrash,
  sending: runSending,
  kills: runKills,
  queue: runQueue,
  damage: runDamage,
  links: runLinks,
  zone: runZone,
  full: runFull,
  raft: runRaft,
  strong: runStrong,
  'strong-cases': runStrongCases,
  operator: runOperator,
};

/** Adds the violations of `invariant()` to the report, whether or not they have ended the run. */
export async function runChecked(scenario: Scenario, seed: number): Promise<Report> {
  try {
    const report = await scenario(seed);
    return { ...report, violations: [...takeViolations(), ...report.violations] };
  } catch (error) {
    const violations = takeViolations();
    if (violations.length === 0) throw error;
    return {
      seed,
      nodes: 0,
      acked: 0,
      faultsFired: {},
      simulatedMs: 0,
      events: 0,
      hash: 'none',
      violations,
    };
  }
}

/** Looks up a scenario. Throws a `RangeError` for an unknown name. */
export function getScenario(name: string): (seed: number) => Promise<Report> {
  const scenario = SCENARIOS[name];
  if (scenario !== undefined) return (seed) => runChecked(scenario, seed);
  throw new RangeError(`unknown scenario; choose one of ${Object.keys(SCENARIOS).join(', ')}`);
}
