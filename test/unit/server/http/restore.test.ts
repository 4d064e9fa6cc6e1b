import { gzipSync } from 'node:zlib';
import { afterEach, describe, expect, test, vi } from 'vitest';
import { firstVersionOf } from '../../../../src/base/versionTime.js';
import { BackupWriter } from '../../../../src/persistence/backup/backupWriter.js';
import { NO_KEYS } from '../../../../src/persistence/disk/dataKeys.js';
import { systemDevice } from '../../../../src/persistence/disk/device.js';
import {
  Restore,
  type Restored,
  type RestoreFailure,
} from '../../../../src/server/http/restore.js';
import { RestoreRoom } from '../../../../src/server/http/restoreRoom.js';
import { Loop } from '../../../support/loop.js';

const MAX_SKEW_MS = 500;

/** A backup with an item for each of these times. */
function backupOf(timesMs: readonly number[]): Uint8Array {
  const pieces: Uint8Array[] = [];
  const writer = new BackupWriter(
    new Uint8Array(32),
    0,
    (bytes) => void pieces.push(bytes.slice()),
  );
  for (const [n, timeMs] of timesMs.entries()) {
    const fields = {
      kind: 'put',
      encoding: 0,
      version: firstVersionOf(timeMs),
      expiryMs: 0,
    } as const;
    writer.put(fields, Buffer.from(`key ${n}`), Buffer.from('value'));
  }
  writer.finish();
  return Buffer.concat(pieces);
}

function rig(merge = false) {
  const loop = new Loop();
  const { gather, timers, store } = loop;
  const results: (Restored | RestoreFailure)[] = [];
  const restore = new Restore({
    gather,
    timers,
    clock: timers,
    grants: store.constant('GRANTS_ALL'),
    merge,
    maxSkewMs: MAX_SKEW_MS,
    mergeObstacle: () => undefined,
    maxFrameBytes: 1024 * 1024,
    keys: NO_KEYS,
    room: new RestoreRoom(),
    done: (result) => results.push(result),
  });
  return { restore, timers, results };
}

test.each([
  { merge: true, restored: 2, refused: 2 },
  { merge: false, restored: 4, refused: 0 },
])('items from the future are not merged: $merge', ({ merge, restored, refused }) => {
  const { restore, timers, results } = rig(merge);
  const nowMs = timers.nowMs();
  const skews = [-1, MAX_SKEW_MS, MAX_SKEW_MS + 1, 1e12];
  restore.take(backupOf(skews.map((skewMs) => nowMs + skewMs)), true);
  timers.settle();
  expect(results).toEqual([{ items: 4, restored, older: 0, expired: 0, refused }]);
});

describe('a body that comes faster than it is restored', () => {
  const ITEMS = 60_000;
  const PIECE_BYTES = 100_001;
  const backup = backupOf(Array(ITEMS).fill(1));
  afterEach(() => {
    vi.unstubAllEnvs();
    vi.restoreAllMocks();
  });

  /** Hands all of it over in one turn. */
  function flood(body: Uint8Array): unknown[] {
    const { restore, timers, results } = rig();
    for (let at = 0; at < body.length; at += PIECE_BYTES) {
      restore.take(body.subarray(at, at + PIECE_BYTES), false);
    }
    restore.take(new Uint8Array(0), true);
    timers.settle();
    return results;
  }

  test('waits for its turn', () => {
    expect(flood(backup)).toMatchObject([{ items: ITEMS, restored: ITEMS }]);
  });

  test('is checked to its end', () => {
    const message = expect.stringContaining(`its end is missing; ${ITEMS} items before`);
    expect(flood(backup.subarray(0, -8))).toEqual([{ status: 'BAD_REQUEST', message }]);
  });

  test('is refused where it can not wait', () => {
    vi.stubEnv('TMPDIR', '/dev/null');
    const message = expect.stringContaining('ENOTDIR');
    expect(flood(backup)).toEqual([{ status: 'TOO_LARGE', message }]);
  });

  test('takes half of what is free on its disk at most: the log may be there, too', () => {
    const free = vi.spyOn(systemDevice, 'freeBytes').mockReturnValue(4 * PIECE_BYTES);
    const message = expect.stringContaining('ENOSPC');
    expect(flood(backup)).toEqual([{ status: 'TOO_LARGE', message }]);
    free.mockReturnValue(2 * backup.length);
    expect(flood(backup)).toMatchObject([{ restored: ITEMS }]);
  });

  test('is not taken for damaged if it is compressed', () => {
    expect(flood(gzipSync(backup))).toMatchObject([{ message: expect.stringMatching(/unpack/) }]);
  });
});
