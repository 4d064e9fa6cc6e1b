/**
 * Fails each device call of the data log once, one per run: with EIO, with ENOSPC, or with a short
 * read or write. Further runs inject many faults at random. Acknowledged writes must be recovered
 * from a healthy device, nothing may be acknowledged after an I/O error, and writes must resume
 * when a full disk has space again.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { messageOf } from '../../../../src/base/errors.js';
import { type Random, seededRandom } from '../../../../src/base/random.js';
import { isResourceExhausted, systemDevice } from '../../../../src/persistence/disk/device.js';
import { readManifest } from '../../../../src/persistence/format/manifest.js';
import { type OpenedLog, openFolder } from '../../../../src/persistence/recovery/open.js';
import { FAILED, RUNNING } from '../../../../src/persistence/wal/walState.js';
import { MIB, Rig } from '../../../support/rig.js';
import { STATUS } from '../../../support/wire.js';
import { type FaultPlan, FaultyDevice } from '../../../unit/persistence/support/faultyDevice.js';
import { recoverUnlocked } from '../../../unit/persistence/support/recoveryRig.js';
import { InlineLog } from '../inlineLog.js';
import { IN_MEMORY, withFolder } from '../node.js';
import { emptyResults, KeyOracle, type Results, recordFailure, recordVerdict } from '../oracle.js';

export interface DeviceOptions {
  readonly seed: number;
  /** The number of runs with random faults. */
  readonly rounds: number;
  /** Tries one device call in so many. The seed chooses the first. */
  readonly stride: number;
}

const MEMORY_BYTES = 16 * MIB;
const KEYS = 7;
const STEPS = 21;
const FILE_BYTES = 2000;

interface Run {
  readonly rig: Rig;
  readonly device: FaultyDevice;
  readonly keys: readonly KeyOracle[];
}

export function failAtDeviceCalls({ seed, rounds, stride }: DeviceOptions): Promise<Results> {
  const results = emptyResults();
  return withFolder(async (root) => {
    const tryPlan = (name: string, plan: FaultPlan, clean = false): Promise<Run> =>
      tryOnce(root, name, plan, clean, results);
    const { calls } = (await tryPlan('no fault', () => undefined, true)).device;
    for (const { index, name } of calls.filter((_, n) => n % stride === seed % stride)) {
      for (const code of ['EIO', 'ENOSPC']) {
        const plan: FaultPlan = (call) => (call.index === index ? { code } : undefined);
        await tryPlan(`${code} at ${index}, ${name}`, plan);
      }
      if (name !== 'write' && name !== 'read') continue;
      const plan: FaultPlan = (call) => (call.index === index ? { short: 1 } : undefined);
      await tryPlan(`short ${name} at ${index}`, plan);
    }
    for (let round = 0; round < rounds; round++) {
      const random = seededRandom(seed + round);
      await tryPlan(`seed ${seed + round}`, randomPlan(random));
    }
    return results;
  }, IN_MEMORY);
}

/** Random faults: spells of ENOSPC, short transfers and possibly an EIO. */
function randomPlan(random: Random): FaultPlan {
  let fullFor = 0;
  const brokenAt = random.below(400);
  return ({ name, index, bytes }) => {
    if (index === brokenAt) return { code: 'EIO' };
    if (random.below(60) === 0) fullFor = random.below(20);
    if (fullFor > 0 && (name === 'write' || name === 'create')) {
      fullFor--;
      return { code: 'ENOSPC' };
    }
    const isTransfer = name === 'write' || name === 'read';
    return isTransfer && random.below(10) === 0 ? { short: 1 + random.below(bytes) } : undefined;
  };
}

async function tryOnce(
  root: string,
  name: string,
  plan: FaultPlan,
  clean: boolean,
  results: Results,
): Promise<Run> {
  const folder = join(root, 'log');
  rmSync(folder, { recursive: true, force: true });
  const before = results.problems.length;
  const run = await runWorkloadOnDevice(folder, plan, results);
  if (run.device.fired > 0) results.faultsFired++;
  else if (!clean) recordFailure(results, 'the fault did not fire');
  await check(folder, run, results);
  for (let n = before; n < results.problems.length; n++) {
    results.problems[n] = `${name}: ${results.problems[n]}`;
  }
  return run;
}

