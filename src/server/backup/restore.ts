/**
 * `POST /cache/restore`: writes every item of the backup in the request body.
 *
 * Items are written like any client's SET and routed to their owners, so they get new versions and
 * overwrite existing values. With `merge` they keep their original versions and overwrite only
 * older values; `mergeForwarding.ts` routes them. Siblings are joined with the stored ones either
 * way.
 *
 * One frame is in flight at a time, and the request body is paused meanwhile. If a
 * request fails transiently, the frame is retried from that request on, so that the later of two
 * records for one key still wins.
 *
 * A remove undoes the earlier records of a key that changed during the backup. Removes have frames
 * of their own, so that they run between the key's old and new value, whatever the types of those.
 *
 * Strong keys always get new versions, because versions are fencing tokens and must only grow. They
 * replace an existing key only with `overwritesStrong`, since a counter would move back. A key with
 * a TTL never does: it may be a lock, and its old lease would free the lock while the current
 * holder still counts on it.
 *
 * A restore is idempotent, so one that has failed is finished by sending the whole backup again.
 */

import { messageOf } from '../../base/errors.js';
import type { Runtime } from '../../base/runtime.js';
import type { Timer } from '../../base/timers.js';
import { versionTimeMs } from '../../base/versionTime.js';
import { TOMBSTONE_GRACE_MS } from '../../cluster/replication/replicatedWrite.js';
import { BackupReader } from '../../persistence/backup/backupReader.js';
import type { DataKeys } from '../../persistence/disk/encryption.js';
import type { RecordCursor } from '../../persistence/format/record.js';
import type { Pipeline } from '../../pipeline/pipeline.js';
import { Session } from '../../pipeline/sessions/session.js';
import { copyBytes, u32At } from '../../protocol/bytes.js';
import { collectionTypeOf } from '../../protocol/collections.js';
import type { FrameWriter } from '../../protocol/frameWriter.js';
import { partialRestoreMessage } from '../../protocol/http/partialRestore.js';
import type { RestoreSummary } from '../../protocol/http/restoreOutcome.js';
import { isDamagedCollection } from '../../protocol/packed.js';
import { isPart, PART_START_AT } from '../../protocol/parts.js';
import { encodeRequest, type Request } from '../../protocol/request.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { ResponseReader } from '../../protocol/responseReader.js';
import { NO_SPACE_STATUSES, STATUS, type StatusName, statusOf } from '../../protocol/status.js';
import { restoreCollectionRequest } from '../../protocol/storedItems.js';
import {
  FLAG_AUTHOR,
  FLAG_EXPIRY,
  FLAG_IF_ABSENT,
  FLAG_TOMBSTONE,
  FLAG_TTL,
  FLAG_VERSION,
  LEVEL_ONE,
  NAMESPACE_STRONG,
  OP_DELETE,
  OP_GET,
  OP_JOIN_SIBLINGS,
  OP_MERGE,
  OP_PURGE,
  OP_SET,
  TYPE_SIBLINGS,
} from '../../protocol/wire.js';
import { BACKUP } from '../../security/principal.js';
import { forwardMerges, type MergeForwardingDeps } from './mergeForwarding.js';
import { FRAME_BYTES, type RestoreBuffers } from './restoreBuffers.js';
import { isItem } from './restoreSelection.js';
import type { FlowControl } from './streams.js';
import { STRONG_DEADLINE_MS } from './strongShards.js';

const RETRY_DELAY_MS = 10;
/** Together longer than an unfinished series of parts keeps out the next. */
const MAX_RETRIES = 600;
/** A client that vanishes without closing its connection must not block the next restore. */
const IDLE_TIMEOUT_MS = 15_000;
const SEND_AGAIN = 'remove the cause and send the whole backup again';
const RESP_ERROR = '-'.charCodeAt(0);
/** Stands for the status of a read that has found another value than the backup's. */
const DIFFERS = STATUS.VERSION_MISMATCH;

/** Transient statuses, with the error message to report when the retries run out. */
const RETRYABLE: Readonly<Record<number, string>> = {
  [STATUS.BUSY]: 'the node has no free memory',
  [STATUS.UNAVAILABLE]: 'too few owners are reachable for some items',
  // The write may have been applied, but repeating it is harmless.
  [STATUS.OUTCOME_UNKNOWN]: 'the writes of some items were not confirmed',
};

/** Statuses that end the restore of strong keys. `UNAVAILABLE` comes after a wait for a leader. */
const STRONG_FAILURES: Readonly<Record<number, string>> = {
  [STATUS.NO_SPACE]: 'the strong keys exceed the quota of a shard: raise --strong-memory',
  [STATUS.UNAVAILABLE]: 'a shard of the strong keyspace has no leader',
};

