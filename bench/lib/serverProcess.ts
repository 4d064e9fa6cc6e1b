/** A server's process, which ends with the benchmark at the latest. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';

const START_TIMEOUT_MS = 10_000;
const STOP_TIMEOUT_MS = 60_000;

export type CommandLine = readonly [program: string, ...args: string[]];

const children = new Set<ChildProcess>();
process.once('exit', () => {
  for (const child of children) child.kill('SIGKILL');
});

export class ServerProcess {
  readonly port: number;
  readonly #child: ChildProcess;
  #output = '';

  constructor([program, ...args]: CommandLine, port: number, env?: NodeJS.ProcessEnv) {
    this.port = port;
    const child = spawn(program, args, {
      env: { ...process.env, ...env },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    this.#child = child;
    children.add(child.once('exit', () => children.delete(child)));
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (chunk: Buffer) => {
        this.#output = (this.#output + chunk.toString()).slice(-4000);
      });
    }
    child.on('error', (error) => {
      this.#output += error.message;
    });
  }

  /** The process id, for measuring CPU time. */
  get pid(): number {
    if (this.#child.pid === undefined) throw this.#startError();
    return this.#child.pid;
  }

  /** The end of what the process has printed. */
  get output(): string {
    return this.#output;
  }

  /** Waits for the start to end. An error of `isReady` means that the server is not ready yet. */
  async waitUntil(isReady: () => Promise<boolean>, timeoutMs = START_TIMEOUT_MS): Promise<this> {
    const deadlineMs = performance.now() + timeoutMs;
    while (!(await isReady().catch(() => false))) {
      if (this.#hasExited() || performance.now() > deadlineMs) {
        this.signal('SIGKILL');
        throw this.#startError();
      }
      await sleep(20);
    }
    return this;
  }

  signal(signal: NodeJS.Signals): void {
    this.#child.kill(signal);
  }

  /** Sends `signal` and waits for the exit; sends SIGKILL after a minute. */
  async stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    if (this.#hasExited()) return;
    const exited = once(this.#child, 'exit');
    this.signal(signal);
    const killTimer = setTimeout(() => this.signal('SIGKILL'), STOP_TIMEOUT_MS);
    await exited;
    clearTimeout(killTimer);
  }

  #hasExited(): boolean {
    const { pid, exitCode, signalCode } = this.#child;
    return pid === undefined || exitCode !== null || signalCode !== null;
  }

  #startError(): Error {
    return new Error(`${this.#child.spawnargs.join(' ')} did not start:\n${this.#output}`);
  }
}
