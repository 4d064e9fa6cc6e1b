/**
 * Hostile commands and stored values. Commands are mutations of the examples of the core's table.
 */
import { readdirSync, readFileSync } from 'node:fs';
import type { Random } from '../../../../src/base/random.js';
import * as wire from '../../../../src/protocol/wire.js';
import { ROWS } from '../../../../src/redis/engine/commandTable.js';
import { fitsArity, type KeyspaceCommand } from '../../../../src/redis/engine/redisCommand.js';
import { compareElements, pack } from '../../../support/collections.js';
import type { Element } from '../../../support/elements.js';
import { randomHyperLogLog } from '../../../support/hyperLogLogs.js';
import { streamOf } from '../../../support/streamValues.js';

/** Each character stands for one byte. */
export type Command = string[];

const { TYPE_EXPIRING_HASH, TYPE_HASH, TYPE_LIST, TYPE_SET, TYPE_SORTED_SET, TYPE_STREAM } = wire;
const TYPES = [TYPE_HASH, TYPE_LIST, TYPE_SET, TYPE_SORTED_SET, TYPE_STREAM, TYPE_EXPIRING_HASH];

/** The keys of the examples, with the encodings that those expect. */
// biome-ignore format: a table
export const KEYS: ReadonlyMap<string, number> = new Map([
  ['string', 0], ['string2', 0], ['number', 0], ['other', TYPE_LIST], ['list', TYPE_LIST],
  ['hash', TYPE_HASH], ['set', TYPE_SET], ['set2', TYPE_SET], ['zset', TYPE_SORTED_SET],
  ['zset2', TYPE_SORTED_SET], ['names', TYPE_SORTED_SET], ['visitors', 0], ['visitors2', 0],
  ['stream', TYPE_STREAM], ['stream2', TYPE_STREAM],
]);
export const KEY_NAMES = [...KEYS.keys()];
/** No role may use it. */
export const PRIVATE_KEY = 'private';

const SOURCES_AT = new URL('../../../../assembly/redis/commands/', import.meta.url);
const SOURCES = readdirSync(SOURCES_AT)
  .sort()
  .map((name) => readFileSync(new URL(name, SOURCES_AT), 'utf8'));
const optionsIn = (source: string): string[] =>
  (source.match(/(?<=")[A-Z][A-Z\d ]+(?=")/g) ?? []).flatMap((words) => words.trim().split(' '));
/** Read from the source, so that a new option is fuzzed too. */
const OPTIONS = SOURCES.flatMap(optionsIn);
const OPTIONS_OF_ROW = ROWS.map(({ name }) => {
  if (name.endsWith('scan')) return ['MATCH', 'COUNT', 'NOVALUES'];
  const own = optionsIn(SOURCES.find((source) => source.includes(`command("${name}"`)) ?? '');
  return own.length > 0 ? own : OPTIONS;
});

const EDGES = [7n, 8n, 16n, 20n, 28n, 29n, 30n, 31n, 32n, 52n, 53n, 62n, 63n, 64n]
  .flatMap((bits) => [-1n, 0n, 1n].map((offset) => (1n << bits) + offset))
  .flatMap((edge) => [`${edge}`, `${-edge}`]);
// biome-ignore format: a table
const FLOATS = [
  'inf', '-inf', '+Infinity', 'nan', '-0', '0.1', '.', '1e', '5e-324', '1.7976931348623157e308',
  '1e309', '1.18e4932', '-1.18e4932', '1e4933', '4e-4951', '1e-99999999999999999999', '0x1p16383',
  '0x.1p-16441', '0x', '9'.repeat(4932), `0.${'3'.repeat(5117)}`, `${'7'.repeat(6000)}e-5990`,
  `0x${'f'.repeat(5100)}p-20400`, `0.${'0'.repeat(4940)}${'1'.repeat(170)}`, ' 1', '1\0', '007',
];
// biome-ignore format: a table
const TEXTS = [
  '', '-', '+', '(', '[', '(1', '(m5', '[m', '\r\n', '\xff\x01set', '\0', '{set}2', '*', 'm*',
  '*a*?',
  '[^a-', '\\', `*${'?'.repeat(1000)}x`, '0123456789abcdef', 'value', 'm1', 'm5', 'f1', 'e5', 'n',
];

export const bytesOf = (text: string): Buffer => Buffer.from(text, 'latin1');

export function encode(command: Command): Buffer {
  return bytesOf(
    `*${command.length}\r\n${command.map((a) => `$${a.length}\r\n${a}\r\n`).join('')}`,
  );
}

export class Inputs {
  readonly #random: Random;
  readonly #maxValueBytes: number;
  readonly #damages: boolean;
  malformedValues = 0;

  /** Only with `damages` does `storedValue` return malformed values. */
  constructor(random: Random, maxValueBytes: number, damages: boolean) {
    this.#random = random;
    this.#maxValueBytes = maxValueBytes;
    this.#damages = damages;
  }

