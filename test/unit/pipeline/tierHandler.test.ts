import { expect, test } from 'vitest';
import { PlaceFrame } from '../../../src/persistence/tier/placeFrame.js';
import type { Sought } from '../../../src/persistence/tier/recordReader.js';
import { FIGURE } from '../../../src/pipeline/counters.js';
import type { TierLink } from '../../../src/pipeline/executor.js';
import type { Request } from '../../../src/protocol/request.js';
import { STATUS } from '../../../src/protocol/status.js';
import { frameOf, get, set } from '../../e2e/support/rawSocket.js';
import { Loop, type NotingParty } from '../../support/loop.js';
import { FLAG, OP } from '../../support/wire.js';
import { errorOf } from '../persistence/support/faultyDevice.js';

const MIB = 1024 * 1024;
const VERSION = 1_700_000_000_000n << 22n;
const LENGTH = 500;

const valueFor = (key: string): Buffer => Buffer.alloc(LENGTH, `${key}.`);
/** The answers of reads have come. */
const tick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

interface Asked {
  readonly sought: Sought;
  readonly response: (value: Uint8Array | undefined) => void;
  readonly fail: (error: Error) => void;
}

/** A loop with a tier whose disk does what the test says. */
class Handler {
  readonly asked: Asked[] = [];
  readonly loop: Loop;
  readonly #node: NotingParty;

  constructor(arenas = 1) {
    const read: TierLink['reader']['read'] = (sought, use) =>
      new Promise((resolve, fail) => {
        const response = (value: Uint8Array | undefined): void =>
          resolve(value === undefined ? undefined : use(value));
        this.asked.push({ sought, response, fail });
      });
    this.loop = new Loop(arenas, 64 * MIB, MIB, undefined, { read });
    this.#node = this.loop.party();
    this.#node.grants = this.loop.store.constant('GRANTS_ALL');
  }

  /** Has the store know of keys whose values lie on disk. */
  leave(...keys: string[]): void {
    this.leaveLong(LENGTH, ...keys);
  }

