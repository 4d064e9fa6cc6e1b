import type { ConsensusState } from '../../../../src/cluster/metadata/consensusState.js';
import type { HardState } from '../../../../src/cluster/metadata/hardState.js';
import type { Message } from '../../../../src/cluster/metadata/message.js';
import { memberOf } from '../../../../src/topology/topology.js';
import { applyWithoutConsensus, type Mutant } from './world.js';

function withHardState(state: ConsensusState, changes: Partial<HardState>): ConsensusState {
  return { ...state, hardState: { ...state.hardState, ...changes } };
}

const isRequest = ({ kind }: Message): boolean => kind === 'prepare' || kind === 'accept';
const isResponse = (message: Message): boolean => 'ballot' in message && !isRequest(message);

/** Strips the proposer id from ballots, so a proposer accepts responses meant for another. */
function anonymizeBallot(message: Message, state: ConsensusState): Message {
  const none = { id: 'x', instanceId: 'f'.repeat(16) };
  if (!('ballot' in message)) return message;
  const { id, instanceId } = isRequest(message) ? none : state.self;
  return { ...message, ballot: { ...message.ballot, id, instanceId } };
}

/** Known bugs that the model must detect. */
export const MUTANTS: Readonly<Record<string, Mutant>> = {
  'promises are not persisted': {
    restored: (hardState) => ({ ...hardState, acceptor: {} }),
  },
  'a response is sent before the state is persisted': { skipPersist: true },
  'an acceptor accepts below its promise': {
    before: (state, message) =>
      message.kind === 'accept' ? withHardState(state, { acceptor: {} }) : state,
  },
  'a proposer ignores accepted values': {
    arriving: (message) =>
      message.kind === 'promised' ? { ...message, accepted: undefined } : message,
  },
  'two proposers share a ballot': { arriving: anonymizeBallot },
  'a node keeps its instance id after losing its disk': { keepInstanceId: true },
  'the instance id of a voter is not checked': {
    before: (state, message) => {
      const known =
        state.hardState.current && memberOf(state.hardState.current.target, state.self.id);
      return isRequest(message) && known !== undefined
        ? { ...state, self: { ...state.self, instanceId: known.instanceId } }
        : state;
    },
    restored: (hardState) => ({ ...hardState, acceptor: {} }),
  },
  'a partitioned node decides alone': {
    after: (effects, event) => {
      const { state } = effects;
      const [change] = state.proposals;
      const { current } = state.hardState;
      if (event.kind !== 'retry' || change === undefined || current === undefined) return effects;
      const learned = applyWithoutConsensus(current, change);
      if (learned === current) return effects;
      return { ...effects, learned, state: withHardState(state, { current: learned }) };
    },
  },
  'an older topology replaces a newer one': {
    before: (state, message) =>
      message.kind === 'learned' ? withHardState(state, { current: undefined }) : state,
  },
  'the quorum counts only reachable voters': {
    before: (state, message, from) => {
      const { attempt } = state;
      const known = attempt?.voters.includes(from) ?? false;
      if (attempt === undefined || !known || !isResponse(message)) return state;
      const voters = [...new Set([...attempt.round.votes, from])];
      return { ...state, attempt: { ...attempt, voters } };
    },
  },
};
