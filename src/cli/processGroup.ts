/**
 * A program in a process group of its own, so that a signal also reaches the processes that it has
 * started, and a signal from the terminal reaches them only once, through this process.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { constants } from 'node:os';
import { HAS_GROUPS, signalGroup, terminateTree } from './processTree.js';

const FORWARDED = ['SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGTERM', 'SIGUSR1', 'SIGUSR2'] as const;

export class ProcessGroup {
  /**
   * Resolves to the program's exit code, or like a shell to 128 plus the number of the signal that
   * ended it. Rejects if it cannot be started.
   */
  readonly exited: Promise<number>;
  /** Undefined if it cannot be started. */
  readonly pid: number | undefined;

  /** The program shares this process's standard streams, and gets its signals until it exits. */
  constructor([file = '', ...args]: readonly string[], env: NodeJS.ProcessEnv) {
    // Ctrl-Z is ignored: it would suspend this process, and leave the program unsupervised.
    const signals = [...FORWARDED, 'SIGTSTP'] as const;
    const forward = (signal: NodeJS.Signals): void => {
      if (signal !== 'SIGTSTP' && this.pid !== undefined) signalGroup(this.pid, signal);
    };
    for (const signal of signals) process.on(signal, forward);
    const child = spawn(file, args, { env, stdio: 'inherit', detached: HAS_GROUPS });
    this.pid = child.pid;
    this.exited = once(child, 'exit')
      .then(([code, signal]) => code ?? 128 + constants.signals[signal as NodeJS.Signals])
      .finally(() => {
        for (const signal of signals) process.off(signal, forward);
      });
  }

  /** See `terminateTree`. */
  async terminate(graceMs: number): Promise<void> {
    if (this.pid !== undefined) await terminateTree(this.pid, graceMs);
  }
}
