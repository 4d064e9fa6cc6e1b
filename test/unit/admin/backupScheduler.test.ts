/** Runs the schedulers of a cluster on one manual clock. */
import { setImmediate as settle } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { BackupScheduler } from '../../../src/admin/backupScheduler.js';
import { seededRandom } from '../../../src/base/random.js';
import { sleep } from '../../../src/base/timers.js';
import type { SavedBackup } from '../../../src/persistence/backup/backupSeries.js';
import { ManualTimers } from '../../support/manualTimers.js';
import { seed } from '../../support/seed.js';
import { SILENT_LOG } from '../../support/silentLog.js';

const IDS = ['a', 'b', 'c'];
const PERIOD_S = 300;
const CONFIG = { target: '', schedule: '*/5 * * * *', timeZone: 'UTC', keep: 2, timeoutMs: 30_000 };

type Fault = 'fails' | 'hangs';

class Cluster {
  readonly time = new ManualTimers();
  readonly nodes = new Map<string, BackupScheduler>();
  readonly faults = new Map<string, Fault>();
  /** The location of each is the node that took it. */
  readonly saved: SavedBackup[] = [];
  attempts = 0;
  /** The retention that the last attempt was given. */
  keep = 0;

  /** The clock begins ten seconds before a backup is due. */
  constructor() {
    this.time.advance(1000 * (PERIOD_S - 10) - (this.time.nowMs() % (1000 * PERIOD_S)));
    for (const id of IDS) this.start(id);
  }

  start(id: string, hadData = true): void {
    const { time, nodes } = this;
    const fetchPeers = async () => {
      const peers = [...nodes].filter(([other]) => other !== id);
      return { reports: new Map(peers.map(([other, it]) => [other, it.report()])), silent: 0 };
    };
    const scheduler = new BackupScheduler(CONFIG, {
      clock: time,
      timers: time,
      log: SILENT_LOG,
      hadData,
      fetchPeers,
      self: () => id,
      findNewest: async () => this.saved.at(-1),
      take: (keep, signal) => {
        this.keep = keep;
        return this.#take(id, signal);
      },
    });
    nodes.set(id, scheduler);
  }

  async #take(id: string, signal: AbortSignal): Promise<SavedBackup> {
    const backup = { location: id, startedMs: this.time.nowMs(), bytes: 1 };
    const fault = this.faults.get(id);
    this.attempts++;
    if (fault === 'hangs') await new Promise(() => {});
    await sleep(this.time, 5_000);
    signal.throwIfAborted();
    if (fault === 'fails') throw new Error('the disk is full');
    this.saved.push(backup);
    return backup;
  }

  kill(id: string): void {
    this.nodes.get(id)?.stop();
    this.nodes.delete(id);
  }

  async run(seconds: number): Promise<void> {
    for (let n = 0; n < seconds; n++) {
      this.time.advance(1000);
      await settle();
    }
  }

  get reports() {
    return [...this.nodes.values()].map((node) => node.report());
  }
}

it(`takes one backup in each period, whatever two nodes suffer (SEED=${seed})`, async () => {
  const random = seededRandom(seed);
  const cluster = new Cluster();
  for (let period = 1; period <= 30; period++) {
    const before = cluster.saved.length;
    let mayRepeat = false;
    const victims = IDS.toSpliced(random.below(IDS.length), 1);
    for (const id of victims) {
      const fault = ([undefined, 'fails', 'hangs'] as const)[random.below(3)];
      if (fault !== undefined) cluster.faults.set(id, fault);
    }
    const killedS = 5 + random.below(20);
    await cluster.run(killedS);
    for (const id of victims.filter(() => random.below(2) === 0)) {
      cluster.kill(id);
      // The node may have died before any other heard of its backup.
      mayRepeat ||= cluster.reports.every(({ last }) => last !== cluster.saved.at(-1));
      if (random.below(2) === 0) cluster.start(id, random.below(2) === 0);
    }
    await cluster.run(PERIOD_S - killedS - 20);
    expect(mayRepeat ? [1, 2] : [1]).toContain(cluster.saved.length - before);
    for (const report of cluster.reports)
      expect(report).toMatchObject({ last: cluster.saved.at(-1), problem: undefined });
    cluster.faults.clear();
    for (const id of victims) {
      cluster.kill(id);
      cluster.start(id);
    }
    await cluster.run(20);
  }
});

it('backs off and reports the reason while all nodes fail, and then recovers', async () => {
  const cluster = new Cluster();
  for (const id of IDS) cluster.faults.set(id, 'fails');
  await cluster.run(PERIOD_S);
  expect(cluster.reports.map(({ problem }) => problem)).toEqual(IDS.map(() => 'the disk is full'));
  expect(cluster.attempts).toBeLessThan(8);
  cluster.faults.clear();
  await cluster.run(30);
  expect(cluster.saved).toHaveLength(1);
  expect(cluster.reports.filter(({ problem }) => problem)).toEqual([]);
});

it.each([true, false])('makes up for a missed backup if the nodes have data: %s', async (has) => {
  const cluster = new Cluster();
  await cluster.run(30);
  for (const id of IDS) cluster.kill(id);
  await cluster.run(3 * PERIOD_S);
  for (const id of IDS) cluster.start(id, has);
  await cluster.run(60);
  expect(cluster.saved).toHaveLength(has ? 2 : 1);
});

it('follows a new schedule', async () => {
  const cluster = new Cluster();
  await cluster.run(30);
  for (const node of cluster.nodes.values()) node.configure({ ...CONFIG, schedule: '* * * * *' });
  await cluster.run(120);
  expect(cluster.saved).toHaveLength(3);
});

it('takes the next backup with a new retention and a new timeout', async () => {
  const cluster = new Cluster();
  for (const node of cluster.nodes.values())
    node.configure({ ...CONFIG, keep: 9, timeoutMs: 1000 });
  await cluster.run(15);
  expect([cluster.keep, cluster.reports[0]?.problem]).toEqual([9, 'timed out after 1s']);
});
