/** The positions that a start finds are true for the keys that it finds. */
import { expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import type { FsyncPolicy } from '../../../../src/config/config.js';
import type { Device } from '../../../../src/persistence/disk/device.js';
import { logPath } from '../../../../src/persistence/disk/fileNames.js';
import { FILE_HEADER_BYTES } from '../../../../src/persistence/format/fileHeader.js';
import { openLockedFolder } from '../../../../src/persistence/recovery/open.js';
import { readPositions, recoverPositions } from '../../../../src/persistence/recovery/positions.js';
import { salvageFolder } from '../../../../src/persistence/recovery/salvage.js';
import {
  CONDITION,
  inexact,
  PositionTable,
  UNKNOWN,
} from '../../../../src/persistence/wal/positionTable.js';
import { changeSequence } from '../../../../src/store/consistentCut.js';
import { InlineLog } from '../../../faults/crash/inlineLog.js';
import { MemoryDevice } from '../../../faults/crash/memoryDevice.js';
import { MIB, Rig, START_MS } from '../../../support/rig.js';
import { FaultyDevice } from '../support/faultyDevice.js';
import { type RecoverOptions, recoverUnlocked } from '../support/recoveryRig.js';

const folder = '/data';
const CLUSTER = '0123456789abcdef';
const [BUSY, IDLE] = [16_383, 31];
const STORE = {
  memoryBytes: 16 * MIB,
  feedBytes: MIB,
  quotas: [{ database: 0, bytes: MIB, mode: 'noeviction' }],
} as const;

const at = (index: number, condition: number = CONDITION.complete) => ({
  term: 5,
  index,
  author: 7,
  databases: 1,
  condition,
});

const openLog = (device: Device, bootId: string) =>
  openLockedFolder({ device, random: seededRandom(1), bootId }, folder);

interface Run {
  readonly bootId?: string;
  readonly fsync?: FsyncPolicy;
  readonly positions?: PositionTable;
}

function start(device: Device, { bootId = 'first', fsync = 'everysec', ...run }: Run = {}) {
  const { positions = new PositionTable() } = run;
  const rig = new Rig({ ...STORE, lanes: 2, build: 'release' });
  const { manifest } = openLog(device, bootId);
  const files = { device, folder, manifest, fileBytes: 20_000 };
  const log = new InlineLog({ ...files, rig, fsync, positions, bootId });
  const commit = (): number => log.writer.commit();
  /** As a follower does: the keys and the position in one batch. */
  const apply = (index: number, between?: () => void): void => {
    const { functions } = rig.firstLane.core;
    functions.beginDurableBatch();
    positions.cluster = CLUSTER;
    if (index === 1) positions.set(IDLE, at(1));
    rig.set('key', String(index).padEnd(9_000));
    between?.();
    positions.set(BUSY, at(index));
    between?.();
    functions.endDurableBatch();
  };
  const cutIndex = (): number => positions.indexOf(changeSequence(rig.store.openAllFeeds()));
  return { rig, log, positions, apply, commit, cutIndex };
}

async function restart(device: Device, bootId = 'first', options: Partial<RecoverOptions> = {}) {
  const opened = { ...openLog(device, bootId), folder, lock: { release: () => undefined } };
  const found = await recoverUnlocked({ ...STORE, folder, device, nowMs: START_MS, ...options });
  const positions = recoverPositions(readPositions(device, opened), opened, found.recovered);
  return { positions, index: Number(found.rig.get('key') ?? 0) };
}

test('after a crash at any disk call, through rotations and a compaction', async () => {
  const disk = new MemoryDevice();
  const device = new FaultyDevice(disk);
  const { log, apply, commit } = start(device);
  const random = seededRandom(85);
  const crashes: [MemoryDevice, bootId: string][] = [];
  device.plan = ({ name }) => {
    if (name === 'sync') crashes.push([disk.afterPowerLoss(random), 'second']);
    if (['write', 'rename', 'remove'].includes(name)) crashes.push([disk.afterKill(), 'first']);
  };
  for (let index = 1; index <= 7; index++) {
    apply(index, index % 2 === 0 ? commit : undefined);
    commit();
    if (index === 5) await log.compact();
  }
  expect(log.walState.counter('compactions')).toBe(1);
  const indexes = new Set<number>();
  for (const [crashed, bootId] of crashes) {
    const { positions, index } = await restart(crashed, bootId);
    const condition = bootId === 'first' ? CONDITION.complete : CONDITION.truncated;
    const expected = index === 0 ? [UNKNOWN, UNKNOWN] : [at(index, condition), at(1, condition)];
    expect([positions.get(BUSY), positions.get(IDLE)]).toEqual(expected);
    indexes.add(index);
  }
  expect(indexes.size).toBeGreaterThan(6);
});

test("a master's position counts the writes that no entry has yet", async () => {
  const device = new MemoryDevice();
  const { rig, positions, apply, commit, cutIndex } = start(device);
  apply(1);
  positions.setMaster(BUSY, true);
  positions.replicatedIndex = cutIndex();
  rig.set('key', '2');
  commit();
  const { positions: ahead } = await restart(device.afterKill());
  expect([ahead.get(BUSY), ahead.get(IDLE)]).toEqual([inexact(at(cutIndex())), at(1)]);
  positions.set(BUSY, at(cutIndex()));
  positions.replicatedIndex = cutIndex();
  commit();
  expect((await restart(device.afterKill())).positions.get(BUSY)).toEqual(at(cutIndex()));
});

test('indexes go on rising when the sequence of changes wraps', () => {
  const positions = new PositionTable();
  positions.replicatedIndex = 2 ** 40 - 2;
  expect([-1 << 8, 3 << 8].map((it) => positions.indexOf(it))).toEqual([2 ** 40 - 1, 2 ** 40 + 3]);
});

test.each<[string, FsyncPolicy, FsyncPolicy, boolean, number]>([
  ['loses nothing with fsync always', 'always', 'always', false, CONDITION.complete],
  ['may lose writes once that has ended', 'always', 'everysec', false, CONDITION.truncated],
  ['loses nothing after a clean stop', 'everysec', 'everysec', true, CONDITION.complete],
])('a restart of the machine %s', async (_, fsync, later, isClosed, condition) => {
  const device = new MemoryDevice();
  const { log, apply, commit } = start(device, { fsync });
  log.walState.fsync = later;
  apply(1);
  commit();
  if (isClosed) log.writer.close();
  const { positions } = await restart(device.afterKill(), 'second');
  expect(positions.get(BUSY)).toEqual(at(1, condition));
});

test('a copy stays truncated through further restarts', async () => {
  const device = new MemoryDevice();
  const { apply, commit } = start(device);
  apply(1);
  commit();
  const second = device.afterKill();
  await restart(second, 'second');
  const { positions } = await restart(second, 'second');
  start(second, { bootId: 'second', positions }).log.writer.close();
  expect((await restart(second, 'second')).positions.get(BUSY)).toEqual(at(1, CONDITION.truncated));
});

test('a salvaged log, or one with keys that are not loaded, is damaged', async () => {
  const device = new MemoryDevice();
  const { log, apply, commit } = start(device);
  for (let index = 1; index <= 4; index++) {
    apply(index);
    commit();
  }
  log.writer.close();
  const damaged = inexact(at(4), CONDITION.damaged);
  const small = await restart(device.afterKill(), 'first', { maxValueBytes: 4096, quotas: [] });
  expect(small.positions.get(BUSY)).toEqual(damaged);
  const path = logPath(folder, 1);
  device.put(path, device.get(path).with(1000, 0));
  const clock = { nowMs: () => START_MS, monotonicMs: () => 0 };
  expect(salvageFolder({ device, clock, random: seededRandom(2) }, folder).files).toHaveLength(1);
  expect((await restart(device)).positions.get(BUSY)).toEqual(damaged);
});

test('a salvaged log has the positions that only the start of its last file had', async () => {
  const device = new MemoryDevice();
  const { log, apply, commit } = start(device);
  for (let index = 1; index <= 4; index++) {
    apply(index);
    commit();
  }
  log.writer.close();
  const path = logPath(folder, log.writer.manifest.files.at(-1)?.number ?? 0);
  const offset = FILE_HEADER_BYTES + 50;
  device.put(path, device.get(path).with(offset, ~(device.get(path)[offset] ?? 0)));
  const clock = { nowMs: () => START_MS, monotonicMs: () => 0 };
  expect(salvageFolder({ device, clock, random: seededRandom(2) }, folder).files).toHaveLength(1);
  expect((await restart(device)).positions.get(IDLE)).toEqual(inexact(at(1), CONDITION.damaged));
});

test('the expiry horizon is logged with each change, and by itself once a minute', () => {
  const device = new MemoryDevice();
  const { positions, apply, commit } = start(device);
  const logged = [1_000, 2_000, 61_000].map((timeMs, n) => {
    positions.horizonMs = timeMs;
    if (n === 0) apply(1);
    commit();
    const copy = device.afterKill();
    return readPositions(copy, { ...openLog(copy, 'first'), folder }).horizonMs;
  });
  expect(logged).toEqual([1_000, 1_000, 61_000]);
});

test('a node without durable partitions logs no positions', () => {
  const device = new MemoryDevice();
  const { rig, log, commit } = start(device);
  rig.set('key', 'value');
  commit();
  log.writer.close();
  expect(openLog(device, 'first').files).toMatchObject([{ footer: { puts: 1, positions: 0 } }]);
});
