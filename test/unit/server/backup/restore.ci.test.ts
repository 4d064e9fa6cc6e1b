import { gzipSync } from 'node:zlib';
import { describe, expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { firstVersionAt } from '../../../../src/base/versionTime.js';
import { decodeFence } from '../../../../src/cluster/replication/epochFence.js';
import { BackupWriter } from '../../../../src/persistence/backup/backupWriter.js';
import { NO_KEYS } from '../../../../src/persistence/disk/encryption.js';
import type { RestoreSummary } from '../../../../src/protocol/http/restoreOutcome.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import type { ResponseReader } from '../../../../src/protocol/responseReader.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { TYPE_SET } from '../../../../src/protocol/wire.js';
import type { MergeForwardingDeps } from '../../../../src/server/backup/mergeForwarding.js';
import { Restore, type RestoreFailure } from '../../../../src/server/backup/restore.js';
import { RestoreBuffers } from '../../../../src/server/backup/restoreBuffers.js';
import { PipelineHarness } from '../../../support/pipelineHarness.js';
import { firstTopology, member, viewIn } from '../../cluster/support/clusters.js';

const MAX_SKEW_MS = 500;

/** Builds a backup with one item per version timestamp. */
function backupOf(
  timesMs: readonly number[],
  encoding = 0,
  value = Buffer.from('value'),
): Uint8Array {
  const chunks: Uint8Array[] = [];
  const writer = new BackupWriter(
    new Uint8Array(32),
    0,
    (bytes) => void chunks.push(bytes.slice()),
  );
  for (const [n, timeMs] of timesMs.entries()) {
    const fields = {
      kind: 'put',
      encoding,
      version: firstVersionAt(timeMs),
      expiryMs: 0,
    } as const;
    writer.put(fields, Buffer.from(`key ${n}`), value);
  }
  writer.finish();
  return Buffer.concat(chunks);
}

function setUp(merge = false, loop = new PipelineHarness(), peers?: MergeForwardingDeps) {
  const { pipeline, timers } = loop;
  const results: (RestoreSummary | RestoreFailure)[] = [];
  const restore = new Restore({
    pipeline,
    timers,
    clock: timers,
    random: seededRandom(1),
    merge,
    peers,
    maxSkewMs: MAX_SKEW_MS,
    checkMerge: () => undefined,
    maxFrameBytes: 1024 * 1024,
    keys: NO_KEYS,
    buffers: new RestoreBuffers(),
    done: (result) => results.push(result),
  });
  return { restore, timers, results };
}

test.each([
  { merge: true, restored: 2, refused: 2 },
  { merge: false, restored: 4, refused: 0 },
])('future timestamps are rejected only when merging: $merge', ({ merge, restored, refused }) => {
  const { restore, timers, results } = setUp(merge);
  const nowMs = timers.nowMs();
  const skews = [-1, MAX_SKEW_MS, MAX_SKEW_MS + 1, 1e12];
  restore.push(backupOf(skews.map((skewMs) => nowMs + skewMs)), true);
  timers.runUntilIdle();
  expect(results).toEqual([{ items: 4, restored, older: 0, expired: 0, refused }]);
});

test.each([
  ['intact', [2, 0, 0, 0, 1, 97, 1, 98], 0],
  ['truncated', [2, 0, 0, 0, 1, 97, 2, 98], 1],
  ['repeating a member', [2, 0, 0, 0, 1, 97, 1, 97], 1],
])('a merge checks a set that is %s', (_, bytes, refused) => {
  const { restore, timers, results } = setUp(true);
  restore.push(backupOf([timers.nowMs()], TYPE_SET, Buffer.from(bytes)), true);
  timers.runUntilIdle();
  expect(results).toMatchObject([{ restored: 1 - refused, refused }]);
});

describe('a merge into a standby, which owns no key,', () => {
  /** Each owner responds with its statuses in turn, and is unreachable without any. */
  function mergeWith(statuses: Record<string, (number | undefined)[]>) {
    const loop = new PipelineHarness();
    const { timers } = loop;
    const view = viewIn(
      firstTopology([member('a', { weight: 0 }), member('b'), member('c')], 2),
      'a',
    );
    const sent: string[] = [];
    const forwarder: MergeForwardingDeps['forwarder'] = {
      canReach: ({ id }) => statuses[id]?.length !== 0,
      request: ({ id }, request, _, callback, fence) => {
        const reader = new RequestReader(request);
        reader.next();
        sent.push(`${Buffer.from(reader.key())} in ${fence && decodeFence(fence)?.epoch} to ${id}`);
        const status = statuses[id]?.shift();
        timers.soon(() => callback(status === undefined ? status : ({ status } as ResponseReader)));
      },
    };
    const peers = { view, forwarder, clock: timers, timers };
    const { restore, results } = setUp(true, loop, peers);
    restore.push(backupOf([timers.nowMs()]), true);
    for (let n = 0; n < 700 && results.length === 0; n++) {
      timers.runUntilIdle();
      timers.advance(10);
    }
    return { results, sent: sent.sort(), stored: loop.store.stats().databases[0]?.keys };
  }
  const { OK, EXISTS, BUSY, NO_SPACE } = STATUS;

  test('sends an item to all owners, and does not store it', () => {
    expect(mergeWith({ b: [OK], c: [OK] })).toMatchObject({
      results: [{ restored: 1 }],
      sent: ['key 0 in 1 to b', 'key 0 in 1 to c'],
      stored: 0,
    });
  });

  test.each([
    [{ b: [EXISTS], c: [OK] }, { restored: 1 }],
    [{ b: [EXISTS], c: [EXISTS] }, { older: 1 }],
    [{ b: [NO_SPACE], c: [NO_SPACE] }, { refused: 1 }],
    [{ b: [OK, EXISTS], c: [BUSY, OK] }, { restored: 1 }],
    [{ b: [EXISTS, EXISTS], c: [undefined, OK] }, { restored: 1 }],
    [{ b: [OK], c: [] }, { restored: 1 }],
    [{ b: [], c: [] }, { status: 'UNAVAILABLE' }],
  ])('takes the responses %j for %j', (statuses, result) => {
    expect(mergeWith(statuses).results).toMatchObject([result]);
  });
});

describe('an interrupted restore', () => {
  const backup = backupOf(Array(60_000).fill(1));
  const half = backup.subarray(0, backup.length >> 1);
  const remedy = 'To finish it, remove the cause and send the whole backup again';
  const message = expect.stringMatching(`is partial, with at least \\d+ items restored. ${remedy}`);

  test('is reported as partial when access ends', () => {
    const { restore, timers, results } = setUp();
    restore.push(half, false);
    timers.runUntilIdle();
    restore.fail('UNAUTHENTICATED', 'access has ended');
    expect(results).toEqual([{ status: 'UNAUTHENTICATED', message }]);
  });

  test('may be partial as soon as items are in flight, and not before', () => {
    const [idle, writing] = [setUp(), setUp()];
    writing.restore.push(half, false);
    for (const { restore } of [idle, writing])
      restore.fail('BAD_REQUEST', 'the client disconnected');
    expect([...idle.results, ...writing.results]).toMatchObject([
      { message: 'the client disconnected' },
      { message: `the client disconnected; the restore may be partial. ${remedy}` },
    ]);
  });

  test('ends if its client goes silent, so that it does not block the next one', () => {
    const { restore, timers, results } = setUp();
    for (const chunk of [half.subarray(0, 1000), half.subarray(1000)]) {
      restore.push(chunk, false);
      timers.runUntilIdle();
      timers.advance(10_000);
    }
    expect(results).toEqual([]);
    timers.advance(10_000);
    expect(results).toEqual([{ status: 'TIMEOUT', message }]);
  });
});

describe('a body in many chunks', () => {
  const ITEMS = 60_000;
  const CHUNK_BYTES = 100_001;
  const backup = backupOf(Array(ITEMS).fill(1));

  /** Pushes the whole body within one event loop iteration. */
  function flood(body: Uint8Array): unknown[] {
    const { restore, timers, results } = setUp();
    for (let at = 0; at < body.length; at += CHUNK_BYTES) {
      restore.push(body.subarray(at, at + CHUNK_BYTES), false);
    }
    restore.push(new Uint8Array(0), true);
    timers.runUntilIdle();
    return results;
  }

  test('is fully restored', () => {
    expect(flood(backup)).toMatchObject([{ items: ITEMS, restored: ITEMS }]);
  });

  test('is checked for truncation', () => {
    const message = expect.stringContaining(
      `the footer is missing; the restore is partial, with at least ${ITEMS} items restored. ` +
        'To finish it, send an intact copy of the whole backup',
    );
    expect(flood(backup.subarray(0, -8))).toEqual([{ status: 'BAD_REQUEST', message }]);
  });

  test('is reported as compressed, not as corrupt', () => {
    expect(flood(gzipSync(backup))).toMatchObject([
      { message: expect.stringMatching(/decompress it first/) },
    ]);
  });
});
