/// <reference lib="esnext.disposable" preserve="true" />
/**
 * The client side of pub/sub. It has one connection of its own, to any node: one connection keeps
 * the client's messages in order, and a backlog of messages does not delay other calls. When the
 * node fails, the connection moves on to a URL or member that is not suspected, and subscribes
 * again.
 */

import { onAbort, untilAborted } from '../base/abort.js';
import { ignore } from '../base/ignore.js';
import type { Timer } from '../base/timers.js';
import { checkOptions, optionNames, signalOf } from '../protocol/arguments.js';
import { errorOfStatus, InvalidArgumentError } from '../protocol/errors.js';
import { MESSAGE_ID, readMessage } from '../protocol/pubsub.js';
import { newRequest, type Request } from '../protocol/request.js';
import { checkKey } from '../protocol/requestBuilders.js';
import type { ResponseReader } from '../protocol/responseReader.js';
import { readOk } from '../protocol/results.js';
import { STATUS } from '../protocol/status.js';
import { readText } from '../protocol/text.js';
import { type Decode, encodeValue, encodingOf } from '../protocol/value.js';
import { FLAG_PATTERN, OP_PUBLISH, OP_SUBSCRIBE, OP_UNSUBSCRIBE } from '../protocol/wire.js';
import { AT_MOST_ONCE, changePolicy, IDEMPOTENT, type LastContact } from './calls/call.js';
import { Dispatcher } from './calls/dispatcher.js';
import { type ReadResult, submitRequest } from './calls/singleCall.js';
import type { ConnectionObserver } from './connection/connection.js';
import type { ExpectedIdentity } from './connection/nodeIdentity.js';
import type { ClientEvent } from './events.js';
import type { CallOptions } from './options.js';
import type { Router } from './routing/router.js';

/** Receives a message and the name of its channel. A returned promise is not awaited. */
export type MessageListener<T> = (message: T, channel: string) => unknown;

/** Options of `publish`. */
export type PublishOptions = Pick<CallOptions, 'timeoutMs' | 'signal'>;

/** Options of `subscribe` and `psubscribe`. The signal also ends the subscription. */
export interface SubscribeOptions extends PublishOptions {
  /** Called when the subscription works again after a lost connection, which may lose messages. */
  readonly onResubscribe?: (() => unknown) | undefined;
  /**
   * Receives what the listener throws, the errors of messages that cannot be decoded, and the error
   * with which a node refuses to subscribe again; only that ends the subscription. By default they
   * are ignored.
   */
  readonly onError?: ((error: unknown) => unknown) | undefined;
}

/** A subscription of one listener. `await using` ends it at the end of the block. */
export interface Subscription extends AsyncDisposable {
  /** The listener is not called after this call. Never rejects. */
  unsubscribe(): Promise<void>;
}

interface Listener extends SubscribeOptions {
  readonly decode: Decode;
  readonly onMessage: MessageListener<unknown>;
  isConfirmed: boolean;
}

/** A channel or pattern. The node knows one subscription for all of its listeners. */
interface Topic {
  readonly flags: number;
  readonly key: string;
  readonly listeners: Set<Listener>;
}

const RESUBSCRIBE_ID = 0xffff_fffc;
const PUBLISH_OPTIONS = optionNames<PublishOptions>({ timeoutMs: true, signal: true });
const SUBSCRIBE_OPTIONS = optionNames<SubscribeOptions>({
  timeoutMs: true,
  signal: true,
  onResubscribe: true,
  onError: true,
});

const topicId = (flags: number, name: string): string => `${flags} ${name}`;

function checkName(name: string): string {
  if (typeof name !== 'string' || name === '')
    throw new InvalidArgumentError('a channel or pattern must be a non-empty string');
  return checkKey(name) as string;
}

export function publishRequest(channel: string, message: unknown, options?: object): Request {
  checkOptions(options, PUBLISH_OPTIONS);
  const encoding = encodingOf(message);
  const value = encodeValue(message, encoding);
  const request = newRequest(OP_PUBLISH, checkName(channel));
  request.encoding = encoding;
  request.value = value;
  return request;
}

/** Runs an application's callback, whose exception or rejection must not break the connection. */
function run(callback: (() => unknown) | undefined, { onError }: SubscribeOptions): void {
  const report = (error: unknown): void => run(() => onError?.(error), {});
  try {
    const result = callback?.();
    if (result !== undefined) Promise.resolve(result).catch(report);
  } catch (error) {
    report(error);
  }
}

export class PubSubConnection implements ConnectionObserver {
  /** There is no other connection to fail over to. */
  readonly isOnlyNode = true;
  readonly #router: Router;
  readonly #dispatcher: Dispatcher;
  /** The connection reads it for every attempt. */
  readonly #urls: string[];
  readonly #topics = new Map<string, Topic>();
  /** The topics whose SUBSCRIBE after a reconnect has no response yet, the oldest last. */
  #resubscribing: Topic[] = [];
  /** Pings, since a dead node looks like a quiet channel. It also keeps the process alive. */
  #keepAlive: Timer | undefined;

