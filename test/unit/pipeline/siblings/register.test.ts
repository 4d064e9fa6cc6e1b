import fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  type Context,
  contextOf,
  decodeContext,
  decodeRegister,
  encodeContext,
  encodeRegister,
  join,
  MAX_CONTEXT_DOTS,
  newSibling,
  type Register,
} from '../../../../src/pipeline/siblings/register.js';
import { splitSibling } from '../../../../src/protocol/siblings.js';
import { checkProperty } from '../../../support/seed.js';

const FILE = 'test/unit/pipeline/siblings/register.test.ts';
const KEY = Buffer.from('key');
const REPLICAS = 3;

function write(register: Register, run: number, counter: number, context: Context = []): Register {
  const dot = { run: BigInt(run), counter: BigInt(counter) };
  return join(register, [newSibling(dot, context, 1, Buffer.from(`${run}:${counter}`))]);
}

const valuesOf = (register: Register): string[] =>
  register.map(({ bytes }) => Buffer.from(splitSibling(bytes).value).toString());
const hexOf = (register: Register): string =>
  Buffer.from(encodeRegister(KEY, register)).toString('hex');

test('a write replaces exactly the siblings that its context has seen', () => {
  const first = write([], 1, 1);
  const both = write(first, 1, 2);
  expect(valuesOf(both)).toEqual(['1:1', '1:2']);
  expect(valuesOf(write(both, 2, 1, contextOf(first)))).toEqual(['1:2', '2:1']);
  expect(valuesOf(write(both, 2, 1, contextOf(both)))).toEqual(['2:1']);
});

test('two clients that write through one node with the same context both keep their value', () => {
  const start = write([], 1, 1);
  const context = contextOf(start);
  expect(valuesOf(write(write(start, 1, 2, context), 1, 3, context))).toEqual(['1:2', '1:3']);
});

test('a context keeps the runs of the current siblings and the most recent others', () => {
  let register: Register = [];
  for (let run = 1; run <= 40; run++) register = write(register, run, 1, contextOf(register));
  expect(valuesOf(register)).toEqual(['40:1']);
  const runs = contextOf(register).map(({ run }) => Number(run));
  expect(runs).toEqual(Array.from({ length: MAX_CONTEXT_DOTS }, (_, n) => 40 - n));
});

test('siblings with a forged, equal dot join to the same one in either order', () => {
  const forge = (value: string) => [
    newSibling({ run: 1n, counter: 1n }, [], 1, Buffer.from(value)),
  ];
  expect(valuesOf(join(forge('b'), forge('a')))).toEqual(['a']);
  expect(valuesOf(join(forge('a'), forge('b')))).toEqual(['a']);
});

test('a context is refused for another key, with any byte changed, and when cut short', () => {
  const context = contextOf(write(write([], 1, 1), 2, 7));
  const bytes = encodeContext(KEY, context);
  expect(decodeContext(KEY, bytes)).toEqual(context);
  expect(decodeContext(Buffer.from('other'), bytes)).toBeUndefined();
  for (let at = 0; at < bytes.length; at++) {
    const changed = Uint8Array.from(bytes, (byte, n) => (n === at ? byte ^ 1 : byte));
    expect(decodeContext(KEY, changed)).toBeUndefined();
    if (at > 0) expect(decodeContext(KEY, bytes.subarray(0, at))).toBeUndefined();
  }
});

test('a damaged register is refused or decoded, and never throws', () => {
  const valid = encodeRegister(KEY, write(write([], 1, 1), 2, 1, [{ run: 9n, counter: 1n }]));
  const damage = fc.property(
    fc.nat(valid.length),
    fc.nat(valid.length),
    fc.nat(255),
    (end, at, to) => {
      const register = decodeRegister(
        valid.map((byte, n) => (n === at ? to : byte)).subarray(0, end),
      );
      if (register !== undefined)
        expect(decodeRegister(encodeRegister(KEY, register))).toBeDefined();
    },
  );
  checkProperty(FILE, 400, damage);
  expect(decodeRegister(valid.subarray(0, -1))).toBeUndefined();
});

