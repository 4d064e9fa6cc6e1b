/**
 * Brings a follower to the master's positions, while the master goes on writing.
 *
 *   claim ─┬ the log has the entries after its position ─▶ send those
 *          └ otherwise ─▶ compare the keys ─▶ send the difference and the entries made meanwhile
 *
 * The follower gets all that in one batch, so that its copy stays whole and counts in a takeover.
 * A large difference would take too much memory, and is sent in parts if the other owners are a
 * quorum. So is any difference from a copy that is not whole. Writes never wait for either.
 *
 * A version cannot go down, neither in a store nor in a data log. So a follower's write that the
 * master lacks is rolled back by the master, which stores its own state of the key again, above
 * that write. All owners get that like any write, and end with the same version.
 */

import { invariant } from '../../base/invariant.js';
import { shareBefore } from '../../base/numericCursor.js';
import { ProgressMeter } from '../../base/progressMeter.js';
import { sumOf } from '../../base/sum.js';
import { attempt, interrupt, pause, runTask, suspend, type Task } from '../../base/task.js';
import { TokenBucket } from '../../base/tokenBucket.js';
import { CONDITION, type Position, UNKNOWN } from '../../persistence/wal/positionTable.js';
import { ask } from '../../pipeline/walk.js';
import { isEarlyPart, isPart } from '../../protocol/parts.js';
import { requestFrame } from '../../protocol/request.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { STATUS } from '../../protocol/status.js';
import { toLatin1 } from '../../protocol/text.js';
import {
  FLAG_CURSOR,
  FLAG_EDIT_RECORD,
  FLAG_EXPIRY,
  FLAG_TOMBSTONE,
  FLAG_VERSION,
  OP_MERGE,
} from '../../protocol/wire.js';
import type { ReplicaSet } from '../../topology/replicaSets.js';
import { TransferWindow } from '../repair/transferWindow.js';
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
import {
  COPY_PART_BYTES,
  copyAhead,
  KeyComparison,
  RecordBuffer,
  type Surplus,
  versionAbove,
} from './keyComparison.js';
import { createEntry, type Entry, isWhole, recordsOf, sizeOf } from './partitionLogs.js';
import { applyLocally } from './replicaService.js';

/** The backlog may reach this multiple of a follower's capacity while a step of the copy waits. */
const BACKLOG_FACTOR = 8;
/** The backlog is sent at this interval while the rate limit holds up a copy. */
const MAX_PAUSE_MS = 20;

