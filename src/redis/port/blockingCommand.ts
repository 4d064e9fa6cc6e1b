/**
 * A blocking command that the core could not finish at once. It holds up its connection, tries its
 * keys, and then waits for a turn at any of them (docs/internals/store.md#waiters).
 *
 *   try the keys ─▶ wait ─▶ turn ─▶ pop ─▶ reply
 *                    ▲───────────────┘ nothing there
 *
 * Every pop is an ordinary command of the connection, and only one is in progress at a time. So
 * roles, levels and routing apply as usual, and a pop is repeated only if it has had no effect.
 * A read of streams counts as a pop here: `blockingForm.ts` has what differs between the commands.
 * The reply is reserved last, so that pushed messages do not wait behind it.
 */

import { storedKey } from '../../base/databases.js';
import { invariant } from '../../base/invariant.js';
import type { Timer } from '../../base/timers.js';
import { COUNTER, increment } from '../../pipeline/sharedState.js';
import { error, NULL_ARRAY, type Reply, ReplyError } from '../../protocol/resp/reply.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { poolUserOf } from '../../security/clientPrincipal.js';
import { ClientWaiter, type WaitOwner } from '../../services/blocking/clientWaiters.js';
import { WAITER_BYTES } from '../../services/blocking/peerWaiters.js';
import { hasStreamTimeout } from '../engine/redisCommand.js';
import type { BlockingForm } from './blockingForm.js';
import { BlockingPop } from './blockingPop.js';
import { type Blocking, type ConnectionState, mayBlock } from './connectionState.js';
import { DirectCall, directReplies } from './directCall.js';
import { errorReplyOf, hasNotRun, statusErrorText } from './errorReplies.js';
import { partsOf, routingKeyOf, sendCall, spansSlots } from './keyedCommands.js';
import type { KeyedCommand } from './parsedCommand.js';
import { EncodedReplies, NO_REPLY, type Outcome } from './serverCommand.js';
import { StreamRead } from './streamRead.js';

/** Bounds the work of starting to wait, which needs no fair turn. */
export const MAX_BLOCKING_ARGUMENTS = 1024;
/** If turns keep bringing nothing, the nodes disagree on the key's master, or it is unavailable. */
const RETRY_MS = 20;
/** The statuses of a try whose wait for a master has run out. */
const LACKS_MASTER: readonly number[] = [STATUS.NO_MASTER, STATUS.TIMEOUT];
const UNBLOCKED = 'UNBLOCKED client unblocked via CLIENT UNBLOCK';
const TOO_MANY_WAITERS = 'OOM too many commands are blocked';

/** A read of streams is an ordinary command, unless it has a timeout or keys in several slots. */
export function isBlockingCommand(client: ConnectionState, parsed: KeyedCommand): boolean {
  const { blocks, group } = parsed.command;
  if (!blocks || !mayBlock(client)) return false;
  if (group !== 'stream' || hasStreamTimeout(parsed.read())) return true;
  return parsed.count <= MAX_BLOCKING_ARGUMENTS && spansSlots(client, [parsed]);
}

export class BlockingCommand implements Blocking, WaitOwner {
  readonly type: number;
  readonly ticket: number;
  readonly user: string | null;
  readonly memoryBytes: number;
  readonly #client: ConnectionState;
  readonly #parsed: KeyedCommand;
  readonly #form: BlockingForm;
  /** On the monotonic clock. */
  readonly #deadlineMs: number;
  /** The tries before the wait: one for each key if they are in several slots. */
  readonly #tries: number;
  #tried: number;
  /** The core has run it straight from the input, so a try may run at once too. */
  readonly #wasServed: boolean;
  /** For each key, once it is blocked. */
  #waits: ClientWaiter[] | undefined;
  #isPopping = false;
  #emptyTurns = 0;
  /** Ends the wait, unless a pop in progress succeeds. */
  #release: Reply | undefined;
  #retryTimer: Timer | undefined;

  /** Throws `ReplyError`. */
  static start(client: ConnectionState, parsed: KeyedCommand): void {
    if (parsed.count > MAX_BLOCKING_ARGUMENTS)
      throw new ReplyError(
        `ERR a command with over ${MAX_BLOCKING_ARGUMENTS} arguments cannot wait`,
      );
    const command = new BlockingCommand(client, parsed.copy(), parsed.isBlocked);
    invariant(client.blocking === undefined, 'a client has at most one blocking command');
    client.blocking = command;
    client.session.memory?.onBuffered(command.memoryBytes);
    command.advance();
  }

  private constructor(client: ConnectionState, parsed: KeyedCommand, wasServed: boolean) {
    const { clock, waits } = client.host.thread;
    const form: BlockingForm =
      parsed.command.group === 'stream'
        ? new StreamRead(client, parsed)
        : new BlockingPop(client, parsed, wasServed);
    this.#client = client;
    this.#parsed = parsed;
    this.#form = form;
    this.#wasServed = wasServed;
    this.#deadlineMs = clock.monotonicMs() + form.timeoutMs;
    this.#tries = form.isSplit ? form.keys.length : 1;
    this.#tried = form.isTried ? this.#tries : 0;
    this.type = form.type;
    this.ticket = waits.queues.takeTicket();
    this.user = poolUserOf(client.session.principal);
    this.memoryBytes = 3 * parsed.size + (1 + form.keys.length) * WAITER_BYTES;
  }

  get isBlocked(): boolean {
    return this.#waits !== undefined;
  }

  wake(): void {
    this.#client.resume();
  }

  release(fails: boolean): void {
    this.#release ??= fails ? error(UNBLOCKED) : NULL_ARRAY;
    this.wake();
  }

