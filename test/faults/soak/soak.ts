/**
 * The soak test: every workload at once, in rounds. A round starts the callers, injects one fault,
 * waits until the cluster has settled and every workload has made progress, and checks the
 * histories. They are pruned after each round, so the test's own memory does not grow.
 */
import { setTimeout as wait } from 'node:timers/promises';
import { messageOf } from '../../../src/base/errors.js';
import { type Random, seededRandom } from '../../../src/base/random.js';
import { nameOf } from '../cluster/nodes.js';
import { emptyResults } from '../cluster/results.js';
import { Progress } from '../cluster/strong/progress.js';
import { type ClusterOptions, LONG_LIVED, SoakCluster, WAIT_LIMIT_MS } from './cluster.js';
import { FAULT_NAMES, FAULTS, type FaultName, schedule } from './faults.js';
import { PacedCallers } from './pacedCallers.js';
import { Protocols } from './protocols.js';
import type { Report } from './report.js';
import { formatUsage, ResourceMonitor } from './resourceMonitor.js';
import { backUp } from './workloads/backups.js';
import { CacheAside } from './workloads/cacheAside.js';
import { EventualKeys } from './workloads/eventualKeys.js';
import { Locks } from './workloads/locks.js';
import { NearCaches } from './workloads/nearCaches.js';
import { QuorumKeys } from './workloads/quorumKeys.js';
import { Refusals } from './workloads/refusals.js';
import { Sequences } from './workloads/sequences.js';
import { SkewedKeys } from './workloads/skewedKeys.js';
import { StrongKeys } from './workloads/strongKeys.js';
import { TierKeys } from './workloads/tierKeys.js';
import type { Context, Workload } from './workloads/workload.js';

export interface SoakOptions extends ClusterOptions {
  /** Decides the faults, their victims and their durations, but not how requests interleave. */
  readonly seed: number;
  /** The run goes on beyond this until every kind of fault has occurred. */
  readonly minutes: number;
  /** Each of the 70 or so callers starts at most one step in this time. */
  readonly tickMs: number;
  /** Adds skewed reads of far more data than fits, and checks their hit ratio in each round. */
  readonly full?: boolean;
  /** Ends the run after the first round with a violation. */
  readonly bail?: boolean;
}

/** The pace of CI, which shares its cores with other tests. */
export const LIGHT_TICK_MS = 1000;
/** On both sides of the few seconds after which a node is declared dead. */
const HOLD_MS = { min: 1000, max: 9000 };
/** Backups start with the first round after the upgrade. */
const ROUNDS_PER_BACKUP = 3;

class Soak {
  readonly #options: SoakOptions;
  readonly #context: Context;
  readonly #faultRandom: Random;
  readonly #quorumKeys: QuorumKeys;
  readonly #tierKeys: TierKeys;
  readonly #workloads: Workload[];
  readonly #resources: ResourceMonitor;
  readonly #startMs = performance.now();

  constructor(cluster: SoakCluster, report: Report, options: SoakOptions) {
    const random = seededRandom(options.seed + 1);
    const [protocols, progress] = [new Protocols(cluster, random), new Progress(WAIT_LIMIT_MS)];
    const context = { cluster, protocols, random, progress, report, results: emptyResults() };
    this.#options = options;
    this.#context = context;
    this.#faultRandom = seededRandom(options.seed);
    this.#quorumKeys = new QuorumKeys(context);
    this.#tierKeys = new TierKeys(context);
    const others = [new EventualKeys(context), new Sequences(context), new Refusals(context)];
    this.#workloads = [this.#quorumKeys, this.#tierKeys, ...others];
    this.#resources = new ResourceMonitor(cluster.nodes, report);
  }