/** A frame whose request ids count from 0. */
interface Batch {
  readonly writer: FrameWriter;
  requests: number;
  isStrong: boolean;
  /** Its only request is an early part of a collection, which is counted with its last. */
  isEarlyPart?: boolean;
  /** It has only removes, which are counted only if they are refused. */
  isRemove?: boolean;
  /** The ids of the requests that only prepare the next one, and are not counted. */
  readonly preparations: Set<number>;
  /** By the id of a read that precedes the write of a strong key: the backup's value. */
  readonly strongValues: Map<number, Uint8Array>;
}

export interface RestoreFailure {
  readonly status: StatusName;
  readonly message: string;
}

export interface RestoreDeps extends Runtime {
  readonly pipeline: Pipeline;
  readonly merge: boolean;
  /** Absent if this node is the whole cluster. */
  readonly peers?: MergeForwardingDeps | undefined;
  readonly overwritesStrong?: boolean;
  /** Whether a log may have a later delete of the record's key, which the store has forgotten. */
  readonly mayHaveForgottenDelete?: (record: RecordCursor) => boolean;
  /** Selects the items that were asked for. */
  readonly isSelected?: ((record: RecordCursor) => boolean) | undefined;
  /** Selects the items, in the restore of one node. */
  readonly isOwn?: ((record: RecordCursor) => boolean) | undefined;
  /** How far a merged version may be ahead of the local clock. */
  readonly maxSkewMs: number;
  /** Returns the reason why merging is not allowed now, if any. */
  readonly checkMerge: () => string | undefined;
  readonly maxFrameBytes: number;
  /** Candidate keys for decrypting the backup. */
  readonly keys: DataKeys;
  /** For this restore's exclusive use until it ends. */
  readonly buffers: RestoreBuffers;
  readonly done: (result: RestoreSummary | RestoreFailure) => void;
}

export class Restore extends Session {
  readonly #deps: RestoreDeps;
  readonly #backup: BackupReader;
  readonly #reader = new ResponseReader();
  #flow: FlowControl | undefined;
  /** The frame that is being written. */
  #next: Batch;
  readonly #ready: Batch[] = [];
  /** The frame in flight. */
  #frame: Batch | undefined;
  #pendingResponses = 0;
  /** Id of the first request in the frame that must be retried. */
  #retryFrom = Number.POSITIVE_INFINITY;
  #retryStatus: number = STATUS.BUSY;
  #retries = 0;
  #bodyComplete = false;
  /** The error that stopped parsing. Items before it are still restored. */
  #parseError: string | undefined;
  #ended = false;
  #hasSubmitted = false;
  /** Runs while the restore waits for more of the body. */
  #idleTimer: Timer | undefined;
  readonly #counts = { restored: 0, older: 0, expired: 0, refused: 0 };
  #skipped = 0;
  #unselected = 0;
  #strongRestored = 0;
  #strongKept = 0;
  /** Final statuses by request id. Counted at the end of the frame, unless they are retried. */
  readonly #outcomes = new Map<number, number>();

