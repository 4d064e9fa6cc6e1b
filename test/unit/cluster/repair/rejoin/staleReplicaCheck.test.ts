/** A node that was offline beyond the tombstone grace period, with three release-core stores. */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, expect, test } from 'vitest';
import { suspend } from '../../../../../src/base/task.js';
import { systemTimers } from '../../../../../src/base/timers.js';
import { Doubts } from '../../../../../src/cluster/repair/doubt.js';
import { lastContactFile } from '../../../../../src/cluster/repair/rejoin/lastContactFile.js';
import {
  type LastContact,
  type LastContactStore,
  StaleReplicaCheck,
} from '../../../../../src/cluster/repair/rejoin/staleReplicaCheck.js';
import { ReplicationProgress } from '../../../../../src/cluster/shared/replicationProgress.js';
import { systemDevice } from '../../../../../src/persistence/disk/device.js';
import { ClusterView } from '../../../../../src/topology/view.js';
import { MIB, Rig, START_MS } from '../../../../support/rig.js';
import { SILENT_LOG } from '../../../../support/silentLog.js';
import { tempDir } from '../../../../support/tempDir.js';
import { batchSenderFor } from '../../../../support/testReplica.js';
import { FLAG, OP, STATUS } from '../../../../support/wire.js';
import { firstTopology, member } from '../../support/clusters.js';
import { senderFor } from '../../support/rigSender.js';

const HOUR_MS = 3_600_000;
const IDS = ['a', 'b', 'c'] as const;

const configuration = firstTopology(
  IDS.map((id, n) => member(id, { port: 7700 + n, gossipPort: 7800 + n })),
);

