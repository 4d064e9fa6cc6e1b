/**
 * Brings a follower to the master's positions, while the master goes on writing.
 *
 *   claim ─┬ the log has the entries after its position ─▶ send those
 *          └ otherwise ─▶ compare the keys ─▶ send the difference and the entries made meanwhile
 *
 * A source gets all that in one batch, so that it never holds a part of a transaction.
 *
 * A version cannot go down, neither in a store nor in a data log. So a follower's write that the
 * master lacks is rolled back by the master, which stores its own state of the key again, above
 * that write. All owners get that like any write, and end with the same version.
 */

import { asBuffer } from '../../base/asBuffer.js';
import { shareBefore } from '../../base/numericCursor.js';
import { ProgressMeter } from '../../base/progressMeter.js';
import { sumOf } from '../../base/sum.js';
import { attempt, interrupt, pause, runTask, suspend, type Task } from '../../base/task.js';
import { TokenBucket } from '../../base/tokenBucket.js';
import { ask } from '../../pipeline/walk.js';
import { isEarlyPart, isPart } from '../../protocol/parts.js';
import { requestFrame } from '../../protocol/request.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_CURSOR,
  FLAG_EDIT_RECORD,
  FLAG_EXPIRY,
  FLAG_TOMBSTONE,
  FLAG_VERSION,
  OP_MERGE,
} from '../../protocol/wire.js';
import {
  decodeReplicaResponse,
  encodeU64,
  mergeRequest,
  peekRequest,
  type ReplicaResponse,
} from '../replication/replicaRequests.js';
import { TOMBSTONE_GRACE_MS } from '../replication/replicatedWrite.js';
import type { DurableContext } from './context.js';
import type { Backlog, Follower } from './follower.js';
import { copyAhead, KeyComparison, RecordBuffer, type Surplus } from './keyComparison.js';
import { type Entry, type Position, recordsOf, UNKNOWN } from './partitionLogs.js';
import { applyLocally } from './replicaService.js';
import { mayBeSource, type ReplicaSet } from './replicaSets.js';

/** The size of the batches for a follower that is no source. */
const PART_BYTES = 1024 * 1024;
/** The backlog is sent at this interval while the rate limit holds up a copy. */
const MAX_PAUSE_MS = 20;

/** The MERGE that gives a key's state a version above `floor`, unless the key has changed. */
function restampRequest(key: Uint8Array, own: ReplicaResponse, floor: bigint, nowMs: number) {
  // An item that has expired is listed one below its version.
  const fields = { id: 0, opcode: OP_MERGE, key, version: floor + 2n };
  const flags = FLAG_VERSION | FLAG_CURSOR;
  if (own.version === undefined || own.tombstone) {
    const tombstone = { flags: flags | FLAG_EXPIRY | FLAG_TOMBSTONE, cursor: 0n };
    return requestFrame({ ...fields, ...tombstone, expiryMs: nowMs + TOMBSTONE_GRACE_MS });
  }
  const { version: cursor, expiryMs, encoding, value } = own;
  const item = { ...fields, expiryMs, encoding };
  const expiry = expiryMs === 0 ? 0 : FLAG_EXPIRY;
  if (!own.isOversized) return requestFrame({ ...item, cursor, value, flags: flags | expiry });
  // An edit without operations: its ticket, the previous version, and the digest before and after.
  const edit = Buffer.concat([encodeU64(0n), encodeU64(cursor), value, value]);
  return requestFrame({ ...item, value: edit, flags: FLAG_VERSION | FLAG_EDIT_RECORD | expiry });
}

export class CatchUp {
  readonly #context: DurableContext;
  readonly #follower: Follower;
  readonly #setOf: (partition: number) => ReplicaSet | undefined;
  readonly #backlog: Backlog = { entries: [], bytes: 0 };
  #partitions: readonly number[];
  readonly #records = new RecordBuffer();
  /** For the partitions whose keys are compared, the positions before the backlog. */
  readonly #positions = new Map<number, Position>();
  readonly #bandwidth: TokenBucket;
  /**
   * The keys that are copied last, while the backlog keeps all edits: oversized collections, and
   * those whose edits were dropped from it. By their bytes as Latin-1 strings, with the sizes of
   * the oversized ones.
   */
  readonly #edited = new Map<string, number>();
  #rolledBack = 0;

