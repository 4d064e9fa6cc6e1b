import { setImmediate } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import {
  Delivery,
  replicaCheckRequest,
  type Verdict,
} from '../../../../src/cluster/requests/delivery/delivery.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import type { Session } from '../../../../src/pipeline/sessions/session.js';
import { firstRequest } from '../../../../src/protocol/requestReader.js';
import { responseMessage } from '../../../../src/protocol/response.js';
import { firstResponse } from '../../../../src/protocol/responseReader.js';
import { STATUS } from '../../../../src/protocol/status.js';
import {
  OP_CHECK_REPLICA,
  OP_CHECK_WATERMARK,
  RESPONSE_VERSION,
} from '../../../../src/protocol/wire.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { firstTopology, member } from '../support/clusters.js';

const RUN = '0123456789abcdef';

/** Node a, which replicates to b. Its peers respond with `peers.status`. */
function createNode() {
  const timers = new ManualTimers();
  const progress = ReplicationProgress.create(1, RUN);
  const row = progress.peers.allocateRow('b') as number;
  progress.peers.setConnected(row, true);
  const view = new ClusterView();
  view.identify('a');
  view.setTopology(firstTopology([...'abc'].map((id) => member(id))));
  const peers = { status: STATUS.OK as number, version: 1n, asked: [] as [string, number][] };
  const delivery = new Delivery({
    clock: timers,
    timers,
    view,
    progress,
    lane: { arenaLanes: [{ clearVersion: () => 1n }] },
    forwarder: {
      canReach: () => true,
      runOf: () => RUN,
      onRun() {},
      request({ id }, request, _deadlineMs, callback) {
        const { opcode } = firstRequest(request);
        peers.asked.push([id, opcode]);
        const { status, version } = peers;
        const response = { id: 0, opcode, status, flags: RESPONSE_VERSION, version };
        callback(firstResponse(responseMessage(response)));
      },
    },
  });
  onTestFinished(() => delivery.stop());
  const ask = (writer: string) =>
    new Promise<Verdict>((resolve) => delivery.confirm({ writer, holder: 'b' }, resolve));
  /** `meanwhile` runs once the check has started. */
  const check = (meanwhile = (): void => {}) => {
    const verdict = ask('a');
    timers.runUntilIdle();
    meanwhile();
    timers.advance(200);
    return verdict;
  };
  const acknowledge = (): void => progress.peers.raiseAckedRound(row, progress.beginRound());
  return { timers, progress, row, peers, delivery, ask, check, acknowledge };
}

test('once the replica has confirmed, a later round suffices, and no node is asked', async () => {
  const { peers, check, acknowledge } = createNode();
  expect(await check()).toBe('met');
  acknowledge();
  expect(await check()).toBe('pending');
  expect(await check(acknowledge)).toBe('met');
  expect(peers.asked).toEqual([['b', OP_CHECK_WATERMARK]]);
});

test('after writes were dropped, no round counts until the replica has repaired them', async () => {
  const { progress, row, peers, check, acknowledge } = createNode();
  await check();
  peers.status = STATUS.UNAVAILABLE;
  const dropAndAcknowledge = (): void => {
    progress.peers.markDropped(row);
    acknowledge();
  };
  expect([await check(dropAndAcknowledge), await check(acknowledge)]).toEqual([
    'pending',
    'pending',
  ]);
  peers.status = STATUS.OK;
  expect(await check()).toBe('met');
  progress.peers.setConnected(row, false);
  expect(await check(acknowledge)).toBe('pending');
});

test('only the checks of one batch share a request to the executor', async () => {
  const { timers, peers, ask } = createNode();
  const verdicts = Array.from({ length: 20 }, () => ask('c'));
  timers.runUntilIdle();
  peers.status = STATUS.NOT_FOUND;
  const later = ask('c');
  timers.runUntilIdle();
  expect([...new Set(await Promise.all(verdicts)), await later]).toEqual(['met', 'ended']);
  expect(peers.asked).toEqual(Array(2).fill(['c', OP_CHECK_REPLICA]));
});

test('the answer of a writer with a newer topology does not count', async () => {
  const { timers, peers, ask } = createNode();
  peers.version = 2n;
  const verdict = ask('c');
  timers.runUntilIdle();
  expect(await verdict).toBe('pending');
});

test('a batch starts when the one before has ended, or has taken too long', async () => {
  const { timers, peers, ask, check, acknowledge } = createNode();
  await check();
  for (const end of [acknowledge, () => timers.advance(5)]) {
    peers.asked.length = 0;
    void ask('a');
    timers.runUntilIdle();
    void ask('c');
    timers.runUntilIdle();
    expect(peers.asked).toEqual([]);
    end();
    await expect.poll(() => timers.tick() === 0 && peers.asked.length).toBe(1);
  }
});

test.each([
  ['a peer that names this run', true, RUN, STATUS.OK],
  ['a peer that names an earlier run', true, '00000000000000ff', STATUS.NOT_FOUND],
  ['a client', false, RUN, STATUS.FORBIDDEN],
])('responds to %s', async (_, isPeer, run, status) => {
  const statuses: number[] = [];
  const respond: Session['respond'] = (response) => void statuses.push(response.status);
  const session = { isPeer, respond } as unknown as Session;
  createNode().delivery.handle(session, firstRequest(replicaCheckRequest(run, 'b')));
  await setImmediate();
  expect(statuses).toEqual([status]);
});
