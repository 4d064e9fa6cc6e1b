/**
 * Brings a follower to the master's positions, while the master goes on writing.
 *
 *   claim ─┬ the log has the entries after its position ─▶ send those
 *          └ otherwise ─▶ compare the keys ─▶ send the difference and the entries made meanwhile
 *
 * The follower normally gets the difference and those entries in one batch. Its copy then never
 * holds a part of a transaction, so it stays *whole*, and a takeover can adopt it at any moment. A
 * large difference would take too much memory that way. It is sent in parts instead, provided that
 * the other owners are a quorum without this follower. A copy that is not whole anyway always gets
 * parts. In no case do writes wait for the catch-up.
 *
 * The follower may also have a write that the master lacks, from an earlier master. It cannot just
 * go back to the master's state, because stores and data logs keep the highest version of a key. So
 * the master *rolls the write back*: it stores its own state of the key again, with a version above
 * that write. All owners get that like any other write, and end with the same version.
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
  encodeU64,
  mergeRequest,
  peekRequest,
  type ReplicaResponse,
  readReplica,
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

/**
 * While a step of the copy waits for the follower, the backlog may grow to this multiple of
 * `limits.capacity`. Beyond that, the catch-up starts again.
 */
const BACKLOG_FACTOR = 8;
/** While the rate limit holds up a copy, the catch-up wakes this often to send its backlog. */
const MAX_PAUSE_MS = 20;
const OUTRUN_MESSAGE =
  'durable databases are written faster than a peer copies them; starting again';

/**
 * Builds the MERGE of a rollback, which stores this node's state of a key (`own`) again with a
 * version above `floor`. The request is conditional, and fails if the key has changed since `own`
 * was read.
 */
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
  // An oversized collection fits in no request, so it gets its new version from an edit without
  // operations. That consists of a ticket, the previous version, and the digest before and after.
  const edit = Buffer.concat([encodeU64(0n), encodeU64(cursor), value, value]);
  return requestFrame({ ...item, value: edit, flags: FLAG_VERSION | FLAG_EDIT_RECORD | expiry });
}

