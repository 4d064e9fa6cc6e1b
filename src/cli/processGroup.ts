/**
 * A program in a process group of its own, so that a signal also reaches the processes that it has
 * started, and a signal from the terminal reaches them only once, through this process.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { constants } from 'node:os';
import { systemClock } from '../base/clock.js';
import { sleep, systemTimers } from '../base/timers.js';

const FORWARDED = ['SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGTERM', 'SIGUSR1', 'SIGUSR2'] as const;
const HAS_GROUPS = process.platform !== 'win32';
const POLL_MS = 10;

export class ProcessGroup {
  /**
   * Resolves to the program's exit code, or like a shell to 128 plus the number of the signal that
   * ended it. Rejects if it cannot be started.
   */
  readonly exited: Promise<number>;
  readonly #child: ChildProcess;

  /** The program shares this process's standard streams, and gets its signals until it exits. */
  constructor([file = '', ...args]: readonly string[], env: NodeJS.ProcessEnv) {
    // Ctrl-Z is ignored: it would suspend this process, and leave the program unsupervised.
    const signals = [...FORWARDED, 'SIGTSTP'] as const;
    const forward = (signal: NodeJS.Signals): unknown => signal === 'SIGTSTP' || this.#kill(signal);
    for (const signal of signals) process.on(signal, forward);
    this.#child = spawn(file, args, { env, stdio: 'inherit', detached: HAS_GROUPS });
    this.exited = once(this.#child, 'exit')
      .then(([code, signal]) => code ?? 128 + constants.signals[signal as NodeJS.Signals])
      .finally(() => {
        for (const signal of signals) process.off(signal, forward);
      });
  }

  /** Returns false if no process of the group is left. */
  #kill(signal: NodeJS.Signals | 0): boolean {
    try {
      const { pid } = this.#child;
      return pid !== undefined && process.kill(HAS_GROUPS ? -pid : pid, signal);
    } catch {
      return false;
    }
  }

  /** Sends SIGTERM to the group, and SIGKILL to the processes that are left after `graceMs`. */
  async terminate(graceMs: number): Promise<void> {
    const deadlineMs = systemClock.monotonicMs() + graceMs;
    this.#kill('SIGTERM');
    while (this.#kill(0) && systemClock.monotonicMs() + POLL_MS < deadlineMs)
      await sleep(systemTimers, POLL_MS);
    this.#kill('SIGKILL');
  }
}
