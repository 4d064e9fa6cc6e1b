/**
 * A near cache's entry. Callers may modify what they get, so only primitives are shared between
 * them. Plain objects and arrays are copied from a decoded template, which is faster than decoding.
 * Everything else is decoded for each caller.
 */
import { stalePeriodOf } from '../../loading/entry.js';
import { copyBytes } from '../../protocol/bytes.js';
import type { Codec } from '../../protocol/codec.js';
import type { Request } from '../../protocol/request.js';
import { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { TYPE_TAGGED } from '../../protocol/wire.js';
import type { NodeChangeStream } from '../watch/nodeChangeStream.js';

type Copy = () => unknown;

/** Deeper values are decoded each time, so that copying cannot overflow the stack. */
const MAX_DEPTH = 32;
/** A custom serializer may return objects that look plain and still cannot be copied. */
const BUILT_IN_FORMATS = ['msgpack', 'json'];

const isObject = (value: unknown): value is object => typeof value === 'object' && value !== null;

/** A function that makes deep copies; undefined unless `template` is a tree of plain data. */
function copierOf(template: object, depth: number, seen: Set<object>): Copy | undefined {
  if (seen.has(template)) return undefined;
  seen.add(template);
  if (template instanceof Date) return () => new Date(template.getTime());
  const isArray = Array.isArray(template);
  const isPlain = isArray || Object.getPrototypeOf(template) === Object.prototype;
  if (!isPlain || depth === MAX_DEPTH) return undefined;
  const shallow = isArray ? () => template.slice() : () => ({ ...template });
  const nested: { name: string | number; copy: Copy }[] = [];
  for (const [name, field] of isArray ? template.entries() : Object.entries(template)) {
    if (!isObject(field)) continue;
    const copy = copierOf(field, depth + 1, seen);
    if (copy === undefined) return undefined;
    nested.push({ name, copy });
  }
  if (nested.length === 0) return shallow;
  return () => {
    const result = shallow() as Record<string | number, unknown>;
    for (const { name, copy } of nested) result[name] = copy();
    return result;
  };
}

/** A stored response, with the TTL that remains of it. */
export class CachedResponse extends ResponseReader {
  readonly #remainingMs: number;

  constructor(bytes: Uint8Array, remainingMs: number) {
    super();
    this.#remainingMs = remainingMs;
    this.reset(bytes);
    this.next();
  }

  override ttlMs(): number | undefined {
    return Number.isFinite(this.#remainingMs) ? Math.ceil(this.#remainingMs) : undefined;
  }
}

/** The response to a GET, and its value as decoded for the serializer that read it last. */
export class Entry {
  readonly bytes: Uint8Array;
  readonly encoding: number;
  /** The changes of the node that it was read from. */
  readonly stream: Pick<NodeChangeStream, 'syncedAtMs' | 'isTrusted' | 'isDefaultLevelOne'>;
  /** The monotonic time at which the item expires or the entry reaches its maximum age. */
  readonly usableUntilMs: number;
  /** Whether it was read since the last eviction pass. */
  referenced = false;
  readonly #expiresMs: number;
  readonly #staleMs: number;
  readonly #bodyAt: number;
  #codec: Codec | undefined;
  #primitive: Promise<unknown> | undefined;
  #copy: Copy | undefined;

  /** Times count from `requestedMs`, because the response may have been delayed. */
  constructor(
    response: ResponseReader,
    stream: Entry['stream'],
    requestedMs: number,
    maxAgeMs: number,
  ) {
    this.bytes = copyBytes(response.bytes, response.at, response.bodyEnd);
    this.encoding = response.encoding;
    this.stream = stream;
    this.#staleMs = stalePeriodOf(response);
    this.#bodyAt = response.bodyAt - response.at;
    // The node's clock counts whole milliseconds, so up to one of the TTL has already passed.
    this.#expiresMs = requestedMs + (response.ttlMs() ?? Number.POSITIVE_INFINITY) - 1;
    this.usableUntilMs = Math.min(this.#expiresMs, requestedMs + maxAgeMs);
  }

  /** The response that the node would send to a GET. */
  responseTo(request: Request, nowMs: number): ResponseReader {
    const response = new CachedResponse(this.bytes, this.#expiresMs - nowMs);
    if (this.encoding === TYPE_TAGGED && request.encoding !== TYPE_TAGGED)
      response.status = STATUS.WRONG_TYPE;
    return response;
  }

  /** Resolves to a value that the caller may modify. Rejects if `codec` cannot decode it. */
  read(codec: Codec): Promise<unknown> {
    try {
      return this.#read(codec);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** Undefined if it cannot be decoded, or may be stale for a call with the period `staleMs`. */
  readFresh(codec: Codec, staleMs: number, nowMs: number): Promise<unknown> | undefined {
    if (this.#expiresMs - nowMs < (this.#staleMs || staleMs)) return undefined;
    try {
      return this.#read(codec);
    } catch {
      return undefined;
    }
  }

  #read(codec: Codec): Promise<unknown> {
    if (codec !== this.#codec) this.#prepare(codec);
    return this.#primitive ?? Promise.resolve(this.#copy ? this.#copy() : this.#decode(codec));
  }

  #decode(codec: Codec): unknown {
    return codec.decode(this.bytes, this.#bodyAt, this.bytes.length, this.encoding);
  }

  #prepare(codec: Codec): void {
    const value = BUILT_IN_FORMATS.includes(codec.format) ? this.#decode(codec) : undefined;
    this.#codec = codec;
    this.#copy = isObject(value) ? copierOf(value, 0, new Set()) : undefined;
    this.#primitive = isObject(value) || value === undefined ? undefined : Promise.resolve(value);
  }
}