  async run(): Promise<void> {
    const { report, cluster } = this.#context;
    const { minutes, full, bail } = this.#options;
    await cluster.settle();
    const connected = [NearCaches, CacheAside, Locks, StrongKeys].map((it) =>
      it.connect(this.#context),
    );
    this.#workloads.push(...(await Promise.all(connected)));
    await this.#tierKeys.fill();
    if (full) this.#workloads.push(await SkewedKeys.warmUp(this.#context));
    const faults = schedule(this.#faultRandom);
    try {
      for (let round = 1; round <= FAULT_NAMES.length || this.#minutes < minutes; round++) {
        await this.#runRound(round, faults.next().value);
        if (bail && report.violations.length > 0) return;
      }
      report.beginRound('the end');
      await this.#tierKeys.waitForEffects();
    } finally {
      this.#context.protocols.closeConnections();
      this.#resources.checkGrowth();
      this.#resources.printSecondHalf();
    }
  }

  get #minutes(): number {
    return (performance.now() - this.#startMs) / 60_000;
  }

  /** Rejects only if the cluster is beyond repair. */
  async #runRound(round: number, fault: FaultName): Promise<void> {
    const { cluster, report, results, protocols } = this.#context;
    report.beginRound(`round ${round} (${fault})`);
    const callers = new PacedCallers(results, this.#options.tickMs);
    const notes: string[] = [];
    try {
      for (const workload of this.#workloads) await workload.start(callers, round);
      await this.#waitForProgress('before the fault', 'available');
      const backup = round % ROUNDS_PER_BACKUP === 0 && backUp(this.#context, this.#quorumKeys);
      await this.#inject(fault, notes);
      await cluster.settle();
      await this.#waitForProgress('after the fault', 'available', 'recovered');
      await backup;
      report.count(`fault: ${fault}`);
    } catch (error) {
      report.violation('progress', messageOf(error));
      await cluster.repair();
    } finally {
      await callers.stop();
    }
    for (const workload of this.#workloads) await this.#check(() => workload.check?.());
    for (const problem of results.problems.splice(0)) report.violation('callers', problem);
    for (const problem of await cluster.nodes.noMaster.takeProblems())
      report.violation('no master', problem);
    protocols.closeConnections(cluster.nodes.running.map((n) => cluster.nodes.at(n).pid));
    await this.#check(() => this.#printRound(round, notes));
  }

  #inject(fault: FaultName, notes: string[]): Promise<void> {
    const { cluster, report } = this.#context;
    const random = this.#faultRandom;
    const note = (text: string): void => {
      notes.push(text);
      report.save('faults.jsonl', { time: new Date(), atMs: performance.now(), text });
    };
    const hold = () => wait(HOLD_MS.min + random.below(HOLD_MS.max - HOLD_MS.min));
    const holdAndServe = async (): Promise<void> => {
      await Promise.all([hold(), this.#waitForProgress('during the fault', 'available')]);
    };
    return FAULTS[fault].run({ cluster, random, note, hold, holdAndServe });
  }

  #waitForProgress(phase: string, ...kinds: ('available' | 'recovered')[]): Promise<void> {
    const names = this.#workloads.flatMap((workload) =>
      kinds.flatMap((kind) => workload[kind] ?? []),
    );
    return this.#context.progress.waitFor(phase, names, 1);
  }

  /** A check that cannot be made is reported, and the run goes on. */
  async #check(check: () => unknown): Promise<void> {
    try {
      await check();
    } catch (error) {
      this.#context.report.violation('check', `${(error as Error).stack}`);
    }
  }

  #printRound(round: number, notes: readonly string[]): void {
    const { cluster, report } = this.#context;
    const { running } = cluster.nodes;
    const usages = new Map(running.map((n) => [n, formatUsage(this.#resources.sample(n))]));
    const totals = ['operations', 'failed operations', 'violations'].map(
      (name) => `${report.countOf(name)} ${name}`,
    );
    const parts = [
      `${this.#minutes.toFixed(1)} min, round ${round}: ${notes.join(', ')}`,
      `${running.length} nodes`,
      totals.join(', '),
      `${Math.round(this.#resources.cpuMs / 1000)} s of CPU`,
      `${nameOf(LONG_LIVED)}: ${usages.get(LONG_LIVED)}`,
    ];
    report.print(parts.join('; '));
  }
}

/** Runs the soak test. Every failure ends up in `report`. */
export async function runSoak(report: Report, options: SoakOptions): Promise<void> {
  const work = (cluster: SoakCluster) => new Soak(cluster, report, options).run();
  await SoakCluster.with(report, options, work).catch((error) =>
    report.violation('abort', messageOf(error)),
  );
}
