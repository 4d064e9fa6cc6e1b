/**
 * Enforced memory limits for the servers of benchmarks and of the soak test. Each server gets a
 * cgroup without swap, below the cgroup of this process, whose limits therefore still apply. That
 * needs Linux, and the right to add groups.
 *
 * With cgroup v2, which is untested on a real kernel, this process must be alone in its cgroup.
 * Start it with `systemd-run --scope -p Delegate=yes`.
 */
import {
  accessSync,
  constants,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmdirSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { type Defer, temporaryDirectory } from './cleanup.js';

const GROUP_PREFIX = `orlop-${process.pid}-`;
const V1_FILES = { limit: 'memory.limit_in_bytes', swap: 'memory.swappiness' };
const V2_FILES = { limit: 'memory.max', swap: 'memory.swap.max' };

const quoted = (word: string): string => `'${word.replaceAll("'", "'\\''")}'`;

/** In v2, only the root may both have processes and give a controller to its children. */
function enableController(parent: string): void {
  const control = join(parent, 'cgroup.subtree_control');
  if (readFileSync(control, 'utf8').includes('memory')) return;
  if (readFileSync(join(parent, 'cgroup.procs'), 'utf8').trim() !== `${process.pid}`) {
    throw new Error(
      'with cgroup v2, this process needs a cgroup of its own: ' +
        'start it with systemd-run --scope -p Delegate=yes',
    );
  }
  mkdirSync(join(parent, 'driver'), { recursive: true });
  writeFileSync(join(parent, 'driver', 'cgroup.procs'), `${process.pid}`);
  writeFileSync(control, '+memory');
}

export class MemoryCgroups {
  readonly #parent: string;
  readonly #files: typeof V1_FILES;
  readonly #limitBytes: number;

  /** Throws if this machine does not allow the groups. `root` contains `proc` and `sys`. */
  constructor(limitBytes: number, root = '/') {
    const own = readFileSync(join(root, 'proc/self/cgroup'), 'utf8');
    const v1 = /^\d+:memory:(.*)$/m.exec(own)?.[1];
    const v2 = /^0::(.*)$/m.exec(own)?.[1] ?? '';
    this.#limitBytes = limitBytes;
    this.#files = v1 === undefined ? V2_FILES : V1_FILES;
    this.#parent = join(root, 'sys/fs/cgroup', v1 === undefined ? v2 : join('memory', v1));
    accessSync(this.#parent, constants.W_OK);
    if (v1 === undefined) enableController(this.#parent);
  }

  /**
   * The command prefix that runs a program in the group `name`, or without a name in a new group.
   * The process joins it before the program starts, because V8 sizes its heaps by the limit.
   */
  wrapper(name?: string): string[] {
    const { limit, swap } = this.#files;
    const script = [
      `group="$0${name ?? '$$'}"`,
      'mkdir -p "$group"',
      `echo ${this.#limitBytes} > "$group/${limit}"`,
      `if [ -e "$group/${swap}" ]; then echo 0 > "$group/${swap}"; fi`,
      'echo $$ > "$group/cgroup.procs"',
      'exec "$@"',
    ];
    return ['sh', '-ec', script.join('; '), join(this.#parent, GROUP_PREFIX)];
  }

  /** Removes the groups. It blocks, because a killed process takes a moment to leave its group. */
  remove(): void {
    const deadlineMs = performance.now() + 10_000;
    for (const name of readdirSync(this.#parent).filter((it) => it.startsWith(GROUP_PREFIX))) {
      const group = join(this.#parent, name);
      while (readFileSync(join(group, 'cgroup.procs')).length > 0 && performance.now() < deadlineMs)
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
      rmdirSync(group);
    }
  }
}

/**
 * Returns a program that runs `program` in a cgroup of its own with the limit, or undefined if this
 * machine does not allow that. Its processes must have been stopped before the cleanup.
 */
export function withMemoryLimit(program: string, bytes: number, defer: Defer): string | undefined {
  let cgroups: MemoryCgroups;
  try {
    cgroups = new MemoryCgroups(bytes);
  } catch {
    return undefined;
  }
  defer(() => cgroups.remove());
  const launcher = join(temporaryDirectory(defer), 'launch');
  const command = [...cgroups.wrapper(), program].map(quoted).join(' ');
  writeFileSync(launcher, `#!/bin/sh\nexec ${command} "$@"\n`, { mode: 0o755 });
  return launcher;
}
