/** Producers and workers of several queues beside every node of a simulated or real cluster. */
import type { Random } from '../../../src/base/random.js';
import type { RespValue } from '../respClient.js';
import { describeWrite, QueueHistory, type SentWrite } from './queueHistory.js';
import {
  asScript,
  type Command,
  commandsOf,
  contentsOf,
  isPlainSet,
  labelOf,
  type Queue,
  queuesOf,
  readsOf,
} from './transactions.js';

export interface QueueTarget {
  /** Since the start of the run. */
  readonly nowMs: number;
  /** The nodes that clients can connect to, also frozen ones. */
  readonly listening: readonly string[];
  /** The mean time between two writes. */
  readonly stepMs: number;
  sleep(ms: number): Promise<void>;
  /** Several commands are a transaction. If the connection closes, the reply is an error. */
  call(node: string, queue: Queue, commands: Command[], done: (reply: RespValue) => void): void;
  /** Describes a key on which the owners differ, if there is one. */
  findDisagreement(queue: Queue, keys: readonly string[]): Promise<string | undefined>;
}

/** For each node and queue. */
const IN_FLIGHT_MAX = 4;
const CACHE_KINDS = ['add', 'add', 'add', 'take', 'take', 'finish', 'finish'] as const;
/** In the cache, any owner takes a plain write, and so may lose it. */
const DURABLE_KINDS = [...CACHE_KINDS, 'note', 'session', 'field'] as const;
const POLL_MS = 250;
const TIMEOUT_MS = 90_000;

/** A guarantee was not kept. The message has a line for each violation. */
export class QueueViolation extends Error {}

export function pick<T>(random: Random, values: readonly T[]): T {
  return values[random.below(values.length)] as T;
}

export function isRefusal(reply: RespValue): boolean {
  return reply instanceof Error && reply.message.includes('nothing was written');
}

/** Describes what has not happened yet. */
type FindWaitReason = () => string | undefined | Promise<string | undefined>;

export class QueueWorkload {
  readonly histories: readonly QueueHistory[];
  readonly #target: QueueTarget;
  readonly #random: Random;
  readonly #pending = new Map<SentWrite, Queue>();
  /** The jobs that workers have taken, and have yet to finish. */
  readonly #taken = new Map<Queue, string[]>();

  constructor(target: QueueTarget, random: Random, name: string) {
    this.#target = target;
    this.#random = random;
    this.histories = queuesOf(name).map((queue) => new QueueHistory(queue));
    for (const { queue } of this.histories) this.#taken.set(queue, []);
  }

  count(outcome: SentWrite['outcome']): number {
    const writes = this.histories.flatMap((history) => history.writes);
    return writes.filter((write) => write.outcome === outcome).length;
  }

