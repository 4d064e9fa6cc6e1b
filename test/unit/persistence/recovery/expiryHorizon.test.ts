/** Compaction and recovery of a durable database on a cluster member whose clock is wrong. */
import { expect, test } from 'vitest';
import { storedKey } from '../../../../src/base/databases.js';
import { TYPE_LIST } from '../../../../src/protocol/wire.js';
import { describeKey, edit } from '../../../support/edits.js';
import { grow } from '../../../support/parts.js';
import { MIB, type Rig, START_MS } from '../../../support/rig.js';
import { FLAG, OP } from '../../../support/wire.js';
import { openCompacted } from '../support/compactionRig.js';
import type { LogRig } from '../support/logRig.js';
import { recoverUnlocked } from '../support/recoveryRig.js';

const HOUR_MS = 3_600_000;
const LATER_MS = START_MS + 100 * HOUR_MS;
const CACHE_KEY = storedKey(1, Buffer.from('key'));
const quotas = [{ database: 0, bytes: 2 * MIB, mode: 'noeviction' as const }];

function writeLog() {
  const { log, compactor } = openCompacted();
  const { rig } = log;
  rig.store.publish(true, 'peers');
  rig.store.expiryHorizon = { timeMs: START_MS, databases: 1 };
  for (const key of ['key', CACHE_KEY]) rig.set(key, 'v', { ttlMs: HOUR_MS });
  rig.delete('deleted');
  grow(rig, TYPE_LIST, 'tree', [0, 200]);
  edit(rig, TYPE_LIST, 'tree', [], HOUR_MS);
  log.writer.commit();
  return { log, compactor };
}

/** Recovers at `nowMs`, and then corrects the clock. */
async function recoverAt({ folder }: LogRig, nowMs: number, horizonMs?: number): Promise<Rig> {
  const options = { folder, memoryBytes: 16 * MIB, quotas, nowMs, horizonMs };
  const { rig } = await recoverUnlocked(options);
  rig.lane.sweep(nowMs, rig.lane.sweepLines());
  rig.nowMs = START_MS;
  return rig;
}

function expectDurableKeys(rig: Rig): void {
  expect(rig.meta('key').ttlMs).toBe(HOUR_MS);
  expect(describeKey(rig, 'tree')).toMatchObject({ count: 200, ttlMs: HOUR_MS });
  const flags = FLAG.PEEK | FLAG.WITH_META;
  expect(rig.call({ op: OP.GET, key: 'deleted', flags }).version).toBeDefined();
}

test('compaction keeps the records that only the clock has expired', async () => {
  const { log, compactor } = writeLog();
  log.rig.nowMs = LATER_MS;
  await compactor.compact();
  const rig = await recoverAt(log, START_MS);
  expectDurableKeys(rig);
  expect(rig.get(CACHE_KEY)).toBeUndefined();
});

test('recovery expires the cache by the clock, and durable keys by the horizon', async () => {
  const rig = await recoverAt(writeLog().log, LATER_MS, START_MS);
  expectDurableKeys(rig);
  expect(rig.get(CACHE_KEY)).toBeUndefined();
});

test('the logged horizon overrules a last write that the wrong clock has stamped', async () => {
  const { log } = writeLog();
  log.rig.nowMs = LATER_MS;
  log.rig.set(CACHE_KEY, 'v');
  log.writer.commit();
  expectDurableKeys(await recoverAt(log, LATER_MS, START_MS));
});

test('a clock that has been reset to 1970 rejects no key and changes no expiry', async () => {
  expectDurableKeys(await recoverAt(writeLog().log, HOUR_MS, START_MS));
});

test('a node without peers expires durable keys by its clock', async () => {
  expect((await recoverAt(writeLog().log, LATER_MS)).scan()).toEqual([]);
});
