import { beforeEach, describe, expect, test, vi } from 'vitest';
import { FairQueue } from '../../../../src/pipeline/fairQueue.js';
import { authorize } from '../../../../src/pipeline/stages/authorization.js';
import { PERMISSION } from '../../../../src/protocol/commands.js';
import type { Request } from '../../../../src/protocol/request.js';
import { STATUS } from '../../../../src/protocol/status.js';
import * as wire from '../../../../src/protocol/wire.js';
import { loadScriptEngine } from '../../../../src/redis/scripting/evalCommands.js';
import { PEER } from '../../../../src/security/principal.js';
import { frameOf, get, set } from '../../../e2e/support/rawSocket.js';
import { principalWith } from '../../../support/accessHarness.js';
import { call, CallFixture as Fixture } from '../../../support/callFixture.js';
import { callRequest, outcomeOf, withLimits } from '../../../support/calls.js';
import { SLOW_MS } from '../../../support/pipelineHarness.js';
import { unreadLog } from '../../../support/unreadLog.js';

const MIB = 1024 * 1024;

test('a slow call is in the slow log, and the call that was answered with it is not', async () => {
  const f = await Fixture.start();
  f.afterCommands(() => {
    if (f.engine.row.name === 'append') f.timers.advance(SLOW_MS);
  });
  f.slowLog.reset();
  const calls = [call('strlen before'), call('append slow x'), call('strlen after')];
  expect(f.runFor(2 * SLOW_MS, calls)).toEqual([':0', ':1', ':0']);
  expect(f.slowLog.entries).toMatchObject([
    { command: 'call', key: 'slow', batch: 2 },
    // It has waited for the slow one.
    { command: 'call', key: 'after', batch: 1 },
  ]);
});

// go-redis 9.22 repeats a script after CLUSTERDOWN.
test('a script stores nothing if it publishes before the node has joined its cluster', async () => {
  const f = await Fixture.start();
  f.canPublish = false;
  const script = "redis.call('incr', KEYS[1]) redis.pcall('publish', 'news', 'x')";
  await loadScriptEngine();
  expect(f.run(call(['eval', script, '1', 'n']))).toEqual(['UNAVAILABLE']);
  expect(f.other.get('n')).toBeUndefined();
});

test('a call that throws passes on no part of its response, and is stored whole', async () => {
  const f = await Fixture.start();
  const defect = new Error('a defect');
  const transaction = { ...call('set a 1', 'set b 2', 'set c 3'), flags: wire.FLAG_WITH_META };
  f.pipeline.submit(f.client, frameOf(call('incr n'), transaction));
  vi.spyOn(f.engine, 'listKeys').mockImplementation(() => {
    throw defect;
  });
  for (let n = 0; n < 20; n++) f.timers.tick();
  expect(f.failures).toEqual([defect]);
  expect(f.client.responses.map(outcomeOf)).toEqual([':1']);
  expect(['n', 'a', 'b', 'c'].map((key) => f.other.get(key))).toEqual(['1', '1', '2', '3']);
});

test('calls and native requests of one frame run in order', async () => {
  const f = await Fixture.start();
  const incr = { id: 0, opcode: wire.OP_INCR, key: 'n' };
  expect(f.run(set(0, 'n', '1'), call('append n 0'), incr, call('get n'), get(0, 'n'))).toEqual([
    '',
    ':2',
    '11',
    '$2 11',
    '11',
  ]);
});

test('native requests touch, replace and delete a collection, but nothing else', async () => {
  const f = await Fixture.start();
  const key = 'h';
  f.run(call('hset h a 1'));
  const forged = { ...set(0, key, 'x'), encoding: wire.TYPE_HASH };
  const noType = { ...get(0, key), encoding: wire.TYPE_MASK };
  expect(f.run(get(0, key), { id: 0, opcode: wire.OP_INCR, key }, forged, noType)).toEqual([
    'WRONG_TYPE',
    'WRONG_TYPE',
    'BAD_REQUEST',
    'BAD_REQUEST',
  ]);
  expect(f.runFor(0, [forged], f.session(PEER))).toEqual(['BAD_REQUEST']);
  const touch = { id: 0, opcode: wire.OP_TOUCH, flags: wire.FLAG_TTL, ttlMs: 5000, key };
  expect(f.run(touch, call('hset h b 2', 'pttl h', 'hget h a'))[1]).toBe(':1 :5000 $1 1');
  expect(f.run(set(0, key, 'x'), call('type h', 'del h', 'sadd h x'))[1]).toBe('+string :1 :1');
  expect(f.run({ id: 0, opcode: wire.OP_DELETE, key }, call('type h'))[1]).toBe('+none');
});

