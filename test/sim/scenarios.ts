import { runBootstrap } from './bootstrapScenario.js';
import { runCombined } from './combinedScenario.js';
import { runConsensus } from './consensusScenario.js';
import { runEdits } from './editsScenario.js';
import { runFailover } from './failoverScenario.js';
import { runFull } from './fullScenario.js';
import { runHandover } from './handoverScenario.js';
import { runMembership } from './membershipScenario.js';
import { runOperator } from './operatorScenario.js';
import { runRaft } from './raftScenario.js';
import { runRebalance } from './rebalanceScenario.js';
import { runRelay } from './relayScenario.js';
import { runReplication } from './replicationScenario.js';
import type { Report } from './report.js';
import { runSiblings } from './siblingsScenario.js';
import { runStale } from './staleScenario.js';
import { runStrongCases } from './strongCases.js';
import { runStrong } from './strongScenario.js';

export const SCENARIOS: Readonly<Record<string, (seed: number) => Report>> = {
  membership: runMembership,
  consensus: runConsensus,
  bootstrap: runBootstrap,
  rebalance: runRebalance,
  replication: runReplication,
  edits: runEdits,
  failover: runFailover,
  stale: runStale,
  siblings: runSiblings,
  combined: runCombined,
  relay: runRelay,
  handover: runHandover,
  full: runFull,
  raft: runRaft,
  strong: runStrong,
  'strong-cases': runStrongCases,
  operator: runOperator,
};

/** Looks up a scenario. Throws a `RangeError` for an unknown name. */
export function getScenario(name: string): (seed: number) => Report {
  const scenario = SCENARIOS[name];
  if (scenario !== undefined) return scenario;
  throw new RangeError(`unknown scenario; choose one of ${Object.keys(SCENARIOS).join(', ')}`);
}
