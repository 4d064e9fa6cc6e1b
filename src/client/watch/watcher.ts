/// <reference lib="esnext.disposable" preserve="true" />
/**
 * `client.watch`: merges the change streams of all nodes. Every owner of a key reports its changes,
 * so none is lost with one node, and the copies are recognized by key and version.
 */

import { onAbort } from '../../base/abort.js';
import { Fifo } from '../../base/fifo.js';
import { ignore } from '../../base/ignore.js';
import { withResolvers } from '../../base/promises.js';
import type { Timer, Timers } from '../../base/timers.js';
import type { Key } from '../../protocol/apiTypes.js';
import { checkOptions, optionNames, signalOf } from '../../protocol/arguments.js';
import { isBytes } from '../../protocol/bytes.js';
import { CHANGE_CLEAR, CHANGE_SET, type ChangeReader } from '../../protocol/changes.js';
import {
  ClosedError,
  InvalidArgumentError,
  OrlopError,
  TimeoutError,
} from '../../protocol/errors.js';
import { checkKey } from '../../protocol/requestBuilders.js';
import { textBytes, toLatin1 } from '../../protocol/text.js';
import { isFatal } from '../connection/handshake.js';
import { checkPositive, type Settings } from '../options.js';
import type { ChangeStreams } from './changeStreams.js';
import type { NodeChangeStream } from './nodeChangeStream.js';

/** A change. Expiry and eviction are not reported, and neither is the strong keyspace. */
export type WatchEvent =
  | {
      /** `set` is any write that stores the key. A `delete` may concern an absent key. */
      readonly type: 'set' | 'delete';
      /** Invalid UTF-8 becomes U+FFFD. */
      readonly key: string;
      /** Events can arrive out of order; the later write of a key has the higher version. */
      readonly version: bigint;
    }
  /** `clear`: all keys were deleted. `reset`: events may have been missed. */
  | { readonly type: 'clear' | 'reset' };

/** Options of `watch`. */
export interface WatchOptions {
  /** How long the watch may take to begin, in milliseconds. Default: the client's `timeoutMs`. */
  readonly timeoutMs?: number | undefined;
  /** Ends the watch. Its loop, and `ready` if it is pending, reject with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

export interface WatcherDeps extends Pick<Settings, 'timeoutMs' | 'mayCredentialsChange'> {
  readonly changes: ChangeStreams;
  readonly timers: Timers;
  readonly ping: () => Promise<unknown>;
}

interface NodeWatch {
  readonly stop: () => void;
  isReady: boolean;
  /** Why the node is unreachable, if it has not responded since. */
  error: unknown;
}

type Result = IteratorResult<WatchEvent, undefined>;

const OPTIONS = optionNames<WatchOptions>({ timeoutMs: true, signal: true });
/** The approximate memory of an event besides its key. */
const OVERHEAD_BYTES = 64;
const MAX_QUEUE_BYTES = 16 * 1024 * 1024;
/** The size of each of the two generations of recent changes. */
const RECENT_BYTES = 8 * 1024 * 1024;
/** The router finds new nodes only while it is used. The timer also keeps the process alive. */
const PING_MS = 1000;
const DONE: Result = { done: true, value: undefined };

const sizeOf = (event: WatchEvent): number =>
  OVERHEAD_BYTES + ('key' in event ? event.key.length : 0);

/**
 * The events of one watch, for `for await`. It resumes after a reconnect without a gap, or yields a
 * `reset`, as it does if the loop falls too far behind. It keeps the process alive until the loop
 * is left, `close` is called, or the client is closed.
 */
export class Watcher implements AsyncIterableIterator<WatchEvent, undefined>, AsyncDisposable {
  /**
   * Resolves when the watch has begun: later writes are reported. Rejects, as the loop does, with
   * `InvalidArgumentError`, `TimeoutError` or the node's refusal. Awaiting it is optional.
   */
  readonly ready: Promise<void>;
  readonly #deps: WatcherDeps;
  readonly #nodes = new Map<NodeChangeStream, NodeWatch>();
  readonly #events = new Fifo<WatchEvent>();
  readonly #readers = new Fifo<(result: Result | Promise<Result>) => void>();
  #queuedBytes = 0;
  #recent = { current: new Set<string>(), previous: new Set<string>(), bytes: 0 };
  #state: 'starting' | 'running' | 'ended' = 'starting';
  #error: unknown;
  readonly #ready = withResolvers<void>();
  #timer: Timer | undefined;
  #stopUpdates: () => void = ignore;
  #stopAbort: (() => void) | undefined;

  constructor(deps: WatcherDeps, prefix: Key, options: WatchOptions | undefined) {
    this.#deps = deps;
    this.ready = this.#ready.promise;
    this.ready.catch(ignore);
    try {
      checkOptions(options, OPTIONS);
      const timeoutMs = checkPositive('timeoutMs', options?.timeoutMs ?? deps.timeoutMs);
      const signal = signalOf(options);
      this.#stopAbort =
        signal &&
        onAbort(signal, () => {
          this.#discardEvents();
          this.#end(signal.reason);
        });
      this.#start(prefixBytes(prefix), timeoutMs);
    } catch (error) {
      this.#end(error);
    }
  }

