/** Samples the resources of each node from outside, once in each round. */
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { formatSize, MIB } from '../../../src/base/sizes.js';
import { type Nodes, nameOf } from '../cluster/nodes.js';
import {
  lifeMsOf,
  MIN_LIFE_MS,
  mediansOf,
  problemsOfGrowth,
  problemsOfUsage,
  type Sample,
  secondHalfOf,
  type Usage,
} from './oracles/resources.js';
import type { Report } from './report.js';

function usageOf(pid: number, dataDir: string): Usage {
  const kib = /VmRSS:\s+(\d+) kB/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1];
  // Compaction can remove a file at any time.
  const sizes = readdirSync(dataDir, { recursive: true, encoding: 'utf8' }).map(
    (name) => statSync(join(dataDir, name), { throwIfNoEntry: false })?.size ?? 0,
  );
  return {
    memoryBytes: Number(kib) * 1024,
    descriptors: readdirSync(`/proc/${pid}/fd`).length,
    diskBytes: sizes.reduce((sum, size) => sum + size, 0),
  };
}

/** The CPU time of a process and of its children that have exited. Linux counts it in 10 ms. */
function cpuMsOf(pid: number): number {
  const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
  const times = stat.slice(stat.lastIndexOf(')')).split(' ').slice(12, 16);
  return 10 * times.reduce((sum, time) => sum + Number(time), 0);
}

export function formatUsage({ memoryBytes, descriptors, diskBytes }: Usage): string {
  const [memory, disk] = [memoryBytes, diskBytes].map(formatSize);
  return `${memory} resident, ${descriptors} descriptors, ${disk} on disk`;
}

export class ResourceMonitor {
  readonly #nodes: Nodes;
  readonly #report: Report;
  readonly #samples = new Map<string, Sample[]>();

  constructor(nodes: Nodes, report: Report) {
    this.#nodes = nodes;
    this.#report = report;
  }

  /** Checks a node's usage against absolute limits, and returns it. */
  sample(n: number): Usage {
    const { pid } = this.#nodes.at(n);
    const process = `node ${nameOf(n)} (pid ${pid})`;
    const sample = { atMs: performance.now(), ...usageOf(pid, this.#nodes.dataDirOf(n)) };
    this.#samples.set(process, [...(this.#samples.get(process) ?? []), sample]);
    this.#report.save('resources.jsonl', { process, nodes: this.#nodes.running.length, ...sample });
    for (const problem of problemsOfUsage(sample))
      this.#report.violation('resources', `${process}: ${problem}`);
    return sample;
  }

  /** The CPU time that the test and all nodes have used so far. */
  get cpuMs(): number {
    const pids = [process.pid, ...this.#nodes.running.map((n) => this.#nodes.at(n).pid)];
    return pids.reduce((sum, pid) => sum + cpuMsOf(pid), 0);
  }

  /** Prints whether the memory of the process with the longest life has been level. */
  printSecondHalf(): void {
    const [longest] = [...this.#samples].sort(([, a], [, b]) => b.length - a.length);
    if (longest === undefined) return;
    const [process, samples] = longest;
    const { fromBytes, toBytes, isLevel } = secondHalfOf(samples);
    const maxBytes = Math.max(...samples.map(({ memoryBytes }) => memoryBytes));
    const [from, to, max] = [fromBytes, toBytes, maxBytes].map((bytes) => Math.round(bytes / MIB));
    this.#report.print(
      `${process}: resident memory is ${isLevel ? 'level' : 'NOT level'} over the second half: ` +
        `${from} MiB in the third quarter, ${to} MiB in the fourth; highest sample ${max} MiB`,
    );
  }

  /** Judges the processes that have lived long enough. */
  checkGrowth(): void {
    const judged = [...this.#samples].filter(([, samples]) => lifeMsOf(samples) >= MIN_LIFE_MS);
    if (judged.length === 0) this.#report.print('no node lived long enough to judge its growth');
    for (const [process, samples] of judged) {
      const minutes = Math.round(lifeMsOf(samples) / 60_000);
      this.#report.print(`${process}, medians of each third of ${minutes} minutes:`);
      for (const usage of mediansOf(samples)) this.#report.print(`  ${formatUsage(usage)}`);
      for (const problem of problemsOfGrowth(samples))
        this.#report.violation('resources', `${process}: ${problem}`, samples);
    }
  }
}