  #send(via: string, { queue, writes }: QueueHistory): void {
    const inFlight = [...this.#pending].filter(([it, to]) => it.via === via && to === queue);
    if (inFlight.length >= IN_FLIGHT_MAX) return;
    const taken = this.#taken.get(queue) ?? [];
    let kind = pick(this.#random, queue.isDurable ? DURABLE_KINDS : CACHE_KINDS);
    if (kind === 'finish' && taken.length === 0) kind = 'take';
    const write: SentWrite = {
      kind,
      name: `${kind}-${writes.length}`,
      job: kind === 'finish' ? taken.shift() : undefined,
      via,
      sentMs: this.#target.nowMs,
      endedMs: Number.POSITIVE_INFINITY,
      outcome: 'pending',
    };
    writes.push(write);
    this.#pending.set(write, queue);
    const commands = commandsOf(queue, write);
    const isScript = !isPlainSet(write) && this.#random.below(4) === 0;
    this.#target.call(via, queue, isScript ? [asScript(commands)] : commands, (reply) => {
      this.#pending.delete(write);
      write.endedMs = this.#target.nowMs;
      write.reply = reply;
      if (!(reply instanceof Error)) write.outcome = 'acknowledged';
      else write.outcome = isRefusal(reply) ? 'refused' : 'unknown';
      if (kind === 'take' && Array.isArray(reply) && reply[1] !== null) taken.push(`${reply[1]}`);
    });
  }

  async work(forMs: number, stepMs = this.#target.stepMs): Promise<void> {
    const [target, random] = [this.#target, this.#random];
    for (const endMs = target.nowMs + forMs; target.nowMs < endMs; ) {
      const { listening } = target;
      if (listening.length > 0) this.#send(pick(random, listening), pick(random, this.histories));
      await target.sleep(2 * stepMs * random.fraction());
    }
  }

  /** Sends writes until `findReason` finds no reason to wait. */
  workWhile(findReason: FindWaitReason): Promise<void> {
    return this.#repeatWhile(findReason, () => this.work(POLL_MS));
  }

  async workDuring(change: Promise<void>): Promise<void> {
    let waitReason: string | undefined = 'a node is still starting or stopping';
    const done = change.finally(() => {
      waitReason = undefined;
    });
    await Promise.all([done, this.workWhile(() => waitReason)]);
  }

  waitWhile(findReason: FindWaitReason): Promise<void> {
    return this.#repeatWhile(findReason, () => this.#target.sleep(POLL_MS / 5));
  }

  async #repeatWhile(findReason: FindWaitReason, step: () => Promise<void>): Promise<void> {
    for (const endMs = this.#target.nowMs + TIMEOUT_MS; ; await step()) {
      const waitReason = await findReason();
      if (waitReason === undefined) return;
      if (this.#target.nowMs > endMs)
        throw new QueueViolation(`after ${TIMEOUT_MS / 1000} s, ${waitReason}`);
    }
  }

  /**
   * Works until each of `nodes` has acknowledged a new write to each queue. Returns for each queue
   * the time until the first node did.
   */
  async awaitProgress(nodes: readonly string[]): Promise<number[]> {
    const startMs = this.#target.nowMs;
    const starts = new Map(this.histories.map((history) => [history, history.writes.length]));
    const acknowledged = (history: QueueHistory): SentWrite[] =>
      history.writes
        .slice(starts.get(history))
        .filter(({ outcome, via }) => outcome === 'acknowledged' && nodes.includes(via));
    await this.workWhile(() => {
      let waitReason: string | undefined;
      for (const history of this.histories) {
        const served = new Set(acknowledged(history).map(({ via }) => via));
        for (const node of nodes.filter((it) => !served.has(it))) {
          const last = history.writes.filter((it) => it.via === node && it.reply).at(-1);
          const latest = last === undefined ? `${node} has never replied` : describeWrite(last);
          waitReason = `the ${labelOf(history.queue)} takes no writes: ${latest}`;
          this.#send(node, history);
        }
      }
      return waitReason;
    });
    return this.histories.map(
      (history) => Math.min(...acknowledged(history).map(({ endedMs }) => endedMs)) - startMs,
    );
  }

  /** Throws `QueueViolation` unless the owners come to agree on contents that are right. */
  async check(): Promise<void> {
    await this.waitWhile(() => [...this.#pending.keys()].map(describeWrite)[0]);
    const problems: string[] = [];
    for (const history of this.histories) {
      const { queue, writes } = history;
      const reads = readsOf(queue, writes);
      const keys = reads.map(([, key = '']) => key);
      await this.#repeatWhile(
        () => this.#target.findDisagreement(queue, keys),
        () => this.#target.sleep(POLL_MS),
      );
      problems.push(...history.check(contentsOf(queue, reads, await this.#read(queue, reads))));
    }
    if (problems.length > 0) throw new QueueViolation(problems.join('\n'));
  }

  async #read(queue: Queue, reads: Command[]): Promise<RespValue[]> {
    const replies: RespValue[] = [];
    const node = pick(this.#random, this.#target.listening);
    this.#target.call(node, queue, reads, (reply) => replies.push(reply));
    await this.waitWhile(() => (replies.length > 0 ? undefined : 'a read has no reply'));
    if (Array.isArray(replies[0])) return replies[0];
    throw new QueueViolation(`${node} cannot read the ${labelOf(queue)}: ${replies[0]}`);
  }
}
