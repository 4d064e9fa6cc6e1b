/** Replication while peers restart, disconnect or reject writes. */

import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { decodeIfValid } from '../../../src/base/fieldCodec.js';
import { ignore } from '../../../src/base/ignore.js';
import { seededRandom } from '../../../src/base/random.js';
import { DataPlane } from '../../../src/cluster/dataPlane.js';
import type { RemoteClusters } from '../../../src/cluster/remote/remoteClusters.js';
import { ClusterClear } from '../../../src/cluster/repair/clusterClear.js';
import { requestCodec } from '../../../src/cluster/repair/repairMessage.js';
import { OUTBOX_LIMITS } from '../../../src/cluster/replication/peerState.js';
import { applyClockChecks } from '../../../src/cluster/requests/clockChecks.js';
import { ReplicationProgress } from '../../../src/cluster/shared/replicationProgress.js';
import { Forwarder, type ForwarderDeps } from '../../../src/cluster/transport/forwarder.js';
import { NO_CREDENTIALS } from '../../../src/cluster/transport/peerCredentials.js';
import type { Link, PeerLinkDeps } from '../../../src/cluster/transport/peerLink.js';
import { PositionTable } from '../../../src/persistence/wal/positionTable.js';
import type { Pipeline } from '../../../src/pipeline/pipeline.js';
import type { Session } from '../../../src/pipeline/sessions/session.js';
import { RequestReader } from '../../../src/protocol/requestReader.js';
import { responseMessage } from '../../../src/protocol/response.js';
import { ResponseReader } from '../../../src/protocol/responseReader.js';
import { STATUS } from '../../../src/protocol/status.js';
import { PEER } from '../../../src/security/principal.js';
import type { Topology } from '../../../src/topology/topology.js';
import { ClusterView } from '../../../src/topology/view.js';
import { ManualTimers } from '../../support/manualTimers.js';
import { RecordingSession } from '../../support/pipelineHarness.js';
import { MIB, Rig } from '../../support/rig.js';
import { simulateWakeups } from '../../support/simulatedWakeups.js';
import { WORKING_LINKS } from '../../support/workingLinks.js';
import { firstTopology, member } from './support/clusters.js';

const QUIET = { trace() {}, debug() {}, info() {}, warn() {}, error() {}, fatal() {} };

const MAX_SKEW_MS = 500;

/** The responses to `frame` from a node whose clock is `behindMs` behind the sender's. */
function responsesOf(frame: Uint8Array, timers: ManualTimers, behindMs: number): Uint8Array[] {
  const responses: Uint8Array[] = [];
  const nowMs = (): number => timers.nowMs() - behindMs;
  const clock = { nowMs, monotonicMs: nowMs };
  const progress = ReplicationProgress.create(1, undefined, MAX_SKEW_MS);
  const deliver = (_: Session, response: Uint8Array): void => void responses.push(response);
  const store = { highestVersion: 0n };
  const session = new RecordingSession(PEER);
  const reader = new RequestReader(frame);
  while (reader.next()) {
    if (applyClockChecks({ clock, progress, store, deliver }, session, reader, frame)) continue;
    responses.push(responseMessage({ id: reader.id, opcode: reader.opcode, status: STATUS.OK }));
  }
  return responses;
}

/** A forwarder whose links never come up. `expected` gives the instance ids that they expect. */
function idleForwarder(shared: Omit<ForwarderDeps, 'self'>) {
  const instanceIds: (() => string | undefined)[] = [];
  const forwarder = new Forwarder({
    ...shared,
    self: () => 'a',
    makeLink: ({ expected }) => {
      instanceIds.push(() => expected?.()?.instanceId);
      return { up: false, failed: false, start() {}, drop() {}, stop() {} };
    },
  });
  return { forwarder, expected: () => instanceIds.map((get) => get()) };
}

