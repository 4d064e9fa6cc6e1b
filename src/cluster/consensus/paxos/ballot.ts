/**
 * Paxos ballots. Ballots are totally ordered and never reused: a proposer picks a round above any
 * it has seen or promised and persists its own promise first, and a node that lost its state has a
 * new instance id.
 */
import type { FieldReader, FieldWriter } from '../../../base/fields.js';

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

/** Writes a ballot: round, instance id, node id. */
export function writeBallot(writer: FieldWriter, ballot: Ballot): void {
  writer.count(ballot.round);
  writer.hex64(ballot.instanceId);
  writer.text(ballot.id);
}

/** Reads a ballot written by `writeBallot`. */
export function readBallot(reader: FieldReader): Ballot {
  const [round, instanceId] = [reader.count(), reader.hex64()];
  return { round, instanceId, id: reader.text() };
}