  #start(prefix: Uint8Array, timeoutMs: number): void {
    const { changes, timers } = this.#deps;
    if (changes.isClosed) throw new ClosedError();
    this.#timer = timers.after(timeoutMs, () => {
      const nodes = [...this.#nodes.values()];
      const cause = nodes.find(({ error }) => error !== undefined)?.error;
      if (nodes.some(({ isReady }) => isReady)) this.#run();
      else this.#end(new TimeoutError(`no node began the watch within ${timeoutMs} ms`, { cause }));
    });
    this.#stopUpdates = changes.onUpdate(() => this.#update(prefix));
    this.#update(prefix);
    this.#ping();
  }

  #ping(): void {
    this.#deps.ping().catch((error) => this.#isRejected(error) && this.#end(error));
  }

  /** A function may supply other credentials next time. */
  #isRejected(error: unknown): boolean {
    return error instanceof OrlopError && isFatal(error) && !this.#deps.mayCredentialsChange;
  }

  #update(prefix: Uint8Array): void {
    const { streams, isClosed } = this.#deps.changes;
    if (isClosed) {
      this.close();
      return;
    }
    const current = new Set(streams.values());
    for (const stream of this.#nodes.keys()) {
      if (current.has(stream)) continue;
      this.#nodes.delete(stream);
      // The node may have applied writes that it neither reported nor replicated.
      this.#reset();
    }
    for (const stream of current) if (!this.#nodes.has(stream)) this.#add(stream, prefix);
    this.#runIfReady();
  }

  #add(stream: NodeChangeStream, prefix: Uint8Array): void {
    const stop = stream.watch(
      { prefix },
      {
        onReady: () => {
          node.isReady = true;
          // A node that joined, or was down at the start, has applied writes unwatched.
          this.#reset();
          this.#runIfReady();
        },
        onChange: (change) => this.#onChange(change),
        onReset: () => this.#reset(),
        onError: (error) => this.#end(error),
        onDisconnected: (error) => {
          node.error = error;
          this.#runIfReady();
        },
      },
    );
    const node: NodeWatch = { stop, isReady: false, error: undefined };
    this.#nodes.set(stream, node);
  }

  #runIfReady(): void {
    if (this.#state !== 'starting') return;
    const nodes = [...this.#nodes.values()];
    const isKnown = nodes.every(({ isReady, error }) => isReady || error !== undefined);
    if (isKnown && nodes.some(({ isReady }) => isReady)) this.#run();
  }

  #run(): void {
    this.#state = 'running';
    this.#timer?.cancel();
    this.#timer = this.#deps.timers.every(PING_MS, () => this.#ping());
    this.#ready.resolve();
  }

  #onChange(change: ChangeReader): void {
    if (this.#state !== 'running') return;
    const isClear = change.kind === CHANGE_CLEAR;
    // Each arena of a node reports a clear.
    if ((isClear || this.#nodes.size > 1) && this.#isRepeated(change)) return;
    const type = change.kind === CHANGE_SET ? 'set' : 'delete';
    this.#push(
      isClear ? { type: 'clear' } : { type, key: change.text(), version: change.version() },
    );
  }

  #isRepeated({ bytes, at, end }: ChangeReader): boolean {
    const name = toLatin1(bytes.subarray(at, end));
    const recent = this.#recent;
    if (recent.current.has(name) || recent.previous.has(name)) return true;
    recent.current.add(name);
    recent.bytes += OVERHEAD_BYTES + name.length;
    if (recent.bytes > RECENT_BYTES)
      this.#recent = { current: new Set(), previous: recent.current, bytes: 0 };
    return false;
  }

  #reset(): void {
    if (this.#state === 'running') this.#push({ type: 'reset' });
  }

  #push(event: WatchEvent): void {
    const reader = this.#readers.shift();
    if (reader !== undefined) reader({ done: false, value: event });
    else if (this.#queuedBytes + sizeOf(event) <= MAX_QUEUE_BYTES) {
      this.#queuedBytes += sizeOf(event);
      this.#events.push(event);
    } else {
      this.#discardEvents();
      this.#reset();
    }
  }

  #discardEvents(): void {
    this.#events.takeAll();
    this.#queuedBytes = 0;
  }

  /** An error reaches the loop once, after the events that are queued. */
  #end(error?: unknown): void {
    if (this.#state === 'ended') return;
    this.#state = 'ended';
    this.#error = error;
    this.#ready.reject(error ?? new ClosedError('the watch was closed before it began'));
    this.#timer?.cancel();
    this.#stopUpdates();
    this.#stopAbort?.();
    for (const { stop } of this.#nodes.values()) stop();
    for (const reader of this.#readers.takeAll()) reader(this.next());
  }

  next(): Promise<Result> {
    const event = this.#events.shift();
    if (event !== undefined) {
      this.#queuedBytes -= sizeOf(event);
      return Promise.resolve({ done: false, value: event });
    }
    if (this.#state !== 'ended') return new Promise((resolve) => this.#readers.push(resolve));
    const error = this.#error;
    this.#error = undefined;
    return error === undefined ? Promise.resolve(DONE) : Promise.reject(error);
  }

  /** Ends the watch and its loop, and discards the events that were not read. */
  close(): void {
    this.#discardEvents();
    this.#end();
  }

  async return(): Promise<Result> {
    this.close();
    return DONE;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
  }
}

function prefixBytes(prefix: Key): Uint8Array {
  if (typeof prefix !== 'string' && !isBytes(prefix))
    throw new InvalidArgumentError('the prefix must be a string or a Uint8Array');
  if (prefix.length > 0) checkKey(prefix);
  return typeof prefix === 'string' ? textBytes(prefix) : Uint8Array.from(prefix);
}