test('a failed command changes nothing, and the others of its call still run', async () => {
  const f = await Fixture.start();
  const large = 'x'.repeat(MIB - 10);
  f.run(call(['rpush', 'from', large]), call('rpush to element'));
  expect(f.run(call('incr n', 'lmove from to left left', 'incr n', 'llen from'))).toEqual([
    `:1 -ERR the value exceeds the size limit of ${MIB} bytes :2 :1`,
  ]);
});

test.each([
  ['hset', ['f'], 'hlen'],
  ['rpush', [], 'llen'],
  ['sadd', [], 'scard'],
  ['zadd', ['1'], 'zcard'],
])('%s grows a collection beyond the size limit, but no element', async (name, prefix, length) => {
  const f = await Fixture.start();
  const add = (id: string, bytes: number): string[] => {
    const args = prefix.map((word) => (word === 'f' ? id : word));
    return f.run(call([name, 'k', ...args, id.padEnd(bytes, 'x')]));
  };
  for (let n = 0; n < 5; n++) add(String(n), MIB / 4);
  expect(add('5', MIB)).toEqual([`-ERR the value exceeds the size limit of ${MIB} bytes`]);
  const encoding = { hset: wire.TYPE_HASH, rpush: wire.TYPE_LIST, sadd: wire.TYPE_SET }[name];
  f.pipeline.submit(
    f.client,
    frameOf({ ...get(0, 'k'), encoding: encoding ?? wire.TYPE_SORTED_SET }),
  );
  f.timers.runUntilIdle();
  expect(f.client.responses.pop()?.status).toBe(STATUS.TOO_LARGE);
  expect(f.run(call('rename k other', `${length} other`))).toEqual(['+OK :5']);
});

test('a call runs only if its watched keys are unchanged', async () => {
  const f = await Fixture.start();
  const watching = (version: bigint): Request =>
    callRequest(0, ['incr n'], [{ key: Buffer.from('w'), version }]);
  expect(f.run(watching(0n), call('sadd w x'), watching(0n))).toEqual([
    ':1',
    ':1',
    'VERSION_MISMATCH',
  ]);
  const version = f.versionOf('w');
  expect(f.run(watching(version), call('sadd w y'), watching(version), get(0, 'n'))).toEqual([
    ':2',
    ':1',
    'VERSION_MISMATCH',
    '2',
  ]);
});

test('an oversized command from a larger node is too large, and not malformed', async () => {
  const f = await Fixture.start();
  const oversized = call(['set', 'k', 'x'.repeat(8 * MIB)]);
  expect(f.runFor(0, [oversized], f.session(PEER))).toEqual(['TOO_LARGE']);
});

test('a malformed call is refused, and the session continues', async () => {
  const f = await Fixture.start();
  const valid = call('set k v');
  const value = valid.value as Uint8Array;
  const truncated = [0, 1, 4, value.length - 1].map((n) => ({
    ...valid,
    value: value.subarray(0, n),
  }));
  expect(f.run(...truncated, valid)).toEqual([...truncated.map(() => 'BAD_REQUEST'), '+OK']);
});

test('a principal without key limits to pass on may not call', async () => {
  const f = await Fixture.start();
  const reader = f.session({ kind: 'client', permissions: PERMISSION.get });
  expect(f.runFor(0, [call('set k v')], reader)).toEqual(['FORBIDDEN']);
});

test('a store that rejects writes still answers calls that read', async () => {
  const f = await Fixture.start();
  f.run(call('set a 1'));
  f.store.rejectWrites(STATUS.NO_SPACE);
  expect(f.run(call('incr a'), call('mset a 2 b 2'), call('mget a b'))).toEqual([
    'NO_SPACE',
    'NO_SPACE',
    '*2 $1 1 $-1',
  ]);
});

