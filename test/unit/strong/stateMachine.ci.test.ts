import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { lockRequest, unlockRequest } from '../../../src/protocol/lock.js';
import { type Request, requestFrame } from '../../../src/protocol/request.js';
import {
  delRequest,
  getRequest,
  incrRequest,
  setRequest,
  touchRequest,
} from '../../../src/protocol/requestBuilders.js';
import { STATUS } from '../../../src/protocol/status.js';
import { transactionRequest } from '../../../src/protocol/transactionBuilder.js';
import {
  FLAG_AUTHOR,
  RESPONSE_HAS_VALUE,
  RESPONSE_TTL,
  RESPONSE_VERSION,
} from '../../../src/protocol/wire.js';
import { ExpiryQueue } from '../../../src/strong/expiryQueue.js';
import { publicOwner } from '../../../src/strong/lockQueues.js';
import { StateMachine } from '../../../src/strong/stateMachine.js';
import { PipelineHarness } from '../../support/pipelineHarness.js';
import { checkProperty } from '../../support/seed.js';

const FILE = 'test/unit/strong/stateMachine.ci.test.ts';

function command(timeMs: number, request?: Request, wallMs = 0): Uint8Array {
  const time = new Uint8Array(Float64Array.of(timeMs, wallMs).buffer);
  return request === undefined ? time : Buffer.concat([time, requestFrame(request)]);
}

const maybe = <T>(arbitrary: fc.Arbitrary<T>) => fc.option(arbitrary, { nil: undefined, freq: 2 });
const key = fc.constantFrom('a', 'b');
const ttl = maybe(fc.constant(60_000));
const value = fc.constantFrom<unknown>(
  '7',
  '-0',
  '07',
  'x',
  '',
  5,
  '9223372036854775807',
  '9223372036854775808',
  Uint8Array.of(0x31),
  Uint8Array.of(0xff),
);
const condition = fc.constantFrom({}, { ifAbsent: true }, { ifPresent: true }, { ifVersion: 1n });
const expiry = fc.constantFrom({}, { ttl: 60_000 }, { keepTtl: true });
const request = fc.oneof(
  fc.tuple(key, fc.boolean()).map(([k, withMeta]) => getRequest(k, withMeta)),
  fc
    .tuple(key, value, condition, expiry, fc.boolean(), fc.boolean())
    .map(([k, v, when, expires, returnOld, withMeta]) =>
      setRequest(k, v, { ...when, ...expires, returnOld }, withMeta),
    ),
  fc
    .tuple(key, maybe(fc.constant(1n)), fc.boolean(), fc.boolean())
    .map(([k, ifVersion, returnOld, withMeta]) =>
      delRequest(k, { ifVersion, returnOld }, withMeta),
    ),
  fc
    .tuple(key, ttl, maybe(fc.constant(1n)))
    .map(([k, ms, ifVersion]) => touchRequest(k, ms ?? 'never', { ifVersion })),
  fc
    .tuple(key, fc.constantFrom(1, -3), ttl, maybe(fc.constant(10)), fc.boolean())
    .map(([k, by, ms, initial, ifPresent]) => incrRequest(k, by, { ttl: ms, initial, ifPresent })),
);

