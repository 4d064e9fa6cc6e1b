/** Sends the Redis commands of a client or a namespace: typed methods, `multi` and `call`. */
import type { Key } from '../../protocol/apiTypes.js';
import { checkOptions, signalOf } from '../../protocol/arguments.js';
import { copyBytes } from '../../protocol/bytes.js';
import type { Codec } from '../../protocol/codec.js';
import { InvalidArgumentError } from '../../protocol/errors.js';
import { type Request, uniformRequest } from '../../protocol/request.js';
import { parseTtl } from '../../protocol/requestBuilders.js';
import { toLatin1 } from '../../protocol/text.js';
import { type Blocking, blockingOf, callRequest, parseCall } from '../calls/redisCall.js';
import { AS_BYTES, AS_TEXT, ReplyReader } from '../calls/redisReply.js';
import type { ReadResult } from '../calls/singleCall.js';
import type { KeyWaiters } from '../keyWaiters.js';
import { ElementCodec } from './elements.js';
import type { PopOptions } from './lists.js';
import { type Multi, MultiQueue } from './multi.js';
import {
  type Build,
  type CollectionOptions,
  type CommandScope,
  type Method,
  READ_OPTIONS,
  type Runner,
  Step,
} from './runner.js';

export interface CommandDeps {
  readonly codec: Codec;
  /** Adds the prefix of the namespace. */
  readonly keyOf: (key: Key) => Key;
  /** The default of writes, in milliseconds. */
  readonly ttl: number | undefined;
  readonly waiters: KeyWaiters;
  /** `written` is undefined for a read. A write that may have run must not be sent again. */
  submit<T>(
    request: Request,
    read: ReadResult<T>,
    options: CollectionOptions | undefined,
    written: readonly Key[] | undefined,
    outlastsDeadline?: boolean,
  ): Promise<T>;
  /** Resolves to undefined for an absent key. */
  versionOf(key: Key, options: CollectionOptions): Promise<bigint | undefined>;
}

function waitMsOf(wait: number | string = 0): number {
  try {
    return wait === 0 ? 0 : (parseTtl(wait) ?? Number.POSITIVE_INFINITY);
  } catch (cause) {
    throw new InvalidArgumentError("wait must be a duration, such as '5s', or Infinity", { cause });
  }
}

const ownKey = (key: Key): Key => (typeof key === 'string' ? key : copyBytes(key));

/** Its methods never throw. */
export class Commands implements Runner, CommandScope {
  readonly elements: ElementCodec;
  readonly keyOf: (key: Key) => Key;
  readonly ttl: number | undefined;
  readonly #deps: CommandDeps;

  constructor(deps: CommandDeps) {
    this.elements = new ElementCodec(deps.codec);
    this.keyOf = deps.keyOf;
    this.ttl = deps.ttl;
    this.#deps = deps;
  }

  run<T>(
    method: Method<T>,
    key: unknown,
    options: PopOptions | undefined,
    build: Build,
  ): Promise<T> {
    try {
      const step = new Step(this, method, key, options, build);
      if (step.commands.length === 0) return Promise.resolve(method.ifEmpty?.() as T);
      const request = callRequest(step.key, step.commands);
      const read: ReadResult<T> = (response) => step.read(new ReplyReader(response));
      if (method.access === 'read') return this.#deps.submit(request, read, options, undefined);
      const keys = [step.key];
      if (method.access !== 'take' || options === undefined)
        return this.#deps.submit(request, read, options, keys);
      const blocking = { keys, waitMs: waitMsOf(options.wait) };
      return this.#take(request, read, options, keys, blocking) as Promise<T>;
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** The signal ends only the wait, because aborting a request could drop what it has removed. */
  #take<T>(
    request: Request,
    read: ReadResult<T>,
    options: CollectionOptions | undefined,
    written: readonly Key[],
    { keys, waitMs }: Blocking,
  ): Promise<T | undefined> {
    const { timeoutMs, level } = options ?? {};
    const signal = signalOf(options);
    const call = { timeoutMs, level };
    if (waitMs === 0) return this.#deps.submit(request, read, call, written);
    // The caller may reuse its buffers during the wait.
    const key = ownKey(request.key as Key);
    const value = copyBytes(request.value as Uint8Array);
    const ownWritten = written.map(ownKey);
    const attempt = () =>
      this.#deps.submit(uniformRequest({ ...request, key, value }), read, call, ownWritten, true);
    return this.#deps.waiters.wait({
      id: toLatin1(value),
      keys: keys.map(ownKey),
      waitMs,
      signal,
      attempt,
      versionOf: (key) => this.#deps.versionOf(key, call),
    });
  }

  call(name: string, rest: readonly unknown[]): Promise<unknown> {
    try {
      const parsed = parseCall(name, rest);
      const { words, key, options } = parsed;
      const request = callRequest(key, [words]);
      const format = options?.bytes === true ? AS_BYTES : AS_TEXT;
      const read: ReadResult<unknown> = (response) => new ReplyReader(response).next(format);
      const blocking = blockingOf(parsed);
      // Any argument may be a key that the command writes.
      if (blocking === undefined) return this.#deps.submit(request, read, options, words);
      const found = this.#take(
        request,
        (response) => read(response) ?? undefined,
        options,
        words,
        blocking,
      );
      return found.then((reply) => reply ?? null);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  async multi<V, K, In>(
    build: (multi: Multi<V, K, In>) => unknown,
    options?: CollectionOptions,
  ): Promise<unknown[]> {
    checkOptions(options, READ_OPTIONS);
    const queue = new MultiQueue(this);
    try {
      const results = queue.collect(build);
      const [key] = queue.keys;
      if (key !== undefined) {
        const read: ReadResult<void> = (response) => queue.settle(new ReplyReader(response));
        const written = queue.writes ? queue.keys : undefined;
        await this.#deps.submit(callRequest(key, queue.commands), read, options, written);
      }
      return await Promise.all(results);
    } catch (error) {
      queue.fail(error);
      throw error;
    }
  }
}
