/** Scheduling of anti-entropy repair. */

import { describe, expect, test, vi } from 'vitest';
import { NO_CLEARS } from '../../../../src/base/databases.js';
import { decodeIfValid } from '../../../../src/base/fieldCodec.js';
import { seededRandom } from '../../../../src/base/random.js';
import { systemTimers } from '../../../../src/base/timers.js';
import { RepairScheduler } from '../../../../src/cluster/repair/antiEntropy.js';
import { Doubts } from '../../../../src/cluster/repair/doubt.js';
import { GRADE } from '../../../../src/cluster/repair/rejoin/repairRecord.js';
import { requestCodec } from '../../../../src/cluster/repair/repairMessage.js';
import { watermarkResponse } from '../../../../src/cluster/replication/watermarkCheck.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import type { Rpc } from '../../../../src/cluster/transport/rpc.js';
import { responseMessage } from '../../../../src/protocol/response.js';
import { ResponseReader } from '../../../../src/protocol/responseReader.js';
import { OP_CHECK_WATERMARK, OP_SCAN, REQUEST_OPCODE_AT } from '../../../../src/protocol/wire.js';
import { NO_DIGEST, type Topology } from '../../../../src/topology/topology.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { seed } from '../../../support/seed.js';
import { SILENT_LOG } from '../../../support/silentLog.js';
import { CLUSTER, FIRST_VERSION, TestReplica } from '../../../support/testReplica.js';
import { waitFor } from '../../../support/waitFor.js';
import { WORKING_LINKS } from '../../../support/workingLinks.js';

const SECOND_MS = 1_000;
/** The stream generation that the peer reports. */
const GENERATION = 7;

const configuration: Topology = {
  cluster: CLUSTER,
  name: 'test',
  version: 1,
  previousDigest: NO_DIGEST,
  epoch: 1,
  strategy: 'multi-master',
  partitioner: 'hash',
  target: {
    members: ['a', 'b'].map((id, n) => ({
      id,
      instanceId: '0'.repeat(16),
      host: '127.0.0.1',
      port: 7700 + n,
      gossipPort: 7800 + n,
      zone: '',
      weight: 1,
      demoted: false,
    })),
    replicas: 2,
    ranges: [],
  },
};

/** Node `a` and the peer `b` that it repairs from. */
class Fixture {
  readonly a = new TestReplica();
  readonly b = new TestReplica();
  readonly progress = ReplicationProgress.create(1, undefined, 500);
  readonly row = this.progress.peers.allocateRow('b') ?? -1;
  readonly repairs: RepairScheduler;
  readonly view = new ClusterView();
  /** Whether `a` rejects writes. */
  isReadOnly = false;
  /** Runs before each repair request reaches the peer. */
  beforeRequest = (_kind?: string): void => {};
  #monotonicMs = 0;

  constructor() {
    const { view } = this;
    view.identify('a');
    view.setTopology(configuration);
    this.progress.peers.setRunId(this.row, this.b.progress.runId);
    const clock = { nowMs: () => this.a.rig.nowMs, monotonicMs: () => this.#monotonicMs };
    const [, peer] = configuration.target.members;
    const local = {
      clock,
      log: SILENT_LOG,
      sendLocal: this.a.send,
      sendLocalBatch: this.a.sendBatch,
    };
    this.repairs = new RepairScheduler({
      ...local,
      doubts: new Doubts({ ...local, isEmpty: true }),
      view,
      progress: this.progress,
      links: WORKING_LINKS,
      timers: systemTimers,
      random: seededRandom(seed),
      forwarder: {
        request: (_, request, __, callback) => this.#askPeer(request, callback),
        requestBatch: (_, batch) => this.b.sendBatchFromPeer(batch),
      },
      clearVersions: () => NO_CLEARS,
      hasLocalClears: () => false,
      isReadOnly: () => this.isReadOnly,
      changeCount: () => this.a.rig.lane.changeCount(),
      isEmpty: false,
      hasKeptKeys: true,
      hints: { countFor: () => 0, needsRepair: () => false, markNeedsRepair: () => {} },
      lostWrites: {
        untilMs: () => 0,
        peersSince: () => [],
        note: () => undefined,
        notedMs: () => 0,
      },
      store: this.a.rig.store,
      connected: (id) => (id === 'b' ? peer : undefined),
      rpc: this.#links(),
    });
    this.repairs.setPeers(new Set(['b']));
  }

  #links(): Rpc {
    return {
      serve: () => {},
      request: (_, __, body, ___, callback) => {
        this.beforeRequest(decodeIfValid(requestCodec, body)?.kind);
        systemTimers.soon(() => this.b.handler('a', body, callback));
      },
    };
  }

  #askPeer(request: Uint8Array, callback: (response: ResponseReader | undefined) => void): void {
    if (request[REQUEST_OPCODE_AT] !== OP_CHECK_WATERMARK) {
      this.b.sendFromPeer(request, callback);
      return;
    }
    const current = { id: 'b', run: this.b.progress.runId, round: 0, timeMs: 0 };
    const status = { generation: GENERATION, ackedRound: 0, current };
    const reader = new ResponseReader();
    reader.reset(responseMessage(watermarkResponse(0, status)));
    reader.next();
    systemTimers.soon(() => callback(reader));
  }

  /** Advances both nodes' clocks, ticking once a second. */
  advance(ms: number): void {
    for (let leftMs = ms; leftMs > 0; leftMs -= SECOND_MS) {
      const spanMs = Math.min(leftMs, SECOND_MS);
      this.#monotonicMs += spanMs;
      this.a.rig.nowMs += spanMs;
      this.b.rig.nowMs += spanMs;
      this.b.trees.expire();
      this.repairs.tick(this.#monotonicMs);
    }
  }

  /** Waits until `count` sessions have completed. */
  async completed(count: number): Promise<void> {
    await waitFor(() => expect(this.repairs.stats.runs).toBe(count));
  }
}

