/**
 * A process that ends the program of `orlop lock` if the command cannot, because it has been killed
 * or paused. It is in a process group of its own, and reads a pipe from the command. Each line has
 * the program's process id and the time that is left of the lock. The system closes the pipe
 * however the command ends.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { ignore } from '../base/ignore.js';
import { bundleEntry } from '../base/packageRoot.js';
import { systemTimers, type Timer } from '../base/timers.js';
import { HAS_GROUPS, terminateTree } from './processTree.js';

export interface Watchdog {
  watch(pid: number, lock: { readonly remainingMs: number }): void;
  /** Ends the watchdog, and leaves the program's remaining processes alone. */
  dismiss(): void;
}

/**
 * `graceMs` is the program's time from SIGTERM to SIGKILL. Resolves to undefined on Windows, where
 * Node's job object ends the program with the command.
 */
export async function startWatchdog(graceMs: number): Promise<Watchdog | undefined> {
  if (!HAS_GROUPS) return undefined;
  const child = spawn(process.execPath, [bundleEntry('watchdog'), String(graceMs)], {
    env: { ...process.env, NODE_OPTIONS: '' },
    stdio: ['pipe', 'ignore', 'ignore'],
    detached: true,
  });
  await once(child, 'spawn');
  child.stdin.on('error', ignore);
  let timer: Timer | undefined;
  return {
    watch(pid, lock) {
      const report = (): unknown => child.stdin.write(`${pid} ${lock.remainingMs}\n`);
      report();
      // Even a renewal at the last moment is then reported before the grace period ends.
      timer = systemTimers.every(graceMs / 2, report);
    },
    dismiss() {
      timer?.cancel();
      child.kill('SIGKILL');
    },
  };
}

/** The watchdog's side. Resolves once the command is gone and the program has been ended. */
export async function runWatchdog(input: Readable, graceMs: number): Promise<void> {
  let leader = 0;
  let deadline: Timer | undefined;
  for await (const line of createInterface({ input })) {
    const [pid = 0, remainingMs = 0] = line.split(' ').map(Number);
    leader = pid;
    deadline?.cancel();
    // A command that runs has sent both signals by then, so the program gets no second SIGTERM.
    deadline = systemTimers.after(remainingMs + graceMs, () => void terminateTree(pid, 0));
  }
  if (leader > 0) await terminateTree(leader, graceMs);
  deadline?.cancel();
}
