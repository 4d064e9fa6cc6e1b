/** Threads that append to the log between the commits of the log thread. */
import { readFileSync, writeFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { KIB } from '../../../../src/base/sizes.js';
import {
  type Device,
  encryptedDevice,
  type FileSink,
  systemDevice,
  systemFile,
} from '../../../../src/persistence/disk/device.js';
import { DataKeys, NO_KEYS } from '../../../../src/persistence/disk/encryption.js';
import { logPath } from '../../../../src/persistence/disk/fileNames.js';
import { FILE_HEADER_BYTES } from '../../../../src/persistence/format/fileHeader.js';
import { readManifest } from '../../../../src/persistence/format/manifest.js';
import { verifyFile } from '../../../../src/persistence/format/verify.js';
import { openLockedFolder } from '../../../../src/persistence/recovery/open.js';
import { readPositions } from '../../../../src/persistence/recovery/positions.js';
import { Appender, SLOW_WRITE_MS } from '../../../../src/persistence/wal/appender.js';
import { PositionTable, UNKNOWN } from '../../../../src/persistence/wal/positionTable.js';
import { FAILED } from '../../../../src/persistence/wal/walState.js';
import { replayLine, seed } from '../../../support/seed.js';
import { upTo } from '../../../support/stores.js';
import { errorOf } from '../support/faultyDevice.js';
import { LogRig, type LogRigOptions, replay } from '../support/logRig.js';

const FILE = 'test/unit/persistence/wal/appender.ci.test.ts';

function open(options: LogRigOptions = {}, write?: (file: FileSink) => FileSink['write']) {
  const log = new LogRig({ lanes: 2, fsync: 'everysec', ...options });
  const fileOf = (descriptor: number): FileSink => {
    const file = systemFile(descriptor);
    return { ...file, write: write?.(file) ?? file.write };
  };
  const keys = options.device?.keys ?? NO_KEYS;
  const deps = { ...log, store: log.rig.store, keys, positions: options.positions, fileOf };
  log.writer.commit();
  return { log, appenders: upTo(2).map((lane) => new Appender({ ...deps, lane })) };
}

test.each([
  ['plain', NO_KEYS],
  ['encrypted', new DataKeys([new Uint8Array(32).fill(7)])],
])('%s files are whole, whichever thread writes or fails', async (_, keys) => {
  const random = seededRandom(seed);
  const device = encryptedDevice(keys);
  const positions = new PositionTable();
  positions.cluster = '0123456789abcdef';
  const { log, appenders } = open(
    { device, fileBytes: 256 * KIB, positions },
    (file) => (bytes, at, length, offset) => {
      if (random.below(20) === 0) throw Object.assign(new Error('full'), { code: 'ENOSPC' });
      return file.write(
        bytes,
        at,
        1 + random.below(2 * length) > length ? length : 1 + random.below(length),
        offset,
      );
    },
  );
  const results = new Set<string | undefined>();
  for (const n of upTo(600)) {
    const lane = random.below(2);
    log.rigs[lane]?.set(`k${random.below(50)}`, `${n}`.padEnd(random.below(10) === 0 ? 20_000 : 9));
    positions.set(random.below(400), { ...UNKNOWN, term: 1 + n });
    if (random.below(2) === 0) results.add(appenders[lane]?.append());
    if (random.below(6) === 0) log.writer.commit(true);
    if (random.below(4) === 0) await log.writer.syncing;
  }
  await log.writer.syncing;
  expect(log.writer.close()).toBe(true);
  const files = readManifest(device, log.folder)?.files ?? [];
  expect([[...results].sort(), files.length > 2]).toEqual([['declined', 'written'], true]);
  const reports = files.map((file) => verifyFile(device, log.folder, file, false));
  expect(reports.map(({ problem }) => problem).join(''), replayLine(FILE)).toBe('');
  expect(reports.at(-1)?.footer.encode()).toEqual(files.at(-1)?.footer?.encode());
  const replayed = replay(log.folder, log.rig.nowMs, device);
  for (const n of upTo(50)) expect(replayed.get(`k${n}`)).toBe(log.rig.get(`k${n}`));
  const loaded = new PositionTable();
  const opened = openLockedFolder({ device, random }, log.folder);
  readPositions(device, { ...opened, folder: log.folder }).restore(loaded, (it) => it);
  const rowsOf = (table: PositionTable) => upTo(400).map((partition) => table.get(partition));
  expect(rowsOf(loaded), replayLine(FILE)).toEqual(rowsOf(positions));
});

test('one commit writes the records of all threads', () => {
  const { log, appenders } = open();
  const sequence = log.walState.syncSequence();
  for (const [lane, rig] of log.rigs.entries()) rig.set(`k${lane}`, 'v');
  expect(appenders[0]?.append()).toBe('written');
  expect(log.walState.isCommitWritten(sequence)).toBe(true);
  expect(replay(log.folder, log.rig.nowMs).scan().sort()).toEqual(['k0', 'k1']);
});

test('during a sync, only the log thread writes', async () => {
  const { log, appenders } = open();
  log.rig.set('before', 'v');
  log.clockMs += 1000;
  const synced = log.walState.syncSequence();
  log.writer.commit(true);
  log.rig.set('during', 'v');
  const written = log.walState.syncSequence();
  expect(appenders[0]?.append()).toBe('declined');
  log.writer.commit(true);
  expect([log.walState.isCommitWritten(written), log.walState.isDurable(synced)]).toEqual([
    true,
    false,
  ]);
  await log.writer.syncing;
  expect([log.walState.isDurable(synced), log.walState.isDurable(written)]).toEqual([true, false]);
  expect(appenders[0]?.append()).toBe('written');
});

test.each([
  ['an appender', 'commit'],
  ['the log thread', 'commit'],
  ['the log thread', 'sync'],
])(
  'if a write of %s gets the error of lost pages, the next %s makes nothing durable',
  async (writer, next) => {
    let isOverQuota = false;
    const overQuota =
      (file: FileSink): FileSink['write'] =>
      (...args) => {
        if (isOverQuota) throw errorOf('EDQUOT', 'write');
        return file.write(...args);
      };
    const create: Device['create'] = (path) => {
      const file = systemDevice.create(path);
      return { ...file, write: overQuota(file) };
    };
    const { log, appenders } = open({ device: { ...systemDevice, create } }, overQuota);
    const { walState } = log;
    const sequence = walState.syncSequence();
    log.rig.set('lost', 'v');
    log.clockMs += next === 'sync' ? 1000 : 0;
    log.writer.commit(true);
    // Like NFS, this drops the pages and tells only the next call.
    const path = logPath(log.folder, walState.activeFile.file.number);
    writeFileSync(path, readFileSync(path).fill(0, FILE_HEADER_BYTES));
    isOverQuota = true;
    log.rig.set('later', 'v');
    if (writer === 'an appender') appenders[0]?.append();
    else log.writer.commit(true);
    await log.writer.syncing;
    isOverQuota = false;
    log.clockMs += 1000;
    log.writer.commit();
    expect([walState.status, walState.isDurable(sequence)]).toEqual([FAILED, false]);
    expect(log.events.at(-1)).toMatchObject({ reason: expect.stringContaining('lacks data') });
  },
);

test('after a slow write, the log thread writes until its own commit is quick', () => {
  const { log, appenders } = open({}, (file) => (...args) => {
    log.clockMs += SLOW_WRITE_MS + 1;
    return file.write(...args);
  });
  log.rig.set('k', 'v');
  expect(appenders.map((appender) => appender.append())).toEqual(['written', 'declined']);
  log.writer.commit();
  expect(appenders[1]?.append()).toBe('written');
});

test('a thread never waits for the lock', () => {
  const { log, appenders } = open();
  expect(log.walState.activeFile.tryLock(1)).toBe(true);
  expect(appenders[0]?.append()).toBe('locked');
  log.walState.unlock();
  expect(appenders[0]?.append()).toBe('written');
});
