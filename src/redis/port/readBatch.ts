/**
 * Serves the short reads of one turn of the event loop together: first all their commands, then all
 * their writes. A system call leaves the CPU's caches and branch predictors cold, which costs a
 * tenth of a pipelined command if the connections are served one by one.
 */
import { IdleWatch } from '../../base/clock.js';
import { coalesce, microtasks } from '../../base/coalesce.js';
import type { Runtime } from '../../base/runtime.js';
import type { Pipeline } from '../../pipeline/pipeline.js';
import { copyShared } from '../../store/sharedMemoryCopy.js';
import type { Engine } from '../engine/engine.js';
import { BATCH_AT, REPLIES_AT, type Workspace } from '../engine/workspace.js';
import { BulkReads } from './bulkReads.js';

export interface BatchedConnection {
  /** Runs its input. With a `replyBuffer`, which is lent until then, `sendReplies` follows. */
  runInput(replyBuffer?: Uint8Array): void;
  /** Like `runInput`, after `wake`. `sendReplies` follows. */
  runWoken(): void;
  sendReplies(): void;
}

/** A longer read has enough commands of its own, and is not worth a copy. */
const MAX_READ_BYTES = 16 * 1024;
/** More would gain nothing, and would delay the replies of the first. */
const MAX_CONNECTIONS = 32;
/** The buffer for the replies of each but the last. The core copies there faster than Node can. */
const REPLY_BYTES = 4096;

interface Deps extends Pick<Runtime, 'clock' | 'timers'> {
  readonly pipeline: Pick<Pipeline, 'isLinkFull'>;
}

const batches = new WeakMap<Engine, ReadBatch>();

export class ReadBatch {
  /** The core's input, of which the copies take the last part. */
  readonly memory: Uint8Array;
  /** The long reads, which are not batched. */
  readonly bulk: BulkReads;
  readonly #workspace: Workspace;
  readonly #clock: Deps['clock'];
  readonly #idleWatch: IdleWatch;
  #end = BATCH_AT;
  readonly #connections = new Array<BatchedConnection | undefined>(MAX_CONNECTIONS);
  readonly #replyBuffers: readonly Uint8Array[];
  #count = 0;
  /** While it runs: its Unix time, which its commands share like those of one long read. */
  nowMs: number | undefined;
  readonly #runSoon: () => void;
  readonly #woken: BatchedConnection[] = [];

  /** All ports of a thread share one, as they share its memory. */
  static of(engine: Engine, deps: Deps): ReadBatch {
    const batch = batches.get(engine) ?? new ReadBatch(engine.workspaces[0] as Workspace, deps);
    batches.set(engine, batch);
    return batch;
  }

  private constructor(workspace: Workspace, { clock, timers, pipeline }: Deps) {
    this.#clock = clock;
    this.bulk = new BulkReads(timers, () => pipeline.isLinkFull());
    this.#idleWatch = new IdleWatch(clock);
    this.memory = workspace.input;
    this.#workspace = workspace;
    this.#replyBuffers = Array.from({ length: MAX_CONNECTIONS - 1 }, (_, n) =>
      this.memory.subarray(REPLIES_AT + n * REPLY_BYTES, REPLIES_AT + (n + 1) * REPLY_BYTES),
    );
    this.#runSoon = coalesce(timers, () => this.#run());
  }

  /**
   * Copies `length` bytes from `at` on into `memory`, where they stay until the connection's
   * `runInput`. Returns their offset there, or 0 if the connection has to run them now.
   */
  add(connection: BatchedConnection, bytes: Uint8Array, at: number, length: number): number {
    // A stream may deliver input from within a write.
    if (length > MAX_READ_BYTES || this.nowMs !== undefined) return 0;
    // The read that wakes the thread is mostly alone, and a batch of one only adds work.
    if (this.#count === 0 && this.#idleWatch.hasWaited()) return 0;
    if (this.#end + length > REPLIES_AT || this.#count === MAX_CONNECTIONS) this.#run();
    const { core, inputAt } = this.#workspace;
    const to = this.#end;
    if (bytes === this.memory) core.copyVectors((inputAt + to) | 0, (inputAt + at) | 0, length);
    else copyShared(this.memory, to, bytes, at, at + length);
    // A copy is fastest between aligned addresses.
    this.#end += (length + 7) & ~7;
    this.#connections[this.#count++] = connection;
    this.#runSoon();
    return to;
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
    const last = this.#count - 1;
    this.nowMs = this.#clock.nowMs();
    for (let n = 0; n < last; n++) connections[n]?.runInput(this.#replyBuffers[n]);
    connections[last]?.runInput();
    for (let n = 0; n <= last; n++) {
      if (n < last) connections[n]?.sendReplies();
      connections[n] = undefined;
    }
    this.nowMs = undefined;
    this.#count = 0;
    this.#end = BATCH_AT;
  }
}
