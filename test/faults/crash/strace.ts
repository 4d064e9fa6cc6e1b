/** Uses strace to fail a chosen system call, or to kill the process at that call. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';

/** The system calls that modify files. */
export const CALLS = [
  'write',
  'writev',
  'pwrite64',
  'pwritev',
  'fdatasync',
  'rename',
  'fsync',
  'unlink',
  'ftruncate',
] as const;
export type CallName = (typeof CALLS)[number];

/** A fault at one call. `action` is `signal=KILL` or an error such as `error=EIO`. */
export interface Injection {
  readonly call: CallName;
  readonly path: string;
  /** The 1-based index of the call, counted per thread and file. */
  readonly when: number;
  readonly action: string;
}

const BASE = ['strace', '-f', '-qq'];

/** A command prefix that injects the fault and writes the trace to `file`. */
export function injecting({ call, path, when, action }: Injection, file: string): string[] {
  const inject = `inject=${call}:${action}:when=${when}`;
  return [...BASE, '-o', file, '-P', path, '-e', `trace=${call}`, '-e', inject];
}

/** Whether the trace shows that an error was injected. */
export function didFail(file: string): boolean {
  return readFileSync(file, 'utf8').includes('(INJECTED)');
}

/** A command prefix that traces file-modifying calls to `file`, and stops at no others. */
export function tracing(file: string): string[] {
  return [...BASE, '--seccomp-bpf', '-y', '-o', file, '-e', `trace=${CALLS.join(',')}`];
}

/** Identifies a call across runs. */
export type Call = Omit<Injection, 'action'>;

/**
 * Parses the calls on files under `folder` from a trace. If two threads make the same call on the
 * same file, the fault hits the first one to reach that count.
 */
export function callsIn(file: string, folder: string): readonly Call[] {
  const counts = new Map<string, number>();
  const found = new Map<string, Call>();
  for (const line of readFileSync(file, 'utf8').split('\n')) {
    const [, thread, call, opened, named] =
      /^(\d+) +(\w+)\((?:\d+<([^>]*)>|"([^"]*)")/.exec(line) ?? [];
    const path = opened ?? named ?? '';
    if (call === undefined || !(path === folder || path.startsWith(`${folder}/`))) continue;
    const name = `${call} ${path}`;
    const when = (counts.get(`${thread} ${name}`) ?? 0) + 1;
    counts.set(`${thread} ${name}`, when);
    // Any thread of libuv's pool may write the Raft log, so only its first call is sure to recur.
    if (when > 1 && /\.raft(\.new)?$/.test(path)) continue;
    found.set(`${name} ${when}`, { call: call as CallName, path, when });
  }
  return [...found.values()];
}

/** The reason strace is unusable on this machine, or undefined. */
export function straceProblem(): string | undefined {
  try {
    execFileSync('strace', ['-f', '-qq', '-o', '/dev/null', 'true'], { stdio: 'pipe' });
    return undefined;
  } catch (error) {
    return `strace does not work: ${String(error)}`;
  }
}