/** Links that come up at once. Their peer responds only if `behindMs` is given. */
function recordingLinks(timers: ManualTimers, behindMs: number | undefined) {
  const sent: Uint8Array[] = [];
  let drop = (): void => {};
  const makeLink = (deps: PeerLinkDeps): Link => {
    const link = { up: false, failed: false, drop() {}, stop() {} };
    const start = (): void => {
      link.up = true;
      drop = () => {
        link.up = false;
        deps.onDown();
      };
      deps.onUp((bytes) => {
        const frame = Uint8Array.from(bytes);
        sent.push(frame);
        if (behindMs === undefined) return;
        const reader = new ResponseReader();
        for (const response of responsesOf(frame, timers, behindMs)) {
          reader.reset(response);
          deps.onResponses(reader);
        }
      }, undefined);
    };
    return Object.assign(link, { start });
  };
  return { makeLink, sent, drop: () => drop() };
}

/** Node a with a live link to peer b, which responds only if `behindMs` is given. */
function open(
  behindMs?: number,
  wakeups: 'simulated' | 'real' = 'simulated',
  remotes?: RemoteClusters,
) {
  const timers = new ManualTimers();
  const rig = new Rig({ feedBytes: MIB, lanes: 2 });
  const progress = ReplicationProgress.create(2, undefined, MAX_SKEW_MS);
  if (wakeups === 'simulated') simulateWakeups(progress, timers);
  const [feed] = rig.store.openFeeds(0, 'peers');
  /** As a thread does with its writes while one of their owners is down. */
  const leave = (): void => progress.shares.leave(0, feed?.head ?? 0);
  const view = new ClusterView();
  view.identify('a');
  const { makeLink, sent, drop } = recordingLinks(timers, behindMs);
  const shared = { clock: timers, timers, random: seededRandom(1), credentials: NO_CREDENTIALS };
  const { forwarder, expected } = idleForwarder(shared);
  /** The peers that have been asked to repair from this node. */
  const asked: string[] = [];
  const data = new DataPlane({
    ...shared,
    rpc: {
      serve: ignore,
      request: (id, _topic, body) => {
        if (decodeIfValid(requestCodec, body)?.kind === 'repair') asked.push(id);
      },
    },
    links: WORKING_LINKS,
    clusterClear: new ClusterClear({ ...shared, store: rig.store, lane: rig.lane, log: QUIET }),
    isEmpty: true,
    limits: OUTBOX_LIMITS,
    hintMemoryBytes: () => 64 * MIB,
    propose: ignore,
    hasUnsavedTopology: () => false,
    migrationRate: () => MIB,
    onHousekeeping: ignore,
    store: rig.store,
    lane: rig.lane,
    view,
    progress,
    positions: new PositionTable(),
    log: QUIET,
    topologyVersion: () => 1,
    forwarder,
    sendLocal: () => {},
    pipeline: {} as Pipeline,
    callLocalFrame: () => () => {},
    createRemotes: remotes && (() => remotes),
    makeLink,
  });
  /** Writes a key and advances time. */
  const write = (key: string, spanMs: number): void => {
    rig.nowMs = timers.nowMs();
    rig.set(key, 'v');
    leave();
    progress.wakeups.wakeIfAsleep();
    timers.runUntilIdle();
    timers.advance(spanMs);
  };
  return { timers, view, data, asked, progress, expected, write, leave, rig, sent, drop };
}

test('expects the new instance id of a peer that was readmitted', () => {
  const { timers, view, data, expected } = open();
  const [before, now] = ['1'.repeat(16), '2'.repeat(16)];
  view.setTopology(firstTopology([member('a'), member('b', { instanceId: before })]));
  timers.advance(3_000);
  expect(expected()).toEqual([before]);
  view.setTopology({
    ...firstTopology([member('a'), member('b', { instanceId: now })]),
    version: 2,
  });
  timers.advance(3_000);
  expect(expected()).toEqual([now]);
  data.stop();
});

test('with a remote cluster, a node that awaits its topology is still rejoining', () => {
  const remotes = { tick() {}, stop() {} } as unknown as RemoteClusters;
  const { timers, data, progress } = open(undefined, 'simulated', remotes);
  timers.advance(5_000);
  expect(progress.replicaState.awaitsFirstRepair).toBe(true);
  data.stop();
});

