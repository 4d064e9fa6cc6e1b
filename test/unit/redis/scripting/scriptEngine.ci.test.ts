import { beforeAll, describe, expect, it } from 'vitest';
import { DEFAULT_WORK_LIMITS, WorkBudget } from '../../../../src/base/workBudget.js';
import { replyEnd } from '../../../../src/protocol/resp/replyBounds.js';
import { type RunScript, scriptRunner } from '../../../support/scripts.js';
import { TestKeyspace } from '../../../support/testKeyspace.js';

let run: RunScript;

const withLowBudget = <T>(task: () => T): T => new WorkBudget(DEFAULT_WORK_LIMITS, 5000).run(task);

beforeAll(async () => {
  run = await scriptRunner();
});

describe('commands', () => {
  it('passes any bytes and large integers through', () => {
    const script =
      "redis.call('mset', 'a', ARGV[1], 'b', 2^53-1) return redis.call('mget','a','b')";
    expect(run(script, { values: [Uint8Array.of(0, 0xff)] })).toBe(
      '*2\r\n$2\r\n\0\xff\r\n$16\r\n9007199254740991\r\n',
    );
  });

  it('gets the largest integer replies that a double holds without rounding', () => {
    for (let n = 2 ** 53 - 60; n < 2 ** 53; n++) {
      const script = "return redis.call('incrby', 'n', ARGV[1])";
      expect(run(script, { values: [Buffer.from(`${n}`)] })).toBe(`:${n}\r\n`);
    }
  });

  it("takes TIME from the call's clock", () => {
    const keyspace = new TestKeyspace();
    keyspace.rig.nowMs = 1_800_000_000_123;
    expect(run("return table.concat(redis.call('time'), ' ')", { keyspace })).toContain(
      '1800000000 123000',
    );
  });

  it('refuses the writes of a read-only script', () => {
    const keyspace = new TestKeyspace();
    expect(run("redis.call('set', 'k', 1)", { keyspace, isReadOnly: true })).toMatch(/read-only/);
    expect(keyspace.writes).toBe(0);
  });

  it('asks for permission before each command', () => {
    const keyspace = new TestKeyspace();
    keyspace.limits = { read: ['mine'], write: ['mine'] };
    const script = "redis.call('set', 'mine', 1) redis.call('set', 'other', 1)";
    expect(run(script, { keyspace })).toMatch(/^-NOPERM/);
    expect(keyspace.rig.scan()).toEqual(['mine']);
  });
});

describe('the sandbox', () => {
  it.each(
    'io os debug package require dofile loadfile load print getfenv setfenv newproxy'.split(' '),
  )('has no %s', (name) => {
    expect(run(`return ${name}`)).toContain(`nonexistent global variable '${name}'`);
    expect(run(`return loadstring('return ${name}')()`)).toContain('nonexistent global');
  });

  it.each([
    'x = 1',
    "loadstring('x = 1')()",
    'coroutine.wrap(function() x = 1 end)()',
    'redis.call = nil',
    'cjson.null = 1',
    "rawset(string, 'x', 1)",
    'table.insert(_G, 1)',
    'setmetatable(math, nil)',
    "getmetatable('').__index.rep = nil",
  ])('refuses %s', (script) => {
    expect(run(script)).toContain('Attempt to modify a readonly table');
  });

  it('hides the tables behind the read-only ones', () => {
    expect(run('return {getmetatable(_G), getmetatable(redis)}')).toBe('*2\r\n$-1\r\n$-1\r\n');
  });

  it('does not load bytecode', () => {
    const dump = 'string.dump(function() return 1 end)';
    expect(run(`return select(2, loadstring(${dump}))`)).toContain('bytecode cannot be loaded');
    const reply = run(`return ${dump}`);
    const bytecode = Buffer.from(reply.slice(reply.indexOf('\n') + 1, -2), 'latin1');
    expect(run(bytecode)).toContain('bytecode cannot be loaded');
  });

  it('limits the number of results of unpack', () => {
    expect(run("return select('#', unpack({}, 1, 7000))")).toBe(':7000\r\n');
    expect(run('return unpack({}, 1, 8001)')).toContain('too many results to unpack');
  });

  it('calls a vararg function with missing arguments, through the patched stack check', () => {
    expect(run("return (function(a, b, ...) return a + select('#', ...) end)(1)")).toBe(':1\r\n');
  });

  it('does not write past the stack for many missing arguments (CVE-2014-5461)', () => {
    const parameters = Array.from({ length: 190 }, (_, index) => `p${index}`).join();
    // A new coroutine has a small stack, and some of the tables are allocated right behind it.
    // The fault needs a function that reads `...`.
    const script = `
      local tables = {}
      local function f(${parameters}, ...)
        local kept = ... or 7
        for i = 1, 500 do tables[#tables + 1] = {i} end
        return kept
      end
      local sum = 0
      for _ = 1, 20 do sum = sum + coroutine.wrap(function() return (f()) end)() end
      return sum`;
    expect(run(script)).toBe(':140\r\n');
  });

  it('does not let a script stop the collector', () => {
    expect(run("collectgarbage('stop')")).toContain('cannot configure the collector');
  });
});