  constructor(deps: RestoreDeps) {
    super(BACKUP);
    this.#deps = deps;
    this.#next = this.#newBatch();
    this.#backup = new BackupReader(
      deps.maxFrameBytes,
      (record) => this.#add(record),
      deps.keys,
      deps.buffers.bytes,
    );
  }

  /** Starts flow control. `push` may already have been called. */
  start(flow: FlowControl): void {
    this.#flow = flow;
    if (!this.#ended) this.#updateFlow();
  }

  #end(result: RestoreSummary | RestoreFailure): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#idleTimer?.cancel();
    for (const batch of [this.#next, this.#frame, ...this.#ready])
      this.#deps.buffers.release(batch?.writer);
    if (this.isOpen) this.#deps.pipeline.close(this);
    this.#deps.done(result);
  }

  /** Aborts. Items already restored are kept. */
  fail(status: StatusName, reason: string, remedy = SEND_AGAIN): void {
    const partial = partialRestoreMessage(reason, this.#counts.restored, remedy);
    this.#end({ status, message: this.#hasSubmitted ? partial : reason });
  }

  /** Consumes a chunk of the request body. */
  push(chunk: Uint8Array, isLast: boolean): void {
    if (this.#ended || this.#parseError !== undefined) return;
    if (!this.isOpen) this.#deps.pipeline.open(this);
    this.#bodyComplete = isLast;
    this.#parse(chunk, isLast);
    this.#updateFlow();
    if (this.#frame === undefined) this.#submit();
  }

  /** Parses a chunk of the backup into request frames. */
  #parse(chunk: Uint8Array, isLast: boolean): void {
    try {
      this.#backup.push(chunk);
      if (isLast) this.#backup.finish();
    } catch (error) {
      // Earlier blocks passed their checks and are already queued.
      this.#parseError = messageOf(error);
    }
    if (isLast || this.#parseError !== undefined) this.#finishFrame();
  }

  #add(record: RecordCursor): void {
    const { merge, clock, isSelected, isOwn, overwritesStrong } = this.#deps;
    const isRemove = record.kind === 'remove';
    const items = Number(isItem(record));
    if (isSelected?.(record) === false) {
      this.#unselected += items;
      return;
    }
    if (isOwn?.(record) === false) {
      this.#skipped += items;
      return;
    }
    const nowMs = clock.nowMs();
    if (record.expiryMs !== 0 && record.expiryMs <= nowMs) {
      this.#counts.expired += items;
      return;
    }
    const isStrong = record.kind === 'strongPut';
    if (merge && !isStrong && !this.#mayMerge(record)) {
      this.#counts.refused += isRemove ? 1 : items;
      return;
    }
    // A part must wait for the one before it, and the last must not be repeated for another key.
    const isAlone = isPart(record.encoding);
    const isAlike = isStrong === this.#next.isStrong && isRemove === this.#next.isRemove;
    if (isAlone || !isAlike) this.#finishFrame();
    this.#next.isStrong = isStrong;
    this.#next.isRemove = isRemove;
    this.#prepare(record);
    const { writer, requests: id } = this.#next;
    const at = writer.at;
    const request = isStrong
      ? strongRequest(id, record, merge || !overwritesStrong, nowMs)
      : isRemove
        ? removeRequest(id, record, merge, nowMs)
        : cacheRequest(id, record, merge);
    // Whatever the default, so that all records are replicated as the merged ones are.
    request.level = LEVEL_ONE;
    encodeRequest(writer, request);
    if (writer.at - at > this.#deps.maxFrameBytes) {
      writer.truncate(at);
      this.#next.strongValues.delete(id - 1);
      this.#counts.refused += items;
      return;
    }
    this.#next.requests++;
    this.#next.isEarlyPart = record.kind === 'part';
    if (isAlone || writer.at >= FRAME_BYTES) this.#finishFrame();
  }

  /**
   * A strong key is read first, to tell whether keeping it leaves anything out. And the log must
   * not keep a delete that would win over the old version of a merged key after a restart.
   */
  #prepare(record: RecordCursor): void {
    const { merge, overwritesStrong, mayHaveForgottenDelete } = this.#deps;
    const batch = this.#next;
    const id = batch.requests;
    if (batch.isStrong && !merge && !overwritesStrong && record.expiryMs === 0) {
      const read = { id, opcode: OP_GET, namespace: NAMESPACE_STRONG, key: record.key() };
      encodeRequest(batch.writer, { ...read, deadlineMs: STRONG_DEADLINE_MS });
      batch.strongValues.set(id, copyBytes(record.value()));
    } else if (
      !batch.isStrong &&
      merge &&
      startsValue(record) &&
      mayHaveForgottenDelete?.(record)
    ) {
      const flags = FLAG_VERSION | FLAG_IF_ABSENT;
      encodeRequest(batch.writer, { id, opcode: OP_PURGE, flags, version: 0n, key: record.key() });
    } else return;
    batch.preparations.add(batch.requests++);
  }

  /** A MERGE stores any version and any bytes. */
  #mayMerge(record: RecordCursor): boolean {
    if (this.#hasFutureTimestamp(record)) return false;
    return !isDamagedCollection(this.#deps.random, record.encoding, record.value());
  }

  /**
   * Versions only grow, so clearing an item with a future timestamp would push all later versions
   * into the future too, and other nodes would reject them.
   */
  #hasFutureTimestamp(record: RecordCursor): boolean {
    const { clock, maxSkewMs } = this.#deps;
    return versionTimeMs(record.version()) > clock.nowMs() + maxSkewMs;
  }

  /** Queues the requests written so far as one frame. */
  #finishFrame(): void {
    if (this.#next.requests === 0) return;
    this.#ready.push(this.#next);
    this.#next = this.#newBatch();
  }

  #newBatch(): Batch {
    const writer = this.#deps.buffers.acquire();
    return {
      writer,
      requests: 0,
      isStrong: false,
      preparations: new Set(),
      strongValues: new Map(),
    };
  }

  /** Reads more of the body only while no work is pending. */
  #updateFlow(): void {
    this.#idleTimer?.cancel();
    if (this.#ready.length > 0 || this.#frame !== undefined) {
      this.#flow?.pause();
      return;
    }
    const expire = (): void => this.fail('TIMEOUT', 'the rest of the body did not arrive');
    this.#idleTimer = this.#deps.timers.after(IDLE_TIMEOUT_MS, expire);
    this.#flow?.resume();
  }

  /** Submits the next frame, or ends the restore if there is none left. */
  #submit(): void {
    this.#deps.buffers.release(this.#frame?.writer);
    this.#frame = this.#ready.shift();
    this.#retries = 0;
    if (this.#frame !== undefined) this.#execute(this.#frame, 0);
    else if (this.#parseError !== undefined)
      this.fail('BAD_REQUEST', this.#parseError, 'send an intact copy of the whole backup');
    else if (this.#bodyComplete) this.#finish();
    else this.#updateFlow();
  }

  #finish(): void {
    const { skipped, items } = this.#backup;
    this.#end({
      items: items + skipped,
      ...this.#counts,
      refused: this.#counts.refused + skipped,
      ...(this.#deps.isOwn && { skipped: this.#skipped }),
      ...(this.#deps.isSelected && { unselected: this.#unselected }),
      ...(this.#strongRestored > 0 && { strong_restored: this.#strongRestored }),
      ...(this.#strongKept > 0 && { strong_kept: this.#strongKept }),
    });
  }

  /** Submits the requests of a frame from id `first` on. */
  #execute({ writer, requests, isStrong }: Batch, first: number): void {
    const { pipeline, merge, peers, checkMerge } = this.#deps;
    const rejection = merge ? checkMerge() : undefined;
    if (rejection !== undefined) {
      this.fail('UNAVAILABLE', rejection);
      return;
    }
    this.#hasSubmitted = true;
    this.#pendingResponses = requests - first;
    this.#retryFrom = Number.POSITIVE_INFINITY;
    const frame = requestsFrom(writer.frame(), first);
    const submit = (own: Uint8Array): void => {
      if (!this.#ended) pipeline.submit(this, own);
    };
    if (merge && !isStrong && peers) forwardMerges(peers, frame, this.#onMergeResult, submit);
    else submit(frame);
  }

  readonly #onMergeResult = (id: number, status: number): void => {
    if (!this.#ended) this.#onResponse(id, status);
    if (!this.#ended && this.#pendingResponses === 0) this.#onFrameDone();
  };

  override deliver(responses: Uint8Array, closeCode: number): boolean {
    if (this.#ended) return false;
    if (closeCode !== 0) {
      this.fail('INTERNAL', `the core rejected a frame with close code ${closeCode}`);
      return false;
    }
    this.#reader.reset(responses);
    while (!this.#ended && this.#reader.next())
      this.#onResponse(this.#reader.id, outcomeOf(this.#reader, this.#frame));
    this.#reader.release();
    if (!this.#ended && this.#pendingResponses === 0) this.#onFrameDone();
    return false;
  }

  #onResponse(id: number, status: number): void {
    this.#pendingResponses--;
    const failure = this.#frame?.isStrong ? STRONG_FAILURES[status] : undefined;
    if (failure !== undefined) this.fail(toStatusName(status), failure);
    else if (status in RETRYABLE) {
      const first = this.#frame?.preparations.has(id - 1) ? id - 1 : id;
      this.#retryFrom = Math.min(this.#retryFrom, first);
      this.#retryStatus = status;
    } else if (OUTCOMES.includes(status) || this.#frame?.preparations.has(id))
      this.#outcomes.set(id, status);
    else this.fail(toStatusName(status), statusOf(status)?.message ?? 'the node rejected an item');
  }

  /** Counts the frame's outcomes, then retries it or moves on to the next. */
  #onFrameDone(): void {
    const retryFrom = this.#retryFrom;
    for (const [id, status] of this.#outcomes) if (id < retryFrom) this.#count(id, status);
    this.#outcomes.clear();
    const { timers } = this.#deps;
    const frame = this.#frame;
    if (frame === undefined || retryFrom === Number.POSITIVE_INFINITY) {
      timers.soon(() => {
        if (!this.#ended) this.#submit();
      });
      return;
    }
    if (++this.#retries > MAX_RETRIES) {
      this.fail(toStatusName(this.#retryStatus), RETRYABLE[this.#retryStatus] ?? '');
      return;
    }
    timers.after(RETRY_DELAY_MS, () => {
      if (!this.#ended) this.#execute(frame, retryFrom);
    });
  }

  #count(id: number, status: number): void {
    const { isEarlyPart, isRemove, isStrong, preparations, strongValues } = this.#frame ?? {};
    if (isEarlyPart || preparations?.has(id) || (isRemove && REMOVED.includes(status))) return;
    const differs = strongValues?.has(id - 1) && this.#outcomes.get(id - 1) !== STATUS.OK;
    if (status === STATUS.OK) {
      this.#counts.restored++;
      if (isStrong) this.#strongRestored++;
    } else if (status === STATUS.EXISTS && differs) this.#strongKept++;
    else if (status === STATUS.EXISTS) this.#counts.older++;
    else this.#counts.refused++;
  }

  override overflow(): void {
    this.fail('INTERNAL', 'a frame exceeds the limit on pipelined bytes');
  }
}

/** A CALL has the status OK even if its command replies with an error. */
function outcomeOf(response: ResponseReader, frame: Batch | undefined): number {
  const { id, status, bytes, bodyAt, bodyEnd } = response;
  const expected = status === STATUS.OK ? frame?.strongValues.get(id) : undefined;
  if (expected) return Buffer.compare(expected, response.body()) === 0 ? status : DIFFERS;
  const isErrorReply = status === STATUS.OK && bodyAt < bodyEnd && bytes[bodyAt] === RESP_ERROR;
  return isErrorReply ? STATUS.BAD_REQUEST : status;
}

function startsValue(record: RecordCursor): boolean {
  if (isPart(record.encoding)) return u32At(record.value(), PART_START_AT) === 0;
  return record.kind === 'put';
}

function cacheRequest(id: number, record: RecordCursor, merge: boolean): Request {
  const { expiryMs, encoding } = record;
  const key = record.key();
  const value = record.value();
  if (!merge && collectionTypeOf(encoding) !== undefined)
    return { ...restoreCollectionRequest({ key, value, encoding, expiryMs }, false), id };
  const flags = (expiryMs === 0 ? 0 : FLAG_EXPIRY) | (merge ? FLAG_VERSION : 0);
  const isJoin = !merge && encoding === TYPE_SIBLINGS;
  const opcode = merge ? OP_MERGE : isJoin ? OP_JOIN_SIBLINGS : OP_SET;
  const fields = { id, opcode, flags, encoding: isJoin ? 0 : encoding, expiryMs, key, value };
  return merge ? { ...fields, version: record.version() } : fields;
}

function removeRequest(id: number, record: RecordCursor, merge: boolean, nowMs: number): Request {
  const key = record.key();
  if (!merge) return { id, opcode: OP_DELETE, key };
  const fields = { version: record.version(), expiryMs: nowMs + TOMBSTONE_GRACE_MS };
  return {
    id,
    opcode: OP_MERGE,
    flags: FLAG_VERSION | FLAG_EXPIRY | FLAG_TOMBSTONE,
    key,
    ...fields,
  };
}

function strongRequest(id: number, record: RecordCursor, keeps: boolean, nowMs: number): Request {
  const expires = record.expiryMs !== 0;
  return {
    id,
    opcode: OP_SET,
    namespace: NAMESPACE_STRONG,
    flags: (expires ? FLAG_TTL : 0) | (expires || keeps ? FLAG_IF_ABSENT : 0) | FLAG_AUTHOR,
    author: Number(record.version()),
    deadlineMs: STRONG_DEADLINE_MS,
    encoding: record.encoding,
    ttlMs: expires ? record.expiryMs - nowMs : 0,
    key: record.key(),
    value: record.value(),
  };
}

const REMOVED: readonly number[] = [STATUS.OK, STATUS.EXISTS, STATUS.NOT_FOUND];
const OUTCOMES: readonly number[] = [
  STATUS.OK,
  STATUS.EXISTS,
  STATUS.TOO_LARGE,
  ...NO_SPACE_STATUSES,
  STATUS.WRONG_STRATEGY,
  STATUS.FUTURE_TIMESTAMP,
  // A part that follows a refused one.
  STATUS.NOT_FOUND,
  STATUS.BEHIND,
  // A record that is invalid on this node, such as one with a version far in the future.
  STATUS.BAD_REQUEST,
];

const toStatusName = (status: number): StatusName => statusOf(status)?.name ?? 'INTERNAL';

/** Returns the rest of the frame, starting at the request with this id. */
function requestsFrom(frame: Uint8Array, id: number): Uint8Array {
  const reader = new RequestReader(frame);
  while (reader.next() && reader.id !== id);
  return frame.subarray(reader.at);
}
