/**
 * Enforced memory limits: a cgroup for each node, below the cgroup of this process.
 *
 * With cgroup v2, which is untested, the test must be alone in its cgroup. Start it with
 * `systemd-run --scope -p Delegate=yes`.
 */
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const MOUNT = '/sys/fs/cgroup';

/** In v2, only the root may both have processes and give a controller to its children. */
function enableController(parent: string): void {
  const control = join(parent, 'cgroup.subtree_control');
  if (readFileSync(control, 'utf8').includes('memory')) return;
  if (readFileSync(join(parent, 'cgroup.procs'), 'utf8').trim() !== `${process.pid}`) {
    throw new Error(
      'with cgroup v2, the test needs a cgroup of its own: ' +
        'systemd-run --scope -p Delegate=yes node dist/test/faults/soak/main.js …',
    );
  }
  mkdirSync(join(parent, 'test'), { recursive: true });
  writeFileSync(join(parent, 'test', 'cgroup.procs'), `${process.pid}`);
  writeFileSync(control, '+memory');
}

export class MemoryCgroups {
  readonly #parent: string;
  readonly #isV1: boolean;
  readonly #limitBytes: number;
  readonly #folders = new Set<string>();

  constructor(limitBytes: number) {
    const own = readFileSync('/proc/self/cgroup', 'utf8');
    const v1 = /^\d+:memory:(.*)$/m.exec(own)?.[1];
    const v2 = /^0::(.*)$/m.exec(own)?.[1] ?? '';
    this.#limitBytes = limitBytes;
    this.#isV1 = v1 !== undefined;
    this.#parent = v1 === undefined ? join(MOUNT, v2) : join(MOUNT, 'memory', v1);
    if (!this.#isV1) enableController(this.#parent);
    // This runs after the handler that kills the nodes, which was added at its import.
    process.once('exit', () => this.#remove());
  }

  /** The command prefix that runs a program within the limit of node `n`, without swap. */
  enter(n: number): string[] {
    const folder = join(this.#parent, `orlop-soak-${process.pid}-${n}`);
    mkdirSync(folder, { recursive: true });
    this.#folders.add(folder);
    const limit = join(folder, this.#isV1 ? 'memory.limit_in_bytes' : 'memory.max');
    const swap = join(folder, this.#isV1 ? 'memory.swappiness' : 'memory.swap.max');
    writeFileSync(limit, `${this.#limitBytes}`);
    if (existsSync(swap)) writeFileSync(swap, '0');
    return ['sh', '-c', 'echo $$ > "$0" && exec "$@"', join(folder, 'cgroup.procs')];
  }

  /** A killed process takes a moment to leave its cgroup. */
  #remove(): void {
    const deadlineMs = performance.now() + 10_000;
    for (const folder of this.#folders) {
      while (
        readFileSync(join(folder, 'cgroup.procs')).length > 0 &&
        performance.now() < deadlineMs
      )
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
      rmdirSync(folder);
    }
  }
}