  pick<T>(choices: readonly T[]): T {
    return choices[this.#random.below(choices.length)] as T;
  }

  oneIn(n: number): boolean {
    return this.#random.below(n) === 0;
  }

  #double(): number {
    const value = Buffer.from(this.#random.bytes(8)).readDoubleLE();
    return Number.isNaN(value) ? Number.POSITIVE_INFINITY : value;
  }

  #number(): string {
    const roll = this.#random.below(20);
    if (roll < 9) return `${this.#random.below(14) - 3}`;
    if (roll < 12) return `${this.#random.below(4000) - 2000}`;
    if (roll < 13) return `${this.#maxValueBytes * this.pick([1, 8]) - this.#random.below(12)}`;
    if (roll < 16) return this.pick(EDGES);
    return roll < 18 ? this.pick(FLOATS) : `${this.#double()}`;
  }

  #text(): string {
    if (this.oneIn(2)) return this.pick(['m', 'f', 'e', '[m']) + this.#random.below(300);
    if (!this.oneIn(5)) return this.pick(TEXTS);
    const sizes = [64, 130, 1024, 4096, 16_384, 65_536, this.#maxValueBytes];
    return 'a'.repeat(this.pick(sizes) + 2 - this.#random.below(20));
  }

  #id(): string {
    if (this.oneIn(3)) return this.pick(['*', '$', '>', '+', '-', '0', `${2n ** 64n - 1n}`]);
    const sequence = this.pick(['', '', '-0', '-*', `-${this.#number()}`, `-${2n ** 64n - 1n}`]);
    return this.pick(['', '', '', '(']) + this.#number() + sequence;
  }