  /** `setOf` returns undefined for a partition of which this node is no longer the master. */
  constructor(
    context: DurableContext,
    follower: Follower,
    setOf: (partition: number) => ReplicaSet | undefined,
    partitions: readonly number[],
  ) {
    this.#context = context;
    this.#follower = follower;
    this.#setOf = setOf;
    this.#partitions = partitions;
    const perSecond = context.migrationRate();
    this.#bandwidth = new TokenBucket(context.clock, { perSecond, burstSeconds: 1 });
  }

  start(): void {
    const follower = this.#follower;
    for (const partition of this.#partitions) follower.catchingUp.set(partition, this.#backlog);
    runTask(attempt(this.#run()), (isComplete) => {
      if (isComplete || !this.#isRunning()) return;
      follower.unlink(this.#partitions[0] as number);
      follower.backOff();
    });
  }

  readonly #isRunning = (): boolean =>
    this.#follower.catchingUp.get(this.#partitions[0] as number) === this.#backlog;

  *#run(): Task {
    const { preamble, entries } = (yield* this.#follower.claim(this.#partitions)) ?? interrupt();
    if (entries.length !== this.#partitions.length) interrupt();
    yield* applyLocally(this.#context, 0, { preamble, entries: [] });
    if (!this.#isRunning()) interrupt();
    this.#replay(entries);
    if (this.#partitions.length > 0) yield* this.#copy();
  }

  /** Links the partitions whose entries the log still has, and keeps the others. */
  #replay(theirs: readonly Entry[]): void {
    const { logs } = this.#context;
    const tails = new Map<number, Entry[]>();
    for (const { partition, position } of theirs) {
      const tail = logs.entriesAfter(partition, position);
      if (tail === undefined) this.#positions.set(partition, logs.positionOf(partition));
      else tails.set(partition, tail);
    }
    this.#partitions = [...this.#positions.keys()];
    this.#follower.takeEntries(this.#backlog);
    if (tails.size > 0) this.#follower.link([...tails.keys()], [...tails.values()].flat());
  }

  *#copy(): Task {
    const { view, log, clock, arenas, afterCut } = this.#context;
    const peer = this.#follower.id;
    const meter = new ProgressMeter(clock);
    this.#backlog.stage = { subject: 'keys', meter };
    yield* new KeyComparison(this.#context, {
      source: view.self,
      target: peer,
      partitions: this.#positions,
      records: this.#records,
      onSurplus: (surplus) => this.#overwrite(surplus),
      onOversized: (key, bytes) => this.#copyLater(key, bytes),
      onCursor: (cursor) => meter.record(shareBefore(cursor, arenas)),
      onStep: (bytes) => this.#pace(bytes),
      shouldContinue: this.#isRunning,
    }).run();
    meter.record(1);
    yield* this.#copyEdited();
    // The records may include a part of a transaction that is not an entry yet.
    yield* suspend(afterCut);
    if (!this.#isRunning()) interrupt();
    log.info({ peer, rolledBack: this.#rolledBack }, 'compared the durable databases with a peer');
    const entries = this.#records.takeEntries(this.#positions).concat(this.#backlog.entries);
    this.#follower.link(this.#partitions, entries);
  }

  #copyLater(key: Uint8Array, bytes = 0): void {
    const name = asBuffer(key).toString('latin1');
    this.#edited.set(name, Math.max(bytes, this.#edited.get(name) ?? 0));
  }

  *#copyEdited(): Task {
    const totalBytes = sumOf([...this.#edited.values()], (bytes) => bytes);
    const meter = new ProgressMeter(this.#context.clock);
    if (totalBytes > 0) this.#backlog.stage = { subject: 'large collections', meter };
    let sentBytes = 0;
    const onPart = (bytes: number): void => {
      meter.record(Math.min(sentBytes / (totalBytes || 1), 1));
      sentBytes += bytes;
    };
    for (const name of this.#edited.keys())
      yield* this.#copyLast(Buffer.from(name, 'latin1'), onPart);
  }

  *#copyLast(key: Uint8Array, onPart: (bytes: number) => void): Task {
    const { view, sendLocal, clock } = this.#context;
    const response = yield* ask(sendLocal, peekRequest(key, true));
    const own = response && decodeReplicaResponse('', response);
    if (own === undefined || !this.#isRunning()) interrupt();
    if (own.version === undefined) return yield* this.#overwrite({ key, version: 0n });
    if (!own.isOversized) return this.#records.add(mergeRequest(key, own, clock.nowMs()));
    yield* copyAhead(this.#context, { source: view.self, records: this.#records }, key, (part) => {
      onPart(part.length);
      return this.#isRunning() ? this.#follower.sendEarlyPart(part) : interrupt();
    });
    // The early parts expire unless the last one follows.
    yield* this.#sendPart();
  }

  /** Sends the records that are due, and waits for the rate limit after `bytes` were copied. */
  *#pace(bytes: number): Task {
    const { timers, migrationRate } = this.#context;
    if (this.#isMigration()) this.#bandwidth.take(bytes);
    for (;;) {
      if (!this.#isRunning()) interrupt();
      this.#shortenBacklog();
      if (this.#records.bytes >= PART_BYTES) yield* this.#sendPart();
      this.#bandwidth.setRate(migrationRate());
      const delayMs = Math.ceil(this.#bandwidth.take(0));
      if (delayMs === 0) return;
      yield* pause(timers, Math.min(delayMs, MAX_PAUSE_MS));
    }
  }

  /** Only a new owner is in sync without being a source. Writes may be waiting for any other. */
  #isMigration(): boolean {
    const { view } = this.#context;
    const { id } = this.#follower;
    const set = this.#setOf(this.#partitions[0] as number);
    if (view.previousPlacement === undefined || set === undefined) return false;
    return view.isInSync(id) && !mayBeSource(set, id);
  }

  /**
   * Keeps a long comparison from throttling writes. Whole values can be sent in any order, but an
   * edit needs the value before it, which the follower may not have yet.
   */
  #shortenBacklog(): void {
    if (this.#backlog.bytes < this.#context.limits.capacity / 8) return;
    for (const entry of this.#follower.takeEntries(this.#backlog)) {
      const frame = recordsOf(entry);
      this.#positions.set(entry.partition, entry.position);
      for (const record = new RequestReader(frame); record.next(); ) {
        if (isEarlyPart(record.encoding, record.end - record.valueAt)) continue;
        if (record.flags & FLAG_EDIT_RECORD || isPart(record.encoding))
          this.#copyLater(record.key());
        else this.#records.add(frame.subarray(record.at, record.end));
      }
    }
  }

  /** A source gets no part. To save memory, one that lacks much is demoted if it can be spared. */
  *#sendPart(): Task {
    const { view, propose, limits } = this.#context;
    const { id } = this.#follower;
    const sets = [...new Set(this.#partitions.flatMap((it) => this.#setOf(it) ?? []))];
    const isSpare = sets.some(({ hasSpare, sources }) => hasSpare && sources.includes(id));
    if (isSpare && this.#records.bytes > limits.capacity) {
      propose({ kind: 'setDemoted', id, demoted: true, version: view.topology?.version ?? 0 });
      interrupt();
    }
    if (sets.some((set) => mayBeSource(set, id))) return;
    const entries = this.#records.takeEntries(this.#partitions.map((it) => [it, UNKNOWN]));
    // A failure ends the catch-up, and this task is never resumed.
    yield* suspend((resume) => this.#follower.send(entries, resume));
  }

  /** Has this node's state of a key replace the given version, by a record or by an entry. */
  *#overwrite({ key, version }: Surplus): Task {
    const { sendLocal, clock } = this.#context;
    let status: number | undefined;
    do {
      const response = yield* ask(sendLocal, peekRequest(key, true));
      const own = response && decodeReplicaResponse('', response);
      if (own === undefined || !this.#isRunning()) interrupt();
      if (own.isOversized) this.#copyLater(key);
      // The key has been written since, perhaps by an edit, which the follower could not apply.
      if ((own.version ?? 0n) > version) {
        if (!own.isOversized) this.#records.add(mergeRequest(key, own, clock.nowMs()));
        return;
      }
      status = (yield* ask(sendLocal, restampRequest(key, own, version, clock.nowMs())))?.status;
    } while (status === STATUS.VERSION_MISMATCH || status === STATUS.BEHIND);
    if (status === STATUS.OK) this.#rolledBack++;
    else if (status !== STATUS.EXISTS) interrupt();
  }
}
