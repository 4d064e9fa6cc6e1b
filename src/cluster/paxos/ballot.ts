/**
 * Paxos ballots. Ballots are totally ordered and never reused: a proposer picks a round above any
 * it has seen or promised and persists its own promise first, and a node that lost its state has a
 * new instance id.
 */
import * as field from '../../base/fieldCodec.js';

/** A participant in consensus. */
export interface Voter {
  readonly id: string;
  /** Identifies the node's persisted consensus state: 16 hex digits. */
  readonly instanceId: string;
}

/** A round number and its proposer. */
export interface Ballot extends Voter {
  /** Starts at 1. */
  readonly round: number;
}

function compareText(a: string, b: string): number {
  if (a === b) return 0;
  return a < b ? -1 : 1;
}

/** Comparator for ballots. Undefined sorts below every ballot. */
export function compareBallots(a: Ballot | undefined, b: Ballot | undefined): number {
  if (a === undefined || b === undefined) return (a ? 1 : 0) - (b ? 1 : 0);
  return a.round - b.round || compareText(a.id, b.id) || compareText(a.instanceId, b.instanceId);
}

/** The higher of two ballots. */
export function higherBallot(a: Ballot | undefined, b: Ballot | undefined): Ballot | undefined {
  return compareBallots(a, b) >= 0 ? a : b;
}

export const ballotCodec = field.struct<Ballot>({
  round: field.count,
  instanceId: field.hex64,
  id: field.text(),
});