  constructor(router: Router) {
    this.#router = router;
    this.#urls = router.urls;
    const onEvent = (event: ClientEvent): void => {
      if (event.type !== 'failed') return;
      for (const topic of this.#topics.values()) this.#end(topic, event.error);
    };
    this.#dispatcher = new Dispatcher(this.#urls, { ...router.context, onEvent }, this);
  }

  /** A PUBLISH that may have run is never sent again. */
  submit<T>(
    request: Request,
    read: ReadResult<T>,
    timeoutMs: number,
    contact?: LastContact,
  ): Promise<T> {
    const policy = request.opcode === OP_PUBLISH ? AT_MOST_ONCE : IDEMPOTENT;
    const nowMs = this.#router.nowMs();
    return submitRequest(
      this.#dispatcher,
      request,
      read,
      contact ? changePolicy(policy, { contact }) : policy,
      nowMs,
      timeoutMs,
    );
  }

  async subscribe(
    target: { readonly flags: number; readonly key: string; readonly timeoutMs: number },
    decode: Decode,
    onMessage: MessageListener<never>,
    options: SubscribeOptions | undefined,
  ): Promise<Subscription> {
    const { flags, key, timeoutMs } = target;
    checkOptions(options, SUBSCRIBE_OPTIONS);
    if (typeof onMessage !== 'function')
      throw new InvalidArgumentError('the listener must be a function');
    const signal = signalOf(options);
    const id = topicId(flags, checkName(key));
    const topic = this.#topics.get(id) ?? { flags, key, listeners: new Set() };
    const { onResubscribe, onError } = options ?? {};
    const listener = { onResubscribe, onError, decode, onMessage, isConfirmed: false } as Listener;
    this.#topics.set(id, topic);
    topic.listeners.add(listener);
    const { timers, stallMs } = this.#router.context;
    this.#keepAlive ??= timers.every(stallMs, () => this.#ping());
    const unsubscribe = (): Promise<void> => {
      stopAbort?.();
      return this.#unsubscribe(topic, listener);
    };
    const stopAbort = signal && onAbort(signal, () => void unsubscribe());
    const confirm = (response: ResponseReader): void => {
      if (response.status === STATUS.NO_SPACE)
        throw errorOfStatus(response.status, 'too many subscriptions on the node; end some');
      readOk(response);
      listener.isConfirmed = true;
    };
    try {
      const request = newRequest(OP_SUBSCRIBE, key, flags);
      await untilAborted(this.submit(request, confirm, timeoutMs), signal);
    } catch (error) {
      void unsubscribe();
      throw error;
    }
    return { unsubscribe, [Symbol.asyncDispose]: unsubscribe };
  }

  async #unsubscribe(topic: Topic, listener: Listener): Promise<void> {
    if (!topic.listeners.delete(listener) || topic.listeners.size > 0) return;
    this.#end(topic);
    if (!this.#dispatcher.connection.up) return;
    const request = newRequest(OP_UNSUBSCRIBE, topic.key, topic.flags);
    // After a failure the node may send further messages, which are dropped.
    await this.submit(request, readOk, this.#router.context.timeoutMs).catch(ignore);
  }

  /** A listener that is not confirmed yet gets the error from its own call. */
  #end(topic: Topic, error?: unknown): void {
    const id = topicId(topic.flags, topic.key);
    for (const listener of topic.listeners) {
      if (!listener.isConfirmed) continue;
      topic.listeners.delete(listener);
      if (error !== undefined) run(() => listener.onError?.(error), {});
    }
    if (topic.listeners.size === 0 && this.#topics.get(id) === topic) this.#topics.delete(id);
    if (error !== undefined && this.#topics.size === 0) this.#stopPings();
  }

  /** The timer outlasts the last subscription, because another often follows at once. */
  #ping(): void {
    if (this.#topics.size > 0) this.#dispatcher.keepalive.ping();
    else this.#stopPings();
  }

  #stopPings(): void {
    this.#keepAlive?.cancel();
    this.#keepAlive = undefined;
  }

  get canMove(): boolean {
    return this.#router.single === undefined;
  }

  expectedIdentity(): ExpectedIdentity | undefined {
    return this.#router.expectedIdentityOfAnyNode();
  }

  onConnected(): void {
    const topics = [...this.#topics.values()].filter(({ listeners }) =>
      [...listeners].some(({ isConfirmed }) => isConfirmed),
    );
    for (const { flags, key } of topics)
      this.#dispatcher.sendControl({ id: RESUBSCRIBE_ID, opcode: OP_SUBSCRIBE, flags, key });
    this.#resubscribing = topics.reverse();
  }

  onDisconnected(): void {
    this.#urls.splice(0, this.#urls.length, ...this.#router.urls);
  }

  onControlResponse(response: ResponseReader): void {
    if (response.id === MESSAGE_ID) {
      this.#onMessage(response);
      return;
    }
    const topic = this.#resubscribing.pop();
    if (topic === undefined) return;
    if (response.status !== STATUS.OK) this.#end(topic, errorOfStatus(response.status));
    for (const listener of topic.listeners)
      if (listener.isConfirmed) run(listener.onResubscribe, listener);
  }

  #onMessage(response: ResponseReader): void {
    const { pattern, payload, encoding, channel } = readMessage(response);
    const name = readText(channel);
    const id = pattern === undefined ? topicId(0, name) : topicId(FLAG_PATTERN, readText(pattern));
    for (const listener of this.#topics.get(id)?.listeners ?? []) {
      const { decode, onMessage, isConfirmed } = listener;
      const notify = (): unknown => onMessage(decode(payload, 0, payload.length, encoding), name);
      if (isConfirmed) run(notify, listener);
    }
  }

  /** Ends all subscriptions, and waits up to `drainMs` for pending calls. */
  async close(drainMs: number): Promise<void> {
    for (const topic of this.#topics.values()) this.#end(topic);
    await this.#dispatcher.close(drainMs);
    for (const topic of this.#topics.values()) this.#end(topic);
    this.#stopPings();
  }
}
