/** The writes that were sent to one queue, and the check of its contents against them. */
import type { RespValue } from '../respClient.js';
import {
  applyTo,
  type Contents,
  isPlainSet,
  labelOf,
  type Queue,
  type Write,
} from './transactions.js';

export interface SentWrite extends Write {
  /** The node that the client is connected to. */
  readonly via: string;
  readonly sentMs: number;
  endedMs: number;
  /** A write is `refused` if its error says that nothing was written. */
  outcome: 'pending' | 'acknowledged' | 'refused' | 'unknown';
  reply?: RespValue;
}

export const formatTime = (ms: number): string => `${(ms / 1000).toFixed(3)} s`;

export function describeWrite({ name, via, sentMs, endedMs, reply }: SentWrite): string {
  const end = reply === undefined ? 'no reply' : `"${reply}" at ${formatTime(endedMs)}`;
  return `${name} (sent to ${via} at ${formatTime(sentMs)}, ${end})`;
}

function summarize(what: string, writes: readonly SentWrite[]): string[] {
  const ends = writes.filter((_, n) => n === 0 || n === writes.length - 1).map(describeWrite);
  return writes.length === 0 ? [] : [`${writes.length} ${what}: ${ends.join(' to ')}`];
}

export class QueueHistory {
  readonly queue: Queue;
  readonly writes: SentWrite[] = [];
  /** The acknowledged writes that the last check did not find, whether or not that is allowed. */
  lost = 0;
  readonly #allowedLosses: ((write: SentWrite) => boolean)[] = [];
  readonly #destroyed = new Set<SentWrite>();

  constructor(queue: Queue) {
    this.queue = queue;
  }

  /** Has no effect on a durable queue. */
  allowLoss(matches: (write: SentWrite) => boolean): void {
    if (!this.queue.isDurable) this.#allowedLosses.push(matches);
  }

  /** Allows the loss of writes of which a fault has left no copy, also in a durable queue. */
  markDestroyed(writes: Iterable<SentWrite>): void {
    for (const write of writes) this.#destroyed.add(write);
  }

  /** Returns the violations. */
  check(found: Contents): string[] {
    const journal = found.get('journal') ?? [];
    const names = new Set(journal);
    const listed = new Set([...journal, ...(found.get('fields') ?? [])]);
    const hasRun = ({ name }: Write): boolean => listed.has(name) || found.get(name)?.length === 1;
    const isKept = (write: Write): boolean =>
      isPlainSet(write) ? hasRun(write) : listed.has(write.name);
    const lost = this.writes.filter((it) => it.outcome === 'acknowledged' && !isKept(it));
    const required = lost.filter(
      (it) => !this.#destroyed.has(it) && !this.#allowedLosses.some((matches) => matches(it)),
    );
    const refused = this.writes.filter((it) => it.outcome === 'refused' && hasRun(it));
    this.lost = lost.length;
    const problems = [
      ...summarize('acknowledged writes are lost', required),
      ...summarize('refused writes have run', refused),
      ...(this.queue.isDurable ? this.#replay(journal, found) : []),
    ];
    if (names.size < journal.length)
      problems.push(`${journal.find((name, n) => journal.indexOf(name) < n)} has run twice`);
    return problems.map((problem) => `${labelOf(this.queue)}: ${problem}`);
  }

  /** The transactions of the journal must explain every reply and every key. */
  #replay(journal: readonly string[], found: Contents): string[] {
    const byName = new Map(this.writes.map((write) => [write.name, write]));
    const model: Contents = new Map();
    const problems: string[] = [];
    for (const name of journal) {
      const write = byName.get(name);
      if (write === undefined) return [`the journal has ${name}, which was never sent`];
      const reply = `${applyTo(model, write)}`;
      if (write.outcome === 'acknowledged' && reply !== `${write.reply}` && problems.length === 0)
        problems.push(`by the journal, ${describeWrite(write)} should have got "${reply}"`);
    }
    for (const [key, elements] of found) {
      const expected = model.get(key) ?? [];
      const write = byName.get(key);
      const isInJournal = write === undefined ? key !== 'fields' : !isPlainSet(write);
      if (!isInJournal || `${elements}` === `${expected}`) continue;
      const extra = elements.filter((it) => !expected.includes(it));
      const missing = expected.filter((it) => !elements.includes(it));
      return [...problems, `a transaction is torn: ${key} has [${extra}] and lacks [${missing}]`];
    }
    return problems;
  }
}
