/** Calls that were routed to a node, and have not run when its lease ends or its view changes. */
import { expect, test } from 'vitest';
import { applyChange } from '../../../../src/topology/change.js';
import { NORMAL_STATE } from '../../../../src/topology/masters.js';
import { frameOf } from '../../../e2e/support/rawSocket.js';
import { callRequest, outcomeOf } from '../../../support/calls.js';
import { firstTopology, member } from '../support/clusters.js';
import { LinkedPipelines } from '../support/linkedPipelines.js';

const DEADLINE_MS = 1000;
const PUSHED = [':1', ':2', ':3', ':4'];

/** A Redis client of the master of `k`, which has queued two pushes. */
function queuedOnMaster() {
  const topology = firstTopology([...'abc'].map((id) => member(id, { host: id })));
  const cluster = new LinkedPipelines(topology);
  const master = cluster.node(cluster.node('a').view.masterOf(Buffer.from('k'))?.id ?? '');
  const client = Object.assign(master.openClient(), { routesToMaster: true });
  let id = 0;
  const send = (...lines: string[]): void => {
    const calls = lines.map((line) => ({ ...callRequest(id++, [line]), deadlineMs: DEADLINE_MS }));
    master.pipeline.submit(client, frameOf(...calls));
  };
  const repliesAfter = (ms: number): string[] => {
    cluster.run(ms);
    return client.responses.toSorted((a, b) => a.id - b.id).map(outcomeOf);
  };
  const demote = (): void => {
    const next = applyChange(topology, { kind: 'setDemoted', id: master.view.self, demoted: true });
    for (const { view } of cluster.nodes.values()) view.setTopology(next);
  };
  send('rpush k 1', 'rpush k 2');
  return { master, client, send, repliesAfter, demote };
}

test.each(['returns', 'moves'])('they wait ahead of later calls until the lease %s', (ending) => {
  const { master, send, repliesAfter, demote } = queuedOnMaster();
  master.setLease(0);
  send('rpush k 3', 'rpush k 4');
  expect(repliesAfter(100)).toEqual([]);
  if (ending === 'moves') demote();
  else master.setLease(Infinity);
  expect(repliesAfter(200)).toEqual(PUSHED);
  expect(master.pipeline.done).toBe(true);
});

test('a plain write, which could run at once, does not overtake them', () => {
  const { master, send, repliesAfter } = queuedOnMaster();
  send('del k');
  master.setLease(0);
  send('rpush k 3');
  master.view.setMasterState({ ...NORMAL_STATE, isStalled: true }, 1);
  expect(repliesAfter(100)).toEqual([]);
  master.setLease(Infinity);
  expect(repliesAfter(200)).toEqual([':1', ':2', ':1', ':1']);
});

test('they get NO_MASTER at their original deadline', () => {
  const { master, client, repliesAfter } = queuedOnMaster();
  client.pause();
  repliesAfter(DEADLINE_MS / 2);
  master.setLease(0);
  master.pipeline.resume(client);
  expect(repliesAfter(DEADLINE_MS / 4)).toEqual([]);
  expect(repliesAfter(DEADLINE_MS / 4)).toEqual(['NO_MASTER', 'NO_MASTER']);
});

test.each([true, false])('they follow a new view despite a lease; rerouted: %s', (isRerouted) => {
  const { master, send, repliesAfter, demote } = queuedOnMaster();
  demote();
  send('rpush k 3', 'rpush k 4');
  if (isRerouted) master.pipeline.reroute();
  // These nodes do not replicate, so all four have run on one node.
  expect(repliesAfter(200)).toEqual(PUSHED);
});
