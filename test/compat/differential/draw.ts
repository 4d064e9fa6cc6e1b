/** Draws the arguments of random commands. The pools are small, so that commands meet. */
import type { Random } from '../../../src/base/random.js';
import type { RespArgument, RespCommand } from '../../support/respClient.js';

export const KEY_TYPES = ['string', 'hash', 'list', 'set', 'zset', 'stream'] as const;
export type KeyType = (typeof KEY_TYPES)[number];

/** Returns the arguments after the name. Nested arrays are flattened. */
export type Generator = (draw: Draw) => readonly Nested[];
export type Nested = RespArgument | readonly Nested[];
/** By command name in lower case. */
export type Generators = Readonly<Record<string, Generator>>;

/** Buffers start small and double, so short keys meet most of their limits. */
const MAX_PADDINGS = [0, 8, 8, 40, 40, 150, 1000];

const ELEMENTS: readonly RespArgument[] = [
  ...['a', 'b', 'c', 'd', 'e', 'f', 'aa', 'ab', 'B', '', '0', '1', '-7', '007', '2.5', 'é'],
  ...['a\r\nb', 'x'.repeat(127), 'x'.repeat(200)],
  ...[Uint8Array.of(0), Uint8Array.of(0xff), Uint8Array.of(0xfe), Uint8Array.of(0x61, 0, 0x62)],
];
/** Half of them make a collection a tree. With all, Redis still uses its compact encodings. */
const LONG_ELEMENTS = Array.from({ length: 80 }, (_, n) => `${n}`.padEnd(100, 'x'));
/** Too large for a leaf. Two differ only in their last chunk. */
const LARGE_ELEMENTS = ['a'.padStart(9000, 'x'), 'b'.padStart(9000, 'x'), '4'.padEnd(4100, 'x')];
const BAD_INTEGERS = ['', 'x', '1.5', '+1', '01', '-0', ' 1', '9223372036854775808'];
const LARGE_INTEGERS = ['9223372036854775807', '-9223372036854775808', '4294967296', '-2147483649'];
const PATTERNS = ['*', 'a*', '?', '[a-c]', '[^a]*', '*b', '\\a', '', '[', 'x*x', '??'];

export class Draw {
  readonly random: Random;
  /** The start of every key: a hash tag, or nothing. */
  tag = '';
  /** If set, most commands have one of these names. */
  favorites: readonly string[] | undefined;
  #keys = new Map<string, readonly string[]>();

  constructor(random: Random) {
    this.random = random;
    this.renewKeys();
  }