describe('KEYS and ARGV', () => {
  const DESCRIBE = `
    local pairsOf = {}
    for key, value in pairs(ARGV) do pairsOf[#pairsOf + 1] = key .. '=' .. value end
    return table.concat(pairsOf, ' ') .. ' ' .. #ARGV .. ' ' .. tostring(getmetatable(ARGV))`;

  it.each([
    'ARGV[1] = {} ARGV[2] = nil',
    'ARGV.name = 1',
    'ARGV[3] = 1 ARGV[4] = 1 ARGV[3] = nil ARGV[4] = nil',
    'setmetatable(ARGV, {__index = function() return 1 end})',
    'table.insert(ARGV, 1) error()',
  ])('keep nothing of %s for the next script', (script) => {
    run(script, { values: ['old', 'older'] });
    expect(run(DESCRIBE, { values: ['a', 'b'] })).toBe('$13\r\n1=a 2=b 2 nil\r\n');
  });

  it('have no elements of an earlier script that had more', () => {
    run('return 1', { keys: ['a', 'b'], values: ['c'] });
    expect(run('return {#KEYS, #ARGV, KEYS[1], KEYS[2]}', { keys: ['d'] })).toBe(
      '*3\r\n:1\r\n:0\r\n$1\r\nd\r\n',
    );
  });
});

it('returns a whole reply for a weak table that the collector empties meanwhile', () => {
  // A growing table puts the collector in debt, which it pays when fields are looked up.
  const script = `
    local weak, kept = setmetatable({}, {__mode = 'v'}), {}
    for i = 1, 3000 do kept[i] = {name = i} weak[i] = kept[i] end
    local reply = {map = weak}
    collectgarbage()
    for i = 1, 1e5 do kept[i] = i end
    return reply`;
  const reply = Buffer.from(run(script), 'latin1');
  expect(reply.includes('$-1')).toBe(true);
  expect(replyEnd(reply, 0)).toBe(reply.length);
});

