/**
 * Applies updates of siblings to this node's store: read, compute, write if the version is
 * unchanged, else repeat. The updates of one key run one after another, so only other threads and
 * plain writes cause a repetition.
 */
import type { Timers } from '../../base/timers.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { encodeRequest, type Request } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_INSPECT,
  FLAG_PEEK,
  FLAG_WITH_EXPIRY,
  FLAG_WITH_META,
  OP_GET,
  OP_SET,
  TYPE_SIBLINGS,
} from '../../protocol/wire.js';
import { LOCAL_REPLICA, LOCAL_WRITER } from '../../security/principal.js';
import type { ArenaGeometry } from '../../store/geometry.js';
import type { Executor } from '../executor.js';
import { type LocalClient, UnlimitedClient } from '../sessions/localClient.js';
import type { Session } from '../sessions/session.js';
import { decodeRegister } from './register.js';
import type { StoredItem, Update } from './siblingWrites.js';

export interface PendingUpdate {
  readonly key: Uint8Array;
  readonly update: Update;
  /** The sender of a replicated record sends it to the other owners itself. */
  readonly isReplicated: boolean;
  /** Called once, when the result is stored or the update has failed. */
  readonly done: (status: number) => void;
}

/** With INSPECT, the key expires when it does for the conditional write that follows. */
const PEEK_FLAGS = FLAG_PEEK | FLAG_INSPECT | FLAG_WITH_META | FLAG_WITH_EXPIRY;

/** The frame writer shrinks back to this size after a larger request. */
const KEEP_BYTES = 4096;

/**
 * A request of a few bytes can make the thread copy a whole register several times. After reading
 * this much, the writer lets the thread serve its sockets before it starts another update.
 */
const YIELD_BYTES = 4 * 1024 * 1024;

type SizeLimits = Pick<ArenaGeometry, 'maxValueBytes' | 'maxStoredBytes'>;

export class SiblingWriter {
  readonly #executor: Executor;
  readonly #timers: Timers;
  readonly #limits: SizeLimits;
  readonly #replica = new UnlimitedClient(LOCAL_REPLICA);
  readonly #writer = new UnlimitedClient(LOCAL_WRITER);
  /** By key as Latin-1; the first update of each is running. */
  readonly #updates = new Map<string, PendingUpdate[]>();
  readonly #frame = new FrameWriter(KEEP_BYTES);
  #responses = 0;
  /** Since the last yield. */
  #readBytes = 0;
  /** Starts the updates that wait for the next tick. */
  readonly #postponed: (() => void)[] = [];

  constructor(executor: Executor, timers: Timers, limits: SizeLimits) {
    this.#executor = executor;
    this.#timers = timers;
    this.#limits = limits;
  }

  owns(session: Session): boolean {
    return session === this.#replica || session === this.#writer;
  }

  start(pending: PendingUpdate): void {
    const name = Buffer.from(pending.key).toString('latin1');
    const updates = this.#updates.get(name) ?? [];
    this.#updates.set(name, updates);
    if (updates.push(pending) === 1) this.#runFirst(name, updates);
  }

  /**
   * Executes now, for as long as updates make progress. With one step per tick, a busy thread's
   * inbox would never be empty, which a topology change waits for.
   */
  flush(): void {
    for (let before = -1; before !== this.#responses && !this.#executor.idle; ) {
      if (this.#readBytes >= YIELD_BYTES) return;
      before = this.#responses;
      this.#executor.run();
    }
  }

  #runFirst(name: string, updates: PendingUpdate[]): void {
    const pending = updates[0];
    if (pending === undefined) this.#updates.delete(name);
    else if (this.#readBytes >= YIELD_BYTES) this.#postpone(() => this.#runFirst(name, updates));
    else
      this.#attempt(pending, (status) => {
        updates.shift();
        pending.done(status);
        this.#runFirst(name, updates);
      });
  }

  #postpone(start: () => void): void {
    if (this.#postponed.push(start) > 1) return;
    this.#timers.soon(() => {
      this.#readBytes = 0;
      for (const postponed of this.#postponed.splice(0)) postponed();
      this.flush();
    });
  }

  #attempt(pending: PendingUpdate, finish: (status: number) => void): void {
    const { key, update, isReplicated } = pending;
    this.#call(this.#replica, { id: 0, opcode: OP_GET, flags: PEEK_FLAGS, key }, (read) => {
      this.#readBytes += read.size;
      const isRead = read.status === STATUS.OK || read.status === STATUS.NOT_FOUND;
      const write = isRead ? update(storedItemOf(read)) : read.status;
      if (typeof write === 'number') return finish(write);
      // The core cannot refuse a request that exceeds its inbox, which would stay queued forever.
      const maxBytes = this.#limits[isReplicated ? 'maxStoredBytes' : 'maxValueBytes'];
      if ((write.request.value?.length ?? 0) > maxBytes) return finish(STATUS.TOO_LARGE);
      const client = isReplicated && !write.isNew ? this.#replica : this.#writer;
      this.#call(client, write.request, ({ status }) => {
        if (isConflict(write.request, status)) this.#attempt(pending, finish);
        else finish(status);
      });
    });
  }

  #call(client: LocalClient, request: Request, done: (response: ResponseReader) => void): void {
    if (!client.isOpen) this.#executor.open(client);
    encodeRequest(this.#frame, request);
    const frame = client.expect(this.#frame.frame(), (response) => {
      this.#responses++;
      // Only an overflow leaves a request without a response.
      done(response as ResponseReader);
    });
    this.#frame.clear(KEEP_BYTES);
    this.#executor.submit(client, frame);
  }
}

function storedItemOf(response: ResponseReader): StoredItem | undefined {
  if (response.status !== STATUS.OK) return undefined;
  const value = response.bytes.subarray(response.bodyAt, response.bodyEnd);
  const register = response.encoding === TYPE_SIBLINGS ? decodeRegister(value) : undefined;
  return { version: response.version() ?? 0n, expiryMs: response.expiryMs(), value, register };
}

/** Whether a conditional write failed because the item had changed. */
function isConflict({ opcode }: Request, status: number): boolean {
  if (status === STATUS.VERSION_MISMATCH) return true;
  return opcode === OP_SET && (status === STATUS.EXISTS || status === STATUS.NOT_FOUND);
}
