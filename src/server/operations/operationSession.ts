/**
 * A session that executes batches of operations. A batch is one frame, so it costs one pass through
 * the pipeline, and it is not atomic. The operations of a session on one key run in order.
 */
import { COST, chargeWork, withoutCharge } from '../../base/workBudget.js';
import { runBudgeted } from '../../pipeline/budgetedTask.js';
import type { Pipeline } from '../../pipeline/pipeline.js';
import { type Limits, routesToMaster } from '../../pipeline/sessions/limits.js';
import type { RecordedClient } from '../../pipeline/sessions/localClient.js';
import { Session } from '../../pipeline/sessions/session.js';
import { isWrite } from '../../protocol/commands.js';
import { uncompressedLength } from '../../protocol/compression.js';
import { InvalidArgumentError } from '../../protocol/errors.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { encodeRequest } from '../../protocol/request.js';
import { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { ENCODING_GZIP, MAX_DEADLINE_MS, NAMESPACE_STRONG, OP_GET } from '../../protocol/wire.js';
import type { Principal } from '../../security/principal.js';
import { decompress, NOT_DECOMPRESSED } from './decompression.js';
import {
  checkCost,
  OPCODES,
  type Operation,
  type OperationResult,
  requestOf,
  resultOf,
} from './operations.js';

export const MAX_BATCH_OPERATIONS = 1000;

export interface BatchOptions {
  /** A `LEVEL_…` constant. */
  readonly level?: number | undefined;
  /** Addresses the strongly consistent keyspace. */
  readonly isStrong?: boolean | undefined;
  /** The time left, after which operations that have not started fail with `TIMEOUT`. */
  readonly deadlineMs?: number | undefined;
}

/** Gets one result for each operation, in their order. */
export type BatchCallback = (results: OperationResult[]) => void;

interface Batch {
  readonly firstId: number;
  readonly operations: readonly Operation[];
  readonly results: (OperationResult | undefined)[];
  readonly done: BatchCallback;
  pending: number;
  valueBytes: number;
  /** The ids of the requests whose values are still compressed. */
  compressed?: Set<number>;
}

const KEEP_BYTES = 64 * 1024;

const TOO_MANY: OperationResult = {
  status: STATUS.TOO_LARGE,
  message: `a batch is limited to ${MAX_BATCH_OPERATIONS} operations`,
};
const REQUESTS_TOO_LARGE: OperationResult = {
  status: STATUS.TOO_LARGE,
  message: 'the batch exceeds the size limit; send this operation in another one',
};
const VALUES_TOO_LARGE: OperationResult = {
  status: STATUS.TOO_LARGE,
  message: 'the values of the batch exceed the size limit; read this key in another one',
};
const TOO_COSTLY: OperationResult = { status: STATUS.TOO_LARGE, message: NOT_DECOMPRESSED };
const NOT_READ: OperationResult = { status: STATUS.BUSY };
const MAYBE_WRITTEN: OperationResult = { status: STATUS.OUTCOME_UNKNOWN };

/**
 * Shared by a thread's sessions: `Pipeline.submit` copies what it keeps. It is absent while in use,
 * because `submit` can deliver responses to other sessions, which may then execute a batch.
 */
let spareWriter: FrameWriter | undefined;

export class OperationSession extends Session {
  readonly #pipeline: Pipeline;
  readonly #limits: Limits;
  readonly #client: RecordedClient;
  /** The unfinished batch of each request id. */
  readonly #batches = new Map<number, Batch>();
  /** The batches that wait for a turn to decompress their values. */
  readonly #decompressing = new Set<Batch>();
  #nextId = 0;
  #valueBytes = 0;

  /** Opens the session, which the caller must close. */
  constructor(pipeline: Pipeline, limits: Limits, principal: Principal, client: RecordedClient) {
    super(principal);
    this.#pipeline = pipeline;
    this.#limits = limits;
    this.#client = client;
    this.protocol = client.protocol;
    this.routesToMaster = routesToMaster(limits);
    pipeline.open(this);
  }

  override get label(): string {
    return this.#client.label;
  }

  /** True when no operation waits for its response. */
  override get isIdle(): boolean {
    return this.#batches.size === 0 && this.#decompressing.size === 0;
  }

  /**
   * Calls `done` once, possibly before it returns, unless the session is closed first. An invalid
   * operation fails alone. Requests and returned values are each limited to `maxFrameBytes`.
   * The whole batch is charged to the running budget before any of it runs.
   */
  execute(operations: readonly Operation[], options: BatchOptions, done: BatchCallback): void {
    let units = 0;
    for (const { value } of operations) units += COST.key + checkCost(value);
    chargeWork(units);
    withoutCharge(() => this.#execute(operations, options, done));
  }

  #execute(operations: readonly Operation[], options: BatchOptions, done: BatchCallback): void {
    if (operations.length > MAX_BATCH_OPERATIONS || !this.isOpen) {
      const refusal = this.isOpen ? TOO_MANY : NOT_READ;
      done(operations.map((operation) => this.#refuse(operation, options, refusal)));
      return;
    }
    if (this.#nextId > 2 ** 30) this.#nextId = 0;
    const results = new Array<OperationResult | undefined>(operations.length);
    const batch = { firstId: this.#nextId, operations, results, done, pending: 0, valueBytes: 0 };
    this.#nextId += operations.length;
    const writer = spareWriter ?? new FrameWriter();
    spareWriter = undefined;
    for (let index = 0; index < operations.length; index++) {
      const refusal = this.#encode(writer, batch, index, options);
      results[index] = refusal && this.#refuse(operations[index] as Operation, options, refusal);
    }
    if (batch.pending === 0) done(results as OperationResult[]);
    else this.#pipeline.submit(this, writer.frame());
    writer.clear(KEEP_BYTES);
    spareWriter = writer;
  }

  /** Counts an operation that is not submitted, and returns its result. */
  #refuse(
    { kind, database = 0 }: Operation,
    { isStrong }: BatchOptions,
    result: OperationResult,
  ): OperationResult {
    const request = { opcode: OPCODES[kind], isStrong, database };
    this.#pipeline.recordFailure(this.#client.protocol, request, result.status);
    return result;
  }

  /** Appends a request to the frame, or returns the result that refuses the operation. */
  #encode(
    writer: FrameWriter,
    batch: Batch,
    index: number,
    options: BatchOptions,
  ): OperationResult | undefined {
    const start = writer.at;
    const { level = 0, isStrong, deadlineMs } = options;
    try {
      const operation = batch.operations[index] as Operation;
      if ((operation.value?.data.length ?? 0) > this.#limits.maxValueBytes)
        return { status: STATUS.TOO_LARGE };
      const request = requestOf(operation);
      request.id = batch.firstId + index;
      request.level = level;
      request.namespace = isStrong ? NAMESPACE_STRONG : 0;
      if (deadlineMs !== undefined && deadlineMs <= MAX_DEADLINE_MS)
        request.deadlineMs = Math.max(1, Math.ceil(deadlineMs));
      encodeRequest(writer, request);
    } catch (error) {
      if (!(error instanceof InvalidArgumentError)) throw error;
      return { status: STATUS.BAD_REQUEST, message: error.message };
    }
    if (writer.at > this.#limits.maxFrameBytes) {
      writer.truncate(start);
      return REQUESTS_TOO_LARGE;
    }
    this.#batches.set(batch.firstId + index, batch);
    batch.pending++;
    return undefined;
  }

  override deliver(responses: Uint8Array, closeCode: number): boolean {
    const reader = new ResponseReader();
    reader.reset(responses);
    while (reader.next()) {
      const batch = this.#batches.get(reader.id);
      if (batch === undefined) continue;
      this.#batches.delete(reader.id);
      batch.results[reader.id - batch.firstId] = this.#resultOf(batch, reader);
      if (--batch.pending === 0) this.#finish(batch);
    }
    if (closeCode !== 0) this.overflow();
    return false;
  }

  #resultOf(batch: Batch, response: ResponseReader): OperationResult {
    if (response.opcode !== OP_GET) return resultOf(response);
    let bytes = response.bodyEnd - response.bodyAt;
    if (response.encoding & ENCODING_GZIP) {
      const length = uncompressedLength(response.bytes.subarray(response.bodyAt, response.bodyEnd));
      if (length > this.#limits.maxValueBytes) return TOO_COSTLY;
      bytes = Math.max(bytes, length);
      batch.compressed ??= new Set();
      batch.compressed.add(response.id);
    }
    // One value may be larger, if it has come from a node with a higher limit.
    const isAboveLimit = batch.valueBytes + bytes > this.#limits.maxFrameBytes;
    if (isAboveLimit && batch.valueBytes > 0) return VALUES_TOO_LARGE;
    batch.valueBytes += bytes;
    this.#valueBytes += bytes;
    this.memory?.onBuffered(bytes);
    return resultOf(response);
  }

  #finish(batch: Batch): void {
    if (batch.compressed === undefined) this.#reply(batch);
    else void this.#decompress(batch, batch.compressed);
  }

  /** Never rejects: a value that exceeds the budget fails alone. */
  async #decompress(batch: Batch, ids: Set<number>): Promise<void> {
    const { principal } = this;
    const context = { pipeline: this.#pipeline, principal, source: this, action: 'get' };
    this.#decompressing.add(batch);
    // If the task is interrupted to wait for a turn, it continues with the remaining values.
    await runBudgeted(context, () => {
      for (const id of ids) {
        const result = batch.results[id - batch.firstId];
        if (result?.value === undefined || !this.#decompressing.has(batch)) continue;
        const data = decompress(result.value.data, this.#limits.maxValueBytes);
        const value = data && { ...result.value, data };
        batch.results[id - batch.firstId] = value ? { ...result, value } : TOO_COSTLY;
        ids.delete(id);
      }
    });
    if (this.#decompressing.delete(batch)) this.#reply(batch);
  }

  #reply(batch: Batch): void {
    this.#valueBytes -= batch.valueBytes;
    // The pipeline is in the middle of a delivery, and must not be entered again from it.
    queueMicrotask(() => batch.done(batch.results as OperationResult[]));
  }

  override resumeIfWritable(): void {
    // Only stages pause it. Its protocol limits the batches that it has in progress.
    this.#pipeline.resume(this);
  }

  override get memoryBytes(): number {
    return this.pipelineBytes + this.#valueBytes;
  }

  /** Closes the session and fails its unfinished operations. Later batches fail with `BUSY`. */
  override overflow(): void {
    const unfinished = [...this.#batches];
    const batches = new Set([...this.#batches.values(), ...this.#decompressing]);
    this.close();
    for (const [id, batch] of unfinished) {
      const { kind } = batch.operations[id - batch.firstId] as Operation;
      batch.results[id - batch.firstId] = isWrite(OPCODES[kind]) ? MAYBE_WRITTEN : NOT_READ;
    }
    for (const batch of batches) {
      for (const id of batch.compressed ?? []) batch.results[id - batch.firstId] = NOT_READ;
      this.#reply(batch);
    }
  }

  /** Drops the operations that have not started. Unfinished batches get no callback. */
  close(): void {
    this.#batches.clear();
    this.#decompressing.clear();
    this.#pipeline.close(this);
  }
}
