/**
 * Serves the short reads of one turn of the event loop together: first all their commands, then all
 * their writes. A system call leaves the CPU's caches and branch predictors cold, which costs a
 * tenth of a pipelined command if the connections are served one by one.
 */
import { coalesce, microtasks } from '../../base/coalesce.js';
import type { Timers } from '../../base/timers.js';

export interface BatchedConnection {
  /** Runs the input that it has received. With `holdsReplies`, `sendReplies` follows. */
  runInput(holdsReplies: boolean): void;
  /** Like `runInput`, after `wake`. */
  runWoken(): void;
  sendReplies(): void;
}

/** A longer read has enough commands of its own, and is not worth a copy. */
const MAX_READ_BYTES = 16 * 1024;
const BATCH_BYTES = 8 * MAX_READ_BYTES;
/** More would gain nothing, and would delay the replies of the first. */
const MAX_CONNECTIONS = 32;

export class ReadBatch {
  /** Zeroing it would make it resident. */
  readonly #memory = Buffer.allocUnsafeSlow(BATCH_BYTES).buffer;
  #usedBytes = 0;
  #connections: BatchedConnection[] = [];
  #isRunning = false;
  readonly #runSoon: () => void;
  readonly #woken: BatchedConnection[] = [];

  constructor(timers: Timers) {
    this.#runSoon = coalesce(timers, () => this.#run());
  }

  /**
   * Returns a copy of the bytes that is valid until the connection's `runInput`, or undefined if
   * the connection has to run them now.
   */
  add(connection: BatchedConnection, bytes: Uint8Array): Uint8Array | undefined {
    // A stream may deliver input from within a write.
    if (bytes.length > MAX_READ_BYTES || this.#isRunning) return undefined;
    const isFull = this.#usedBytes + bytes.length > BATCH_BYTES;
    if (isFull || this.#connections.length === MAX_CONNECTIONS) this.#run();
    const copy = new Uint8Array(this.#memory, this.#usedBytes, bytes.length);
    copy.set(bytes);
    // The copy from here to the core is fastest between aligned addresses.
    this.#usedBytes += (bytes.length + 7) & ~7;
    this.#connections.push(connection);
    this.#runSoon();
    return copy;
  }

  /** Runs a connection whose blocked command can go on, with the others, before any further I/O. */
  wake(connection: BatchedConnection): void {
    if (this.#woken.push(connection) === 1) microtasks.soon(this.#runWoken);
  }

  readonly #runWoken = (): void => {
    // Each may wake the next waiter for its key.
    for (const connection of this.#woken) connection.runWoken();
    for (const connection of this.#woken.splice(0)) connection.sendReplies();
  };

  #run(): void {
    const connections = this.#connections;
    const last = connections.pop();
    this.#isRunning = true;
    for (const connection of connections) connection.runInput(true);
    last?.runInput(false);
    for (const connection of connections) connection.sendReplies();
    this.#isRunning = false;
    // Setting the length would call into the runtime.
    if (connections.length > 0) this.#connections = [];
    this.#usedBytes = 0;
  }
}
