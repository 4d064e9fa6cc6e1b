/** Counters, collections and Redis transactions at `quorum`, each key over changing protocols. */
import type { Callers } from '../../cluster/strong/callers.js';
import { problemOfSequence, type Sequence } from '../oracles/sequence.js';
import { COMMAND_PROTOCOLS, type Command, LIBRARY, PROTOCOLS } from '../protocols.js';
import { addToSample, attempt, type Context, pick, readerOf, type Workload } from './workload.js';

/** With these, a collection passes 4 KiB halfway, and is then replicated by its edits. */
const ELEMENT_CHARS = 60;
const MAX_ELEMENTS = 150;
const MAX_BATCH = 8;
const OLD_KEYS = 4;

interface Kind {
  readonly protocols: readonly string[];
  append(context: Context, via: string, key: string, elements: string[]): Promise<unknown>;
  read(context: Context, via: string, key: string): Promise<string[] | number>;
}

function collection(
  add: (key: string, elements: string[]) => Command,
  all: (key: string) => Command,
  isOrdered = true,
): Kind {
  return {
    protocols: COMMAND_PROTOCOLS,
    append: ({ protocols }, via, key, elements) => protocols.commands(via, [add(key, elements)]),
    async read({ protocols }, via, key) {
      const elements = (await protocols.commands(via, [all(key)])) as string[];
      return isOrdered ? elements : elements.sort();
    },
  };
}

const list = collection(
  (key, elements) => ['RPUSH', key, ...elements],
  (key) => ['LRANGE', key, '0', '-1'],
);

const KINDS: Readonly<Record<string, Kind>> = {
  counter: {
    protocols: PROTOCOLS,
    append: ({ protocols }, via, key, { length }) =>
      protocols.call(via, { kind: 'increment', key, delta: BigInt(length) }),
    read: async (context, via, key) => Number((await readerOf(context, via, key)()) ?? 0),
  },
  list,
  set: collection(
    (key, elements) => ['SADD', key, ...elements],
    (key) => ['SMEMBERS', key],
    false,
  ),
  hash: collection(
    (key, elements) => ['HSET', key, ...elements.flatMap((one) => [one, '1'])],
    (key) => ['HKEYS', key],
    false,
  ),
  zset: collection(
    (key, elements) => ['ZADD', key, ...elements.flatMap((one) => ['0', one])],
    (key) => ['ZRANGE', key, '0', '-1'],
  ),
  // After an unknown outcome either list may have the last write, so each is judged by itself.
  multi: {
    protocols: COMMAND_PROTOCOLS.filter((name) => name !== LIBRARY),
    append({ protocols }, via, key, elements) {
      const pushes = [key, `${key}/copy`].map((one): Command => ['RPUSH', one, ...elements]);
      return protocols.commands(via, [['MULTI'], ...pushes, ['EXEC']]);
    },
    read: (context, via, key) =>
      list.read(context, via, pick(context.random, [key, `${key}/copy`])),
  },
};

/** Appends to one key until it is full or a write has an unknown outcome, and then to a new one. */
class Writer {
  readonly #context: Context;
  readonly #name: string;
  readonly #kind: Kind;
  readonly #old: Sequence[] = [];
  #current: Sequence;
  #serial = 0;

  constructor(context: Context, name: string, kind: Kind) {
    this.#context = context;
    this.#name = name;
    this.#kind = kind;
    this.#current = this.#newSequence();
  }

  #newSequence(): Sequence {
    return { key: `{${this.#name}/${this.#serial++}}`, acknowledged: [] };
  }

  async step(): Promise<void> {
    const { random } = this.#context;
    await this.#append(pick(random, this.#kind.protocols));
    if (random.below(2) === 0) return;
    const sequence = random.below(2) === 0 ? this.#current : pick(random, this.#all);
    await this.#read(pick(random, this.#kind.protocols), sequence);
  }

  get #all(): Sequence[] {
    return [this.#current, ...this.#old];
  }

  async readAll(): Promise<void> {
    for (const sequence of this.#all) await this.#read(LIBRARY, sequence);
  }

  async #append(via: string): Promise<void> {
    const [context, sequence] = [this.#context, this.#current];
    const length = 1 + context.random.below(MAX_BATCH);
    const elements = Array.from({ length }, () => `${this.#serial++}`.padStart(ELEMENT_CHARS, '0'));
    const send = () => this.#kind.append(context, via, sequence.key, elements);
    const { outcome } = await attempt(context, `${this.#name} writes`, send);
    if (outcome === 'ok') sequence.acknowledged.push(...elements);
    if (outcome === 'unknown') sequence.unknown = elements;
    if (outcome !== 'unknown' && sequence.acknowledged.length < MAX_ELEMENTS) return;
    this.#current = this.#newSequence();
    const { key } = addToSample(context.random, this.#old, OLD_KEYS, sequence) ?? {};
    if (key === undefined) return;
    const client = await context.protocols.library();
    for (const one of [key, `${key}/copy`])
      await attempt(context, 'cleanups', () => client.touch(one, 1));
  }

  async #read(via: string, sequence: Sequence): Promise<void> {
    const context = this.#context;
    const send = () => this.#kind.read(context, via, sequence.key);
    const read = await attempt(context, `${this.#name} reads`, send);
    if (read.outcome !== 'ok') return;
    const problem = problemOfSequence(sequence, read.value);
    if (problem === undefined) return;
    const history = { ...sequence, found: read.value };
    context.report.violation(this.#name, `${sequence.key} via ${via}: ${problem}`, history);
  }
}

export class Sequences implements Workload {
  readonly recovered = Object.keys(KINDS).map((name) => `${name} writes`);
  readonly #writers: readonly Writer[];

  constructor(context: Context) {
    this.#writers = Object.entries(KINDS).map(([name, kind]) => new Writer(context, name, kind));
  }

  start(callers: Callers): void {
    for (const writer of this.#writers) callers.add(() => writer.step());
  }

  async check(): Promise<void> {
    await Promise.all(this.#writers.map((writer) => writer.readAll()));
  }
}