  get keys(): string[] {
    return [...this.#keys.values()].flat();
  }

  /** Replaces the pools of keys with ones of other sizes, whose keys have other lengths. */
  renewKeys(tag = ''): void {
    const maxPadding = this.pick(MAX_PADDINGS);
    const pool = (name: string, length: number): [string, string[]] => [
      name,
      Array.from(
        { length },
        (_, n) => `${tag}${name}:${n}${'x'.repeat(this.between(0, maxPadding))}`,
      ),
    ];
    const size = this.pick([2, 4, 4, 4, 8, 16]);
    this.tag = tag;
    this.#keys = new Map([
      ...KEY_TYPES.map((type) => pool(type, size)),
      pool('lex', 2),
      pool('hll', 3),
    ]);
  }

  chance(probability: number): boolean {
    return this.random.fraction() < probability;
  }

  /** Both ends are included. */
  between(min: number, max: number): number {
    return min + this.random.below(max - min + 1);
  }

  pick<T>(choices: readonly T[]): T {
    return choices[this.random.below(choices.length)] as T;
  }

  /** From `min` to `max` results of `make`. */
  some<T>(make: () => T, min = 1, max = 4): T[] {
    return Array.from({ length: this.between(min, max) }, make);
  }

  /** Like `some`, and sometimes many more. */
  several<T>(make: () => T, min = 1, usualMax = 3): T[] {
    return this.some(make, min, this.chance(0.2) ? 24 : usualMax);
  }

  /** Each option with this probability, in any order. */
  options(choices: readonly Nested[], probability = 0.3): Nested[] {
    const chosen: Nested[] = [];
    for (const choice of choices) {
      if (this.chance(probability)) chosen.splice(this.between(0, chosen.length), 0, choice);
    }
    return chosen;
  }

  /** Mostly a key that is meant for `type`; without one, any key. */
  key(type?: KeyType): string {
    const chosen = type === undefined || this.chance(0.04) ? this.pick(KEY_TYPES) : type;
    return this.keyFor(chosen);
  }

  /** Always a key that is meant for `type`. The members of a `lex` key have equal scores. */
  keyFor(type: KeyType | 'lex' | 'hll'): string {
    return this.pick(this.#keys.get(type) as readonly string[]);
  }

  /** A member, field or value. */
  element(): RespArgument {
    return this.pick(ELEMENTS);
  }

  /** Mostly in the range, and sometimes no integer. */
  smallInteger(min: number, max: number): RespArgument {
    return this.chance(0.04) ? this.pick(BAD_INTEGERS) : this.between(min, max);
  }

  /** Like `smallInteger`, and sometimes at a limit of 32 or 64 bits. */
  integer(min = -8, max = 8): RespArgument {
    return this.chance(0.05) ? this.pick(LARGE_INTEGERS) : this.smallInteger(min, max);
  }

  /** Never a large negative count, which Redis would try to satisfy. */
  sampleSize(): RespArgument {
    if (this.chance(0.95)) return this.smallInteger(-6, 12);
    return this.pick(['9223372036854775807', '-9223372036854775808', '4611686018427387903']);
  }

  /** `numkeys` and the keys. A wrong count is never one that would make an option a key. */
  counted(keys: readonly string[]): Nested {
    return [this.chance(0.05) ? this.pick([0, -1, 99, 'x', keys.length - 1]) : keys.length, keys];
  }

  /** The cursor and the options of a scan of a collection. */
  scan(): Nested[] {
    const cursor = this.chance(0.9) ? 0 : this.pick(['7', '-1', 'x', '', '18446744073709551616']);
    const match = ['MATCH', this.pick(PATTERNS)];
    const rare = this.options(['NOVALUES', ['TYPE', 'set']], 0.05);
    return [cursor, this.options([match, ['COUNT', this.integer(0, 20)]], 0.5), rare];
  }
}

/** Draws for collections on both sides of the size at which they become trees. */
export class LargeDraw extends Draw {
  override element(): RespArgument {
    if (this.chance(0.03)) return this.pick(LARGE_ELEMENTS);
    return this.chance(0.5) ? this.pick(LONG_ELEMENTS) : super.element();
  }

  override integer(min = -8, max = 8): RespArgument {
    return this.chance(0.2) ? super.integer(8 * min, 8 * max) : super.integer(min, max);
  }

  /** Only a scan that has one page can be compared. */
  override scan(): Nested[] {
    return [0, super.scan().slice(1), 'COUNT', 1000];
  }

  /** A command that adds about 3 KiB to a collection. */
  fill(): RespCommand {
    const members = this.some(() => this.pick(LONG_ELEMENTS), 25, 50);
    const scored = (score: () => number) => members.map((member) => [score(), member]);
    return flatten(
      this.pick([
        ['hset', this.key('hash'), members.map((member) => [member, this.between(0, 9)])],
        ['rpush', this.key('list'), members],
        ['sadd', this.key('set'), members],
        ['zadd', this.key('zset'), scored(() => this.between(-8, 8) / 2)],
        ['zadd', this.keyFor('lex'), scored(() => 0)],
      ]),
    );
  }
}

export function flatten(nested: Nested): RespCommand {
  return typeof nested === 'object' && !(nested instanceof Uint8Array)
    ? nested.flatMap(flatten)
    : [nested];
}