test('asks peers to repair after writes arrive under an older topology', () => {
  const { timers, view, data, progress, asked } = open();
  view.setTopology(firstTopology([member('a'), member('b')]));
  timers.advance(100);
  expect(asked).toEqual([]);
  progress.wakeups.markLateWrites();
  timers.advance(100);
  expect(asked).toEqual(['b']);
  data.stop();
});

/** With primaries, the fence gets a response like every other request in the frame. */
const PRIMARY_REPLICA: Topology = {
  ...firstTopology([member('a'), member('b')]),
  strategy: 'primary-replica',
};

describe('while a peer keeps rejecting the newest writes as future timestamps', () => {
  test('older writes are still delivered', () => {
    const { view, data, write } = open(MAX_SKEW_MS + 100);
    view.setTopology(PRIMARY_REPLICA);
    for (let n = 0; n < 100; n++) {
      write(`key ${n}`, 50);
      expect(data.replicator.lags()[0]?.ageMs).toBeLessThan(1_500);
    }
    data.stop();
  });

  test('the writes that a successor waits for are eventually delivered', () => {
    const { view, data, write } = open(MAX_SKEW_MS + 100);
    view.setTopology(PRIMARY_REPLICA);
    write('before', 50);
    let polls = 0;
    for (; polls < 100 && !data.replicator.failover.hasDelivered('b', 1); polls++)
      write(`key ${polls}`, 50);
    expect(polls).toBeGreaterThan(2);
    expect(polls).toBeLessThan(60);
    data.stop();
  });
});

describe('an idle replicator', () => {
  /** A node that has caught up with its peer and has had nothing to do for a second. */
  function openIdle(wakeups?: 'real') {
    const node = open(0, wakeups);
    onTestFinished(() => node.data.stop());
    node.view.setTopology(firstTopology([...'abc'].map((id) => member(id))));
    node.progress.replicaState.setCatchingUp(false);
    node.timers.runUntilIdle();
    node.timers.advance(1_100);
    return node;
  }

  test('does not take its sleep for a process pause', () => {
    const { timers, progress } = openIdle();
    timers.advance(10_000);
    expect(progress.replicaState.mayBeStale).toBe(false);
  });

  test('sends a write that is left to it within 10 ms, whenever the previous one was', () => {
    const { timers, write, sent } = openIdle();
    for (let gapMs = 0; gapMs < 40; gapMs++) {
      sent.length = 0;
      write('key', 10);
      expect(sent, `after ${gapMs} ms`).toHaveLength(2);
      timers.advance(gapMs);
    }
  });

  test('does not sleep on a write that was published during its last tick', () => {
    const { timers, data, progress, rig, write, leave, sent } = openIdle();
    write('first', 5);
    progress.wakeups.requestTick();
    timers.runUntilIdle();
    sent.length = 0;
    // This runs after the pump and before the sleep flag is set, so the writer sends no wake-up.
    vi.spyOn(data.cleanup, 'tick').mockImplementationOnce(() => {
      rig.set('late', 'v');
      leave();
    });
    timers.advance(10 + 10);
    expect(sent).toHaveLength(2);
  });

  test('notices a short time in a minority', () => {
    const { timers, view, progress } = openIdle();
    view.setDown(['b', 'c']);
    timers.advance(10);
    expect(progress.replicaState.mayBeStale).toBe(true);
  });

  test('is woken by writes on another thread that race with its falling asleep', async () => {
    const { timers, progress, rig, sent } = openIdle('real');
    const workerData = { store: rig.store.handle, progress: progress.buffer, lane: 1 };
    const worker = new Worker(new URL('./support/writerThread.mjs', import.meta.url), {
      workerData,
    });
    onTestFinished(async () => void (await worker.terminate()));
    for (let n = 1; n <= 100; n++) {
      const written = once(worker, 'message');
      worker.postMessage(timers.nowMs());
      timers.advance(20);
      await written;
      // A replicator that has seen the write before it was left stays awake, and ticks after 50 ms.
      // One that sleeps depends on the wake-up.
      timers.advance(50);
      await vi.waitUntil(() => sent.length === 2 * n, { interval: 1, timeout: 30_000 });
    }
  });
});
