/**
 * Simulates a power loss or a kill at each device call in turn, in a run that rotates, compacts and
 * reopens the log. The device is in memory, so every call can be tried with many patterns of lost
 * unsynced data. Recovery must succeed and restore every acknowledged write, of a plain value or
 * of an element of a large list.
 */
import { seededRandom } from '../../../../src/base/random.js';
import type { FsyncPolicy } from '../../../../src/config/config.js';
import { openLockedFolder } from '../../../../src/persistence/recovery/open.js';
import { TYPE_LIST } from '../../../../src/protocol/wire.js';
import { TINY_TREES } from '../../../support/collections.js';
import { edit } from '../../../support/edits.js';
import { MIB, Rig } from '../../../support/rig.js';
import { OP, STATUS } from '../../../support/wire.js';
import { recoverUnlocked } from '../../../unit/persistence/support/recoveryRig.js';
import { InlineLog } from '../inlineLog.js';
import { isList, listState, nextListEdit } from '../lists.js';
import { MemoryDevice, PowerLossError } from '../memoryDevice.js';
import {
  emptyResults,
  KeyOracle,
  type PendingWrite,
  type Results,
  recordFailure,
  recordVerdict,
  type State,
} from '../oracle.js';

export interface SimulatedPowerLossOptions {
  readonly seed: number;
  /** Patterns of lost unsynced data to try per call. */
  readonly patterns: number;
  /** Tries one device call in so many. The seed chooses the first. */
  readonly stride: number;
  /** If false, the device ignores syncs, which the scenario must detect. */
  readonly syncWorks?: boolean;
}

const FOLDER = '/log';
const KEYS = 7;
/** Further keys, one of which is edited in every step. */
const LISTS = 2;
const ELEMENT_BYTES = 40;
const BOOTS = 2;
const STEPS = 30;
const FILE_BYTES = 2000;

/** The duration of a step, so that `everysec` syncs on every third one. */
const STEP_MS = 400;
const MEMORY_BYTES = 8 * MIB;

interface Plan {
  readonly fsync: FsyncPolicy;
  readonly powerLossAt: number;
  readonly syncWorks: boolean;
}

interface Run {
  readonly device: MemoryDevice;
  readonly keys: readonly KeyOracle[];
  readonly nowMs: number;
}

export async function simulatePowerLoss({
  seed,
  patterns,
  stride,
  syncWorks = true,
}: SimulatedPowerLossOptions): Promise<Results> {
  const results = emptyResults();
  for (const fsync of ['always', 'everysec', 'never'] as const) {
    const baseline = await runWorkloadOnDevice(
      { fsync, powerLossAt: Number.POSITIVE_INFINITY, syncWorks },
      results,
    );
    const first = 1 + (seed % stride);
    for (let powerLossAt = first; powerLossAt <= baseline.device.calls; powerLossAt += stride) {
      const name = `${fsync}, call ${powerLossAt}`;
      const run = await runWorkloadOnDevice({ fsync, powerLossAt, syncWorks }, results);
      results.faultsFired++;
      await checkRecovery(run, run.device.afterKill(), `${name}, killed`, results);
      for (let pattern = 0; pattern < patterns; pattern++) {
        const crashed = run.device.afterPowerLoss(seededRandom(seed + pattern));
        await checkRecovery(run, crashed, `${name}, power loss, seed ${seed + pattern}`, results);
      }
    }
  }
  return results;
}

/** Opens and writes the log twice, until the power fails. */
async function runWorkloadOnDevice(
  { fsync, powerLossAt, syncWorks }: Plan,
  results: Results,
): Promise<Run> {
  const device = new MemoryDevice();
  device.syncWorks = syncWorks;
  device.powerLossAt = powerLossAt;
  const keys = Array.from(
    { length: KEYS + LISTS },
    (_, n) => new KeyOracle(n < KEYS ? `key ${n}` : `list ${n}`),
  );
  const sizes = { lanes: 2, feedBytes: MIB, memoryBytes: MEMORY_BYTES };
  const rig = new Rig({ ...sizes, treeShape: TINY_TREES, build: 'release' });
  try {
    for (let boot = 0; boot < BOOTS; boot++) {
      const { manifest } = openLockedFolder({ device, random: seededRandom(boot + 1) }, FOLDER);
      const config = { fsync, fileBytes: FILE_BYTES, folder: FOLDER };
      const log = new InlineLog({ rig, device, manifest, ...config });
      await writeSteps(log, rig, keys, boot, results);
    }
  } catch (error) {
    if (!(error instanceof PowerLossError)) throw error;
  }
  return { device, keys, nowMs: rig.nowMs };
}

async function writeSteps(
  log: InlineLog,
  rig: Rig,
  keys: readonly KeyOracle[],
  boot: number,
  results: Results,
): Promise<void> {
  const { walState, writer } = log;
  let waiting: { readonly sent: PendingWrite; readonly sequence: number }[] = [];
  for (let step = 0; step < STEPS && !writer.failed; step++) {
    const key = keys[step % KEYS] as KeyOracle;
    const sent = write(rig, key, `${boot} ${step} `.repeat(20), step % 9 === 8);
    const edited = editList(rig, keys[KEYS + (step % LISTS)] as KeyOracle, `${boot} ${step}`);
    const sequence = walState.syncSequence();
    waiting.push({ sent, sequence }, { sent: edited, sequence });
    log.clockMs += STEP_MS;
    writer.commit();
    if (step % 10 === 5) await log.compact();
    const durable = waiting.filter(({ sequence }) => walState.isDurable(sequence));
    for (const pending of durable) pending.sent.acknowledge();
    results.acked += durable.length;
    waiting = waiting.filter((pending) => !durable.includes(pending));
  }
  if (!writer.failed && boot === 0) writer.close();
}

function write(rig: Rig, key: KeyOracle, value: string, remove: boolean): PendingWrite {
  const { status } = remove ? rig.delete(key.key) : rig.set(key.key, value);
  const sent = key.send(remove ? undefined : value);
  if (status === STATUS.OK || status === STATUS.NOT_FOUND) return sent;
  throw new Error(`a write returned status ${status}`);
}

function editList(rig: Rig, list: KeyOracle, name: string): PendingWrite {
  const { operations, state } = nextListEdit(list.state, name, ELEMENT_BYTES);
  edit(rig, TYPE_LIST, list.key, operations);
  return list.send(state);
}

function read(rig: Rig, key: string): State {
  if (!isList(key)) return rig.get(key);
  const { value } = rig.call({ op: OP.GET, key, encoding: TYPE_LIST });
  return value && listState(value);
}

/** Recovers from `device` and checks every key. */
async function checkRecovery(
  run: Run,
  device: MemoryDevice,
  name: string,
  results: Results,
): Promise<void> {
  const before = results.problems.length;
  results.checks++;
  try {
    const config = { folder: FOLDER, memoryBytes: MEMORY_BYTES, nowMs: run.nowMs, device };
    const { rig } = await recoverUnlocked({ ...config, treeShape: TINY_TREES });
    for (const oracle of run.keys) {
      recordVerdict(
        results,
        oracle.key,
        oracle.copy().check(read(rig, oracle.key)),
        performance.now(),
        0,
      );
    }
  } catch (error) {
    recordFailure(results, `recovery failed: ${String(error)}`);
  }
  for (let n = before; n < results.problems.length; n++) {
    results.problems[n] = `${name}: ${results.problems[n]}`;
  }
}
