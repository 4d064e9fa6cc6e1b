import { describe, expect, test } from 'vitest';
import { ignore } from '../../../../src/base/ignore.js';
import { versionTimeMs } from '../../../../src/base/versionTime.js';
import {
  ClockMonitor,
  clockResponse,
  isFutureWrite,
} from '../../../../src/cluster/replication/clockMonitor.js';
import { SkewEstimator } from '../../../../src/cluster/replication/skewEstimator.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import type { Forwarder } from '../../../../src/cluster/transport/forwarder.js';
import { FrameWriter } from '../../../../src/protocol/frameWriter.js';
import { encodeRequest } from '../../../../src/protocol/request.js';
import { firstResponse } from '../../../../src/protocol/responseReader.js';
import { FLAG_VERSION, OP_CLEAR, OP_MERGE, OP_SET } from '../../../../src/protocol/wire.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { member } from '../support/clusters.js';

const NOW_MS = 1_800_000_000_000;

/** The skew of a node, given how far each peer's clock is ahead of its own. */
function skewOf(peersMs: readonly number[]): number {
  const skew = new SkewEstimator();
  for (const [n, ms] of peersMs.entries()) skew.addSample(`n${n}`, NOW_MS + ms, 1000, 1000);
  return skew.skewMs(NOW_MS, 1000);
}

describe('clock skew', () => {
  test('follows peers whose clocks were set at once, even by slower samples', () => {
    const skew = new SkewEstimator();
    for (const id of ['b', 'c']) {
      skew.addSample(id, NOW_MS + 3_600_000, 1000, 1000);
      skew.addSample(id, NOW_MS, 990, 1010);
    }
    expect(skew.skewMs(NOW_MS, 1000)).toBe(0);
  });

  test.each([
    ['a single node', [], 0],
    ['a node whose only peer disagrees', [60_000], 0],
    ['a node ahead of two peers', [-5000, -5010], 5000],
    ['a node behind two peers', [4000, 4010], -4000],
    ['a node with one wrong peer out of two', [1, 60_000], -1],
    ['a node with one wrong peer out of three', [2, 3, -60_000], 0],
    ['a wrong node among five', [-700, -701, -702, -60_000], 701],
  ])('of %s', (_, peersMs, expected) => {
    expect(skewOf(peersMs) + 0).toBe(expected);
  });

  test('uses the fastest recent sample and detects a local jump at once', () => {
    const skew = new SkewEstimator();
    for (const id of ['b', 'c']) {
      skew.addSample(id, NOW_MS + 100, 1000, 1010);
      skew.addSample(id, NOW_MS + 900, 1000, 2000);
    }
    expect(skew.skewMs(NOW_MS, 1000)).toBeCloseTo(-95, 5);
    expect(skew.skewMs(NOW_MS + 5000, 1000)).toBeCloseTo(4905, 5);
    // Four more samples push out the first one.
    for (let n = 0; n < 4; n++) for (const id of ['b', 'c']) skew.addSample(id, NOW_MS, 1000, 1020);
    expect(skew.skewMs(NOW_MS, 1000)).toBeCloseTo(10, 5);
    skew.retain(new Set());
    expect(skew.skewMs(NOW_MS, 1000)).toBe(0);
  });

  test('above the limit is flagged in either direction', () => {
    const progress = ReplicationProgress.create(1, undefined, 500);
    for (const [skewMs, exceeded] of [
      [0, false],
      [500, false],
      [501, true],
      [-500, false],
      [-501, true],
      [1e15, true],
    ] as const) {
      progress.clocks.setSkew(skewMs);
      expect([skewMs, new ReplicationProgress(progress.buffer).clocks.isSkewExceeded]).toEqual([
        skewMs,
        exceeded,
      ]);
    }
  });
});

test.each([
  ['reads its responses late', false, { rttMs: 3000 }],
  ['reads them later than a tight limit allows', false, { rttMs: 400 }],
  ['is paused between reading its two clocks', false, { pauseMs: 3000 }],
  ['has a wrong clock', true, { rttMs: 50, offsetMs: 3000 }],
])('a node that %s rejects writes: %s', (_, rejects, given) => {
  const { rttMs, pauseMs, offsetMs } = { rttMs: 0, pauseMs: 0, offsetMs: 0, ...given };
  const time = new ManualTimers();
  const progress = ReplicationProgress.create(1, undefined, 100);
  const request: Forwarder['request'] = (_member, _request, _deadlineMs, callback) => {
    const response = firstResponse(clockResponse(0, time.nowMs(), 0n));
    time.advance(rttMs);
    callback(response);
  };
  const nowMs = (): number => {
    time.advance(pauseMs);
    return time.nowMs() + offsetMs;
  };
  const monitor = new ClockMonitor({
    clock: { nowMs, monotonicMs: () => time.monotonicMs() },
    progress,
    log: { debug: ignore, info: ignore, warn: ignore, error: ignore },
    store: { observeVersion: ignore, highestVersion: 0n },
    forwarder: { request } as Forwarder,
    repairAll: ignore,
    onPoll: ignore,
  });
  for (let n = 0; n < 2; n++) monitor.tick([member('b'), member('c')]);
  expect(progress.clocks.isSkewExceeded).toBe(rejects);
});

describe('isFutureWrite', () => {
  const frameOf = (opcode: number, version: bigint): Uint8Array => {
    const writer = new FrameWriter(64);
    writer.data(Uint8Array.of(1, 2, 3));
    const key = opcode === OP_CLEAR ? {} : { key: 'k' };
    encodeRequest(writer, { id: 1, opcode, flags: FLAG_VERSION, version, ...key });
    return writer.frame();
  };

  test('compares the timestamp with the limit to the millisecond', () => {
    for (const ms of [0, 1, 1023, 1024, NOW_MS, NOW_MS + 1, 2 ** 41]) {
      const version = (BigInt(ms) << 22n) + 4_000_000n;
      expect(versionTimeMs(version)).toBe(ms);
      for (const opcode of [OP_MERGE, OP_CLEAR]) {
        expect(isFutureWrite(frameOf(opcode, version), 3, ms)).toBe(false);
        expect(isFutureWrite(frameOf(opcode, version), 3, ms - 1)).toBe(true);
      }
      // The version of a SET is a condition, not a timestamp.
      expect(isFutureWrite(frameOf(OP_SET, version), 3, ms - 1)).toBe(false);
    }
  });
});