describe('the state machine of a shard', () => {
  it('responds as the cache does, apart from the versions', () => {
    const cache = new PipelineHarness();
    const session = cache.session();
    const runInCache = (one: Request) => {
      cache.pipeline.submit(session, requestFrame(one));
      cache.timers.runUntilIdle();
      return session.responses.pop();
    };
    const property = fc.property(fc.array(request, { maxLength: 20 }), (requests) => {
      for (const name of 'ab') runInCache(delRequest(name, undefined, false));
      const machine = new StateMachine(1, new Uint8Array(0));
      for (const [index, one] of requests.entries()) {
        const outcome = machine.apply(index + 1, command(0, one)) ?? { status: -1 };
        const {
          status,
          flags = 0,
          encoding,
          body = '',
        } = machine.responseFor(0, one.opcode, one.flags ?? 0, outcome);
        const expected = runInCache(one);
        const bits = [RESPONSE_VERSION, RESPONSE_TTL, RESPONSE_HAS_VALUE].map(
          (bit) => (flags & bit) !== 0,
        );
        expect([status, bits, encoding, [...body]]).toEqual([
          expected?.status,
          [expected?.version !== undefined, expected?.ttlMs !== undefined, expected?.hasValue],
          expected?.encoding,
          [...(expected?.body ?? [])],
        ]);
      }
    });
    checkProperty(FILE, 300, property);
  });

  it('is the same after a snapshot, and expires keys only while it applies a command', () => {
    const machine = new StateMachine(1, new Uint8Array(0));
    machine.apply(1, command(10, setRequest(Uint8Array.of(0, 0xff), { a: 1 }, undefined, false)));
    machine.apply(2, command(20, setRequest('lease', '', { ttl: 100 }, false)));
    const copy = new StateMachine(1, machine.serialize());
    expect([copy.serialize(), copy.bytes, copy.dump()]).toEqual([
      machine.serialize(),
      machine.bytes,
      machine.dump(),
    ]);
    copy.apply(3, command(119.9));
    expect([copy.keys, copy.nextExpiryMs]).toEqual([2, 120]);
    copy.apply(4, command(120));
    expect([copy.keys, copy.nextExpiryMs]).toEqual([1, Number.POSITIVE_INFINITY]);
  });

  it('keeps the order and the terms of waiters in a snapshot', () => {
    const machine = new StateMachine(1, new Uint8Array(0));
    const wait = { holdMs: 1, attempt: 7 };
    for (const [at, owner] of ['holder', 'z', 'a', 'z'].entries())
      machine.apply(at + 1, command(at, lockRequest('lock', owner, 9_000 + at, { wait })));
    const copy = new StateMachine(1, machine.serialize());
    expect([copy.serialize(), copy.bytes]).toEqual([machine.serialize(), machine.bytes]);
    copy.apply(5, command(10, unlockRequest('lock', 'holder')));
    expect(copy.endedWaits).toMatchObject([
      { waiter: { owner: publicOwner('z'), attempt: 7 }, outcome: { status: STATUS.EXISTS } },
    ]);
    // The lease ends with the waiter's place, until the waiter takes it.
    expect(copy.read(requestFrame(getRequest('lock', true))).item?.expiryMs).toBe(5_003);
    const taken = copy.apply(6, command(20, lockRequest('lock', 'z', 9_003, { ifPresent: true })));
    expect(taken?.item?.expiryMs).toBe(9_023);
  });

  it('counts a key for its last writer, also after a snapshot', () => {
    const machine = new StateMachine(1, new Uint8Array(0));
    for (const [index, [name, author]] of (
      [
        ['a', 7],
        ['b', 7],
        ['b', 8],
      ] as const
    ).entries()) {
      const set = { ...setRequest(name, 'v', undefined, false), flags: FLAG_AUTHOR, author };
      machine.apply(index + 1, command(0, set));
    }
    const { usage, bytes } = new StateMachine(1, machine.serialize());
    expect([usage.of(7), usage.of(8)]).toEqual([bytes / 2, bytes / 2]);
  });

  it('counts a waiter, and the lock that it gets, for its own author', () => {
    const machine = new StateMachine(1, new Uint8Array(0));
    const by = (author: number, request: Request): Uint8Array =>
      command(0, { ...request, flags: (request.flags ?? 0) | FLAG_AUTHOR, author });
    const wait = { holdMs: 1, attempt: 0 };
    machine.apply(1, by(7, lockRequest('lock', 'a', 9000, { wait })));
    machine.apply(2, by(8, lockRequest('lock', 'b', 9000, { wait })));
    const copy = new StateMachine(1, machine.serialize());
    const half = copy.bytes / 2;
    expect([copy.usage.of(7), copy.usage.of(8)]).toEqual([half, half]);
    copy.apply(3, by(7, unlockRequest('lock', 'a')));
    expect([copy.usage.of(7), copy.usage.of(8), copy.bytes]).toEqual([0, half, half]);
  });

  it('issues versions that follow the wall clock, and grow when it goes back', () => {
    const set = setRequest('lock', '', undefined, true);
    const versionAt = (machine: StateMachine, index: number, wallMs: number): bigint => {
      const outcome = machine.apply(index, command(0, set, wallMs)) ?? { status: -1 };
      return machine.responseFor(0, set.opcode, set.flags ?? 0, outcome).version ?? 0n;
    };
    const older = new StateMachine(1_000, new Uint8Array(0));
    const wrongToken = versionAt(new StateMachine(5_000, new Uint8Array(0)), 2, 5_000);
    const next = versionAt(older, 2, 5_001);
    expect(next).toBeGreaterThan(wrongToken);
    expect(versionAt(new StateMachine(1_000, older.serialize()), 3, 2_000)).toBeGreaterThan(next);
  });

  it('undoes a transaction whose increment fails, with the versions and TTLs', () => {
    const machine = new StateMachine(1, new Uint8Array(0));
    machine.apply(1, command(0, setRequest('{t}a', 'text', { ttl: 500 }, false)));
    const before = machine.serialize();
    const onSuccess = [
      { op: 'set', key: '{t}b', value: 1, ttl: 10 },
      { op: 'del', key: '{t}a' },
      { op: 'set', key: '{t}a', value: 'other' },
      { op: 'incr', key: '{t}a' },
    ] as const;
    const outcome = machine.apply(2, command(0, transactionRequest({ onSuccess })));
    expect([outcome?.status, machine.nextExpiryMs]).toEqual([STATUS.NOT_A_NUMBER, 500]);
    expect(machine.serialize()).toEqual(before);
  });

  it('undoes a transaction that would return more than 4 MiB of values', () => {
    const machine = new StateMachine(1, new Uint8Array(0));
    machine.apply(1, command(0, setRequest('{t}a', 'x'.repeat(2 ** 17), undefined, false)));
    const statusOf = (gets: number): number | undefined => {
      const reads = Array.from({ length: gets }, () => ({ op: 'get', key: '{t}a' }) as const);
      const onSuccess = [{ op: 'set', key: '{t}b', value: 1 } as const, ...reads];
      return machine.apply(2, command(0, transactionRequest({ onSuccess })))?.status;
    };
    expect([statusOf(33), machine.keys]).toEqual([STATUS.TOO_LARGE, 1]);
    expect([statusOf(32), machine.keys]).toEqual([STATUS.OK, 2]);
  });
});

it('the expiry queue yields the earliest item after any additions and removals', () => {
  const property = fc.property(
    fc.array(fc.integer({ min: -20, max: 50 }), { size: 'large' }),
    (steps) => {
      const queue = new ExpiryQueue();
      const items: { expiryMs: number; queueIndex: number }[] = [];
      for (const step of steps) {
        if (step >= 0) {
          items.push({ expiryMs: step, queueIndex: -1 });
          queue.add(items.at(-1) as (typeof items)[number]);
        } else for (const item of items.splice(-step % 7, 1)) queue.remove(item);
        expect(queue.peek()?.expiryMs ?? Infinity).toBe(
          Math.min(...items.map(({ expiryMs }) => expiryMs)),
        );
      }
    },
  );
  checkProperty(FILE, 60, property);
});
