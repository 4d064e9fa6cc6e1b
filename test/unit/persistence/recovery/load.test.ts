import { expect, test } from 'vitest';
import { systemDevice } from '../../../../src/persistence/disk/device.js';
import { loadFiles } from '../../../../src/persistence/recovery/load.js';
import { LoadBoard } from '../../../../src/persistence/recovery/loadBoard.js';
import { MIB, Rig } from '../../../support/rig.js';
import { FLAG, OP } from '../../../support/wire.js';
import { fileOf, newFolder, putRecord, START_MS } from '../support/files.js';

test('a short value without room hides older ones, and is not said to be removed', () => {
  const folder = newFolder();
  const newer = { ...putRecord(1, 10, START_MS + 5), key: Buffer.from('key') };
  const older = { ...putRecord(2, 10, START_MS + 4), key: newer.key };
  fileOf(folder, 1, [[newer], [older]]).finish();
  const rig = new Rig({ lanes: 2, tier: { leastBytes: 512, bytes: 64 * MIB, stubs: 1000 } });
  const nowMs = START_MS + 1000;
  const task = {
    folder,
    files: [{ number: 1, place: 0, end: undefined }],
    store: rig.store.handle,
    lane: 1,
    board: LoadBoard.create(1).buffer,
    thread: 0,
    survivors: undefined,
    purges: undefined,
    sinceMs: 0,
    beforeMs: Number.POSITIVE_INFINITY,
    cleared: 0n,
    values: 'left',
    nowMs,
  } as const;
  const parts = { device: systemDevice, pause: () => undefined };
  expect(loadFiles(task, parts).damage).toBeUndefined();
  rig.nowMs = nowMs;
  const flags = FLAG.PEEK | FLAG.WITH_META;
  const { version = 0n, value } = rig.one({ op: OP.GET, key: 'key', flags });
  expect(value).toBeUndefined();
  expect(version).toBe(newer.version - 1n);
});
