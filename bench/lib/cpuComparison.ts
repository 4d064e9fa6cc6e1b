/** Compares the server CPU time per operation of several systems, in alternating rounds. */
import { threadUsageOf } from './processCpu.js';
import { cpuRow, geometricMean, median, medianRatio, type Row, table, usText } from './report.js';
import type { Settings } from './settings.js';

/** One system under one workload. */
export interface Side {
  /** The `system` and `server` of its rows. */
  readonly id: string;
  readonly name: string;
  /** The processes whose CPU time counts. */
  readonly pids: readonly number[];
  /** Precedes each `run`, and is not measured. */
  prepare?(): Promise<void>;
  /** Generates load for about `ms`, and resolves with the number of operations. */
  run(ms: number): Promise<number>;
}

/** The result of one workload. */
export interface Compared {
  readonly workload: string;
  /** The median CPU time per operation of each side. */
  readonly micros: readonly number[];
  /** The median ratio of each other side to the last. */
  readonly ratios: readonly number[];
  /** The first of them. */
  readonly ratio: number;
}

type Named = Pick<Side, 'id' | 'name'>;
type Rounds = Pick<Settings, 'rounds' | 'measuredMs'>;

/** V8 optimizes a path only after it has run for a while. */
export const MIN_WARM_UP_MS = 1500;
/** V8 counts calls, so a slow path needs more time, within this limit. */
const WARM_UP_OPERATIONS = 20_000;
const MAX_WARM_UP_MS = 2000;

/** The CPU seconds that all threads of the processes have used. */
export function cpuSecondsOfAll(pids: readonly number[]): number {
  const threads = pids.flatMap((pid) => [...threadUsageOf(pid).values()]);
  return threads.reduce((sum, { cpuSeconds }) => sum + cpuSeconds, 0);
}

async function warmUp(side: Side, ms: number): Promise<void> {
  const endMs = performance.now() + MAX_WARM_UP_MS;
  let operations = 0;
  do {
    await side.prepare?.();
    operations += await side.run(ms);
  } while (operations < WARM_UP_OPERATIONS && performance.now() < endMs);
}

async function measure(side: Side, ms: number): Promise<number> {
  await side.prepare?.();
  const before = cpuSecondsOfAll(side.pids);
  const operations = await side.run(ms);
  return ((cpuSecondsOfAll(side.pids) - before) * 1e6) / operations;
}

/** Collects workloads for one table. In each, the last side is the one that the others face. */
export class CpuComparison {
  readonly rows: Row[] = [];
  readonly #bench: string;
  readonly #settings: Rounds;
  readonly #lines: string[][] = [];
  #names: readonly string[] = [];

  /** The scenario of each row starts with `bench`. */
  constructor(bench: string, settings: Rounds) {
    this.#bench = bench;
    this.#settings = settings;
  }

  /** Runs a warm-up and then the measured rounds. */
  async add(
    workload: string,
    sides: readonly Side[],
    warmUpMs = MIN_WARM_UP_MS,
    measuredMs = this.#settings.measuredMs,
  ): Promise<Compared> {
    const { rounds } = this.#settings;
    for (const side of sides) await warmUp(side, Math.max(warmUpMs, measuredMs));
    const series = sides.map((side) => ({ side, micros: [] as number[] }));
    for (let round = 0; round < rounds; round++)
      for (const { side, micros } of series) micros.push(await measure(side, measuredMs));
    const peer = series.at(-1)?.micros ?? [];
    const ratios = series.slice(0, -1).map(({ micros }) => medianRatio(micros, peer));
    const medians = series.map(({ micros }) => median(micros));
    return this.#record(sides, { workload, micros: medians, ratios });
  }

  /** Adds the geometric mean of workloads that had these sides. */
  addMean(workload: string, sides: readonly Named[], parts: readonly Compared[]): void {
    const meansOf = (field: 'micros' | 'ratios'): number[] =>
      (parts[0]?.[field] ?? []).map((_, n) =>
        geometricMean(parts.map((part) => part[field][n] as number)),
      );
    this.#record(sides, { workload, micros: meansOf('micros'), ratios: meansOf('ratios') });
  }

  #record(sides: readonly Named[], result: Omit<Compared, 'ratio'>): Compared {
    const { workload, micros, ratios } = result;
    for (const [n, { id, name }] of sides.entries()) {
      const row = cpuRow(id, `${this.#bench} ${workload}`, (micros[n] as number) * 1000);
      this.rows.push({ ...row, server: name, cpuRatio: ratios[n] ?? 1 });
    }
    this.#names = sides.map(({ name }) => name);
    this.#lines.push([workload, ...micros.map(usText), ...ratios.map((it) => it.toFixed(2))]);
    return { ...result, ratio: ratios[0] ?? Number.NaN };
  }

  toString(): string {
    const ratios = this.#names.slice(0, -1).map((name) => `${name} ÷ ${this.#names.at(-1)}`);
    return table(['server CPU µs per operation', ...this.#names, ...ratios], this.#lines);
  }
}