/** Opens and writes the log twice on a faulty device, as if the node had restarted. */
async function runWorkloadOnDevice(
  folder: string,
  plan: FaultPlan,
  results: Results,
): Promise<Run> {
  const device = new FaultyDevice(systemDevice, plan);
  let rig = new Rig({ lanes: 2, feedBytes: MIB, build: 'release' });
  const keys = Array.from({ length: KEYS }, (_, n) => new KeyOracle(`key ${n}`));
  for (let boot = 0; boot < 2; boot++) {
    // After a restart, the store holds only the data recovered from the log.
    const known = boot > 0 && readManifest(systemDevice, folder) !== undefined;
    if (known)
      rig = (await recoverUnlocked({ folder, memoryBytes: MEMORY_BYTES, nowMs: rig.nowMs })).rig;
    const opened = open(folder, device, results);
    if (opened === undefined) break;
    await writeSteps(opened, rig, device, keys, boot, results);
    opened.lock.release();
  }
  return { rig, device, keys };
}

/** Returns undefined if a fault prevents opening the log. */
function open(folder: string, device: FaultyDevice, results: Results): OpenedLog | undefined {
  const fired = device.fired;
  try {
    return openFolder({ device, random: seededRandom(1) }, folder);
  } catch (error) {
    if (device.fired === fired)
      recordFailure(results, `open failed without a fault: ${messageOf(error)}`);
    return undefined;
  }
}

async function writeSteps(
  opened: OpenedLog,
  rig: Rig,
  device: FaultyDevice,
  keys: readonly KeyOracle[],
  boot: number,
  results: Results,
): Promise<void> {
  const log = startLog(opened, rig, device);
  if (log === undefined) return;
  const { writer, walState } = log;
  for (let step = 0; step < STEPS; step++) {
    const key = keys[step % KEYS] as KeyOracle;
    const remove = step % 9 === 8;
    const value = `${boot} ${step} `.repeat(20);
    // Writes are rejected while the disk is full.
    const { status } = remove ? rig.delete(key.key) : rig.set(key.key, value);
    const sent = key.send(remove ? undefined : value);
    if (status !== STATUS.OK && status !== STATUS.NOT_FOUND) sent.reject();
    const sequence = walState.syncSequence();
    const { failed } = writer;
    writer.commit();
    if (step % 10 === 5) await log.compact().catch(ignoreInjected);
    if (status !== STATUS.OK || !walState.isDurable(sequence)) continue;
    if (failed) recordFailure(results, 'a write was acknowledged after an I/O error');
    sent.acknowledge();
    results.acked++;
  }
  checkFinalState(log, results);
}

/** Swallows the errors that an injected fault can cause and rethrows all others. */
function ignoreInjected(error: unknown): undefined {
  if (isResourceExhausted(error) || /EIO|read failed|has no footer/.test(messageOf(error)))
    return undefined;
  throw error;
}

function startLog({ folder, manifest }: OpenedLog, rig: Rig, device: FaultyDevice) {
  try {
    const config = { fsync: 'always', fileBytes: FILE_BYTES } as const;
    return new InlineLog({ rig, device, folder, manifest, ...config });
  } catch (error) {
    return ignoreInjected(error);
  }
}

/** Unless it failed, the log must return to normal, however often the disk was full. */
function checkFinalState({ writer, walState }: InlineLog, results: Results): void {
  for (let tries = 0; tries < 50 && writer.full; tries++) writer.commit();
  const state = writer.failed ? FAILED : RUNNING;
  if (walState.status !== state)
    recordFailure(results, `log status is ${walState.status}, expected ${state}`);
  const closed = writer.close();
  if (closed === writer.failed) recordFailure(results, `close() unexpectedly returned ${closed}`);
}

/** Recovers from a healthy device and checks that every acknowledged write is present. */
async function check(folder: string, run: Run, results: Results): Promise<void> {
  const opened = readManifest(systemDevice, folder);
  if (opened === undefined) return;
  const options = { folder, memoryBytes: MEMORY_BYTES, nowMs: run.rig.nowMs + 1 };
  try {
    const { rig } = await recoverUnlocked(options);
    for (const key of run.keys) {
      recordVerdict(results, key.key, key.check(rig.get(key.key)), performance.now(), 0);
    }
    results.checks++;
  } catch (error) {
    recordFailure(results, `recovery failed: ${messageOf(error)}`);
  }
}
