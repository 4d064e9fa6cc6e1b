/**
 * Recovery of a log that holds four times as much data as fits in memory. Keys are overwritten,
 * deleted, cleared, evicted and expired, and the log is compacted. After a crash the files are
 * loaded in random order, half of the time with the clock set back. Each key must hold its newest
 * value or be absent, and new writes must be readable and never be rolled back to an older value by
 * a second crash.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { type Random, seededRandom } from '../../../../src/base/random.js';
import { systemDevice } from '../../../../src/persistence/disk/device.js';
import { openFolder } from '../../../../src/persistence/recovery/open.js';
import { MIB, Rig } from '../../../support/rig.js';
import { STATUS } from '../../../support/wire.js';
import { recoverRig } from '../../../unit/persistence/support/recoveryRig.js';
import { InlineLog } from '../inlineLog.js';
import { IN_MEMORY, withFolder } from '../node.js';
import { emptyResults, type Results, recordFailure } from '../oracle.js';

export interface LargerThanMemoryOptions {
  readonly seed: number;
  readonly rounds: number;
}

const MEMORY_BYTES = 8 * MIB;
const FILE_BYTES = 500_000;
const KEYS = 20_000;
const STEPS = 50_000;
const VALUE_BYTES = 2000;
const SET_BACK_MS = 288_000;
const FRESH_KEYS = 200;
/** Data that was in memory at compaction is recovered first, although it may be outdated. */
const COMPACT_EVERY = 8000;

/** The newest value of each key, or undefined if it was deleted. */
type Newest = Map<string, string | undefined>;

export function exceedMemory({ seed, rounds }: LargerThanMemoryOptions): Promise<Results> {
  const results = emptyResults();
  return withFolder(async (root) => {
    for (let round = 0; round < rounds; round++) {
      const folder = join(root, `log ${round}`);
      await tryOnce(folder, seed + round, results);
      rmSync(folder, { recursive: true, force: true });
    }
    return results;
  }, IN_MEMORY);
}

async function tryOnce(folder: string, seed: number, results: Results): Promise<void> {
  const random = seededRandom(seed);
  const newest: Newest = new Map();
  const nowMs = await grow(folder, newest, random, results);
  const laterMs = random.below(2) === 0 ? nowMs + 1000 : nowMs - SET_BACK_MS;
  const options = { folder, memoryBytes: MEMORY_BYTES, nowMs: laterMs };
  const first = await recoverRig({ ...options, random });
  const present = checkKeys(first.rig, newest, `seed ${seed}`, results);
  if (present === 0) recordFailure(results, `seed ${seed}: no key was recovered`);
  writeAfterRecovery(first.rig, folder, newest, seed, results);
  const second = await recoverRig({ ...options, random });
  checkKeys(second.rig, newest, `seed ${seed}, second crash`, results);
}

/** Opens the log for writing, as a node does. */
function openLog(rig: Rig, folder: string): InlineLog {
  const device = systemDevice;
  const { manifest, lock } = openFolder({ device, random: seededRandom(1) }, folder);
  lock.release();
  const config = { fsync: 'never', fileBytes: FILE_BYTES } as const;
  return new InlineLog({ rig, device, folder, manifest, ...config });
}

/** Writes four times as much as fits in memory. Returns the time of the crash. */
async function grow(
  folder: string,
  newest: Newest,
  random: Random,
  results: Results,
): Promise<number> {
  const rig = new Rig({ lanes: 2, feedBytes: MIB, memoryBytes: MEMORY_BYTES, build: 'release' });
  const log = openLog(rig, folder);
  const { writer } = log;
  for (let step = 0; step < STEPS; step++) {
    randomWrite(rig, step, newest, random);
    if (random.below(50) === 0) writer.commit();
    if (random.below(10) === 0) rig.nowMs += random.below(5);
    if (step % COMPACT_EVERY === COMPACT_EVERY - 1) await log.compact();
  }
  writer.commit();
  results.acked += STEPS;
  results.faultsFired++;
  return rig.nowMs;
}

function randomWrite(rig: Rig, step: number, newest: Newest, random: Random): void {
  const key = `key ${random.below(KEYS)}`;
  const draw = random.below(100);
  const value = `${step} `.padEnd(random.below(VALUE_BYTES), 'x');
  if (step === Math.floor(STEPS / 3)) {
    rig.clear();
    for (const cleared of newest.keys()) newest.set(cleared, undefined);
  } else if (draw < 10) {
    // Deleting an absent key is not logged, so an evicted value may still be recovered.
    if (rig.delete(key).status === STATUS.OK) newest.set(key, undefined);
  } else {
    rig.set(key, value, draw < 15 ? { ttlMs: 1 + random.below(1000) } : {});
    newest.set(key, value);
  }
}

/** Checks that every key holds its newest value or is absent. Returns the number present. */
function checkKeys(rig: Rig, newest: Newest, name: string, results: Results): number {
  let present = 0;
  for (const [key, value] of newest) {
    const found = rig.get(key);
    if (found === undefined) continue;
    present++;
    if (found === value) continue;
    results.stale++;
    results.problems.push(`${name}: ${key} holds an older value`);
  }
  results.checks++;
  return present;
}

/** Writes some keys and checks that they are readable. */
function writeAfterRecovery(
  rig: Rig,
  folder: string,
  newest: Newest,
  seed: number,
  results: Results,
): void {
  const { writer } = openLog(rig, folder);
  for (let n = 0; n < FRESH_KEYS; n++) {
    const key = `key ${n}`;
    rig.set(key, `new ${n}`);
    newest.set(key, `new ${n}`);
    results.acked++;
    if (rig.get(key) === `new ${n}`) continue;
    results.lost++;
    results.problems.push(`seed ${seed}: a new write of ${key} is not readable`);
  }
  writer.commit();
}