  advance(): void {
    if (this.#isPopping) return;
    const client = this.#client;
    try {
      if (client.isLeaving && this.#tried > 0 && this.#form.timeoutMs > 0) this.#leave();
      else if (this.#release !== undefined) this.#finish(this.#release);
      else if (this.#tried < this.#tries) this.#pop(this.#tried++, undefined);
      else if (this.#form.timeoutMs === 0) this.#finish(NULL_ARRAY);
      else this.#wait();
    } catch (thrown) {
      this.#fail(errorReplyOf(thrown));
    }
  }

  /**
   * As in Redis, the connection closes without a reply, and its later commands do not run. A null
   * would mean a timeout, whereas a close makes the client send the command again.
   */
  #leave(): void {
    this.#fail(NO_REPLY);
    this.#client.close();
  }

  #wait(): void {
    const client = this.#client;
    const waits = this.#waits ?? this.#block();
    const turn = waits.findIndex(({ state }) => state === 'turn');
    if (turn >= 0) this.#pop(turn, waits[turn]);
    else if (waits.some(({ state }) => state === 'refused')) this.#finish(error(TOO_MANY_WAITERS));
    else if (client.host.thread.clock.monotonicMs() >= this.#deadlineMs) this.#finish(NULL_ARRAY);
    else {
      // Throws MOVED once the slot has another master.
      if (client.redirect !== undefined) routingKeyOf(client, [this.#parsed]);
      client.resumeBy(this.#deadlineMs);
    }
  }

  #block(): ClientWaiter[] {
    const { host, database } = this.#client;
    const { waits, counters } = host.thread;
    this.#waits = this.#form.keys.map(
      (name, n) =>
        new ClientWaiter(waits, this, storedKey(database, name), this.#form.awaited?.(n)),
    );
    increment(counters, COUNTER.blockedClients);
    for (const wait of this.#waits) wait.listen();
    return this.#waits;
  }

  /** Without a `turn`, it leaves the elements that earlier waiters need. */
  #pop(n: number, turn: ClientWaiter | undefined): void {
    const client = this.#client;
    const isTurn = turn !== undefined;
    const call = {
      ...partsOf(client, [this.#form.commandFor(n, isTurn)]),
      mayBlock: !isTurn && this.#form.mayBlock,
      // The rate limits count a command once, however often it pops.
      isRateCounted: isTurn || n > 0,
    };
    if (isTurn) turn.state = 'idle';
    this.#restartTiming();
    if ((isTurn || this.#wasServed) && DirectCall.run(client, call, false)) {
      this.#onReply(directReplies.frame(), n, turn);
      return;
    }
    this.#isPopping = true;
    sendCall(client, call, (response) => this.#onResponse(response, n, turn));
  }

  #onResponse(response: ResponseReader | undefined, n: number, turn?: ClientWaiter): void {
    this.#isPopping = false;
    if (response === undefined) return;
    const { status, bytes, bodyAt, bodyEnd } = response;
    if (status === STATUS.OK) this.#onReply(bytes.subarray(bodyAt, bodyEnd), n, turn);
    else if (turn !== undefined && hasNotRun(status)) this.#onNothing(turn);
    else if (LACKS_MASTER.includes(status) && this.#form.timeoutMs > 0) this.#onRefusedTry(n);
    else this.#fail(error(statusErrorText(status)));
  }

  /** The key has no master, so the command waits for the next one as it would for an element. */
  #onRefusedTry(n: number): void {
    const { thread } = this.#client.host;
    const partial = this.#form.partialReply?.();
    if (partial !== undefined) this.#finish(new EncodedReplies(partial));
    else if (thread.clock.monotonicMs() >= this.#deadlineMs) this.#finish(NULL_ARRAY);
    else if (this.#form.awaited === undefined) this.wake();
    else {
      // Only a try tells a read of streams what to wait for.
      this.#tried = n;
      this.#isPopping = true;
      this.#retryTimer = thread.timers.after(RETRY_MS, () => {
        this.#isPopping = false;
        thread.guard(() => this.wake());
      });
    }
  }

  #onReply(reply: Uint8Array, n: number, turn: ClientWaiter | undefined): void {
    const result = this.#form.accept(reply, n, turn !== undefined);
    if (result === undefined) this.#onNothing(turn);
    else this.#finish(new EncodedReplies(result));
  }

  #fail(outcome: Outcome): void {
    const partial = this.#form.partialReply?.();
    this.#finish(partial === undefined ? outcome : new EncodedReplies(partial));
  }

  #onNothing(turn: ClientWaiter | undefined): void {
    const { thread } = this.#client.host;
    this.wake();
    if (turn === undefined) return;
    const listen = (): void => {
      for (const wait of this.#waits ?? []) if (wait.state === 'idle') wait.listen();
    };
    this.#retryTimer?.cancel();
    if (this.#emptyTurns++ === 0) listen();
    else this.#retryTimer = thread.timers.after(RETRY_MS, () => thread.guard(listen));
  }

  /** Neither its own latency nor that of the commands behind it includes the wait. */
  #restartTiming(): void {
    if (this.isBlocked) this.#client.replies.recorder.onInput();
  }

  #finish(outcome: Outcome): void {
    const client = this.#client;
    client.blocking = undefined;
    if (!(outcome instanceof EncodedReplies)) this.#restartTiming();
    client.complete(client.replies.reserve(), outcome);
    this.end();
  }

  end(): void {
    const waits = this.#waits;
    this.#waits = undefined;
    this.#retryTimer?.cancel();
    if (waits === undefined) return;
    increment(this.#client.host.thread.counters, COUNTER.blockedClients, -1);
    for (const wait of waits) wait.end();
  }
}