  #key(): string {
    if (!this.oneIn(8)) return this.pick(KEY_NAMES);
    if (this.oneIn(4)) return 'set'.padEnd(this.pick([300, 65_533, 65_534, 65_535, 65_536]), 'k');
    return this.pick([PRIVATE_KEY, 'absent', '', '\xff\x07private', '{set}2']);
  }

  #like(word: string, row: KeyspaceCommand): string {
    if (KEYS.has(word)) return this.#key();
    if (/^(\d+-\d+|[*$>])$/.test(word)) return this.#id();
    if (/^-?\d/.test(word)) return this.#number();
    // The type and the offset of a bit field.
    if (/^[iu]\d/.test(word)) return this.pick(['i', 'u']) + this.#random.below(67);
    if (word.startsWith('#')) return this.pick(['#', '']) + this.#number();
    return /^[A-Z]+$/.test(word) ? this.#option(row) : this.#text();
  }

  #option({ index }: KeyspaceCommand): string {
    return this.pick(this.oneIn(8) ? OPTIONS : (OPTIONS_OF_ROW[index] ?? OPTIONS));
  }

  #exampleOf({ name, arity, example }: KeyspaceCommand): Command {
    if (example !== '') return this.pick(example.split('; ')).split(' ');
    if (name !== 'orlop.restore')
      return [name, this.#key(), '1', this.#key()].slice(0, Math.abs(arity));
    const type = this.pick(TYPES);
    const value = this.#collection(type, this.oneIn(2)).toString('latin1');
    return [name, this.#key(), `${type}`, '0', value];
  }

  command(): Command {
    const row = this.pick(ROWS);
    let command = this.#exampleOf(row);
    for (let n = this.pick([0, 1, 1, 1, 2, 2, 3, 5]); n > 0; n--) {
      const mutated = this.#mutate(command, row);
      if (fitsArity(row, mutated.length) || this.oneIn(8)) command = mutated;
    }
    return command;
  }

  #mutate(command: Command, row: KeyspaceCommand): Command {
    const at = 1 + this.#random.below(Math.max(1, command.length - 1));
    const [before, word = '', after] = [command.slice(0, at), command[at], command.slice(at + 1)];
    const operand = (): string => (this.oneIn(4) ? this.#text() : this.#number());
    const roll = this.#random.below(40);
    if (roll < 20) return [...before, this.#like(word, row), ...after];
    if (roll < 22) return [...before, this.oneIn(2) ? this.#key() : operand(), ...after];
    if (roll < 23) return [...before, ...after];
    if (roll < 25) return [...before, this.#option(row), word, ...after];
    if (roll < 27) return [...command, operand()];
    if (roll < 35)
      return [
        ...command,
        this.#option(row),
        ...Array.from({ length: this.pick([0, 1, 1, 2]) }, operand),
      ];
    if (roll < 36)
      return [this.oneIn(4) ? this.#text() : this.pick(ROWS).name, ...command.slice(1)];
    return command.length > 100 ? command : this.#lengthen(command, row);
  }

  /** Adds keys, members or pairs, and corrects a count of keys. */
  #lengthen(command: Command, row: KeyspaceCommand): Command {
    // The most do not fit into the parser's table.
    const count = this.oneIn(500) ? 33_000 : this.pick([1, 1, 2, 2, 3, 40, 40, 300]);
    const vary = (word: string, n: number): string => {
      if (count < 10) return this.#like(word, row);
      if (KEYS.has(word)) return this.oneIn(2) ? word : `${word}${n}`;
      return word.slice(0, 8) + n;
    };
    const repeat = (words: Command): Command => {
      const repeated: Command = [];
      for (let n = 0; n < count; n++) for (const word of words) repeated.push(vary(word, n));
      return repeated;
    };
    if ('afterStreams' in row.keys) {
      const keys = repeat(['stream2']);
      return [...command.slice(0, -1), ...keys, ...repeat(['0']).fill(this.pick(['0', '>'])), '0'];
    }
    if (!('countAt' in row.keys)) return command.concat(repeat(command.slice(-this.pick([1, 2]))));
    const { countAt, step = 1 } = row.keys;
    const rest = command.slice(countAt + 1);
    const total = `${Number(command[countAt]) + count}`;
    return command.slice(0, countAt).concat(total, repeat(rest.slice(0, step)), rest);
  }

  /** Breaks the framing of commands. */
  garble(input: Buffer): Buffer {
    const text = input.toString('latin1');
    const at = this.#random.below(text.length);
    if (this.oneIn(2)) {
      const inserted = this.pick(['', '\r', '\n', '$', '*', '0', '-', '*0\r\n', '*-1\r\n', '\xff']);
      return bytesOf(text.slice(0, at) + inserted + text.slice(at + this.#random.below(3)));
    }
    const length = this.oneIn(30) ? '1'.repeat(65_533 + this.#random.below(5)) : this.#number();
    return bytesOf(text.slice(0, at) + text.slice(at).replace(/(?<=[$*])\d+/, length));
  }

  /** A value for one of `KEYS`, and its encoding. */
  storedValue(key: string): { encoding: number; value: Uint8Array } {
    const usual = key === 'hash' && this.oneIn(2) ? TYPE_EXPIRING_HASH : (KEYS.get(key) ?? 0);
    const encoding = this.oneIn(12) ? this.pick([0, ...TYPES]) : usual;
    if (encoding !== 0)
      return { encoding, value: this.#collection(encoding, this.#damages && this.oneIn(2)) };
    if (key.startsWith('visitors')) return { encoding, value: this.#hyperLogLog() };
    return { encoding, value: bytesOf(key === 'number' ? this.#number() : this.#text()) };
  }

  #hyperLogLog(): Buffer {
    const value = randomHyperLogLog(this.#random);
    if (!this.#damages || this.oneIn(2)) return value;
    this.malformedValues++;
    // Most damage to the header would hide the rest.
    const at = this.oneIn(5) ? 0 : 16;
    return Buffer.concat([value.subarray(0, at), this.#damage(value.subarray(at))]);
  }

  #collection(type: number, isMalformed: boolean): Buffer {
    const isExpiring = type === TYPE_EXPIRING_HASH;
    const letter = type === TYPE_HASH || isExpiring ? 'f' : type === TYPE_LIST ? 'e' : 'm';
    const length = this.pick([1, 10, 10, 10, 60, 60, 300, 1200]);
    const scoreOf = this.pick([() => 0, (n: number) => n, () => this.#double()]);
    const large = this.oneIn(6) ? this.#random.below(length) : -1;
    let elements = Array.from({ length }, (_, n): Element => {
      const padded = n === large ? this.pick([200, 1100, 17_000, this.#maxValueBytes - 200]) : 0;
      const member = bytesOf(`${letter}${n}`.padEnd(padded, '.'));
      if (type === TYPE_HASH) return { member, value: bytesOf(`${n}`) };
      // Small scores are deadlines that have passed.
      const score = isExpiring && this.pick([scoreOf(n), scoreOf(n), 4e12, Infinity]);
      if (score !== false) return { member, score, value: bytesOf(`${n}`) };
      return type === TYPE_SORTED_SET ? { member, score: scoreOf(n) } : { member };
    });
    if (type === TYPE_SORTED_SET || isExpiring) elements.sort(compareElements);
    if (type === TYPE_STREAM)
      elements = streamOf(elements.map(({ member }) => Buffer.from(member)));
    if (!isMalformed) return Buffer.from(pack(type, elements));
    this.malformedValues++;
    // Repeated or misplaced members pass the check of the lengths.
    if (this.oneIn(2)) return this.#damage(Buffer.from(pack(type, elements)));
    for (let n = this.pick([0, 0, 3, length]); n >= 0; n--)
      elements[this.#random.below(length)] = this.pick(elements);
    return Buffer.from(pack(type, elements));
  }

  #damage(value: Buffer): Buffer {
    const at = this.#random.below(Math.min(this.oneIn(3) ? 5 : Infinity, value.length));
    const roll = this.#random.below(6);
    if (roll === 0) return value.subarray(0, at);
    if (roll === 1) return Buffer.from(this.#random.bytes(this.pick([4, 12, 200, 5000])));
    if (roll === 2) return Buffer.concat([value, this.#random.bytes(1 + this.#random.below(4))]);
    if (roll === 3) return value.fill(0xff, at, Math.min(value.length, at + this.pick([1, 4, 8])));
    return value.fill(this.pick([0, 1, 0x7f, 0x80, this.#random.below(256)]), at, at + 1);
  }
}