function isRepaired({ progress, row }: { progress: ReplicationProgress; row: number }): boolean {
  return progress.peers.isRepaired(row, progress.peers.runIdOf(row), GENERATION);
}

describe('RepairScheduler', () => {
  test('skips the periodic repair until a store changes or an event calls for one', async () => {
    const fixture = new Fixture();
    const version = BigInt(fixture.a.rig.nowMs) << 22n;
    fixture.advance(2_000);
    await fixture.completed(1);
    const causes = [
      () => fixture.a.merge('k', version),
      () => fixture.b.merge('k', version),
      () => fixture.repairs.schedule('b'),
    ];
    for (const cause of causes) {
      const { runs } = fixture.repairs.stats;
      const { examinedKeys, trees } = fixture.repairs.stats;
      fixture.advance(600_000);
      for (let turn = 0; turn < 20; turn++) await new Promise<void>(systemTimers.soon);
      expect(fixture.repairs.stats).toMatchObject({ runs, examinedKeys, trees });
      cause();
      fixture.advance(600_000);
      await fixture.completed(runs + 1);
    }
  });

  test('skips no periodic repair while a write is deferred', async () => {
    const fixture = new Fixture();
    fixture.b.merge('from ahead', BigInt(fixture.a.rig.nowMs + 86_400_000) << 22n);
    for (let runs = 1; runs <= 4; runs++) {
      fixture.advance(600_000);
      await fixture.completed(runs);
    }
    expect(fixture.repairs.stats).toMatchObject({ runs: 4, items: 0 });
  });

  test('repairs again once a deferred future timestamp is acceptable', async () => {
    const fixture = new Fixture();
    fixture.b.merge('from ahead', BigInt(fixture.a.rig.nowMs + 60_000) << 22n);
    fixture.advance(2_000);
    await fixture.completed(1);
    // A read-your-writes request must not assume that the deferred write is here.
    expect(isRepaired(fixture)).toBe(false);
    fixture.advance(40_000);
    fixture.advance(20_000);
    await fixture.completed(2);
    expect(fixture.a.versionOf('from ahead')).toBe(fixture.b.versionOf('from ahead'));
    expect(isRepaired(fixture)).toBe(true);
  });

  test('retries promptly after an incomplete session', async () => {
    const fixture = new Fixture();
    fixture.b.merge('key', FIRST_VERSION);
    fixture.b.shouldDrop = (request) => request[REQUEST_OPCODE_AT] === OP_SCAN;
    fixture.advance(2_000);
    await waitFor(() => expect(fixture.repairs.lastRepairOf('b')?.complete).toBe(false));
    expect(isRepaired(fixture)).toBe(false);
    fixture.b.shouldDrop = () => false;
    fixture.advance(2_000);
    await fixture.completed(1);
    expect([fixture.a.versionOf('key'), isRepaired(fixture)]).toEqual([FIRST_VERSION, true]);
  });

  test('repairs again if the node joined another cluster meanwhile', async () => {
    const fixture = new Fixture();
    const { recoveryGate } = fixture.repairs;
    fixture.beforeRequest = vi.fn().mockImplementationOnce(() => recoveryGate.beginRecovery());
    fixture.advance(2_000);
    await fixture.completed(1);
    expect(recoveryGate.needsRepairFrom('b')).toBe(true);
    fixture.advance(5_000);
    await fixture.completed(2);
    expect(recoveryGate.needsRepairFrom('b')).toBe(false);
  });

  test.each([false, true])(
    'knows whether the peer was recovering at the start: %s',
    async (was) => {
      const fixture = new Fixture();
      fixture.beforeRequest = (kind) =>
        fixture.b.progress.replicaState.setLostWrites(was && kind === 'status');
      fixture.advance(2_000);
      await fixture.completed(1);
      const grade = fixture.repairs.record.gradeSince('b', 0);
      expect(grade).toBe(was ? GRADE.complete : GRADE.fromHealthyPeer);
    },
  );

  test('waits while the store rejects writes', async () => {
    const fixture = new Fixture();
    fixture.b.merge('key', FIRST_VERSION);
    fixture.isReadOnly = true;
    for (let round = 0; round < 5; round++) fixture.advance(2_000);
    expect(fixture.repairs.lastRepairOf('b')).toBeUndefined();
    fixture.isReadOnly = false;
    fixture.advance(2_000);
    await fixture.completed(1);
    expect(fixture.a.versionOf('key')).toBe(FIRST_VERSION);
  });

  test('repairs every ten minutes without a trigger', async () => {
    const fixture = new Fixture();
    fixture.advance(2_000);
    await fixture.completed(1);
    fixture.b.merge('unnoticed', FIRST_VERSION);
    fixture.advance(590_000);
    fixture.advance(11_000);
    await fixture.completed(2);
    expect(fixture.a.versionOf('unnoticed')).toBe(FIRST_VERSION);
  });

  test('repairs when a third node fails, which may have left a partial write', async () => {
    const fixture = new Fixture();
    fixture.advance(2_000);
    await fixture.completed(1);
    fixture.b.merge('told to one', FIRST_VERSION);
    fixture.view.setDown(['c']);
    fixture.advance(3_000);
    await fixture.completed(2);
    expect(fixture.a.versionOf('told to one')).toBe(FIRST_VERSION);
  });
});
