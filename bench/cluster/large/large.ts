/**
 * Restarts, a join and a backup with millions of keys, and what a client notices of them, against
 * a Redis primary with two replicas. Loading takes long, so the events of a round share a cluster.
 *
 * Each time runs from the signal until every node is healthy, or until the Redis replica has caught
 * up. Meanwhile a client sends 2,000 requests a second to a node that stays up, and its latency
 * counts from when a request was due.
 */
import { rm } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { percentileUs } from '../../../src/cli/bench/latencies.js';
import type { Binary } from '../../lib/binaries.js';
import { withCleanup } from '../../lib/cleanup.js';
import { median, medianRatio, type Row, table, UNMEASURED, writeResult } from '../../lib/report.js';
import { binariesOf, type Flags, LARGE_ROWS, type LargeRow, type Print } from '../benchmark.js';
import { type ClientResult, DataSet, withClient } from './load.js';
import { COPIES, launchNodes, type Nodes } from './nodes.js';
import { measureRepair } from './repair.js';
import { measureSingleNode } from './single.js';

/** The lines of the table. `must` and `target` bound the ratio to Redis. */
const LINES = {
  steady: { title: "the client's p99 while nothing happens", unit: 'ms', must: 4, target: 1.5 },
  restart: { title: 'orderly restart of one node', unit: 's', must: 1, target: 0.5 },
  crash: { title: 'kill -9 and restart', unit: 's', must: 1.2, target: 0.6 },
  empty: { title: 'a node returns empty', unit: 's', must: 2, target: 1 },
  join: { title: 'a fourth node joins', unit: 's', must: 1.8, target: 1 },
  tail: { title: "the client's p99.9 in the worst of these", unit: 'ms', must: 4, target: 1.5 },
  load: { title: 'its p99 while a pipeline loads the keys', unit: 'ms', must: 5, target: 2 },
  backup: { title: 'backup of one node with twice the keys', unit: 's', must: 1.2, target: 0.6 },
} as const;
type Line = keyof typeof LINES;
type Figures = Partial<Record<Line, number>>;

const EVENTS = ['restart', 'crash', 'empty', 'join'] as const;
type Event = (typeof EVENTS)[number];

const MEMORY_BYTES_PER_KEY = 400;
/** Room for about two thirds of the keys. */
const FULL_BYTES_PER_KEY = 110;
const MIN_MEMORY_MB = 32;
const STEADY_MS = 10_000;
const WARM_READS_PER_KEY = 0.2;

const msAt = ({ latencies }: ClientResult, percent: number): number =>
  percentileUs(latencies, percent) / 1000;

function describe(result: ClientResult): string {
  const { seconds, errors } = result;
  const percentiles = [50, 99, 99.9, 100].map((it) => `p${it} ${msAt(result, it).toFixed(1)}`);
  const failed = errors.length > 0 ? `; ${errors.length} ERRORS, such as ${errors[0]}` : '';
  return `${seconds.toFixed(1)} s; ${percentiles.join(', ')} ms${failed}`;
}

/** One round of one server. */
class Round {
  readonly #figures: Figures = {};
  readonly #binary: Binary;
  readonly #flags: Flags;
  readonly #print: Print;

  constructor(binary: Binary, flags: Flags, print: Print) {
    this.#binary = binary;
    this.#flags = flags;
    this.#print = print;
  }

