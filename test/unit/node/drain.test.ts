import { expect, test, vi } from 'vitest';
import { seededRandom } from '../../../src/base/random.js';
import { createSampleBuffer } from '../../../src/cluster/rebalance/requestSampler.js';
import { WriteAcks } from '../../../src/cluster/requests/quorum/writeAcks.js';
import { ReplicationProgress } from '../../../src/cluster/shared/replicationProgress.js';
import type { SharedClusterState } from '../../../src/cluster/sharedClusterState.js';
import { NO_CREDENTIALS } from '../../../src/cluster/transport/peerCredentials.js';
import { LAZY_CALL_RUNNER } from '../../../src/node/commandRunner.js';
import { type Drainable, type DrainDeps, drainNode } from '../../../src/node/drain.js';
import { PositionTable } from '../../../src/persistence/wal/positionTable.js';
import { SERVING, SharedState } from '../../../src/pipeline/sharedState.js';
import { STATUS } from '../../../src/protocol/status.js';
import { CLOSE_GOING_AWAY, RESPONSE_STATUS_AT } from '../../../src/protocol/wire.js';
import { PEER } from '../../../src/security/principal.js';
import { ServerThread } from '../../../src/server/serverThread.js';
import { ClusterView } from '../../../src/topology/view.js';
import { frameOf, hello, set } from '../../e2e/support/rawSocket.js';
import { FakeSocket, LIMITS } from '../../support/connectionHarness.js';
import { ManualTimers } from '../../support/manualTimers.js';
import { PipelineHarness } from '../../support/pipelineHarness.js';
import { firstTopology, member } from '../cluster/support/clusters.js';

test('peer connections stay open until the clients are drained and the node has left', async () => {
  const events: string[] = [];
  let finish = (): void => {};
  const fakeThread = (name: string, busy: Promise<void>): Drainable => ({
    drain: async (_, scope) => {
      if (scope === 'clients') await busy;
      events.push(`${name}: ${scope}`);
    },
  });
  const busy = new Promise<void>((resolve) => {
    finish = resolve;
  });
  const threads = [fakeThread('quiet', Promise.resolve()), undefined, fakeThread('busy', busy)];
  const peers = {
    drain: async () => void events.push('changes'),
    awaitDelivery: async () => void events.push('delivered'),
  };
  const step = (name: string, done: () => void): void => {
    events.push(name);
    done();
  };
  const cluster: DrainDeps['cluster'] = {
    stepDown: (_, done) => step('stepped down', done),
    leave: (done) => step('left', done),
  };
  const deps = { clock: new ManualTimers(), threads, replicator: peers, cluster };
  const end = drainNode(deps, 5_000);
  await new Promise((resolve) => setImmediate(resolve));
  expect(events).toEqual(['stepped down', 'quiet: clients']);
  finish();
  await end;
  expect(events.slice(2, 6)).toEqual(['busy: clients', 'changes', 'delivered', 'left']);
  expect(events.slice(6)).toEqual(['quiet: all', 'busy: all', 'changes']);
});

test('clients get their responses after a hand-over that has used up the timeout', async () => {
  const clock = new ManualTimers();
  const allowedMs: number[] = [];
  const threads = [{ drain: async (drainMs: number) => void allowedMs.push(drainMs) }];
  const cluster: DrainDeps['cluster'] = {
    stepDown: (timeoutMs, done) => {
      clock.advance(timeoutMs);
      done();
    },
    leave: (done) => done(),
  };
  await drainNode({ clock, threads, replicator: undefined, cluster }, 5_000);
  expect(allowedMs[0]).toBe(5_000);
});

function createThread(clusterState?: SharedClusterState, cluster = new ClusterView()) {
  const { store, lane, timers } = new PipelineHarness();
  const sharedState = SharedState.create(1);
  sharedState.state = SERVING;
  const thread = new ServerThread({
    callRunner: LAZY_CALL_RUNNER,
    store,
    lane,
    sharedState,
    limits: LIMITS,
    security: undefined,
    writeAudit: () => {},
    clock: timers,
    timers,
    random: seededRandom(1),
    handleAdmin: () => Promise.reject(new Error('unexpected admin request')),
    cluster,
    log: undefined,
    clusterState,
    onFailure: (error) => expect.fail(String(error)),
  });
  return { thread, timers };
}

test("draining clients leaves a thread's peer connections open", async () => {
  const { thread } = createThread();
  const [client, peer] = [new FakeSocket(), new FakeSocket()];
  thread.open(client);
  Object.assign(thread.open(peer) ?? {}, { principal: PEER });
  await thread.drain(1_000, 'clients');
  expect([client.closeCode, peer.closeCode]).toEqual([CLOSE_GOING_AWAY, undefined]);
  await thread.drain(1_000, 'all');
  expect(peer.closeCode).toBe(CLOSE_GOING_AWAY);
});

test("a member's drain refuses new requests of clients, which could keep it from ending", () => {
  const view = new ClusterView();
  view.identify('a');
  const { thread, timers } = createThread(undefined, view);
  view.setTopology(firstTopology([member('a'), member('b')]));
  const socket = new FakeSocket();
  socket.stalled = true;
  const client = thread.open(socket);
  client?.receive(frameOf(hello()));
  void thread.drain(1_000, 'clients');
  const send = vi.spyOn(socket, 'send');
  client?.receive(frameOf(set(1, 'k', 'v')));
  timers.runUntilIdle();
  const statuses = send.mock.calls.map(([bytes]) => bytes[RESPONSE_STATUS_AT]);
  expect(statuses).toEqual([STATUS.SHUTTING_DOWN]);
});

test('a stopped thread no longer polls for replica acknowledgements', () => {
  const progress = ReplicationProgress.create(1);
  const { thread, timers } = createThread({
    progress,
    positions: new PositionTable(),
    load: createSampleBuffer(1),
    credentials: NO_CREDENTIALS,
  });
  const socket = new FakeSocket();
  socket.stalled = true;
  const client = thread.open(socket);
  client?.receive(frameOf(hello()));
  // Peer requests bypass routing, which would reject them: this node has no cluster yet.
  Object.assign(client ?? {}, { principal: PEER });
  const untilMs = timers.monotonicMs() + 100;
  const generations = progress.peers.generations();
  const view = { self: 'a', topology: undefined, masterState: { isSteppingDown: false } };
  const deps = { progress, view, clock: timers, timers };
  const stream = { hurry: () => 0, reaches: () => false, hasApplied: () => false, onApplied() {} };
  const streams = { stream, durableStream: { requestCut() {}, onCommit() {} } };
  const acks = thread.pipeline.use(
    (deliver) => new WriteAcks({ ...deps, ...streams, handOver() {}, maxHeldBytes: 1000, deliver }),
  );
  const write = { id: 1, key: Buffer.from('k'), keyHash: 0, deadlineMs: untilMs };
  if (client) acks.expect(client, write, { owners: () => [['b']], level: 'one', generations });
  client?.receive(frameOf(set(1, 'k', 'v')));
  timers.runUntilIdle();
  expect(client?.heldBytes).toBeGreaterThan(0);
  const { unread } = socket;
  thread.stop();
  timers.advance(1_000);
  expect(socket.unread).toBe(unread);
});
