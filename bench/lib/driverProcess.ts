/** The parent's handle to a driver process. */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import type { Defer } from './cleanup.js';
import type {
  ChurnCommand,
  Command,
  OpenCommand,
  Reply,
  RunCommand,
  RunResult,
} from './driver/messages.js';

const ENTRY = fileURLToPath(new URL('./driver/main.js', import.meta.url));

/** A child process that generates load for one server. */
export class DriverProcess {
  readonly #child: ChildProcess;

  private constructor() {
    this.#child = fork(ENTRY, [], { stdio: ['ignore', 'inherit', 'inherit', 'ipc'] });
  }

  /** Starts a driver and connects it to the server. With `defer`, it is closed in the cleanup. */
  static async open(command: Omit<OpenCommand, 'kind'>, defer?: Defer): Promise<DriverProcess> {
    const driver = new DriverProcess();
    defer?.(() => driver.close());
    await driver.#request({ kind: 'open', ...command });
    return driver;
  }

  /** Stores the keys 0..keys-1 and reads them all back. */
  async preload(keys: number): Promise<void> {
    await this.#request({ kind: 'preload', keys });
  }

  /** Sends inserts and overwrites, and waits for all responses. */
  async churn(command: Omit<ChurnCommand, 'kind'>): Promise<void> {
    await this.#request({ kind: 'churn', ...command });
  }

  /** Runs one measurement. */
  async run(command: Omit<RunCommand, 'kind'>): Promise<RunResult> {
    const { result } = await this.#request({ kind: 'run', ...command });
    if (result === undefined) throw new Error('the driver returned no result');
    return result;
  }

  /** Stops the process and waits for it to exit. */
  async close(): Promise<void> {
    if (this.#child.exitCode !== null || this.#child.signalCode !== null) return;
    const exited = once(this.#child, 'exit');
    this.#child.disconnect();
    await exited;
  }

  #request(command: Command): Promise<Extract<Reply, { kind: 'done' }>> {
    return new Promise((resolve, reject) => {
      const died = (): void => reject(new Error(`the driver exited during ${command.kind}`));
      this.#child.once('exit', died);
      this.#child.once('message', (reply: Reply) => {
        this.#child.off('exit', died);
        if (reply.kind === 'done') resolve(reply);
        else reject(new Error(reply.message));
      });
      this.#child.send(command);
    });
  }
}
