/**
 * Single-decree Paxos as pure state transitions, without clocks, network or disk. The caller
 * supplies all I/O.
 *
 *   proposer                         acceptors
 *      | -- prepare(ballot) ------------> |   promise to refuse lower ballots
 *      | <- promised(accepted value) ---- |
 *      |    on a quorum: apply `change` to the value with the highest ballot
 *      | -- accept(ballot, value) ------> |   accept, unless a higher ballot was promised
 *      | <- accepted -------------------- |
 *      |    on a quorum: the value is chosen
 *
 * An acceptor must persist its state before responding; one that loses its state counts as a
 * different acceptor. For a write-once register, `change` keeps any existing value. For a mutable
 * one, it derives the new value from the current one (CASPaxos). Any two quorums must intersect.
 */
import { type Ballot, compareBallots, higherBallot } from './ballot.js';

/** A value and the ballot under which it was accepted. */
export interface Accepted<V> {
  readonly ballot: Ballot;
  readonly value: V;
}

/** An acceptor's durable state. */
export interface Acceptor<V> {
  readonly promised?: Ballot | undefined;
  readonly accepted?: Accepted<V> | undefined;
}

/** A message from a proposer to an acceptor. */
export type Request<V> =
  | { readonly kind: 'prepare'; readonly ballot: Ballot }
  | { readonly kind: 'accept'; readonly ballot: Ballot; readonly value: V };

/** An acceptor's response; `ballot` echoes the request. */
export type Response<V> =
  | Readonly<{ kind: 'promised'; ballot: Ballot; accepted: Accepted<V> | undefined }>
  | { readonly kind: 'accepted'; readonly ballot: Ballot }
  | { readonly kind: 'refused'; readonly ballot: Ballot; readonly promised: Ballot };

/** An acceptor's next state and its response. */
export interface AcceptorResult<V> {
  readonly acceptor: Acceptor<V>;
  readonly response: Response<V>;
}

/** Runs the acceptor. The returned state must be persisted before the response is sent. */
export function handleRequest<V>(acceptor: Acceptor<V>, request: Request<V>): AcceptorResult<V> {
  const { ballot } = request;
  const { promised, accepted } = acceptor;
  if (promised !== undefined && compareBallots(ballot, promised) < 0) {
    return { acceptor, response: { kind: 'refused', ballot, promised } };
  }
  if (request.kind === 'accept') {
    const { value } = request;
    const next = { promised: ballot, accepted: { ballot, value } };
    return { acceptor: next, response: { kind: 'accepted', ballot } };
  }
  const next = { promised: ballot, accepted };
  return { acceptor: next, response: { kind: 'promised', ballot, accepted } };
}

/** A proposer's state for one ballot. */
export interface Round<V> {
  readonly ballot: Ballot;
  /** `lost` if an acceptor promised a higher ballot or `change` returned no value. */
  readonly phase: 'preparing' | 'accepting' | 'chosen' | 'lost';
  /** The acceptors that have promised (phase 1) or accepted (phase 2). */
  readonly votes: ReadonlySet<string>;
  /** The accepted value with the highest ballot among the promises. */
  readonly highestAccepted?: Accepted<V> | undefined;
  /** The value proposed in phase 2. */
  readonly value?: V | undefined;
  /** The highest ballot reported in a refusal. */
  readonly preemptedBy?: Ballot | undefined;
}

/** The quorum rule and the value to propose. */
export interface ProposerRules<V> {
  /** Whether these acceptors form a quorum. */
  readonly isQuorum: (votes: ReadonlySet<string>) => boolean;
  /** Returns the value to propose given the current one, or undefined to abort. */
  readonly change: (current: V | undefined) => V | undefined;
}

/** Starts a round. The caller sends prepare to all acceptors. */
export function startRound<V>(ballot: Ballot): Round<V> {
  return { ballot, phase: 'preparing', votes: new Set() };
}

function finishPrepare<V>(round: Round<V>, rules: ProposerRules<V>): Round<V> {
  if (!rules.isQuorum(round.votes)) return round;
  const value = rules.change(round.highestAccepted?.value);
  if (value === undefined) return { ...round, phase: 'lost' };
  return { ...round, phase: 'accepting', votes: new Set(), value };
}

/**
 * Runs the proposer on a response. When the phase becomes `accepting`, the caller sends accept to
 * all acceptors. When it becomes `chosen`, the value is final.
 */
export function handleResponse<V>(
  round: Round<V>,
  from: string,
  response: Response<V>,
  rules: ProposerRules<V>,
): Round<V> {
  if (compareBallots(response.ballot, round.ballot) !== 0) return round;
  const votes = new Set([...round.votes, from]);
  if (response.kind === 'refused') {
    if (round.phase === 'chosen') return round;
    return {
      ...round,
      phase: 'lost',
      preemptedBy: higherBallot(round.preemptedBy, response.promised),
    };
  }
  if (response.kind === 'promised' && round.phase === 'preparing') {
    const isHigher = compareBallots(response.accepted?.ballot, round.highestAccepted?.ballot) > 0;
    const highestAccepted = isHigher ? response.accepted : round.highestAccepted;
    return finishPrepare({ ...round, votes, highestAccepted }, rules);
  }
  if (response.kind === 'accepted' && round.phase === 'accepting') {
    return rules.isQuorum(votes) ? { ...round, votes, phase: 'chosen' } : { ...round, votes };
  }
  return round;
}

/** Whether `votes` includes more than half of `voters`. */
export function isMajority(votes: ReadonlySet<string>, voters: readonly string[]): boolean {
  const count = voters.filter((voter) => votes.has(voter)).length;
  return 2 * count > voters.length;
}
