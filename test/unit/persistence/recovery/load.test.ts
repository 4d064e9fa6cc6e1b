import { expect, test } from 'vitest';
import { NO_CLEARS } from '../../../../src/base/databases.js';
import { systemDevice } from '../../../../src/persistence/disk/device.js';
import { loadFiles } from '../../../../src/persistence/recovery/load.js';
import { LoadProgress } from '../../../../src/persistence/recovery/loadProgress.js';
import { MIB, Rig } from '../../../support/rig.js';
import { FLAG, OP } from '../../../support/wire.js';
import { fileOf, newFolder, putRecord, START_MS } from '../support/files.js';

test('a small value skipped by the stub pass still shadows older values', () => {
  const folder = newFolder();
  const newer = { ...putRecord(1, 10, START_MS + 5), key: Buffer.from('key') };
  const older = { ...putRecord(2, 10, START_MS + 4), key: newer.key };
  fileOf(folder, 1, [[newer], [older]]).finish();
  const rig = new Rig({ lanes: 2, tier: { minValueBytes: 512, bytes: 64 * MIB, stubs: 1000 } });
  const nowMs = START_MS + 1000;
  const task = {
    folder,
    files: [{ number: 1, order: 0, end: undefined }],
    store: rig.store.handle,
    lane: 1,
    progress: LoadProgress.create(1).buffer,
    thread: 0,
    keys: undefined,
    purgesAndTies: undefined,
    sinceMs: 0,
    beforeMs: Number.POSITIVE_INFINITY,
    clearVersions: NO_CLEARS,
    mode: 'stubs',
    nowMs,
  } as const;
  const deps = { device: systemDevice, pause: () => undefined };
  expect(loadFiles(task, deps)).toBeUndefined();
  rig.nowMs = nowMs;
  const flags = FLAG.PEEK | FLAG.WITH_META;
  const { version = 0n, value } = rig.call({ op: OP.GET, key: 'key', flags });
  expect(value).toBeUndefined();
  expect(version).toBe(newer.version - 1n);
});