const forwarded = (user: string, maxWork: number, ...commands: (string | string[])[]): Request =>
  withLimits(call(...commands), { user, maxWork });

test('a forwarded call has the budget of its user, and stores nothing beyond it', async () => {
  const f = await Fixture.start();
  const peer = f.session(PEER);
  const writes = Array.from({ length: 20 }, (_, n) => `set k${n} v`);
  expect(f.runFor(0, [forwarded('ann', 50, ...writes)], peer)[0]).toMatch(/^-ERR .*max-work 50/);
  const many = forwarded('ann', 5, ['mset', ...writes.flatMap((_, n) => [`k${n}`, 'v'])]);
  expect(f.runFor(0, [many], peer)[0]).toMatch(/^-ERR .*max-work 5\b/);
  expect(f.run(call('exists k0 k19'))).toEqual([':0']);
  expect(f.refusals).toEqual(['work set ann peer', 'work mset ann peer']);
  expect(f.runFor(0, [forwarded('ann', 1000, ...writes)], peer)[0]).toMatch(/^\+OK/);
});

test('a call pays for the values that it uses, which the quota does not need', async () => {
  const f = await Fixture.start(undefined, [{ database: 0, bytes: 8 * MIB, mode: 'noeviction' }]);
  const run = (command: string) => f.runFor(0, [forwarded('ann', 200, command)], f.session(PEER));
  f.run(...['a', 'b'].map((key) => set(0, key, 'x'.repeat(MIB / 2))));
  expect(run('append a x')[0]).toMatch(/^-ERR .*max-work 200/);
  expect(f.run(call('strlen a'))).toEqual([`:${MIB / 2}`]);
  expect(['type a', 'ttl a', 'del b', 'mset a 1 b 2'].flatMap(run)).toEqual([
    '+string',
    ':-1',
    ':1',
    '+OK',
  ]);
});

test('a call reads and writes without frames', async () => {
  const f = await Fixture.start();
  const pushes = f.lane.arenaLanes.map((lane) => vi.spyOn(lane, 'push'));
  expect(f.run(call('incr a', 'expire a 9', 'rename a b', 'ttl b'))).toEqual([':1 :1 +OK :9']);
  for (const push of pushes) expect(push).not.toHaveBeenCalled();
});

test('a call is repeated if a long value changes before it is copied', async () => {
  const f = await Fixture.start();
  f.run(set(0, 'k', 'a'.repeat(5000)));
  f.pauseAfter(1, () => f.other.set('k', 'b'.repeat(5000), { ttlMs: 7000 }));
  expect(f.run(call('ttl k', 'getrange k 0 1'))).toEqual([':7 $2 bb']);
});

test('PERSIST cannot exceed a volatile quota on a node with peers', async () => {
  // Each of the two arenas has half of the quota.
  const f = await Fixture.start(undefined, [{ database: 0, bytes: 20_000, mode: 'volatile' }]);
  f.store.publish(true, 'peers');
  for (const key of ['{k}1', '{k}2']) f.run(call(['setex', key, '100', 'x'.repeat(6000)]));
  expect(f.run(call('persist {k}1'), call('persist {k}2'), call('expire {k}2 200'))).toEqual([
    ':1',
    'NO_SPACE',
    ':1',
  ]);
});

test('PERSIST cannot exceed a volatile quota in a transaction of several keys', async () => {
  const f = await Fixture.start(undefined, [{ database: 0, bytes: 20_000, mode: 'volatile' }]);
  for (const key of ['{k}1', '{k}2']) f.run(call(['setex', key, '100', 'x'.repeat(6000)]));
  const both = call('persist {k}1', 'persist {k}2');
  expect(f.run(both, call('persist {k}1', 'exists {k}2'))).toEqual(['NO_SPACE', ':1 :1']);
});

