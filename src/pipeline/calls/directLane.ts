/** The host's side of `assembly/exec/callAccess.ts`, on a lane whose inbox is empty. */
import { copyInto, pooledCopy } from '../../base/byteRanges.js';
import { needsPrefix, PREFIX_BYTES, PREFIX_MARK } from '../../base/databases.js';
import { copyBytes, viewOf } from '../../protocol/bytes.js';
import type { Request } from '../../protocol/request.js';
import { ResponseReader } from '../../protocol/responseReader.js';
import * as wire from '../../protocol/wire.js';
import { LOCAL_WRITER } from '../../security/principal.js';
import { DONE, type Lane, OUTBOX_DESCRIPTOR_BYTES, WAIT } from '../../store/lane.js';
import { copyShared } from '../../store/sharedMemoryCopy.js';

/** The results of `read`, as the core numbers them. */
export const READ = { found: 0, onDisk: 1, absent: -1, mustWait: -3 } as const;
/** The offsets in the core's description of an item. */
export const ITEM_AT = {
  length: 4,
  version: 8,
  expiry: 16,
  footprint: 24,
  charge: 28,
  value: 32,
} as const;

/** The result of `runRequest` for a request that has its response. */
const HAS_RUN = 0;
/** The connection of a call's own requests. No session has this slot. */
export const CONNECTION = 0xffff_ffff;
/** Other lanes are outside the section, so only a sweep can hold memory back from a commit. */
export const COMMIT_ATTEMPTS = 100_000;
/** From this size on, `copyShared` is faster than a plain copy. */
const SHORT_VALUE_BYTES = 512;
const TWO_32 = 2 ** 32;

/** A request with a key. The flags select the fields that are used. */
export type KeyedRequest = Required<
  Pick<Request, 'opcode' | 'flags' | 'encoding' | 'version' | 'cursor' | 'expiryMs'>
> & { readonly database: number; readonly key: Uint8Array; value: Uint8Array };

export class DirectLane {
  readonly lane: Lane;
  readonly #inbox: Uint8Array;
  readonly #inboxView: DataView;
  readonly #outbox: Uint8Array;
  readonly #outboxView: DataView;
  readonly #response = new ResponseReader();

  constructor(lane: Lane) {
    this.lane = lane;
    this.#inbox = lane.inbox();
    this.#inboxView = viewOf(this.#inbox);
    this.#outbox = lane.outbox();
    this.#outboxView = viewOf(this.#outbox);
  }

  /** Returns a `READ` result. The getters below then describe the item, until the next call. */
  read(
    database: number,
    key: Uint8Array,
    isPeek: boolean,
    maxCopyBytes: number,
    nowMs: number,
  ): number {
    return this.lane.readItem(this.#writeKey(0, database, key), isPeek, maxCopyBytes, nowMs);
  }

  get kind(): number {
    return this.#outboxView.getUint8(0);
  }

  get length(): number {
    return this.#outboxView.getInt32(ITEM_AT.length, true);
  }

  get version(): bigint {
    return this.#outboxView.getBigUint64(ITEM_AT.version, true);
  }

  get expiryMs(): number | undefined {
    return this.#outboxView.getFloat64(ITEM_AT.expiry, true) || undefined;
  }

  /** The bytes that the item occupies, with its pages or tree nodes. */
  get footprint(): number {
    return this.#outboxView.getUint32(ITEM_AT.footprint, true);
  }

  /** The bytes that a quota charges for its value. */
  get charge(): number {
    return this.#outboxView.getUint32(ITEM_AT.charge, true);
  }

  /** Only for a value of at most `maxCopyBytes`. */
  copyValue(): Buffer {
    return this.copyOutput(ITEM_AT.value, ITEM_AT.value + this.length);
  }

  /** A copy of these bytes of the outbox. */
  copyOutput(at: number, end: number): Buffer {
    if (end - at < SHORT_VALUE_BYTES) return pooledCopy(this.#outbox, at, end);
    const copy = Buffer.allocUnsafe(end - at);
    copyShared(copy, 0, this.#outbox.subarray(at, end));
    return copy;
  }

  /** Returns the end of the stored key. */
  #writeKey(at: number, database: number, name: Uint8Array): number {
    if (!needsPrefix(database, name)) return copyInto(this.#inbox, at, name, 0, name.length);
    this.#inboxView.setUint16(at, PREFIX_MARK | (database << 8), true);
    return copyInto(this.#inbox, at + PREFIX_BYTES, name, 0, name.length);
  }

  /** Like `execute`, and builds no frame unless the core first has to make room. */
  run(request: KeyedRequest, nowMs: number): ResponseReader | undefined {
    const size = this.#encode(request);
    if (this.lane.runRequest(LOCAL_WRITER.permissions, nowMs) !== HAS_RUN)
      return this.execute(copyBytes(this.#inbox, 0, size), nowMs);
    return this.#firstResponse();
  }

  /** Returns the size of the request. */
  #encode(request: KeyedRequest): number {
    const { flags, value, expiryMs } = request;
    const view = this.#inboxView;
    let at = wire.REQUEST_HEADER_BYTES;
    if (flags & wire.FLAG_VERSION) {
      view.setBigUint64(at, request.version, true);
      at += wire.FIELD_BYTES;
    }
    if (flags & wire.FLAG_CURSOR) {
      view.setBigUint64(at, request.cursor, true);
      at += wire.FIELD_BYTES;
    }
    if (flags & wire.FLAG_EXPIRY) {
      view.setInt32(at, expiryMs | 0, true);
      view.setInt32(at + 4, Math.floor(expiryMs / TWO_32), true);
      at += wire.FIELD_BYTES;
    }
    const valueAt = this.#writeKey(at, request.database, request.key);
    if (value.length < SHORT_VALUE_BYTES) copyInto(this.#inbox, valueAt, value, 0, value.length);
    else copyShared(this.#inbox, valueAt, value);
    view.setInt32(wire.SIZE_AT, valueAt + value.length, true);
    view.setInt32(wire.REQUEST_OPCODE_AT, request.opcode, true);
    view.setInt32(wire.REQUEST_FLAGS_AT, flags | ((valueAt - at) << 16), true);
    view.setInt32(wire.REQUEST_DEADLINE_AT, request.encoding << 16, true);
    return valueAt + value.length;
  }

  /**
   * Runs a frame of one request. The response is valid until the next call, and undefined if the
   * core had to wait and did nothing.
   */
  execute(frame: Uint8Array, nowMs: number): ResponseReader | undefined {
    const { lane } = this;
    if (!lane.push(CONNECTION, LOCAL_WRITER.permissions, nowMs, frame))
      throw new Error('a request does not fit in the empty inbox');
    // With one request, MORE means that it has not run.
    for (let result = lane.execute(nowMs); result !== DONE; result = lane.execute(nowMs)) {
      if (result !== WAIT) continue;
      lane.takeUnexecuted(nowMs);
      // A call fetches values from disk by itself, when its next attempt finds the stub.
      lane.clearPendingReads();
      return undefined;
    }
    lane.next();
    return this.#firstResponse();
  }

  #firstResponse(): ResponseReader {
    const size = this.#outboxView.getInt32(OUTBOX_DESCRIPTOR_BYTES + wire.SIZE_AT, true);
    this.#response.reset(this.#outbox, OUTBOX_DESCRIPTOR_BYTES, size);
    this.#response.next();
    return this.#response;
  }
}