  #note(text: string): void {
    this.#print(`${process.uptime().toFixed(0)} s: ${this.#binary.name}: ${text}`);
  }

  async run(rows: readonly LargeRow[]): Promise<Figures> {
    const { keys } = this.#flags;
    if (rows.some((row) => row !== 'backup')) {
      await this.#withNodes(COPIES, keys, async (nodes, data) => {
        if (rows.includes('steady')) await this.#runSteady(nodes, data);
        for (const event of EVENTS)
          if (rows.includes(event)) await this.#runEvent(event, nodes, data);
      });
    }
    if (rows.includes('backup')) await this.#withNodes(1, 2 * keys, (node) => this.#backUp(node));
    return this.#figures;
  }

  runRepair(minutes: number): Promise<void> {
    return this.#withNodes(COPIES, this.#flags.keys, async (nodes, data) => {
      const measure = (): Promise<void> => measureRepair(nodes, minutes, this.#print);
      this.#note(`repair: ${describe(await withClient(nodes.respPort(0), data, measure))}`);
    });
  }

  /** Runs `use` on nodes that hold the keys. */
  async #withNodes(
    count: number,
    keys: number,
    use: (nodes: Nodes, data: DataSet) => Promise<void>,
  ): Promise<void> {
    const { memoryFull: isFull = false, hashes = false } = this.#flags;
    const bytes = keys * (isFull ? FULL_BYTES_PER_KEY : MEMORY_BYTES_PER_KEY);
    const memoryMb = Math.max(MIN_MEMORY_MB, Math.ceil(bytes / 2 ** 20));
    await withCleanup(async (defer) => {
      const nodes = await launchNodes(this.#binary, { nodes: count, memoryMb, isFull }, defer);
      const data = new DataSet(keys, hashes, isFull);
      await nodes.waitUntilHealthy();
      const port = nodes.respPort(0);
      const result = await withClient(port, data, () => data.load(port));
      this.#note(`load of ${keys} keys: ${describe(result)}`);
      if (count > 1) this.#figures.load = msAt(result, 99);
      if (count > 1 && isFull) await data.warm(port, keys * WARM_READS_PER_KEY);
      await nodes.waitUntilHealthy();
      await nodes.settle();
      if (!isFull) await nodes.checkKeys(keys);
      await use(nodes, data);
    });
  }

  async #runSteady(nodes: Nodes, data: DataSet): Promise<void> {
    const result = await withClient(nodes.respPort(0), data, () => sleep(STEADY_MS));
    this.#figures.steady = msAt(result, 99);
    this.#note(`steady: ${describe(result)}`);
  }

  /** The time runs from the signal. */
  async #runEvent(event: Event, nodes: Nodes, data: DataSet): Promise<void> {
    const n = event === 'join' ? COPIES : COPIES - 1;
    await nodes.settle();
    const hitsBefore = await data.measureHits(nodes.respPort(COPIES - 1));
    const steps: string[] = [];
    const result = await withClient(nodes.respPort(0), data, async () => {
      const startMs = performance.now();
      const elapsed = (): string => ((performance.now() - startMs) / 1000).toFixed(1);
      if (event !== 'join') await nodes.kill(n, event === 'restart' ? 'SIGTERM' : 'SIGKILL');
      if (event === 'restart') steps.push(`stopped at ${elapsed()} s`);
      if (event === 'empty') await rm(nodes.directoryOf(n), { recursive: true, maxRetries: 3 });
      await (event === 'join' ? nodes.add() : nodes.restart(n));
      steps.push(`ready at ${elapsed()} s`);
      await nodes.waitUntilHealthy();
    });
    this.#figures[event] = result.seconds;
    this.#figures.tail = Math.max(this.#figures.tail ?? 0, msAt(result, 99.9));
    this.#note(`${event}: ${describe(result)}; ${steps.join(', ')}`);
    if (!this.#flags.memoryFull) await nodes.checkKeys(data.count);
    const hits = await data.measureHits(nodes.respPort(n));
    if (this.#flags.memoryFull)
      this.#note(`${event}: hits ${hitsBefore.toFixed(1)} % before, ${hits.toFixed(1)} % after`);
    else if (hits < 100 || result.misses > 0)
      throw new Error(`${result.misses} reads missed during the event, and ${100 - hits} % after`);
  }

  async #backUp(node: Nodes): Promise<void> {
    const startMs = performance.now();
    await node.backUp();
    this.#figures.backup = (performance.now() - startMs) / 1000;
    this.#note(`backup: ${this.#figures.backup.toFixed(1)} s`);
  }
}

interface Series {
  readonly binary: Binary;
  readonly rounds: Figures[];
}

function tableOf(all: readonly Series[]): string {
  const redisAt = all.findIndex(({ binary }) => binary.id === 'redis');
  const lines = (Object.keys(LINES) as Line[]).flatMap((line) => {
    const { title, unit, must, target } = LINES[line];
    const columns = all.map(({ rounds }) => rounds.flatMap((figures) => figures[line] ?? []));
    const [ours = [], theirs] = [columns[0], columns[redisAt]];
    if (ours.length === 0) return [];
    const ratio = theirs && medianRatio(ours, theirs);
    const bounds = [must, target].map(
      (it) => `${(ratio ?? 0) > it ? 'missed ' : ''}${it.toFixed(1)}`,
    );
    const cells = columns.map((values) => `${median(values).toFixed(1)} ${unit}`);
    return [[title, ...cells, ratio?.toFixed(2) ?? '–', ...bounds]];
  });
  const names = all.map(({ binary }) => binary.name);
  return table(['until the status is healthy', ...names, 'ratio', 'must', 'target'], lines);
}

/** The median of a line's rounds is its `p50Us`. */
function rowsOf({ binary, rounds }: Series): Row[] {
  return (Object.keys(LINES) as Line[]).flatMap((line) => {
    const values = rounds.flatMap((figures) => figures[line] ?? []);
    if (values.length === 0) return [];
    const p50Us = median(values) * (LINES[line].unit === 's' ? 1e6 : 1e3);
    const names = { system: binary.id, server: binary.name, scenario: `cluster-large ${line}` };
    return { ...UNMEASURED, ...names, p50Us };
  });
}

export async function benchLarge(flags: Flags, print: Print): Promise<Row[]> {
  const { single } = flags;
  if (single !== undefined) {
    for (const binary of await binariesOf(flags, print))
      await withCleanup((defer) => measureSingleNode(binary, single, print, defer));
    return [];
  }
  if (flags.repair !== undefined) {
    for (const binary of await binariesOf({ ...flags, redis: false }, print))
      await new Round(binary, flags, print).runRepair(flags.repair);
    return [];
  }
  const all = (await binariesOf(flags, print)).map((binary): Series => ({ binary, rounds: [] }));
  for (let n = 0; n < flags.rounds; n++) {
    for (const { binary, rounds } of all)
      rounds.push(await new Round(binary, flags, print).run(flags.row ?? LARGE_ROWS));
  }
  print(tableOf(all));
  const results = all.map(({ binary, rounds }) => ({ server: binary.name, rounds }));
  writeResult('cluster-large-times.json', `${JSON.stringify(results, undefined, 2)}\n`);
  return all.flatMap(rowsOf);
}
