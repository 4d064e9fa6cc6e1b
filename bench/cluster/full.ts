/**
 * The hit ratio of full nodes after failures, restarts and changes of membership. Three true copies
 * hold no more than one node does, so each result is compared with the steady state of one node.
 *
 * A start takes seconds and so does filling the nodes, so the events share deployments. No load
 * runs during an event, since it would refill what was lost, except while a node is to miss writes.
 */
import type { Binary } from '../lib/binaries.js';
import { withCleanup } from '../lib/cleanup.js';
import { type Row, table, writeResult } from '../lib/report.js';
import {
  binariesOf,
  EVENT_NAMES,
  EVENTS,
  type Event,
  type Flags,
  PHASES,
  type Phase,
  type Print,
} from './benchmark.js';
import { type FullNodes, FullOrlop, startFullNodes } from './fullDeployments.js';
import { CacheAside, measureHits } from './fullLoad.js';

/** Writes two thirds of the log that Orlop's first compaction waits for. */
const WARM_READS = 500_000;
/** Between events. It writes about as much as a node holds. */
const REWARM_READS = 100_000;
const COMPACTIONS = 3;
/** The rounds of `REWARM_READS` that a stopped node misses. Each peer keeps 64 MiB of hints. */
const MISSED_ROUNDS = [
  ['hinted', 1],
  ['overflowed', 8],
] as const;
const BASELINE = 'one node alone, steady';

/** The hit ratios, in percent, of one server with one policy in one phase. */
class Series {
  readonly hits = new Map<Event | typeof BASELINE, number>();
  readonly binary: Binary;
  readonly policy: string;
  readonly phase: Phase;
  readonly #events: readonly Event[];
  readonly #print: Print;

  constructor(binary: Binary, policy: string, phase: Phase, flags: Flags, print: Print) {
    this.binary = binary;
    this.policy = policy;
    this.phase = phase;
    this.#events = flags.event ?? EVENT_NAMES;
    this.#print = print;
  }

  #wants(...events: Event[]): boolean {
    return events.some((event) => this.#events.includes(event));
  }

  async #measure(event: Event | typeof BASELINE, { port }: FullNodes): Promise<void> {
    if (event !== BASELINE && !this.#wants(event)) return;
    const hits = await measureHits(port);
    this.hits.set(event, hits);
    const name = [this.binary.name, this.policy, this.phase, event].join(', ');
    this.#print(`${process.uptime().toFixed(0)} s: ${name}: ${hits.toFixed(1)} %`);
  }

  /** Runs `use` on full nodes. Its second argument runs the load again. */
  async #withNodes(
    count: number,
    hasLog: boolean,
    use: (nodes: FullNodes, rewarm: () => Promise<void>) => Promise<void>,
  ): Promise<void> {
    await withCleanup(async (defer) => {
      const nodes = await startFullNodes(this.binary, this.policy, { nodes: count, hasLog }, defer);
      const load = new CacheAside();
      const rewarm = (): Promise<void> => load.run(nodes.port, REWARM_READS);
      await load.run(nodes.port, WARM_READS);
      if (hasLog && this.phase === 'after') {
        while ((await nodes.countCompactions()) < COMPACTIONS) await rewarm();
        await rewarm();
      }
      await use(nodes, rewarm);
    });
  }

  async run(): Promise<void> {
    await this.#withNodes(1, true, (node, rewarm) => this.#runAlone(node, rewarm));
    if (
      this.#wants('steady', 'stopped', 'killed', 'rolling', 'hinted', 'overflowed', 'join', 'leave')
    )
      await this.#withNodes(3, true, (nodes, rewarm) => this.#runCluster(nodes, rewarm));
    // Without a data log there is no second phase.
    if (!this.#wants('rolling-empty') || this.phase === 'after') return;
    await this.#withNodes(3, false, async (nodes) => {
      for (const n of [0, 1, 2]) await restart(nodes, n, 'SIGTERM');
      await this.#measure('rolling-empty', nodes);
    });
  }

  async #runAlone(node: FullNodes, rewarm: () => Promise<void>): Promise<void> {
    await this.#measure(BASELINE, node);
    if (this.#wants('restart')) await restart(node, 0, 'SIGTERM');
    await this.#measure('restart', node);
    if (!this.#wants('crash')) return;
    await rewarm();
    await restart(node, 0, 'SIGKILL');
    await this.#measure('crash', node);
  }

  async #runCluster(nodes: FullNodes, rewarm: () => Promise<void>): Promise<void> {
    await this.#measure('steady', nodes);
    if (this.#wants('stopped', 'rolling')) {
      await nodes.kill(0, 'SIGTERM');
      await this.#measure('stopped', nodes);
      await nodes.restart(0);
      if (this.#wants('rolling')) for (const n of [1, 2]) await restart(nodes, n, 'SIGTERM');
      await this.#measure('rolling', nodes);
      await rewarm();
    }
    for (const [event, rounds] of MISSED_ROUNDS.filter(([it]) => this.#wants(it))) {
      await nodes.kill(0, 'SIGTERM');
      for (let round = 0; round < rounds; round++) await rewarm();
      await nodes.restart(0);
      await this.#measure(event, nodes);
      await rewarm();
    }
    if (this.#wants('killed')) {
      await nodes.kill(0, 'SIGKILL');
      await this.#measure('killed', nodes);
      await nodes.restart(0);
      await rewarm();
    }
    if (!(nodes instanceof FullOrlop) || !this.#wants('join', 'leave')) return;
    await nodes.add();
    await this.#measure('join', nodes);
    if (!this.#wants('leave')) return;
    // Until each node has filled its memory with the keys that it owns now.
    for (let n = 0; n < 3; n++) await rewarm();
    await nodes.leave(1);
    await this.#measure('leave', nodes);
  }

  /** The hit ratio, and in parentheses its points below the baseline. */
  cell(event: Event | typeof BASELINE): string {
    const hits = this.hits.get(event);
    if (hits === undefined) return '–';
    const below = (this.hits.get(BASELINE) ?? Number.NaN) - hits;
    return `${hits.toFixed(1)} %${event === BASELINE ? '' : ` (${below.toFixed(1)})`}`;
  }
}

async function restart(nodes: FullNodes, n: number, signal: NodeJS.Signals): Promise<void> {
  await nodes.kill(n, signal);
  await nodes.restart(n);
}

function tableOf(policy: string, all: readonly Series[]): string {
  const measured = [BASELINE, ...EVENT_NAMES] as const;
  const lines = measured
    .filter((event) => all.some(({ hits }) => hits.has(event)))
    .map((event) => [
      event === BASELINE ? event : EVENTS[event],
      ...all.map((series) => series.cell(event)),
    ]);
  const columns = all.map(({ binary, phase }) => `${binary.name}\n${phase} compaction`);
  return table([`${policy}: reads that hit\n(points below one node)`, ...columns], lines);
}

/** Hit ratios do not fit a `Row`, so they have a file of their own. */
export async function benchFull(flags: Flags, print: Print): Promise<Row[]> {
  const binaries = await binariesOf(flags, print);
  const results = [];
  for (const policy of flags.policy ?? ['s3fifo', 'lru']) {
    const all = binaries.flatMap((binary) =>
      (flags.phase ?? PHASES).map((phase) => new Series(binary, policy, phase, flags, print)),
    );
    for (const series of all) await series.run();
    print(tableOf(policy, all));
    for (const { binary, phase, hits } of all)
      results.push({ server: binary.name, policy, phase, hits: Object.fromEntries(hits) });
  }
  writeResult('cluster-full-hits.json', `${JSON.stringify(results, undefined, 2)}\n`);
  return [];
}