/** The members of `Master` that a catch-up uses. Importing that class would make a cycle. */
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
  /**
   * The master's round when the catch-up began. The follower has acknowledged no later entry, so
   * the other owners have all its writes once they have this round.
   */
  readonly #startRound: number;
  #partitions: readonly number[];
  readonly #records = new RecordBuffer();
  /**
   * For each partition whose keys are compared, the position that the follower reaches with
   * `#records`. The entries of the backlog continue from there.
   */
  readonly #positions = new Map<number, Position>();
  readonly #bandwidth: TokenBucket;
  /**
   * Sets the size of the parts. A follower takes one batch per round trip, so on a link with a long
   * round trip the parts must be larger to use its bandwidth.
   */
  readonly #window: TransferWindow;
  /**
   * The keys that are copied one by one after the comparison: oversized collections, and keys whose
   * edits were dropped from the backlog. Maps `toLatin1(key)` to the size of an oversized
   * collection, or else to 0.
   */
  readonly #edited = new Map<string, number>();
  #hasCompared = false;
  /**
   * The key of `#edited` that is being copied now, and the records written to it since its copy
   * began. They are held back, because the follower can apply them only after the copy.
   */
  #current: { readonly name: string; readonly records: Uint8Array[] } | undefined;
  /**
   * Whether the follower may get parts: its copies of all these partitions are partial or damaged
   * already, or the master has decided that they may become partial.
   */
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
    this.#backlog = {
      entries: [],
      bytes: 0,
      maxBytes: BACKLOG_FACTOR * context.limits.capacity,
      onOutrun: () => context.log.warn({ peer: follower.id }, OUTRUN_MESSAGE),
    };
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
    // The window times the claim, because that takes the follower almost no work, and so measures
    // the round trip of the link alone.
    const claim = this.#window.start(this.#follower.claim(this.#partitions), 0);
    const { preamble, entries } = (yield* claim) ?? interrupt();
    if (entries.length !== this.#partitions.length) interrupt();
    const status = yield* applyLocally(this.#context, 0, { preamble, entries: [] });
    if (status !== STATUS.OK || !this.#isRunning()) interrupt();
    this.#replay(entries);
    if (this.#partitions.length > 0) yield* this.#copy();
  }

  /**
   * Sends the missing entries of each partition for which this node's log still has them, given the
   * follower's positions. The other partitions stay in `#partitions`, for a comparison.
   */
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
    // The comparison has read the live store, so the records may include a part of a transaction
    // that is not in an entry yet. After the next cut, the backlog has the rest of it.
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
      // The copy that follows includes the effects of all entries so far. So the backlog is emptied
      // first, which drops its edits of this key, and only later ones are kept for the follower.
      this.#shortenBacklog(0);
      const current = { name, records: [] };
      this.#current = current;
      backlog.maxBytes += bytes;
      yield* this.#copyLast(Buffer.from(name, 'latin1'), onPart);
      this.#edited.delete(name);
      this.#current = undefined;
      for (const record of current.records) this.#records.add(record);
      // The follower lets the early parts of a collection expire unless the last one follows soon.
      // So after an oversized collection, the records are sent even if they are few.
      if (bytes > 0 || this.#hasPart) yield* this.#sendPart();
      backlog.bytes = sizeOf(backlog.entries);
      backlog.maxBytes -= bytes;
    }
  }

  /** Copies the current state of one key of `#edited`. */
  *#copyLast(key: Uint8Array, onPart: (bytes: number) => void): Task {
    const { view, sendLocal, clock } = this.#context;
    const own = yield* readReplica(sendLocal, peekRequest(key, true));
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

  /**
   * Removes the follower's older value of a collection that does not fit beside the new one. That
   * makes its copy partial, so this returns false instead if a quorum still depends on the copy.
   */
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

  /**
   * Whether the follower is a new owner that a migration fills. Only that is held to the rate
   * limit, because a returning owner may soon be needed for a quorum.
   */
  #isMigration(): boolean {
    const { id } = this.#follower;
    const set = this.#master.sets.get(this.#partitions[0] as number);
    return set?.holders.owners.includes(id) === false && this.#context.view.isInSync(id);
  }

  /**
   * Once the backlog has `minBytes`, moves its writes to `#records`, from where they can leave in
   * parts. A long copy then takes little memory.
   *
   * Whole values can be merged in any order. But an edit applies only to the value before it, and
   * the follower is not sure to have that until the comparison has ended. So an earlier edit is
   * dropped, and its key is copied later instead. Further edits of such a key are dropped too,
   * until its copy begins.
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

  /**
   * Sends the records so far as one part, unless the follower's copy has to stay whole. It may
   * become partial once the difference exceeds the capacity and the other owners are a quorum.
   */
  *#sendPart(): Task {
    const isLarge = this.#records.bytes + this.#earlyPartBytes > this.#context.limits.capacity;
    this.#isPartial ||= isLarge && this.#isSpare();
    if (!this.#isPartial) return;
    if (!this.#isRunning()) interrupt();
    const { bytes } = this.#records;
    const entries = this.#records.takePart(this.#positions);
    // If the part fails, the follower is unlinked, which ends the catch-up. This task is then never
    // resumed.
    const ack = suspend((resume) => this.#follower.send(entries, resume));
    yield* this.#window.start(ack, bytes);
  }

  /**
   * Makes this node's state of a key replace the follower's, which has `version`. If this node's
   * version is higher by now, a record of it is enough. Otherwise this node rolls the follower's
   * write back, and the new version reaches all owners in an ordinary entry.
   */
  *#overwrite({ key, version }: Surplus): Task {
    const { sendLocal, clock } = this.#context;
    let status: number | undefined;
    do {
      const own = yield* readReplica(sendLocal, peekRequest(key, true));
      if (own === undefined || !this.#isRunning()) interrupt();
      if (own.isOversized) this.#copyLater(key);
      // The key has been written since the comparison, so no rollback is needed. But that write may
      // be an edit, which does not apply to the follower's value, so the whole value is sent.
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