test("forwarded calls of one user do not wait behind another's", async () => {
  const f = await Fixture.start();
  let nowMs = 0;
  vi.spyOn(f.timers, 'monotonicMs').mockImplementation(() => ++nowMs);
  const noisy = Array.from({ length: 20 }, () => forwarded('noisy', 1000, 'incr n', 'incr n'));
  const outcomes = f.runFor(0, [...noisy, forwarded('quiet', 1000, 'type q')], f.session(PEER));
  expect(outcomes.indexOf('+none')).toBe(1);
});

describe('while another lane holds the gate', () => {
  test.each([
    ['a native read', get(0, 'a'), '1'],
    ['a call on one key', call('incr a'), ':2'],
    ['a call on two keys', call('rename a b'), '+OK'],
  ])('%s waits', async (_, request, outcome) => {
    const f = await Fixture.start();
    f.run(set(0, 'a', '1'));
    const section = f.closeGate();
    expect(f.runFor(20, [request])).toEqual([]);
    section.leave();
    expect(f.runFor(20)).toEqual([outcome]);
  });

  test('a call ends at its deadline, or with BUSY, and has no effect', async () => {
    const f = await Fixture.start();
    const section = f.closeGate();
    const hurried = { ...call('mset a 1 b 1'), deadlineMs: 10 };
    expect(f.runFor(20, [hurried, call('mset a 2 b 2')])).toEqual(['TIMEOUT']);
    expect(f.runFor(5100)).toEqual(['BUSY']);
    section.leave();
    expect(f.run(call('exists a b'))).toEqual([':0']);
  });

  test('the call of a closed session is dropped', async () => {
    const f = await Fixture.start();
    const section = f.closeGate();
    const other = f.session();
    f.runFor(5, [call('mset a 1 b 1')], other);
    f.pipeline.close(other);
    section.leave();
    expect(f.runFor(20, [call('exists a b')])).toEqual([':0']);
    expect(f.pipeline.idle).toBe(true);
  });
});

describe('with a change feed of 4 MiB', () => {
  const large = 'x'.repeat(0.9 * MIB);

  /** Nothing reads the feed until `drain`, which returns the keys of its records. */
  async function startWithFeed(): Promise<{ f: Fixture; drain: () => string[] }> {
    const f = await Fixture.start(unreadLog());
    const feeds = f.store.openFeeds(0);
    f.store.publish(true);
    const drain = (): string[] =>
      feeds.flatMap((feed) => {
        const keys: string[] = [];
        while (feed.next()) keys.push(Buffer.from(feed.key()).toString());
        feed.release();
        return keys;
      });
    return { f, drain };
  }

  /** Keys of one arena, which share a feed. */
  function neighbours(f: Fixture): string[] {
    const keys = Array.from({ length: 100 }, (_, n) => `k${n}`);
    return keys.filter((key) => f.store.arenaOf(Buffer.from(key)) === 0);
  }

  test.each([1, 2])('a call on %i keys waits while it is full, and runs once', async (count) => {
    const { f, drain } = await startWithFeed();
    const [filler = '', ...others] = neighbours(f);
    for (let n = 0; n < 4; n++) expect(f.run(call(['set', filler, large]))).toEqual(['+OK']);
    // Only the last write is too large for the remaining space.
    const keys = others.slice(0, count);
    const pushes = keys.map((key, n) => ['rpush', key, n === count - 1 ? large : 'small']);
    expect(f.runFor(20, [call(...pushes)])).toEqual([]);
    expect(f.runFor(5, [call(['exists', ...keys])], f.session())).toEqual([':0']);
    expect(drain()).toEqual(Array(4).fill(filler));
    expect(f.runFor(20)).toEqual([keys.map(() => ':1').join(' ')]);
    expect(drain()).toEqual(keys);
  });

  test('a call that can never fit, or that waits too long, writes nothing', async () => {
    const { f, drain } = await startWithFeed();
    const keys = neighbours(f).slice(0, 5);
    const [source = '', ...targets] = keys;
    const copies = targets.map((key) => `copy ${source} ${key}`);
    for (let n = 0; n < 3; n++) f.run(call(['set', source, large]));
    expect(f.runFor(20, [call(...copies)])).toEqual(['NO_SPACE']);
    const hurried = { ...call(...copies.slice(0, 2)), deadlineMs: 10 };
    expect(f.runFor(20, [hurried])).toEqual(['TIMEOUT']);
    expect(f.runFor(20, [call(['exists', ...targets])])).toEqual([':0']);
    expect(drain()).toEqual([source, source, source]);
  });
});

