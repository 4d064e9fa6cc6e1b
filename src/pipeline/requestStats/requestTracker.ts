/**
 * Records the native requests of one client session, between `Pipeline.submit` and the delivery of
 * their responses. It sees neither the stages in between nor the work that they cause, so each
 * request is counted once and timed whole, whichever way it takes.
 * `inboxRequests.ts` is the fast path.
 */
import { DATABASES, PREFIX_BYTES, PREFIX_MARK } from '../../base/databases.js';
import { commandOf, isCall, usesDatabase } from '../../protocol/commands.js';
import { isLockWait } from '../../protocol/lock.js';
import { hitsOf, missesOf } from '../../protocol/resp/call.js';
import { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { TAG_KEY_PREFIX } from '../../protocol/taggedEntry.js';
import {
  FIELD_BYTES,
  FIELD_FLAGS,
  FLAG_IF_ABSENT,
  FLAG_INSPECT,
  FLAG_NO_VALUE,
  fieldsIn,
  NAMESPACE_STRONG,
  OP_CALL,
  OP_CLEAR,
  OP_FILL,
  OP_GET,
  OP_HELLO,
  OP_LEASE,
  OP_LOCK,
  OP_SET,
  OP_TOUCH,
  REQUEST_ENCODING_AT,
  REQUEST_FLAGS_AT,
  REQUEST_HEADER_BYTES,
  REQUEST_NAMESPACE_AT,
  REQUEST_OPCODE_AT,
  RESPONSE_READ_ONLY,
  RESPONSE_TAGGED,
  TYPE_TAGGED,
} from '../../protocol/wire.js';
import type { MessageSummary } from '../../store/lane.js';
import { type SampledKey, sampledKey } from '../monitoring/sampledKey.js';
import type { StageWait } from '../monitoring/threadDelays.js';
import type { InboxClient, InboxRequests } from './inboxRequests.js';
import type { NativeSeries } from './nativeSeries.js';
import { type CopiedFrame, type CopyBuffer, PendingRequests } from './pendingRequests.js';
import { outcomeOf, type RequestRecorder } from './recorder.js';
import { NO_DATABASE, OUTCOME, type Outcome, type Protocol, type Series } from './requestTable.js';

const RESP_ERROR = '-'.charCodeAt(0);

const byOpcode = (compute: (opcode: number) => number): Uint8Array =>
  Uint8Array.from({ length: 256 }, (_, opcode) => compute(opcode));
const HAS_DATABASE = byOpcode((opcode) => Number(usesDatabase(opcode)));
const FIELDS_BYTES = byOpcode((flags) => FIELD_BYTES * fieldsIn(flags));

/** A cursor on a copied request. Its key may be cut or, if it is malformed, missing. */
class CopiedRequest {
  view: DataView = new DataView(new ArrayBuffer(0));
  size = 0;
  opcode = 0;
  flags = 0;
  encoding = 0;
  isStrong = false;
  keyAt = 0;
  keyEnd = 0;

  moveTo({ view }: CopiedFrame, at: number): void {
    const flagsAndKeyLength = view.getInt32(at + REQUEST_FLAGS_AT, true);
    this.view = view;
    this.size = view.getInt32(at, true);
    this.opcode = view.getUint8(at + REQUEST_OPCODE_AT);
    this.flags = flagsAndKeyLength & 0xffff;
    this.encoding = view.getUint8(at + REQUEST_ENCODING_AT);
    this.isStrong = view.getUint16(at + REQUEST_NAMESPACE_AT, true) === NAMESPACE_STRONG;
    this.keyAt = at + REQUEST_HEADER_BYTES + (FIELDS_BYTES[this.flags & FIELD_FLAGS] as number);
    this.keyEnd = Math.min(this.keyAt + (flagsAndKeyLength >>> 16), at + this.size);
  }

  get database(): number {
    const { view, keyAt, opcode, encoding } = this;
    if (opcode === OP_CLEAR && encoding > 0) return Math.min(encoding - 1, NO_DATABASE);
    if (this.isStrong || HAS_DATABASE[opcode] === 0) return NO_DATABASE;
    if (this.keyEnd - keyAt < PREFIX_BYTES || view.getUint8(keyAt) !== PREFIX_MARK) return 0;
    const database = view.getUint8(keyAt + 1);
    return database < DATABASES ? database : 0;
  }

  get key(): SampledKey | undefined {
    if (this.keyEnd <= this.keyAt || this.opcode === OP_HELLO) return undefined;
    const key = sampledKey(new Uint8Array(this.view.buffer), this.keyAt, this.keyEnd);
    return this.isStrong ? { key, strong: true } : { key };
  }

  /** Such a read is neither a hit nor a miss, and makes no key hot. */
  get isInspection(): boolean {
    return this.opcode === OP_GET && (this.flags & FLAG_INSPECT) !== 0;
  }

  get hasTagKey(): boolean {
    const nameAt = this.keyAt + (this.database === 0 ? 0 : PREFIX_BYTES);
    if (this.keyEnd - nameAt < TAG_KEY_PREFIX.length) return false;
    for (let n = 0; n < TAG_KEY_PREFIX.length; n++)
      if (this.view.getUint8(nameAt + n) !== TAG_KEY_PREFIX.charCodeAt(n)) return false;
    return true;
  }
}

/** Shared by a thread's trackers, none of which calls out while it uses them. */
const request = new CopiedRequest();
const response = new ResponseReader();

interface SlowCandidate {
  readonly series: Series;
  readonly durationMs: number;
  readonly cost: number;
  readonly frame: CopiedFrame;
  readonly at: number;
}

/** Shared by the trackers of a thread. */
export interface TrackerDeps {
  readonly recorder: RequestRecorder;
  readonly buffer: CopyBuffer;
  readonly inbox: InboxRequests;
}

type Tracked = InboxClient['session'] & {
  readonly label: string;
  waitedFor: StageWait | undefined;
};

export class RequestTracker implements InboxClient {
  readonly session: Tracked;
  readonly series: NativeSeries;
  readonly pending: PendingRequests;
  uncopiedBytes = 0;
  uncopiedAt = 0;
  uncopiedEnd = 0;
  readonly #recorder: RequestRecorder;
  readonly #inbox: InboxRequests;
  /** Only the native client takes several steps to read a tagged entry. */
  readonly #checksTags: boolean;
  /** By database: the hits that this client may turn into misses. Those of others stay hits. */
  #revocableHits: Float64Array | undefined;
  #slowest: SlowCandidate | undefined;
  #slowCount = 0;

  constructor({ recorder, buffer, inbox }: TrackerDeps, protocol: Protocol, session: Tracked) {
    this.#inbox = inbox;
    this.pending = new PendingRequests(buffer, recorder.hashSeed);
    this.#recorder = recorder;
    this.series = recorder.native(protocol);
    this.session = session;
    this.#checksTags = protocol === 'websocket';
  }

  /** Call just before the session gets a message. */
  onResponses(message: Uint8Array): void {
    const inbox = this.#inbox;
    if (inbox.tryRecord(this, message)) return;
    inbox.copy(this);
    if (this.pending.isEmpty) return;
    const { clock, hotKeys } = this.#recorder;
    const isFromCore = message === inbox.message;
    const nowMs = isFromCore ? inbox.endMs : clock.monotonicMs();
    const weight = hotKeys.weigh(message.length, nowMs);
    const isRecorded = isFromCore && weight === 0 && this.#recordAll(inbox.summary, nowMs);
    if (!isRecorded) this.#recordEach(message, nowMs, weight);
    this.session.waitedFor = undefined;
  }

  /** Counts the requests that will get no response. */
  onClose(): void {
    this.#inbox.copy(this);
    if (this.pending.isEmpty) return;
    this.pending.takeAll((frame) => {
      request.moveTo(frame, this.pending.at);
      this.series.of(request.opcode, request.isStrong).count(request.database, OUTCOME.canceled);
    });
  }

  #recordAll(summary: MessageSummary, nowMs: number): boolean {
    const durationMs = nowMs - this.pending.arrivalOfAll(summary.requestBytes);
    if (Number.isNaN(durationMs) || !this.#recorder.canRecordWhole(summary, durationMs))
      return false;
    this.series.recordWhole(summary, durationMs);
    this.pending.dropAll();
    return true;
  }

  /** With a `weight`, some of the requests are samples for the hot keys. */
  #recordEach(message: Uint8Array, nowMs: number, weight: number): void {
    const { pending } = this;
    const { slowLog, hotKeys } = this.#recorder;
    // Consecutive requests of one command and frame are timed together.
    let run: Series | undefined;
    let runMs = 0;
    let runLength = 0;
    for (response.reset(message); response.next(); ) {
      const frame = pending.take(response.id);
      if (frame === undefined) continue;
      request.moveTo(frame, pending.at);
      const series = this.#seriesOfRequest();
      if (weight > 0 && hotKeys.picks()) this.#sample(series, weight);
      if (!this.#count(series)) continue;
      const durationMs = nowMs - frame.arrivalMs;
      if (slowLog.isSlow(durationMs)) this.#onSlow(series, durationMs, frame);
      if (series !== run || durationMs !== runMs) {
        run?.time(runMs, runLength);
        run = series;
        runMs = durationMs;
        runLength = 0;
      }
      runLength++;
    }
    run?.time(runMs, runLength);
    if (this.#slowest !== undefined) this.#logSlowest(this.#slowest);
  }

  #seriesOfRequest(): Series {
    const { opcode } = request;
    if (opcode === OP_CALL && response.flags & RESPONSE_READ_ONLY) return this.series.readOnlyCall;
    // A FILL without a value only renews or releases its lease.
    const isLease = opcode === OP_FILL && (request.flags & FLAG_NO_VALUE) !== 0;
    return this.series.of(isLease ? OP_LEASE : opcode, request.isStrong);
  }

  /** Counts the current request. Returns whether it is to be timed. */
  #count(series: Series): boolean {
    const { opcode, database } = request;
    let outcome = outcomeOf(response.status, opcode === OP_GET && !request.isInspection);
    if (opcode <= OP_TOUCH && this.#checksTags && this.#isTagStep(series, outcome)) return false;
    if (isCall(opcode) && response.status === STATUS.OK) {
      series.countLookups(database, hitsOf(response), missesOf(response));
      const hasReply = response.bodyAt < response.bodyEnd;
      if (hasReply && response.bytes[response.bodyAt] === RESP_ERROR) outcome = OUTCOME.error;
    }
    series.count(database, outcome);
    return opcode !== OP_LOCK || !isLockWait(opcode, request.flags);
  }

  /**
   * Whether the current request only prepares or checks a request for a tagged entry, which is
   * counted for all of them. See "Tags" in `docs/reference/wire.md`.
   */
  #isTagStep(series: Series, outcome: Outcome): boolean {
    const { opcode, flags, encoding, isStrong } = request;
    if (isStrong) return false;
    if (opcode === OP_TOUCH) return request.hasTagKey;
    if (opcode === OP_SET)
      return outcome === OUTCOME.ok && (flags & FLAG_IF_ABSENT) !== 0 && request.hasTagKey;
    if (opcode !== OP_GET) return false;
    if (encoding !== TYPE_TAGGED)
      return response.encoding === TYPE_TAGGED && (response.flags & RESPONSE_TAGGED) === 0;
    if (outcome !== OUTCOME.hit && outcome !== OUTCOME.miss) return false;
    if (request.hasTagKey) return true;
    const { database } = request;
    this.#revocableHits ??= new Float64Array(NO_DATABASE + 1);
    const hits = this.#revocableHits;
    if ((flags & FLAG_NO_VALUE) === 0) {
      if (outcome === OUTCOME.hit) (hits[database] as number)++;
      return false;
    }
    if (hits[database] === 0) return false;
    (hits[database] as number)--;
    series.turnHitIntoMiss(database);
    return true;
  }

  #sample(series: Series, weight: number): void {
    const { key, opcode } = request;
    const isKey = commandOf(opcode)?.key === 'required' && !request.isInspection;
    // A tag is read with each of its entries, so tags would crowd out the application's keys.
    const isToken = opcode === OP_GET && request.encoding === TYPE_TAGGED && request.hasTagKey;
    if (key !== undefined && isKey && !isToken)
      this.#recorder.hotKeys.add(key, series.access === 'write', weight);
  }

  /**
   * Keeps the request that has waited longest, and of those the likeliest cause: a scan or a clear,
   * the last call, because a slow one ends its message, or else the one that moved the most data.
   */
  #onSlow(series: Series, durationMs: number, frame: CopiedFrame): void {
    const command = commandOf(request.opcode);
    if (command?.category === undefined) return;
    this.#slowCount++;
    const visitsManyKeys = command.key !== 'required' && command.access !== 'none';
    const isCostly = visitsManyKeys || isCall(request.opcode);
    const cost = isCostly ? Number.MAX_SAFE_INTEGER : request.size + response.size;
    const known = this.#slowest;
    if (known && (durationMs - known.durationMs || cost - known.cost) < 0) return;
    this.#slowest = { series, durationMs, cost, frame, at: this.pending.at };
  }

  #logSlowest({ series, durationMs, frame, at }: SlowCandidate): void {
    request.moveTo(frame, at);
    const { slowLog, delays } = this.#recorder;
    const details = { client: this.session.label, batch: this.#slowCount, ...request.key };
    const wait = delays.causeOf(frame.arrivalMs, this.session, true);
    slowLog.add(series, durationMs, { ...details, ...wait });
    this.#slowest = undefined;
    this.#slowCount = 0;
  }
}
