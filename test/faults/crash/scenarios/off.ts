/**
 * The machine goes off, or the process is killed, at one call to the device after the other, in a
 * run in which files are ended, begun and compacted and the log is opened again. All is in memory,
 * so that every call is tried, and what was not synced is lost in many ways. Whatever is left must
 * be loaded, and have everything confirmed.
 */
import { seededRandom } from '../../../../src/base/random.js';
import type { FsyncPolicy } from '../../../../src/config/config.js';
import { openLockedFolder } from '../../../../src/persistence/recovery/open.js';
import { MIB, Rig } from '../../../support/rig.js';
import { STATUS } from '../../../support/wire.js';
import { recoverUnlocked } from '../../../unit/persistence/support/recoveryRig.js';
import { LogOver } from '../logOver.js';
import { MachineOff, MemoryDevice } from '../memoryDevice.js';
import { book, bookFailure, emptyTally, KeyOracle, type Sent, type Tally } from '../oracle.js';

/** How much is tried. */
export interface OffOptions {
  readonly seed: number;
  /** Ways in which what was not synced is lost, for each call. */
  readonly ways: number;
  /** Whether syncs do what they say: if not, that has to be found. */
  readonly honest?: boolean;
}

const FOLDER = '/log';
const KEYS = 7;
const LIVES = 2;
const STEPS = 30;
const FILE_BYTES = 2000;

/** So long a step takes: a log that syncs each second does that every third step. */
const STEP_MS = 400;
const MEMORY_BYTES = 8 * MIB;

/** When a run ends, and how its log is synced. */
interface Plan {
  readonly fsync: FsyncPolicy;
  readonly offAt: number;
  readonly honest: boolean;
}

/** What is known of a run when it ends. */
interface Run {
  readonly device: MemoryDevice;
  readonly keys: readonly KeyOracle[];
  readonly nowMs: number;
}

/** Runs the scenario. */
export async function goOff({ seed, ways, honest = true }: OffOptions): Promise<Tally> {
  const tally = emptyTally();
  for (const fsync of ['always', 'everysec', 'never'] as const) {
    const whole = await work({ fsync, offAt: Number.POSITIVE_INFINITY, honest }, tally);
    for (let offAt = 1; offAt <= whole.device.calls; offAt++) {
      const name = `${fsync}, call ${offAt}`;
      const run = await work({ fsync, offAt, honest }, tally);
      tally.faultsFired++;
      await look(run, run.device.afterKill(), `${name}, killed`, tally);
      for (let way = 0; way < ways; way++) {
        const left = run.device.afterPowerLoss(seededRandom(seed + way));
        await look(run, left, `${name}, off, seed ${seed + way}`, tally);
      }
    }
  }
  return tally;
}

/** Two lives of a log, until the machine goes off. */
async function work({ fsync, offAt, honest }: Plan, tally: Tally): Promise<Run> {
  const device = new MemoryDevice();
  device.honest = honest;
  device.offAt = offAt;
  const keys = Array.from({ length: KEYS }, (_, n) => new KeyOracle(`key ${n}`));
  const rig = new Rig({ lanes: 2, feedBytes: MIB, memoryBytes: MEMORY_BYTES, build: 'release' });
  try {
    for (let life = 0; life < LIVES; life++) {
      const { manifest } = openLockedFolder({ device, random: seededRandom(life + 1) }, FOLDER);
      const how = { fsync, fileBytes: FILE_BYTES, folder: FOLDER };
      const log = new LogOver({ rig, device, manifest, ...how });
      await live(log, rig, keys, life, tally);
    }
  } catch (error) {
    if (!(error instanceof MachineOff)) throw error;
  }
  return { device, keys, nowMs: rig.nowMs };
}

async function live(
  log: LogOver,
  rig: Rig,
  keys: readonly KeyOracle[],
  life: number,
  tally: Tally,
): Promise<void> {
  const { walState, writer } = log;
  let waiting: { readonly sent: Sent; readonly ticket: number }[] = [];
  for (let step = 0; step < STEPS && !writer.failed; step++) {
    const key = keys[step % KEYS] as KeyOracle;
    const sent = change(rig, key, `${life} ${step} `.repeat(20), step % 9 === 8);
    waiting.push({ sent, ticket: walState.syncSequence() });
    log.clockMs += STEP_MS;
    writer.commit();
    if (step % 10 === 5) await log.compact();
    const safe = waiting.filter(({ ticket }) => walState.isDurable(ticket));
    for (const each of safe) each.sent.confirm();
    tally.acked += safe.length;
    waiting = waiting.filter((each) => !safe.includes(each));
  }
  if (!writer.failed && life === 0) writer.close();
}

function change(rig: Rig, key: KeyOracle, value: string, remove: boolean): Sent {
  const { status } = remove ? rig.delete(key.key) : rig.set(key.key, value);
  const sent = key.send(remove ? undefined : value);
  if (status === STATUS.OK || status === STATUS.NOT_FOUND) return sent;
  throw new Error(`a change was answered ${status}`);
}

/** Loads what is left, and judges what each key holds. */
async function look(run: Run, device: MemoryDevice, name: string, tally: Tally): Promise<void> {
  const before = tally.problems.length;
  tally.checks++;
  try {
    const how = { folder: FOLDER, memoryBytes: MEMORY_BYTES, nowMs: run.nowMs, device };
    const { rig } = await recoverUnlocked(how);
    for (const oracle of run.keys) {
      book(tally, oracle.key, oracle.copy().check(rig.get(oracle.key)), performance.now(), 0);
    }
  } catch (error) {
    bookFailure(tally, `does not open: ${String(error)}`);
  }
  for (let n = before; n < tally.problems.length; n++) {
    tally.problems[n] = `${name}: ${tally.problems[n]}`;
  }
}
