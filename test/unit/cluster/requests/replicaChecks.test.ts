import { setImmediate } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import {
  ReplicaChecks,
  replicaCheckRequest,
} from '../../../../src/cluster/requests/delivery/replicaChecks.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import type { Session } from '../../../../src/pipeline/sessions/session.js';
import { firstRequest } from '../../../../src/protocol/requestReader.js';
import { responseMessage } from '../../../../src/protocol/response.js';
import { firstResponse } from '../../../../src/protocol/responseReader.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { OP_CHECK_REPLICA, OP_CHECK_WATERMARK } from '../../../../src/protocol/wire.js';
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
  const peers = { status: STATUS.OK as number, asked: [] as [string, number][] };
  const checks = new ReplicaChecks({
    clock: timers,
    timers,
    view,
    progress,
    forwarder: {
      request({ id }, request, _deadlineMs, callback) {
        const { opcode } = firstRequest(request);
        peers.asked.push([id, opcode]);
        callback(firstResponse(responseMessage({ id: 0, opcode, status: peers.status })));
      },
    },
  });
  onTestFinished(() => checks.stop());
  /** `meanwhile` runs once the check has started. */
  const check = (meanwhile = (): void => {}) => {
    const verdict = checks.check('a', RUN, 'b');
    timers.runUntilIdle();
    meanwhile();
    timers.advance(200);
    return verdict;
  };
  const acknowledge = (): void => progress.peers.setAckedRound(row, progress.beginRound());
  return { timers, progress, row, peers, checks, check, acknowledge };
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
  const { timers, peers, checks } = createNode();
  const verdicts = Array.from({ length: 20 }, () => checks.check('c', RUN, 'b'));
  timers.runUntilIdle();
  peers.status = STATUS.NOT_FOUND;
  const later = checks.check('c', RUN, 'b');
  timers.runUntilIdle();
  expect([...new Set(await Promise.all(verdicts)), await later]).toEqual(['met', 'ended']);
  expect(peers.asked).toEqual(Array(2).fill(['c', OP_CHECK_REPLICA]));
});

test('a batch starts when the one before has ended, or has taken too long', async () => {
  const { timers, peers, checks, check, acknowledge } = createNode();
  await check();
  for (const end of [acknowledge, () => timers.advance(5)]) {
    peers.asked.length = 0;
    void checks.check('a', RUN, 'b');
    timers.runUntilIdle();
    void checks.check('c', RUN, 'b');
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
  const send = (bytes: Uint8Array): void => void statuses.push(firstResponse(bytes).status);
  const session = { isPeer, isOpen: true, send } as unknown as Session;
  createNode().checks.handle(session, firstRequest(replicaCheckRequest(run, 'b')));
  await setImmediate();
  expect(statuses).toEqual([status]);
});