describe('the permissions of a call', () => {
  const GRANTS = [
    { allow: ['write'], prefixes: ['w', 'both'] },
    { allow: ['read'], prefixes: ['r', 'both'] },
  ];
  let f: Fixture;
  let runAsUser: (request: Request) => string | undefined;

  beforeEach(async () => {
    f = await Fixture.start();
    const session = f.session(await principalWith(GRANTS));
    runAsUser = (request) => f.runFor(20, [request], session)[0];
    f.run(call('zadd w 7 m', 'set r 1', 'set both 1'));
  });

  test.each([
    ['zadd w xx xx xx xx xx xx 7 m', ':0'],
    ['zadd w xx xx xx xx xx xx incr 0 m', 'FORBIDDEN'],
    ['zadd w ch 7 m', 'FORBIDDEN'],
    ['expire w 100 gt', 'FORBIDDEN'],
    ['copy r w2', ':1'],
    ['copy w both replace', 'FORBIDDEN'],
    ['copy both r replace', 'FORBIDDEN'],
    ['rename r w3', 'FORBIDDEN'],
  ])('follow from what it reads and writes: %s', (command, outcome) => {
    expect(runAsUser(call(command))).toBe(outcome);
  });

  test('refuse a transaction as a whole', () => {
    expect(runAsUser(call('set w4 1', 'zincrby w 1 m'))).toBe('FORBIDDEN');
    expect(f.run(call('exists w4'))).toEqual([':0']);
  });

  test('are recorded once for each refusal in a forwarded script that is repeated', async () => {
    // The second key makes it run again, in the exclusive section.
    const script = `redis.pcall('get', 'w') redis.call('get', 'r')
      redis.pcall('rename', 'r', 'w5') return redis.call('exists', 'both')`;
    const request = frameOf(call(['eval', script, '1', 'r']));
    const forwarded = authorize(f.session(await principalWith(GRANTS)), request) as Uint8Array;
    const peer = f.session(PEER);
    f.pipeline.submit(peer, forwarded);
    await expect.poll(() => f.runFor(20, [], peer)).toEqual([':1']);
    expect(f.refusals).toEqual(['role get ann 127.0.0.1', 'role rename ann 127.0.0.1']);
    expect(f.run(call('exists w5'))).toEqual([':0']);
    // A client could otherwise put another user into the audit log.
    const writer = f.session(await principalWith([{ allow: ['read', 'write'] }]));
    f.pipeline.submit(writer, forwarded);
    expect(f.runFor(0, [], writer)).toEqual(['FORBIDDEN']);
  });
});