/** Replicas, beside a model that keeps the whole causal history of each value. */
class Model {
  readonly replicas: Register[] = Array.from({ length: REPLICAS }, () => []);
  /** Every state so far; any of them can be read by a client or arrive at a replica later. */
  readonly states: Register[] = [[]];
  /** The values that each write had seen, directly or not. */
  readonly seen = new Map<string, ReadonlySet<string>>();
  readonly #runs = Array.from({ length: REPLICAS }, (_, n) => n);
  readonly #counters = Array.from({ length: REPLICAS }, () => 0);
  #lastRun = REPLICAS;

  apply([action, at, choice]: readonly [string, number, number]): void {
    const stored = this.replicas[at] as Register;
    const earlier = this.states[choice % this.states.length] as Register;
    if (action === 'restart' || action === 'wipe') {
      this.#runs[at] = this.#lastRun++;
      this.#counters[at] = 0;
      if (action === 'wipe') this.replicas[at] = [];
    } else if (action === 'merge') this.replicas[at] = join(stored, earlier);
    else {
      const read = action === 'update' ? stored : earlier;
      const [run, counter] = [this.#runs[at] as number, ++(this.#counters[at] as number)];
      this.seen.set(`${run}:${counter}`, this.historyOf(read));
      this.replicas[at] = write(stored, run, counter, contextOf(read));
    }
    this.states.push(this.replicas[at] as Register);
  }

  historyOf(register: Register): Set<string> {
    return new Set(valuesOf(register).flatMap((it) => [it, ...(this.seen.get(it) ?? [])]));
  }

  /** The writes that no other has seen. */
  get concurrent(): string[] {
    const all = [...this.seen.values()];
    return [...this.seen.keys()].filter((value) => !all.some((seen) => seen.has(value))).sort();
  }
}

function modelOf(actions: readonly string[], minLength: number, maxLength: number) {
  const step = fc.tuple(fc.constantFrom(...actions), fc.nat(REPLICAS - 1), fc.nat(1000));
  return fc.array(step, { minLength, maxLength, size: 'max' }).map((steps) => {
    const model = new Model();
    for (const one of steps) model.apply(one);
    return model;
  });
}

/** Too few runs for a context to be pruned. */
const SHORT = modelOf(['write', 'write', 'update', 'merge', 'merge', 'wipe'], 0, 24);

test('all states join to exactly the writes that no other write has seen', () => {
  const property = fc.property(SHORT, (model) => {
    expect(valuesOf(join(...model.states)).sort()).toEqual(model.concurrent);
  });
  checkProperty(FILE, 200, property);
});

test('join is commutative, associative and idempotent, and encoding keeps a register', () => {
  const property = fc.property(SHORT, ({ replicas: [a = [], b = [], c = []] }) => {
    expect(hexOf(join(a, b))).toBe(hexOf(join(b, a)));
    expect(hexOf(join(join(a, b), c))).toBe(hexOf(join(a, join(b, c))));
    expect(hexOf(join(a, a))).toBe(hexOf(a));
    expect(hexOf(decodeRegister(encodeRegister(KEY, a)) ?? [])).toBe(hexOf(a));
  });
  checkProperty(FILE, 200, property);
});

test('pruned contexts lose no write', () => {
  let isPruned = false;
  const long = modelOf(['write', 'update', 'update', 'merge', 'restart', 'restart'], 120, 160);
  const property = fc.property(long, (model) => {
    const all = model.states.reduce((joined, state) => join(joined, state));
    isPruned ||= all.some(({ context }) => context.length === MAX_CONTEXT_DOTS);
    expect(valuesOf(all)).toEqual(expect.arrayContaining(model.concurrent));
  });
  checkProperty(FILE, 20, property, () => isPruned);
});
