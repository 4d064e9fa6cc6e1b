/** A request for the strong keyspace while the main thread works on it, and its way back. */
import { FrameWriter } from '../protocol/frameWriter.js';
import { isLockOpcode, isLockWait, MAX_HOLD_MS } from '../protocol/lock.js';
import type { RequestReader } from '../protocol/requestReader.js';
import { encodeResponse, type Response } from '../protocol/response.js';
import type { ResponseReader } from '../protocol/responseReader.js';
import { STATUS } from '../protocol/status.js';
import { FLAG_LIMIT, ID_AT, OP_DUMP_SHARD, OP_GET, OP_SCAN } from '../protocol/wire.js';
import { authorOf } from './authors.js';

/** For a request without a deadline, and the limit for all others. */
const DEFAULT_DEADLINE_MS = 5_000;
const MAX_DEADLINE_MS = 30_000;
/** After this share of its deadline, a request without effects fails, to be tried elsewhere. */
const UNAVAILABLE_SHARE = 0.5;
/** After this share, a write is reported as undecided, in time for the client to be told. */
const UNKNOWN_SHARE = 0.9;
/** Small requests can ask for large values. Beyond this size, a batch takes no more of those. */
const MAX_BATCH_BYTES = 16 * 1024 * 1024;
const SMALL_BODY_BYTES = 1024;
/** Beyond this much work for one thread's scans in a tick, the others wait. */
const MAX_BATCH_SCAN_WORK = 10_000;
const KEEP_BYTES = 64 * 1024;

/** Collects the responses for one server thread until the end of the tick. */
export class ResponseBatch {
  readonly writer = new FrameWriter(KEEP_BYTES);
  scanWork = 0;
  readonly #deliver: (responses: Uint8Array<ArrayBuffer>) => void;
  readonly #onFirstResponse: () => void;

  constructor(deliver: (responses: Uint8Array<ArrayBuffer>) => void, onFirstResponse: () => void) {
    this.#deliver = deliver;
    this.#onFirstResponse = onFirstResponse;
  }

  /** Call before writing a response. */
  begin(): void {
    if (this.writer.at === 0) this.#onFirstResponse();
  }

  hasRoom(bodyBytes: number): boolean {
    return bodyBytes <= SMALL_BODY_BYTES || this.writer.at < MAX_BATCH_BYTES;
  }

  flush(): void {
    const responses = this.writer.frame().slice();
    this.writer.clear(KEEP_BYTES);
    this.scanWork = 0;
    this.#deliver(responses);
  }
}

export class StrongRequest {
  /** The request in the wire format. */
  readonly bytes: Uint8Array;
  readonly id: number;
  readonly opcode: number;
  readonly flags: number;
  readonly author: number;
  /** How often other nodes have forwarded it. Between nodes, the level field carries this. */
  readonly hops: number;
  /** The slot of the key, or for DUMP_SHARD and SCAN the index of the shard. */
  readonly slot: number;
  /** A write has been proposed or forwarded, and so may take effect. */
  mayBeApplied = false;
  /** A LOCK has been queued, and its response is held until the wait ends. */
  isHeld = false;
  isDone = false;
  readonly #arrivalMs: number;
  readonly #timeoutMs: number;
  /** For a LOCK that waits: how long after its arrival the response may be held. */
  readonly #holdMs: number;
  readonly #batch: ResponseBatch;

  /** `nowMs` is on the monotonic clock, like all times here. */
  constructor(
    bytes: Uint8Array,
    header: RequestReader,
    slot: number,
    batch: ResponseBatch,
    nowMs: number,
  ) {
    this.bytes = bytes;
    this.id = header.id;
    this.opcode = header.opcode;
    this.flags = header.flags;
    this.author = authorOf(header);
    this.hops = header.level;
    this.slot = slot;
    this.#arrivalMs = nowMs;
    this.#timeoutMs = Math.min(MAX_DEADLINE_MS, header.deadlineMs || DEFAULT_DEADLINE_MS);
    const waits = isLockWait(header.opcode, header.flags);
    this.#holdMs = waits ? Math.min(MAX_HOLD_MS, Number(header.field(FLAG_LIMIT))) : 0;
    this.#batch = batch;
  }

  /** Whether it concerns a lock, and so must not wait behind bulk data. */
  get isControl(): boolean {
    return isLockOpcode(this.opcode);
  }

  get isRead(): boolean {
    return this.opcode === OP_GET || this.opcode === OP_DUMP_SHARD || this.opcode === OP_SCAN;
  }

  get mayScanNow(): boolean {
    return this.#batch.scanWork < MAX_BATCH_SCAN_WORK;
  }

  chargeScan(work: number): void {
    this.#batch.scanWork += work;
  }

  /** When the request fails if it still has no response. */
  get expiryMs(): number {
    if (this.isHeld)
      return this.#arrivalMs + Math.min(this.#holdMs, UNAVAILABLE_SHARE * this.#timeoutMs);
    const share = this.mayBeApplied ? UNKNOWN_SHARE : UNAVAILABLE_SHARE;
    return this.#arrivalMs + share * this.#timeoutMs;
  }

  /** Like all ways to respond, it does nothing if the request already has a response. */
  respond(response: Response): void {
    if (this.#begin(response.body?.length ?? 0)) encodeResponse(this.#batch.writer, response);
  }

  respondWithStatus(status: number): void {
    this.respond({ id: this.id, opcode: this.opcode, status });
  }

  /** Passes on the response of another node. */
  relay(response: ResponseReader): void {
    if (!this.#begin(response.size)) return;
    const { writer } = this.#batch;
    const { at } = writer;
    writer.data(response.bytes.subarray(response.at, response.bodyEnd));
    writer.view.setUint32(at + ID_AT, this.id, true);
  }

  /** Gives up on the request, with the status that says whether it may have taken effect. */
  fail(): void {
    if (this.isHeld) this.respondWithStatus(STATUS.EXISTS);
    else this.respondWithStatus(this.mayBeApplied ? STATUS.OUTCOME_UNKNOWN : STATUS.UNAVAILABLE);
  }

  /** Whether a response with a body of this size would be sent. Without room, the request fails. */
  ensureRoom(bodyBytes: number): boolean {
    if (!this.#batch.hasRoom(bodyBytes))
      this.respondWithStatus(this.isRead ? STATUS.BUSY : STATUS.OUTCOME_UNKNOWN);
    return !this.isDone;
  }

  #begin(bodyBytes: number): boolean {
    if (!this.ensureRoom(bodyBytes)) return false;
    this.isDone = true;
    this.#batch.begin();
    return true;
  }
}