/** Node `a`, its peers' stores, and their deletion horizons. */
class Fixture {
  readonly rigs = { a: this.#rig(), b: this.#rig(), c: this.#rig() };
  readonly horizons = new Map<string, number>();
  readonly connected = new Set<string>(['b', 'c']);
  readonly view = new ClusterView();
  /** Hours since the start. */
  hours = 0;
  persisted: LastContact | undefined;
  #seconds = 0;
  readonly replicaState = ReplicationProgress.create(1).replicaState;
  readonly check: StaleReplicaCheck;

  constructor(
    savedHours: number,
    hours: number,
    storage: 'kept' | 'nowhere' = 'kept',
    isEmpty = false,
  ) {
    this.hours = hours;
    const savedMs = START_MS + savedHours * HOUR_MS;
    this.persisted = { contactMs: savedMs, deletionHorizonMs: savedMs };
    this.view.identify('a');
    this.view.setTopology(configuration);
    const store: LastContactStore = {
      load: () => this.persisted,
      save: (contact) => {
        this.persisted = contact;
      },
    };
    const clock = { nowMs: () => this.nowMs, monotonicMs: () => this.#seconds * 1000 };
    const local = {
      sendLocal: senderFor(this.rigs.a),
      sendLocalBatch: batchSenderFor(this.rigs.a),
    };
    this.check = new StaleReplicaCheck({
      view: this.view,
      doubts: new Doubts({ ...local, clock, log: SILENT_LOG, isEmpty }),
      replicaState: this.replicaState,
      isEmpty,
      clock,
      log: SILENT_LOG,
      lastContact: storage === 'kept' ? store : undefined,
      client: {
        isConnected: (id) => this.connected.has(id),
        requestDeletionHorizon: (id) =>
          suspend((resume) => systemTimers.soon(() => resume(this.horizons.get(id)))),
        storeOf: (id) => {
          const rig = this.rigs[id as 'b' | 'c'];
          return { send: senderFor(rig), sendBatch: batchSenderFor(rig) };
        },
      },
    });
  }

  get nowMs(): number {
    return START_MS + this.hours * HOUR_MS;
  }

  #rig(): Rig {
    const rig = new Rig({ build: 'release', memoryBytes: 8 * MIB, feedBytes: MIB });
    rig.store.publish(true, 'peers');
    return rig;
  }

  /** Writes a key to the given nodes with a timestamp `hours` after the start. */
  put(key: string, hours: number, ...ids: readonly (typeof IDS)[number][]): void {
    const version = BigInt(START_MS + hours * HOUR_MS) << 22n;
    for (const id of ids) {
      this.rigs[id].call({ op: OP.MERGE, key, version, flags: FLAG.VERSION, value: 'v' });
    }
  }

  tick(): void {
    this.#seconds += 10;
    this.check.tick(this.#seconds * 1000);
  }

  /** The persisted time of last contact. */
  get saved(): number {
    return this.persisted?.contactMs ?? 0;
  }

  get keys(): string[] {
    return ['deleted', 'shared', 'own'].filter((key) => this.rigs.a.get(key) !== undefined);
  }
}

/** Node `a` was last in contact at hour 1 and returns at hour `hours`. */
function returning(hours: number): Fixture {
  const fixture = new Fixture(1, hours);
  fixture.put('shared', 0, 'a', 'b', 'c');
  fixture.put('deleted', 0, 'a');
  fixture.put('own', hours - 23, 'a');
  return fixture;
}

describe('a returning node', () => {
  test('drops old keys that no peer has after the grace period', async () => {
    const fixture = returning(30);
    for (const id of ['b', 'c']) fixture.horizons.set(id, fixture.nowMs);
    expect(fixture.replicaState.isGraceExceeded).toBe(true);
    expect(fixture.check.deletionHorizonMs).toBe(START_MS + HOUR_MS);
    fixture.tick();
    await expect.poll(() => fixture.replicaState.isGraceExceeded).toBe(false);
    expect(fixture.keys).toEqual(['shared', 'own']);
    expect(fixture.saved).toBe(fixture.nowMs);
  });

  test('drops nothing within the grace period', () => {
    const fixture = returning(25);
    for (const id of ['b', 'c']) fixture.horizons.set(id, fixture.nowMs);
    expect(fixture.replicaState.isGraceExceeded).toBe(false);
    fixture.tick();
    expect(fixture.keys).toEqual(['deleted', 'shared', 'own']);
    expect(fixture.saved).toBe(fixture.nowMs);
  });

  test('drops nothing if all nodes were offline', async () => {
    const fixture = returning(1000);
    for (const id of ['b', 'c']) fixture.horizons.set(id, START_MS + 20 * HOUR_MS);
    fixture.tick();
    await expect.poll(() => fixture.replicaState.isGraceExceeded).toBe(false);
    expect(fixture.keys).toEqual(['deleted', 'shared', 'own']);
  });

  test('keeps its old deletion horizon for one more grace period', async () => {
    const fixture = returning(1000);
    for (const id of ['b', 'c']) fixture.horizons.set(id, START_MS + 20 * HOUR_MS);
    fixture.tick();
    await expect.poll(() => fixture.replicaState.isGraceExceeded).toBe(false);
    expect(fixture.persisted).toEqual({
      contactMs: fixture.nowMs,
      deletionHorizonMs: START_MS + HOUR_MS,
    });
    fixture.hours += 20;
    fixture.tick();
    expect(fixture.check.deletionHorizonMs).toBe(START_MS + HOUR_MS);
    fixture.hours += 5;
    fixture.tick();
    expect(fixture.check.deletionHorizonMs).toBe(fixture.nowMs);
  });

  test('stays flagged until all stale keys are dropped', async () => {
    const fixture = returning(30);
    for (const id of ['b', 'c']) fixture.horizons.set(id, fixture.nowMs);
    fixture.rigs.a.store.rejectWrites(STATUS.DISK_FULL);
    fixture.tick();
    await new Promise((resolve) => setTimeout(resolve, 100));
    expect([fixture.replicaState.isGraceExceeded, fixture.keys.length]).toEqual([true, 3]);
    fixture.rigs.a.store.rejectWrites(0);
    fixture.tick();
    await expect.poll(() => fixture.replicaState.isGraceExceeded).toBe(false);
    expect(fixture.keys).toEqual(['shared', 'own']);
  });

  test('consults only the peers that stayed in contact', async () => {
    const fixture = returning(30);
    fixture.put('deleted', 0, 'b');
    fixture.horizons.set('b', START_MS);
    fixture.horizons.set('c', fixture.nowMs);
    fixture.tick();
    await expect.poll(() => fixture.replicaState.isGraceExceeded).toBe(false);
    // The copy on b is ignored because b was offline too.
    expect(fixture.keys).toEqual(['shared', 'own']);
  });

  test('stays flagged until a majority is connected and responds', async () => {
    const fixture = returning(30);
    fixture.connected.clear();
    fixture.tick();
    fixture.connected.add('b');
    fixture.tick();
    await new Promise((resolve) => setTimeout(resolve, 20));
    expect(fixture.replicaState.isGraceExceeded).toBe(true);
    expect([fixture.saved, fixture.keys.length]).toEqual([START_MS + HOUR_MS, 3]);
    fixture.horizons.set('b', fixture.nowMs);
    fixture.tick();
    await expect.poll(() => fixture.replicaState.isGraceExceeded).toBe(false);
    expect(fixture.keys).toEqual(['shared', 'own']);
  });

  test('runs the check after a long partition without a restart', async () => {
    const fixture = new Fixture(0, 0, 'nowhere');
    fixture.put('shared', 0, 'a', 'b', 'c');
    fixture.put('deleted', 0, 'a');
    fixture.tick();
    expect(fixture.replicaState.isGraceExceeded).toBe(false);
    fixture.connected.clear();
    fixture.hours = 25;
    fixture.tick();
    fixture.connected.add('b').add('c');
    for (const id of ['b', 'c']) fixture.horizons.set(id, fixture.nowMs);
    fixture.tick();
    expect(fixture.replicaState.isGraceExceeded).toBe(true);
    await expect.poll(() => fixture.replicaState.isGraceExceeded).toBe(false);
    expect(fixture.keys).toEqual(['shared']);
  });

  test('stays in contact as the survivor of a two-node cluster', () => {
    const fixture = new Fixture(0, 0);
    const members = configuration.target.members.slice(0, 2);
    fixture.view.setTopology({ ...configuration, target: { ...configuration.target, members } });
    fixture.connected.clear();
    for (fixture.hours = 1; fixture.hours < 50; fixture.hours += 10) fixture.tick();
    expect([fixture.replicaState.isGraceExceeded, fixture.saved]).toEqual([
      false,
      START_MS + 41 * HOUR_MS,
    ]);
  });

  test('skips the check if it was the only member or is empty', () => {
    const fixture = returning(30);
    expect(fixture.replicaState.isGraceExceeded).toBe(true);
    const members = configuration.target.members.slice(0, 1);
    fixture.view.setTopology({ ...configuration, target: { ...configuration.target, members } });
    fixture.hours = 60;
    fixture.view.setTopology(configuration);
    expect([fixture.replicaState.isGraceExceeded, fixture.saved]).toEqual([false, fixture.nowMs]);
    const { check, replicaState } = new Fixture(0, 30, 'kept', true);
    expect([replicaState.isGraceExceeded, check.deletionHorizonMs]).toEqual([false, 0]);
  });

  test('saves the last contact every ten minutes and at shutdown', () => {
    const fixture = new Fixture(0, 0);
    fixture.hours = 1;
    fixture.tick();
    expect(fixture.saved).toBe(fixture.nowMs);
    const noted = fixture.saved;
    fixture.hours += 0.1;
    fixture.tick();
    expect(fixture.saved).toBe(noted);
    fixture.check.stop();
    expect(fixture.saved).toBe(fixture.nowMs);
  });
});

describe('last contact file', () => {
  let folder = '';
  beforeEach(() => {
    folder = tempDir();
  });

  test('loads the last saved times, or zeros if it is corrupt', () => {
    const storage = lastContactFile(systemDevice, folder);
    expect(storage.load()).toBeUndefined();
    storage.save({ contactMs: START_MS, deletionHorizonMs: 0 });
    storage.save({ contactMs: START_MS + 1.5, deletionHorizonMs: 7 });
    const saved = { contactMs: START_MS + 1, deletionHorizonMs: 7 };
    expect(lastContactFile(systemDevice, folder).load()).toEqual(saved);
    const path = join(folder, 'cluster.touched');
    expect(readFileSync(path, 'latin1')).toBe(`${START_MS + 1} 7\n`);
    for (const text of ['', '12 13', '12\n', '1e9 1\n', '-5 1\n', `${'9'.repeat(16)} 1\n`]) {
      writeFileSync(path, text);
      expect([text, storage.load()]).toEqual([text, { contactMs: 0, deletionHorizonMs: 0 }]);
    }
  });
});
