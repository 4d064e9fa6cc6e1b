/**
 * A pipelined cache-aside client: GET each key, and SET it after a miss. A batch starts with the
 * SETs for the previous batch's misses and continues with GETs until a key would repeat. Servers
 * execute a connection's requests in order, so every miss is stored before its key is read again.
 */
import type { Connection } from '../../lib/driver/connection.js';
import { throwUnexpected } from '../../lib/driver/protocol.js';
import {
  isValueOf,
  RequestBuffer,
  type Response,
  type TextProtocol,
  tagAt,
} from './textProtocols.js';

/** The maximum number of GETs per batch. */
export const BATCH = 128;
/** Every nth hit is verified byte for byte. A prime, to avoid aliasing with the batch size. */
const CHECK_EVERY = 61;
const TAG_BYTES = 2;

/** The copies of a trace that one connection replays. */
export interface Shard {
  /** The key of each request. */
  readonly keys: Uint32Array;
  readonly keyCount: number;
  /** The length of the trace prefix to send. */
  readonly requestsPerCopy: number;
  /** Replays `copies` consecutive copies, starting with this one. */
  readonly firstCopy: number;
  readonly copies: number;
}

export class CacheAsideClient {
  misses = 0;
  /** SETs rejected for lack of memory. */
  refusals = 0;

  readonly #connection: Connection;
  readonly #protocol: TextProtocol;
  readonly #shard: Shard;
  readonly #requests: number;
  readonly #written: RequestBuffer;
  /** The last batch that requested each key. */
  readonly #batchOf: Uint32Array;
  readonly #requested = new Float64Array(BATCH);
  readonly #missed = new Float64Array(BATCH);
  #batch = 0;
  #next = 0;
  #requestedCount = 0;
  #responseCount = 0;
  #pendingSets = 0;
  #missedCount = 0;
  #unchecked = 0;
  #finish: () => void = () => undefined;

  constructor(connection: Connection, protocol: TextProtocol, shard: Shard) {
    this.#connection = connection;
    this.#protocol = protocol;
    this.#shard = shard;
    this.#requests = shard.requestsPerCopy * shard.copies;
    const perKey = protocol.get.text.length + protocol.set.text.length;
    this.#written = new RequestBuffer(protocol, BATCH * perKey);
    this.#batchOf = new Uint32Array(shard.copies * shard.keyCount);
  }

  /** Sends all requests. Rejects on an unexpected response. */
  run(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#finish = resolve;
      this.#connection.attach((connection, bytes, length) => {
        if (length <= 0) throw new Error('the server closed a connection');
        connection.feed(bytes, length, this.#parse);
        if (this.#pendingSets === 0 && this.#responseCount === this.#requestedCount) this.#send();
      }, reject);
      this.#send();
    });
  }

  #send(): void {
    this.#pendingSets = this.#missedCount;
    let at = 0;
    for (let i = 0; i < this.#missedCount; i++) {
      at = this.#written.set(at, this.#missed[i] as number);
    }
    this.#missedCount = 0;
    this.#responseCount = 0;
    at = this.#writeGets(at);
    if (at === 0) this.#finish();
    else this.#connection.send(this.#written.bytes, 0, at);
  }

  /** Writes the next batch of GETs at `start` and returns the end offset. */
  #writeGets(start: number): number {
    const { keys, keyCount, copies, firstCopy } = this.#shard;
    this.#batch++;
    this.#requestedCount = 0;
    let at = start;
    while (this.#requestedCount < BATCH && this.#next < this.#requests) {
      const position = Math.floor(this.#next / copies);
      const copy = this.#next - position * copies;
      const key = keys[position] as number;
      const localKey = copy * keyCount + key;
      if (this.#batchOf[localKey] === this.#batch) break;
      this.#batchOf[localKey] = this.#batch;
      const globalKey = firstCopy * keyCount + localKey;
      this.#requested[this.#requestedCount++] = globalKey;
      at = this.#written.get(at, globalKey);
      this.#next++;
    }
    return at;
  }

  /** Parses the complete responses in the range. Returns the offset of the first incomplete one. */
  readonly #parse = (_: Connection, bytes: Uint8Array, from: number, to: number): number => {
    const { hit } = this.#protocol;
    let at = from;
    while (to - at >= TAG_BYTES) {
      const response = this.#responseAt(bytes, at) ?? throwUnexpected(bytes, at, to);
      if (to - at < response.bytes) break;
      if (this.#pendingSets > 0) this.#onSetResponse(response);
      else this.#onGetResponse(response === hit, bytes, at + hit.valueAt);
      at += response.bytes;
    }
    return at;
  };

  /** Identifies the response at `at`, among those currently expected. */
  #responseAt(bytes: Uint8Array, at: number): Response | undefined {
    const { hit, miss, stored, outOfMemory } = this.#protocol;
    const tag = tagAt(bytes, at);
    if (this.#pendingSets > 0)
      return tag === stored.tag ? stored : tag === outOfMemory.tag ? outOfMemory : undefined;
    return tag === hit.tag ? hit : tag === miss.tag ? miss : undefined;
  }

  #onSetResponse(response: Response): void {
    this.#pendingSets--;
    if (response !== this.#protocol.stored) this.refusals++;
  }

  #onGetResponse(isHit: boolean, bytes: Uint8Array, valueAt: number): void {
    const key = this.#requested[this.#responseCount++] as number;
    if (!isHit) {
      this.#missed[this.#missedCount++] = key;
      this.misses++;
      return;
    }
    if (++this.#unchecked < CHECK_EVERY) return;
    this.#unchecked = 0;
    if (!isValueOf(bytes, valueAt, key)) throw new Error(`key ${key} returned the wrong value`);
  }
}