/** The MERGE that gives a key's state a version above `floor`, unless the key has changed. */
function restampRequest(key: Uint8Array, own: ReplicaResponse, floor: bigint, nowMs: number) {
  const fields = { id: 0, opcode: OP_MERGE, key, version: versionAbove(floor) };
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

/** See `Master`. */
interface CatchUpMaster {
  readonly sets: ReadonlyMap<number, ReplicaSet>;
  readonly cutRound: number;
  hasQuorumWithout(id: string, partition: number, round: number): boolean;
}

export class CatchUp {
  readonly #context: DurableContext;
  readonly #master: CatchUpMaster;
  readonly #follower: Follower;
  readonly #backlog: Backlog;
  /** The follower has acknowledged no entry after this round. */
  readonly #startRound: number;
  #partitions: readonly number[];
  readonly #records = new RecordBuffer();
  /** For the partitions whose keys are compared, the positions before the backlog. */
  readonly #positions = new Map<number, Position>();
  readonly #bandwidth: TokenBucket;
  /** A follower takes one batch at a time, so on a long link the parts grow to this window. */
  readonly #window: TransferWindow;
  /**
   * The keys that are copied after the comparison, one by one: oversized collections, and those
   * whose edits were dropped from the backlog. By `toLatin1`, with the sizes of the oversized ones.
   */
  readonly #edited = new Map<string, number>();
  #hasCompared = false;
  /** The one of those that is being copied, and its records since, which must follow the copy. */
  #current: { readonly name: string; readonly records: Uint8Array[] } | undefined;
  /** Whether the follower's copies of all these partitions are partial or damaged. */
  #isPartial = true;
  #earlyPartBytes = 0;
  #rolledBack = 0;

  constructor(
    context: DurableContext,
    master: CatchUpMaster,
    follower: Follower,
    partitions: readonly number[],
  ) {
    this.#context = context;
    this.#master = master;
    this.#follower = follower;
    this.#partitions = partitions;
    this.#startRound = master.cutRound;
    this.#window = new TransferWindow(context.clock);
    this.#backlog = { entries: [], bytes: 0, maxBytes: BACKLOG_FACTOR * context.limits.capacity };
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
    // The claim shows the round trip of the link, without the work on a part.
    const claim = this.#window.start(this.#follower.claim(this.#partitions), 0);
    const { preamble, entries } = (yield* claim) ?? interrupt();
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
      const own = logs.positionOf(partition);
      invariant(own.condition === CONDITION.complete, "a master's copy is complete");
      const tail = logs.entriesAfter(partition, position);
      if (tail === undefined) {
        this.#positions.set(partition, own);
        this.#isPartial &&= !isWhole(position);
      } else if (tail.length === 0 && position.condition !== own.condition)
        tails.set(partition, [createEntry(partition, UNKNOWN, own)]);
      else tails.set(partition, tail);
    }
    this.#partitions = [...this.#positions.keys()];
    this.#backlog.entries.length = this.#backlog.bytes = 0;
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
    this.#hasCompared = true;
    yield* this.#copyEdited();
    // The records may include a part of a transaction that is not an entry yet.
    yield* suspend(afterCut);
    if (!this.#isRunning()) interrupt();
    log.info({ peer, rolledBack: this.#rolledBack }, 'compared the durable databases with a peer');
    const entries = this.#records.takeEntries(this.#positions).concat(this.#backlog.entries);
    this.#follower.link(this.#partitions, entries);
  }

  #copyLater(key: Uint8Array, bytes = 0): void {
    const name = toLatin1(key);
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
    const backlog = this.#backlog;
    for (const [name, bytes] of this.#edited) {
      // The copy has the effects of all entries so far.
      this.#shortenBacklog(0);
      const current = { name, records: [] };
      this.#current = current;
      backlog.maxBytes += bytes;
      yield* this.#copyLast(Buffer.from(name, 'latin1'), onPart);
      this.#edited.delete(name);
      this.#current = undefined;
      for (const record of current.records) this.#records.add(record);
      // The early parts of a collection expire unless the last one follows.
      if (bytes > 0 || this.#hasPart) yield* this.#sendPart();
      backlog.bytes = sizeOf(backlog.entries);
      backlog.maxBytes -= bytes;
    }
  }

  *#copyLast(key: Uint8Array, onPart: (bytes: number) => void): Task {
    const { view, sendLocal, clock } = this.#context;
    const response = yield* ask(sendLocal, peekRequest(key, true));
    const own = response && decodeReplicaResponse('', response);
    if (own === undefined || !this.#isRunning()) interrupt();
    if (own.version === undefined) return yield* this.#overwrite({ key, version: 0n });
    if (!own.isOversized) return this.#records.add(mergeRequest(key, own, clock.nowMs()));
    const send = (part: Uint8Array): Task<number> => {
      onPart(part.length);
      return this.#sendEarlyPart(part);
    };
    const makeRoom = (removal: Uint8Array) => this.#makeRoom(removal);
    const options = { source: view.self, records: this.#records, send, makeRoom };
    yield* copyAhead(this.#context, options, key);
  }

  *#sendEarlyPart(part: Uint8Array): Task<number> {
    this.#earlyPartBytes += part.length;
    yield* this.#pace(0);
    return yield* this.#follower.sendEarlyPart(part);
  }

  *#makeRoom(removal: Uint8Array): Task<boolean> {
    this.#isPartial ||= this.#isSpare();
    if (!this.#isPartial) return false;
    this.#records.add(removal);
    yield* this.#sendPart();
    this.#follower.refusal = STATUS.OK;
    return true;
  }

  /** Whether the other owners are a quorum that has all the writes of the follower. */
  #isSpare(): boolean {
    const { id } = this.#follower;
    return this.#partitions.every((it) => this.#master.hasQuorumWithout(id, it, this.#startRound));
  }

  /** Sends the records that are due, and waits for the rate limit after `bytes` were copied. */
  *#pace(bytes: number): Task {
    const { timers, migrationRate, limits } = this.#context;
    if (this.#isMigration()) this.#bandwidth.take(bytes);
    for (;;) {
      if (!this.#isRunning()) interrupt();
      this.#shortenBacklog(limits.capacity / 8);
      if (this.#hasPart) yield* this.#sendPart();
      this.#bandwidth.setRate(migrationRate());
      const delayMs = Math.ceil(this.#bandwidth.take(0));
      if (delayMs === 0) return;
      yield* pause(timers, Math.min(delayMs, MAX_PAUSE_MS));
    }
  }

  /** The rate limit is only for a new owner. Any other may soon be needed for a quorum. */
  #isMigration(): boolean {
    const { id } = this.#follower;
    const set = this.#master.sets.get(this.#partitions[0] as number);
    return set?.holders.owners.includes(id) === false && this.#context.view.isInSync(id);
  }

  /**
   * Moves the backlog to the records if it has `minBytes`, so that a long copy takes little memory.
   * Whole values can be sent in any order. But an edit needs the value before it, which the
   * follower is sure to have only after the comparison, and only of keys that are not copied later.
   */
  #shortenBacklog(minBytes: number): void {
    const backlog = this.#backlog;
    if (sizeOf(backlog.entries) < minBytes) return;
    for (const entry of backlog.entries.splice(0)) {
      const frame = recordsOf(entry);
      this.#positions.set(entry.partition, entry.position);
      backlog.bytes -= entry.bytes.length;
      for (const record = new RequestReader(frame); record.next(); ) {
        const bytes = frame.subarray(record.at, record.end);
        if (this.#hasCompared) this.#addAfterComparison(toLatin1(record.key()), bytes);
        else if (isEarlyPart(record.encoding, record.end - record.valueAt)) continue;
        else if (record.flags & FLAG_EDIT_RECORD || isPart(record.encoding))
          this.#copyLater(record.key());
        else this.#records.add(bytes);
      }
    }
  }

  #addAfterComparison(name: string, record: Uint8Array): void {
    if (name === this.#current?.name) {
      this.#current.records.push(record);
      this.#backlog.bytes += record.length;
    } else if (!this.#edited.has(name)) this.#records.add(record);
  }

  get #hasPart(): boolean {
    return this.#records.bytes >= Math.max(COPY_PART_BYTES, this.#window.bytes);
  }

  /** Sends the records so far, if the follower's copy may be partial until the end. */
  *#sendPart(): Task {
    const isLarge = this.#records.bytes + this.#earlyPartBytes > this.#context.limits.capacity;
    this.#isPartial ||= isLarge && this.#isSpare();
    if (!this.#isPartial) return;
    if (!this.#isRunning()) interrupt();
    const { bytes } = this.#records;
    const entries = this.#records.takePart(this.#positions);
    // A failure ends the catch-up, and this task is never resumed.
    const ack = suspend((resume) => this.#follower.send(entries, resume));
    yield* this.#window.start(ack, bytes);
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
