import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { beforeEach, expect, it } from 'vitest';
import { LOCK_GRACE_MS } from '../../../src/protocol/lock.js';
import { systemLeaseFiles } from '../../../src/strong/leaseFile.js';
import { LeaseLedger } from '../../../src/strong/leaseLedger.js';
import { SILENT_LOG } from '../../support/silentLog.js';
import { tempDir } from '../../support/tempDir.js';

const MINUTE_MS = 60_000;
let folder = '';
let nowMs = 0;

beforeEach(() => {
  folder = join(tempDir(), 'state');
  nowMs = 1_800_000_000_000;
});

/** A process that founds its shard a second after the last one. */
function start({
  port = 7700,
  isExposed = false,
  isFirstStart = true,
  peers = [] as number[],
} = {}) {
  nowMs += 1_000;
  const generation = nowMs;
  const ledger = new LeaseLedger({
    clock: { nowMs: () => nowMs, monotonicMs: () => 0 },
    log: SILENT_LOG,
    files: systemLeaseFiles(port, () => folder),
    isExposed,
    isFirstStart,
    peerPorts: () => peers,
  });
  return {
    ledger,
    generation,
    withholds: (key: string) => ledger.mayBeHeld(key, generation),
    lease: (key: string, ttlMs: number) =>
      ledger.record({
        key,
        owner: 'ann',
        generation,
        wallMs: nowMs,
        endMs: ttlMs && nowMs + ttlMs,
      }),
  };
}

it('withholds only the locks of earlier processes, and only until their leases end', () => {
  const first = start();
  expect(first.withholds('held')).toBe(false);
  for (const key of ['held', 'released']) first.lease(key, MINUTE_MS);
  first.lease('released', 0);
  expect(first.withholds('held')).toBe(false);
  expect(['held', 'released', 'other'].filter(start().withholds)).toEqual(['held']);
  const third = start();
  expect(third.withholds('held')).toBe(true);
  nowMs += MINUTE_MS;
  expect(third.withholds('held')).toBe(false);
});

it('does not withhold a lock of a generation that has outlived the restart', () => {
  const { lease, generation } = start();
  lease('job', MINUTE_MS);
  expect(start().ledger.mayBeHeld('job', generation)).toBe(false);
});

it('forgets a lease that its owner releases, or that is deleted', () => {
  const first = start();
  for (const key of 'abc') first.lease(key, MINUTE_MS);
  const { ledger, generation } = start();
  ledger.forget('a', generation, 'ann');
  ledger.forget('b', generation, 'bob');
  start().ledger.forget('c', nowMs);
  expect([...'abc'].filter(start().withholds)).toEqual(['b']);
});

it('knows the leases of the other members on this machine', () => {
  start({ port: 7710 }).lease('job', MINUTE_MS);
  expect(start().withholds('job')).toBe(false);
  expect(start({ peers: [7710] }).withholds('job')).toBe(true);
});

it('keeps the time of the latest token, although its lock is free and the clock goes back', () => {
  const first = start();
  const grantMs = nowMs;
  for (const ttlMs of [MINUTE_MS, 0]) first.lease('job', ttlMs);
  nowMs -= 60 * MINUTE_MS;
  for (const { ledger, withholds } of [start(), start()]) {
    withholds('job');
    expect(ledger.minWallMs).toBeGreaterThan(grantMs);
  }
});

it('keeps its file small and free of names, and ignores a torn line', () => {
  const { lease } = start();
  for (let n = 0; n < 5_000; n++) lease('secret', MINUTE_MS);
  const path = join(folder, 'leases-7700');
  const text = readFileSync(path, 'latin1');
  expect([text.split('\n').length < 1_000, /secret|ann /.test(text)]).toEqual([true, false]);
  writeFileSync(path, text.slice(0, -5));
  expect(start().withholds('secret')).toBe(true);
});

it('writes its file again after the folder was removed', async () => {
  const { lease } = start();
  lease('job', MINUTE_MS);
  lease('other', MINUTE_MS);
  await setImmediate();
  rmSync(folder, { recursive: true });
  lease('job', MINUTE_MS);
  expect(start().withholds('job')).toBe(true);
});

it.each(['is exposed', 'cannot use its file'])('has a grace period if it %s', (reason) => {
  const isExposed = reason === 'is exposed';
  if (!isExposed) mkdirSync(join(folder, 'leases-7700'), { recursive: true });
  const { withholds } = start({ isExposed });
  nowMs += LOCK_GRACE_MS - 1;
  expect(withholds('any')).toBe(true);
  nowMs++;
  expect(withholds('any')).toBe(false);
});

it('has a grace period if it finds no file, which a restart neither ends nor repeats', () => {
  const first = start({ isFirstStart: false });
  expect(first.withholds('any')).toBe(true);
  const second = start();
  nowMs = first.generation + LOCK_GRACE_MS - 1;
  expect(second.withholds('any')).toBe(true);
  nowMs++;
  expect(second.withholds('any')).toBe(false);
  expect(start({ isFirstStart: false }).withholds('any')).toBe(false);
});

it('needs no file for a shard that is older than the grace period', () => {
  const { ledger, generation } = start({ isFirstStart: false });
  expect(ledger.mayBeHeld('any', generation - LOCK_GRACE_MS)).toBe(false);
});

it('can record leases again once its file can be written', () => {
  const obstacle = join(folder, 'leases-7700');
  mkdirSync(obstacle, { recursive: true });
  const { ledger } = start();
  expect(ledger.canRecord()).toBe(false);
  rmSync(obstacle, { recursive: true });
  expect(ledger.canRecord()).toBe(true);
});