describe('a script', () => {
  async function evaluate(f: Fixture, script: string, session = f.client): Promise<string> {
    const outcomes = f.runFor(0, [call(['eval', script, '1', 'k'])], session);
    const poll = (): number => outcomes.push(...f.runFor(1, [], session));
    await expect.poll(poll, { interval: 1 }).toBe(1);
    return outcomes[0] as string;
  }
  const PUBLISH = "redis.call('publish', 'news', 'a')";

  test('publishes once, however often it is repeated', async () => {
    const f = await Fixture.start();
    const script = `local n = ${PUBLISH} redis.call('incr', 'k') redis.call('incr', 'j') return n`;
    expect(await evaluate(f, script)).toBe(':7');
    expect(f.messages).toEqual(['news a']);
    expect(f.run(call('mget k j'))).toEqual(['*2 $1 1 $1 1']);
  });

  test('is not repeated to count the subscribers of a channel that can have none', async () => {
    const f = await Fixture.start();
    expect(await evaluate(f, "return redis.call('publish', 'unheard', 'a')")).toBe(':0');
    expect(await evaluate(f, `redis.call('publish', 'unheard', 'b') return ${PUBLISH}`)).toBe(':7');
    expect(f.messages).toEqual(['unheard a', 'unheard b', 'news a']);
  });

  test('publishes before its own error, but not if nothing is stored or permitted', async () => {
    const f = await Fixture.start();
    const as = async (scope: { prefixes?: string[] }, firewall = {}) =>
      f.session(await principalWith([{ allow: ['read', 'write'], ...scope }], firewall));
    const denied = await as({}, { 'denied-commands': ['publish', 'scan'] });
    expect(await evaluate(f, PUBLISH, denied)).toMatch(/^-NOPERM/);
    expect(await evaluate(f, "redis.call('keys', '*')", denied)).toMatch(/^-NOPERM/);
    expect(await evaluate(f, PUBLISH, await as({ prefixes: ['k'] }))).toMatch(
      /^-NOPERM .* channel/,
    );
    expect(await evaluate(f, `for i = 1, 3e4 do ${PUBLISH} end`)).toMatch(/budget/);
    expect(f.messages).toEqual([]);
    expect(await evaluate(f, `${PUBLISH} error('x')`)).toMatch(/^-ERR/);
    expect(f.messages).toEqual(['news a']);
  });

  test('lists the readable keys of all arenas, with its own writes', async () => {
    const f = await Fixture.start();
    f.run(call('mset k1 v k2 v k3 v k4 v k5 v other v'));
    const writes =
      "redis.call('del', 'k1') redis.call('set', 'k2', 'w') redis.call('sadd', 'k6', 1)";
    const sorted = "table.sort(t) return table.concat(t, ',')";
    const keys = `local t = redis.call('keys', '*') ${sorted}`;
    const limited = f.session(await principalWith([{ allow: ['read', 'write'], prefixes: ['k'] }]));
    expect(await evaluate(f, `${writes} ${keys}`, limited)).toBe('$14 k2,k3,k4,k5,k6');
    const scan = `local t, c = {}, '0' repeat
      local page = redis.call('scan', c, 'match', '?[1-9]', 'count', 1, 'type', 'string')
      c = page[1] t[#t + 1] = page[2][1] until c == '0' ${sorted}`;
    expect(await evaluate(f, scan)).toBe('$11 k2,k3,k4,k5');
  });

  test('is not charged for the table when it lists a few keys', async () => {
    const f = await Fixture.start();
    f.run(call('set k v'));
    const list = "local n = 0 for i = 1, 300 do n = n + #redis.call('keys', '*') end return n";
    expect(await evaluate(f, list)).toBe(':300');
  });

  test('counts the readable keys of all arenas, with its own writes and no scan', async () => {
    const f = await Fixture.start();
    f.run(
      call(`mset ${Array.from({ length: 1000 }, (_, n) => `k${n} v`).join(' ')} other v gone v`),
    );
    f.run(call('del gone'));
    const limited = f.session(await principalWith([{ allow: ['read', 'write'], prefixes: ['k'] }]));
    const count = "return server.call('dbsize')";
    expect(await evaluate(f, `redis.call('del', 'k0') ${count}`, limited)).toBe(':999');
    const writes = `redis.call('del', 'k1', 'k2', 'k3')
      redis.call('mset', 'k0', 1, 'k4', 1, 'gone', 1)
      for i = 1, 2000 do redis.call('dbsize') end`;
    expect(await evaluate(f, `${writes} ${count}`)).toBe(':999');
    expect(await evaluate(f, count)).toBe(':999');
  });

  test("has Valkey's name for its library, and the version of INFO", async () => {
    const f = await Fixture.start();
    expect(await evaluate(f, 'return server == redis and server.REDIS_VERSION')).toBe('$5 7.4.0');
    expect(await evaluate(f, 'server.call = nil')).toMatch(/readonly table/);
  });
});

test('a call no longer counts as queued after the turn that delivers its response', async () => {
  const f = await Fixture.start();
  const { flush } = FairQueue.prototype;
  let queuedBytes: number | undefined;
  // A Redis connection may look for room next, and nothing tells it to look again.
  const spy = vi.spyOn(FairQueue.prototype, 'flush').mockImplementation(function (this: FairQueue) {
    flush.call(this);
    if (f.client.responses.length > 0) queuedBytes ??= f.client.queuedBytes;
  });
  const outcomes = f.run(call('append k v'));
  spy.mockRestore();
  expect([outcomes, queuedBytes]).toEqual([[':1'], 0]);
});