  /** The same, with values of so many bytes. */
  leaveLong(length: number, ...keys: string[]): void {
    const frame = new PlaceFrame();
    keys.forEach((key, n) => {
      const item = { key: Buffer.from(key), version: VERSION, expiryMs: 0, kind: 1 };
      frame.leave(item, { file: 4, offset: 128 + 8 * n }, length);
    });
    this.loop.gather.submit(this.#node, frame.bytes());
    this.loop.timers.settle();
    expect(this.#node.responses.map(({ status }) => status)).toEqual(keys.map(() => 0));
  }

  ask(party: NotingParty, ...requests: Request[]): void {
    this.loop.gather.submit(party, frameOf(...requests));
    this.loop.timers.settle();
  }

  /** Answers everything that was asked so far. */
  async serve(value: (sought: Sought) => Uint8Array | undefined = honest): Promise<void> {
    for (const { sought, response } of this.asked.splice(0)) response(value(sought));
    await this.#settle();
  }

  /** Fails everything that was asked so far. */
  async fail(code: string): Promise<void> {
    for (const { fail } of this.asked.splice(0)) fail(errorOf(code, 'read'));
    await this.#settle();
  }

  async #settle(): Promise<void> {
    await tick();
    this.loop.timers.settle();
  }
}

const honest = ({ key }: Sought): Uint8Array => valueFor(Buffer.from(key).toString());
const seen = (party: NotingParty): unknown[] =>
  party.responses.map(({ id, status, hasValue, body }) => {
    return [id, status, hasValue ? Buffer.from(body).toString() : undefined];
  });
/** Arenas answer in an order of their own. */
const inOrder = (party: NotingParty): unknown[] => seen(party).sort();
const touch = (id: number, key: string): Request => ({ opcode: OP.TOUCH, id, key });

test.each([1, 3])('a value is read, answered and put back (%i arenas)', async (arenas) => {
  const handler = new Handler(arenas);
  const { loop } = handler;
  handler.leave('a', 'b');
  const [party, other] = [loop.party(), loop.party()];
  handler.ask(party, get(1, 'a'), get(2, 'absent'), set(3, 'c', 'C'), get(4, 'c'));
  // Nobody waits for what does not need the disk.
  expect(inOrder(party)).toEqual([
    [2, 1, undefined],
    [3, 0, undefined],
    [4, 0, 'C'],
  ]);
  handler.ask(other, get(1, 'a'), get(2, 'b'));
  expect([loop.gather.idle, loop.gather.done]).toEqual([true, false]);
  // Both want the same value, which is read once.
  expect(handler.asked.map(({ sought }) => sought)).toMatchObject([
    { file: 4, offset: 128, version: VERSION, key: Uint8Array.from(Buffer.from('a')) },
    { file: 4, offset: 136, version: VERSION, key: Uint8Array.from(Buffer.from('b')) },
  ]);
  await handler.serve();
  expect(seen(party)[3]).toEqual([1, 0, valueFor('a').toString()]);
  expect(inOrder(other)).toEqual([
    [1, 0, valueFor('a').toString()],
    [2, 0, valueFor('b').toString()],
  ]);
  expect(loop.gather.done).toBe(true);
  handler.ask(party, get(5, 'a'));
  expect(seen(party)[4]).toEqual([5, 0, valueFor('a').toString()]);
  expect(handler.asked).toEqual([]);
  const { tier } = loop.store.stats();
  expect(tier).toMatchObject({ items: 0, asked: 3, promoted: 2 });
  expect(loop.tally[FIGURE.tierFound]).toBe(3);
});

test('a read tells what was there when it ran, whatever comes behind it', async () => {
  const handler = new Handler();
  handler.leave('a');
  const party = handler.loop.party();
  handler.ask(party, get(1, 'a'), set(2, 'a', 'new'), get(3, 'a'));
  await handler.serve();
  expect(seen(party)).toEqual([
    [2, 0, undefined],
    [3, 0, 'new'],
    [1, 0, valueFor('a').toString()],
  ]);
  handler.ask(party, get(4, 'a'));
  expect(seen(party)[3]).toEqual([4, 0, 'new']);
});

test('a request that changes a value needs it in memory, and those behind it wait', async () => {
  const handler = new Handler();
  handler.leave('a');
  const [party, other] = [handler.loop.party(), handler.loop.party()];
  handler.ask(party, touch(1, 'a'), set(2, 'b', 'B'));
  expect(seen(party)).toEqual([]);
  handler.ask(party, get(3, 'b'));
  handler.ask(other, set(1, 'b', 'between'), get(2, 'b'));
  expect(seen(other)).toEqual([
    [1, 0, undefined],
    [2, 0, 'between'],
  ]);
  await handler.serve();
  expect(seen(party)).toEqual([
    [1, 0, undefined],
    [2, 0, undefined],
    [3, 0, 'B'],
  ]);
  handler.ask(party, get(4, 'a'));
  expect(seen(party)[3]).toEqual([4, 0, valueFor('a').toString()]);
  expect(handler.asked).toEqual([]);
});

test('what can not be read is forgotten, and is not there', async () => {
  const handler = new Handler();
  handler.leave('a', 'b');
  const party = handler.loop.party();
  handler.ask(party, get(1, 'a'), touch(2, 'b'));
  await handler.serve(() => undefined);
  await handler.serve(() => undefined);
  expect(seen(party)).toEqual([
    [2, 1, undefined],
    [1, 1, undefined],
  ]);
  expect(handler.asked).toEqual([]);
  expect(handler.loop.store.stats().tier).toMatchObject({ items: 0, dropped: 2 });
  expect(handler.loop.tally[FIGURE.tierLost]).toBe(2);
});

test.each([1, 3])('too many open files make no key missing (%i arenas)', async (arenas) => {
  const handler = new Handler(arenas);
  const { loop } = handler;
  handler.leave('a', 'b', 'c', 'd');
  const [reader, party] = [loop.party(), loop.party()];
  handler.ask(reader, get(1, 'a'));
  handler.ask(party, touch(1, 'b'), touch(2, 'c'), touch(3, 'd'), get(4, 'a'), set(5, 'e', 'E'));
  for (let turn = 0; turn < 4; turn++) await handler.fail('EMFILE');
  expect(seen(reader)).toEqual([[1, STATUS.INTERNAL, undefined]]);
  expect(inOrder(party)).toEqual([
    [1, STATUS.INTERNAL, undefined],
    [2, STATUS.INTERNAL, undefined],
    [3, STATUS.INTERNAL, undefined],
    [4, STATUS.INTERNAL, undefined],
    [5, 0, undefined],
  ]);
  expect(loop.gather.done).toBe(true);
  expect(loop.tally[FIGURE.tierFailed]).toBeGreaterThanOrEqual(4);
  expect(loop.tally[FIGURE.tierLost]).toBe(0);
  handler.ask(party, touch(6, 'b'), get(7, 'b'));
  await handler.serve();
  expect(seen(party).slice(5)).toEqual([
    [6, 0, undefined],
    [7, 0, valueFor('b').toString()],
  ]);
});

test('a value that is merged takes the place of one that can not be read now', async () => {
  const handler = new Handler();
  handler.leave('a');
  const party = handler.loop.party();
  party.grants = handler.loop.store.constant('GRANTS_ALL');
  const merged = { version: VERSION, encoding: 1, value: valueFor('b') };
  handler.ask(party, { opcode: OP.MERGE, id: 1, flags: FLAG.VERSION, key: 'a', ...merged });
  await handler.fail('EMFILE');
  handler.ask(party, get(2, 'a'));
  expect(seen(party)).toEqual([
    [1, 0, undefined],
    [2, 0, valueFor('b').toString()],
  ]);
});

test.each(['ENOENT', 'EIO'])('a value that is lost is looked up again (%s)', async (code) => {
  const handler = new Handler();
  handler.leave('a');
  const party = handler.loop.party();
  handler.ask(party, get(1, 'a'));
  await handler.fail(code);
  expect(seen(party)).toEqual([[1, STATUS.NOT_FOUND, undefined]]);
  expect(handler.loop.tally[FIGURE.tierFailed]).toBe(0);
});

test('what was moved meanwhile is read where it is', async () => {
  const handler = new Handler();
  handler.leave('a');
  const party = handler.loop.party();
  handler.ask(party, get(1, 'a'));
  const frame = new PlaceFrame();
  frame.locate({ key: Buffer.from('a'), version: VERSION }, { file: 9, offset: 800 });
  const node = handler.loop.party();
  node.grants = handler.loop.store.constant('GRANTS_ALL');
  handler.loop.gather.submit(node, frame.bytes());
  handler.loop.timers.settle();
  await handler.serve(() => undefined);
  expect(handler.asked[0]?.sought).toMatchObject({ file: 9, offset: 800 });
  await handler.serve();
  expect(seen(party)).toEqual([[1, 0, valueFor('a').toString()]]);
});

test('who wants much is held up until it has most, and who left is forgotten', async () => {
  const handler = new Handler();
  const keys = Array.from({ length: 700 }, (_, n) => `key ${n}`);
  handler.leave(...keys);
  const [greedy, leaver] = [handler.loop.party(), handler.loop.party()];
  handler.ask(greedy, ...keys.map((key, n) => get(n, key)));
  handler.ask(leaver, get(0, 'key 0'));
  handler.loop.gather.leave(leaver);
  expect(greedy.paused).toBe(true);
  for (let turn = 0; turn < 200 && greedy.responses.length < 700; turn++) {
    expect(handler.asked.length).toBeLessThanOrEqual(16);
    await handler.serve();
  }
  expect(greedy.responses).toHaveLength(700);
  expect(leaver.responses).toEqual([]);
  expect(greedy.paused).toBe(false);
  for (const { id, body } of greedy.responses) {
    expect(Buffer.from(body).equals(valueFor(`key ${id}`))).toBe(true);
  }
  expect(handler.loop.gather.done).toBe(true);
  expect(handler.loop.failures).toEqual([]);
});

test('who does not read has no more values got than it may leave unread', async () => {
  const handler = new Handler();
  const { loop } = handler;
  const keys = Array.from({ length: 40 }, (_, n) => `key ${n}`);
  handler.leaveLong(MIB, ...keys);
  const party = loop.party();
  party.appetite = 0;
  handler.ask(party, ...keys.map((key, n) => get(n, key)));
  const value = Buffer.alloc(MIB, 'x');
  for (let turn = 0; turn < 50; turn++) await handler.serve(() => value);
  expect(party.responses.length).toBeGreaterThan(4);
  expect(party.responses.length).toBeLessThan(10);
  party.appetite = Number.POSITIVE_INFINITY;
  loop.gather.resume(party);
  loop.timers.settle();
  for (let turn = 0; turn < 50; turn++) await handler.serve(() => value);
  expect(party.responses.map(({ id }) => id).sort((a, b) => a - b)).toEqual(keys.map((_, n) => n));
});

test('version and time to live come with the value when they were asked for', async () => {
  const handler = new Handler();
  handler.leave('a');
  const party = handler.loop.party();
  handler.ask(party, get(1, 'a'), { ...get(2, 'a'), flags: 0 });
  await handler.serve();
  expect(party.responses[0]).toMatchObject({ id: 1, status: 0, version: VERSION, encoding: 1 });
  expect(party.responses[1]).toMatchObject({ id: 2, status: 0, version: undefined, encoding: 1 });
});