describe('limits', () => {
  const LONG_LOOP = 'for i = 1, 1e7 do end';
  const MATRIX = 'local row, rows = {}, {} for i = 1, 700 do row[i] = i rows[i] = row end';

  it.each([
    LONG_LOOP,
    `pcall(function() ${LONG_LOOP} end)`,
    `xpcall(error, function() ${LONG_LOOP} end)`,
    `coroutine.resume(coroutine.create(function() ${LONG_LOOP} end))`,
    "return ('a'):rep(4e6):find('%d')",
    "return #('a'):rep(1e7)",
    'for i = 1, 1000 do pcall(error) end',
    "for i = 1, 5000 do redis.call('ping') end",
    "for i = 1, 5000 do redis.sha1hex('') end",
    "cjson.decode('[' .. ('1,'):rep(20000) .. '1]')",
    "cmsgpack.unpack(('a'):rep(7000))",
    "struct.size((' '):rep(1e5))",
    "local s = ('a'):rep(1e5) .. '\\0' for i = 1, 200 do struct.unpack('s', s) end",
    `${MATRIX} return cmsgpack.pack(rows)`,
    `${MATRIX} return rows`,
    `${MATRIX} return cjson.encode(rows)`,
  ])('ends %s, and then runs the next script', (script) => {
    expect(() => withLowBudget(() => run(script))).toThrow('max-work 5000');
    expect(withLowBudget(() => run('return 1'))).toBe(':1\r\n');
  });

  it.each([3, 200, 397])('interns long strings that differ only near byte %d', (at) => {
    const script = `local strings, before, after = {}, ('x'):rep(${at - 3}), ('x'):rep(${399 - at})
      for i = 1000, 9999 do strings[before .. i .. after] = i end
      return strings[before .. 5000 .. after]`;
    expect(new WorkBudget(DEFAULT_WORK_LIMITS, 100_000).run(() => run(script))).toBe(':5000\r\n');
  });

  it('shares the budget among the scripts of one call', () => {
    const keyspace = new TestKeyspace();
    const runMany = (): void => {
      for (let n = 0; n < 2000; n++) run('return 1', { keyspace });
    };
    expect(() => withLowBudget(runMany)).toThrow('max-work');
  });

  it.each([
    'pcall(function() local s = ARGV[1] for i = 1, 7 do s = s .. s end end)',
    'local t = {} for i = 1, 100 do t[i] = ARGV[1] end return t',
    "local t = {} for i = 1, 100 do t[i] = ARGV[1] end redis.pcall('del', unpack(t))",
    'local t = {} for i = 1, 100 do t[i] = ARGV[1] end cmsgpack.pack(t)',
    "local t = {} for i = 1, 100 do t[i] = ARGV[1] end struct.pack(('s'):rep(100), unpack(t))",
    'local t = {} for i = 1, 11 do t[i] = ARGV[1] end cjson.encode(t)',
  ])('bounds the memory of %s', (script) => {
    expect(() => run(script, { values: [Buffer.alloc(2 ** 20)] })).toThrow(
      'memory limit of 64 MiB',
    );
    expect(run('return 1')).toBe(':1\r\n');
  });

  it('reports deep recursion', () => {
    expect(run('local function f() return 1 + f() end f()')).toContain('stack overflow');
    expect(run("local function f() ('a'):gsub('a', f) end f()")).toContain('C stack overflow');
    expect(run('local t = {} t[1] = t return t')).toContain('reached lua stack limit');
    expect(run('return 1')).toBe(':1\r\n');
  });

  it('refuses a script over 1 MiB', () => {
    expect(run(' '.repeat(2 ** 20 + 1))).toContain('exceeds the size limit');
  });

  it('runs more scripts than it keeps compiled', () => {
    for (let n = 0; n < 2100; n++) expect(run(`return ${n}`)).toBe(`:${n}\r\n`);
  });
});

describe('users', () => {
  const keyspace = new TestKeyspace();
  const runAs = (user: string, script: string): string => {
    keyspace.limits = { user };
    return run(script, { keyspace });
  };
  const DRAW = 'return math.random(1e9)';

  it("cannot seed each other's random numbers", () => {
    const drawAfterSeed = (user: string): string => {
      runAs('ann', 'math.randomseed(1)');
      return runAs(user, DRAW);
    };
    expect(drawAfterSeed('ann')).toBe(drawAfterSeed('ann'));
    expect(drawAfterSeed('bob')).not.toBe(drawAfterSeed('bob'));
  });

  it("do not see each other's strings in the memory that is in use", () => {
    const used = "return collectgarbage('count')";
    const before = runAs('cy', used);
    runAs('bob', "return #('a'):rep(200000)");
    expect(
      Math.abs(parseInt(runAs('cy', used).slice(1), 10) - parseInt(before.slice(1), 10)),
    ).toBeLessThan(10);
  });

  it('can be more than it keeps interpreters for', () => {
    for (let n = 0; n < 40; n++) expect(runAs(`user${n}`, `return ${n}`)).toBe(`:${n}\r\n`);
  });
});
