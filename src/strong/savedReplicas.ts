/** Reads saved replicas outside their groups, when a node's cluster or a shard is not the same. */
import type { PersistentState } from './raft/types.js';
import { StateMachine } from './stateMachine.js';
import type { SavedReplica } from './storage.js';

/** The keys after the replica's whole log, whose last entries may not be committed. */
export function replay({ generation, state: { snapshot, entries } }: SavedReplica): StateMachine {
  const machine = new StateMachine(generation, snapshot.data);
  for (const [at, { data }] of entries.entries())
    if (data.length > 0) machine.apply(snapshot.index + 1 + at, data);
  return machine;
}

function isOnlyVoter({ id, state: { snapshot, entries } }: SavedReplica): boolean {
  const changes = entries.flatMap(({ configuration }) => configuration ?? []);
  const { voters } = changes.at(-1) ?? snapshot.configuration;
  return voters.length === 1 && voters[0] === id;
}

/** Whether the node was the only voter of all shards, so that it has all their committed keys. */
export function isSelfContained(replicas: ReadonlyMap<number, SavedReplica>): boolean {
  return replicas.size > 0 && [...replicas.values()].every(isOnlyVoter);
}

/** The state with which `id` founds a group that continues that of an only voter. */
export function inheritedState(saved: SavedReplica, id: string): PersistentState {
  const { term, snapshot, entries } = saved.state;
  const last = {
    index: snapshot.index + entries.length,
    term: entries.at(-1)?.term ?? snapshot.term,
    configuration: { voters: [id], learners: [] },
    data: replay(saved).serialize(),
  };
  return { term, votedFor: '', snapshot: last, entries: [] };
}
