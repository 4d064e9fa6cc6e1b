/** Runs a row on the processes of its sides, in alternating slices. */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { threadUsageOf } from '../lib/processCpu.js';
import { median } from '../lib/report.js';
import type { Order, Reply, Slice } from './application.js';
import type { Feature } from './feature.js';
import type { Endpoints } from './setups.js';
import { SIDES, type SideName } from './sides.js';

export const CALLERS = 64;
/** Replication that continues after the last reply is part of the cost. */
const DRAIN_MS = 3;
/** A warm-up ends when so many slices in a row have not been much cheaper than all before them. */
const STEADY_SLICES = 2;
const MUCH_CHEAPER = 0.9;
const MAX_WARM_UP_SLICES = 10;

export interface Timing {
  readonly rounds: number;
  /** Of one side in one round. */
  readonly sliceMs: number;
}

/** The results of one side in one row. Each is the median of the rounds. */
export interface Figures {
  /** With 64 callers. */
  readonly applicationUs: number;
  readonly serversUs: number;
  readonly callsPerSecond: number;
  /** The median time of a call with one caller. */
  readonly aloneUs: number;
}

export type RowFigures = Partial<Record<SideName, Figures>>;

/** The process of a side. */
export class Application {
  readonly side: SideName;
  readonly #pids: readonly number[];
  readonly #child: ChildProcess;
  readonly #exited: Promise<unknown>;

  private constructor(side: SideName, pids: readonly number[], execArgv: string[]) {
    this.side = side;
    this.#pids = pids;
    this.#child = fork(new URL('./application.js', import.meta.url), { execArgv });
    this.#exited = once(this.#child, 'exit');
  }

  /** With `profiles`, the process leaves a CPU profile in that directory. */
  static async start(side: SideName, { urls, pids }: Endpoints, profiles?: string) {
    const profile = [`--cpu-prof-dir=${profiles}`, `--cpu-prof-name=${side}.cpuprofile`];
    const application = new Application(side, pids, profiles ? ['--cpu-prof', ...profile] : []);
    await application.ask({ type: 'open', side, urls });
    return application;
  }

  ask(order: Order): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const onExit = (): void => reject(new Error(`${this.side}: the process has exited`));
      this.#child.once('exit', onExit).once('message', (reply: Reply) => {
        this.#child.off('exit', onExit);
        if ('error' in reply) reject(new Error(`${this.side}: ${reply.error}`));
        else resolve(reply.result);
      });
      this.#child.send(order);
    });
  }

  #serverSeconds(): number {
    const threads = this.#pids.flatMap((pid) => [...threadUsageOf(pid).values()]);
    return threads.reduce((sum, { cpuSeconds }) => sum + cpuSeconds, 0);
  }

  run(callers: number, ms: number): Promise<Slice> {
    return this.ask({ type: 'run', callers, ms }) as Promise<Slice>;
  }

  async measure(callers: number, ms: number): Promise<Slice & { serverSeconds: number }> {
    const before = this.#serverSeconds();
    const slice = await this.run(callers, ms);
    await sleep(DRAIN_MS);
    return { ...slice, serverSeconds: this.#serverSeconds() - before };
  }

  /** V8 compiles on other threads, whose time would count as that of the calls. */
  async warmUp(callers: number, ms: number): Promise<void> {
    let lowest = Number.POSITIVE_INFINITY;
    for (let n = 0, steady = 0; n < MAX_WARM_UP_SLICES && steady < STEADY_SLICES; n++) {
      const { cpuSeconds, serverSeconds, calls } = await this.measure(callers, ms);
      const cost = (cpuSeconds + serverSeconds) / calls;
      steady = cost < MUCH_CHEAPER * lowest ? 0 : steady + 1;
      lowest = Math.min(lowest, cost);
    }
  }

  async stop(): Promise<void> {
    if (this.#child.connected) this.#child.disconnect();
    await this.#exited;
  }
}

export async function measureRow(
  feature: Feature,
  applications: readonly Application[],
  { rounds, sliceMs }: Timing,
): Promise<RowFigures> {
  const callers = feature.isExclusive || feature.embedded ? 1 : CALLERS;
  const slices = new Map<Application, Awaited<ReturnType<Application['measure']>>[]>();
  for (const application of applications) {
    if (feature[SIDES[application.side].kind] === undefined) continue;
    if (!(await application.ask({ type: 'prepare', row: feature.name }))) continue;
    await application.warmUp(callers, sliceMs);
    slices.set(application, []);
  }
  for (let round = 0; round < rounds; round++)
    for (const [application, own] of slices) own.push(await application.measure(callers, sliceMs));
  const figures: RowFigures = {};
  for (const [application, own] of slices) {
    const alone = callers === 1 ? own : [await application.run(1, sliceMs)];
    figures[application.side] = {
      applicationUs: median(own.map(({ cpuSeconds, calls }) => (1e6 * cpuSeconds) / calls)),
      serversUs: median(own.map(({ serverSeconds, calls }) => (1e6 * serverSeconds) / calls)),
      callsPerSecond: median(own.map(({ calls, seconds }) => calls / seconds)),
      aloneUs: median(alone.map(({ medianUs }) => medianUs)),
    };
    await application.ask({ type: 'finish' });
  }
  return figures;
}
