/** Commands that the core runs straight from the input, against the same commands in CALLs. */
import { describe, expect, it, vi } from 'vitest';
import { storedKey } from '../../../../src/base/databases.js';
import { ignore } from '../../../../src/base/ignore.js';
import { seededRandom } from '../../../../src/base/random.js';
import { MIB } from '../../../../src/base/sizes.js';
import { DEFAULT_WORK_LIMITS, type WorkLimits } from '../../../../src/base/workBudget.js';
import type { TierLink } from '../../../../src/pipeline/executor.js';
import { type Request, requestFrame } from '../../../../src/protocol/request.js';
import { STATUS } from '../../../../src/protocol/status.js';
import * as wire from '../../../../src/protocol/wire.js';
import { MODE, OUTCOME, W } from '../../../../src/redis/engine/workspace.js';
import { BACKUP, CLIENT, type Principal } from '../../../../src/security/principal.js';
import { LaneTrap } from '../../../../src/store/lane.js';
import { principalWith } from '../../../support/accessHarness.js';
import { pack } from '../../../support/collections.js';
import { PipelineHarness } from '../../../support/pipelineHarness.js';
import { replayLine, seed } from '../../../support/seed.js';
import { nightlyAfterFirst } from '../../../support/sets.js';
import { waitFor } from '../../../support/waitFor.js';
import { encodeStub } from '../../../support/wire.js';
import { countsOf, examplesOf } from './support/examples.js';
import { connect, engineOf, newNode, withoutDirectAccess } from './support/localNode.js';

const FILE = 'test/unit/redis/port/directAccess.ci.test.ts';
const NOW_MS = 1_800_000_000_000;
const LATER_MS = NOW_MS + 3_600_499;
const MAX_VALUE_BYTES = 8192;
const LONG = 'x'.repeat(1500);
const ON_DISK = Buffer.alloc(300, 'd');
const LIST_ON_DISK = pack(wire.TYPE_LIST, [{ member: Buffer.from('a') }, { member: ON_DISK }]);

/** Each row's own command, with `K` for its first key and `L`, a string, for any other. */
const FORMS = examplesOf(() => 'K').map(({ commands: [line = ''] }) =>
  line.replace(/\w+:K/, '{}').replace(/\w+:K/g, 'L').replace('{}', 'K'),
);

const native =
  (request: Partial<Request>) =>
  (key: Uint8Array): Uint8Array =>
    requestFrame({ id: 0, opcode: wire.OP_SET, ...request, key });
const EXPIRING = { flags: wire.FLAG_TTL, ttlMs: 900_500 };
const SIBLING = { opcode: wire.OP_PUT_SIBLING, value: Uint8Array.of(0, 0, 1) };

function stub(kind: number, expiryMs: number, { length }: Uint8Array): State {
  return (key) => {
    const item = { key: Buffer.from(key), version: BigInt(NOW_MS) << 22n, expiryMs, kind };
    return encodeStub(item, { file: 4, offset: 128 }, length);
  };
}

/** Commands, or the native request for a stored key. */
type State = string | ((key: Uint8Array) => Uint8Array);

const STATES: readonly State[] = [
  ...['DEL K', 'SET K 5 PX 900500', 'SET K 05', 'SET K ', 'SET K  EX 9', 'SET K 1.5'],
  ...['SET K 9223372036854775807', 'HSET K f v', 'RPUSH K a', 'SADD K a', 'ZADD K 1 a'],
  native({ opcode: wire.OP_LEASE, ...EXPIRING }),
  native({ encoding: wire.ENCODING_JSON, value: '7' }),
  native({ encoding: wire.TYPE_TAGGED, value: 'tagged', ...EXPIRING }),
  native({ flags: wire.FLAG_EXPIRY, expiryMs: 1, value: 'expired' }),
  native(SIBLING),
  native({ ...SIBLING, ...EXPIRING }),
  ...[0, LATER_MS].map((expiryMs) => stub(0, expiryMs, ON_DISK)),
];

/** A collection of each type: as a tree, with an expiry, and a list on disk. */
const COLLECTIONS: readonly State[] = [
  ...['HSET K LONG# v', 'RPUSH K LONG#', 'SADD K LONG#', 'ZADD K 1 LONG#'].map((add) =>
    [...[...'123'].map((n) => add.replace('#', n)), 'PEXPIRE K 900500'].join(';'),
  ),
  stub(wire.TYPE_LIST, LATER_MS, LIST_ON_DISK),
];

const CASES = FORMS.flatMap((form) =>
  [...STATES, ...COLLECTIONS].map((state) => ({ state, form })),
);

const CHECKS = ['PEXPIRETIME K', 'MEMORY USAGE K', 'GET K', 'GET L'];

interface Setup {
  readonly arenas?: number;
  readonly database?: number;
  readonly version?: number;
  readonly hasPeers?: boolean;
  readonly isDirect?: boolean;
  readonly principal?: Principal;
  readonly work?: WorkLimits;
}

/** A node with a tier and tombstones, whose clock stands still. */
async function start(setup: Setup = {}) {
  const { arenas = 1, database = 0, version = 2, hasPeers = false, principal = CLIENT } = setup;
  const read: TierLink['reader']['read'] = ({ length }, use) =>
    Promise.resolve(length === ON_DISK.length ? ON_DISK : LIST_ON_DISK).then(use);
  const quotas = [{ database: 15, bytes: MIB, mode: 'noeviction' }] as const;
  const node = new PipelineHarness(
    arenas,
    64 * MIB,
    MAX_VALUE_BYTES,
    undefined,
    { read },
    quotas,
    setup.work,
  );
  node.timers.nowMs = () => NOW_MS;
  if (hasPeers) node.store.publish(true, 'peers');
  if (setup.isDirect === false) withoutDirectAccess(node);
  const limits = { maxValueBytes: MAX_VALUE_BYTES, maxPipelinedBytes: 8 * MIB };
  const send = await connect(newNode(node), { hasPeers, principal, limits });
  await send(`HELLO ${version}`, `SELECT ${database}`);
  return { node, send };
}

/** For each state and form: its reply, and what is then known about its keys. */
async function outcomes(setup: Setup): Promise<string[]> {
  const { node, send } = await start(setup);
  const writer = node.session(BACKUP);
  // Nothing consumes the feed for peers, and long values would fill it.
  const chosen = CASES.filter(({ state }) => !setup.hasPeers || !`${state}`.includes('LONG'));
  const cases = chosen.map(({ state, form }, n) => {
    const fill = (line: string): string =>
      line.replace(/\b[KL]\b/g, setup.hasPeers ? `$&{${n}}` : `$&${n}`).replaceAll('LONG', LONG);
    const key = storedKey(setup.database ?? 0, Buffer.from(fill('K')));
    if (typeof state !== 'string') node.pipeline.submit(writer, state(key));
    const before = ['SET L l', ...(typeof state === 'string' ? state.split(';') : [])];
    const title = `${typeof state === 'string' ? state : STATES.indexOf(state)}, then ${form}`;
    return { before: before.map(fill), line: fill(form), checks: CHECKS.map(fill), title };
  });
  node.timers.runUntilIdle();
  expect(writer.responses.filter(({ status }) => status > 1)).toEqual([]);
  const sendAll = async (lines: string[], size = 500): Promise<string[]> => {
    const replies: string[] = [];
    while (lines.length > 0) replies.push(...(await send(...lines.splice(0, size))));
    return replies;
  };
  await sendAll(cases.flatMap(({ before }) => before));
  // A command that becomes a CALL would make CALLs of those that follow it in a pipeline.
  const replies = await sendAll(
    cases.map(({ line }) => line),
    setup.isDirect === false ? 500 : 1,
  );
  const checks = await sendAll(cases.flatMap(({ checks }) => checks));
  return cases.map(({ title }, n) => {
    const own = checks.slice(n * CHECKS.length, (n + 1) * CHECKS.length);
    return `${title}: ${[replies[n], ...own].join(' ').replaceAll(LONG, 'LONG')}`;
  });
}

it.each(nightlyAfterFirst<Setup>([{ hasPeers: true }, { arenas: 2, database: 3, version: 3 }]))(
  'every command does to every kind of item what it does in a CALL, with %j',
  async (setup) => {
    const [direct, called] = [await outcomes(setup), await outcomes({ ...setup, isDirect: false })];
    const pairs = direct.map((outcome, n) => [outcome, called[n]]);
    expect(pairs.filter(([own, expected]) => own !== expected).slice(0, 20)).toEqual([]);
  },
);

it.each([false, true])(
  'every example replies and counts as in a CALL, with peers: %s',
  async (hasPeers) => {
    const lines = examplesOf((row) => `{${row}}`).flatMap(({ fixtures, commands }) => [
      ...commands,
      ...fixtures,
      ...commands,
    ]);
    const [direct, called] = [
      await start({ hasPeers }),
      await start({ hasPeers, isDirect: false }),
    ];
    expect(await direct.send(...lines)).toEqual(await called.send(...lines));
    expect(countsOf(direct.node)).toEqual(countsOf(called.node));
  },
);

it.each([false, true])('no example needs a CALL, with peers: %s', async (hasPeers) => {
  const { node, send } = await start({ hasPeers });
  const submit = vi.spyOn(node.pipeline, 'submit');
  for (const { fixtures, commands } of examplesOf((row) => `{${row}}`, /^$/)) {
    await send(...fixtures, ...commands);
    expect(submit, commands[0]).not.toHaveBeenCalled();
  }
  await send('WATCH K');
  expect(submit).toHaveBeenCalledOnce();
});

it('a pipeline over three arenas replies and counts as in one, without a CALL', async () => {
  const examples = examplesOf(String).flatMap(({ fixtures, commands }) => [
    ...commands,
    ...fixtures,
    ...commands,
  ]);
  // Bytes pass between arenas in chunks, whose last one may have any length.
  const lengths = Array.from({ length: 140 }, (_, n) => {
    const [key, value] = ['k'.repeat(n + 1), `${n}`.repeat(n).slice(0, n)];
    return [`MSET ${n} - ${key} ${value}`, `GET ${key}`, `LPOP ${key}`, `MGET ${n} ${key}`];
  });
  const lines = [...examples, ...lengths.flat()];
  const [one, three] = [await start({ database: 1 }), await start({ database: 1, arenas: 3 })];
  const submit = vi.spyOn(three.node.pipeline, 'submit');
  const replies = async ({ send }: typeof one): Promise<string[]> => {
    const all: string[] = [];
    // The work of one read is limited.
    for (let n = 0; n < lines.length; n += 20) all.push(...(await send(...lines.slice(n, n + 20))));
    return all;
  };
  expect(await replies(three)).toEqual(await replies(one));
  expect(countsOf(three.node)).toEqual(countsOf(one.node));
  expect(submit).not.toHaveBeenCalled();
});

/** Each has the key K and one value. */
const SCRIPTS = [
  "return(redis.call('incrby',KEYS[1],ARGV[1]))",
  "return{redis.call('get',KEYS[1]),redis.call('get',KEYS[1]..'absent'),ARGV[1]}",
  "redis.call('incr',KEYS[1])return(redis.call('lpop',KEYS[1]))",
  "return(redis.pcall('lpop',KEYS[1]))",
  "redis.setresp(3)return(redis.call('hgetall',KEYS[1]..'absent'))",
  "return(redis.call('set',KEYS[1]..'x',ARGV[1]:rep(300)))",
  'return(ARGV[1]:rep(70000))',
];

describe.each<Setup>([{}, { arenas: 3, database: 2, version: 3 }, { hasPeers: true }])(
  'scripts among other commands, with %j,',
  (setup) => {
    const linesOf = (script: string, n: number): string[] =>
      ['INCR K', `EVAL ${script} 1 K 7`, 'MGET K Kx', `EVAL_RO ${script} 1 K 7`, 'DECR K'].map(
        (line) => line.replace(/\bK(?=x?\b)/g, `{${n}}`),
      );

    it('reply and count as in a CALL', async () => {
      const [direct, called] = [await start(setup), await start({ ...setup, isDirect: false })];
      const submit = vi.spyOn(direct.node.pipeline, 'submit');
      for (const [n, script] of SCRIPTS.entries()) {
        // The first one finds that the script is not cached.
        for (const needsCall of [true, false]) {
          submit.mockClear();
          const lines = linesOf(script, n);
          expect(await direct.send(...lines)).toEqual(await called.send(...lines));
          expect(submit.mock.calls.length > 0, script).toBe(needsCall);
        }
      }
      expect(countsOf(direct.node)).toEqual(countsOf(called.node));
    });

    it.each([
      [
        'a reply that exceeds the outbox',
        `EVAL redis.call('incr',KEYS[1])return(('x'):rep(2^20)) 1 K`,
      ],
      [
        'many arguments',
        `EVAL redis.call('incr',KEYS[1])return(#ARGV..ARGV[5000]) 1 K${' a'.repeat(5000)}`,
      ],
      ['a long command', `EVAL return(redis.call('exists',unpack(ARGV))) 1 K${' K'.repeat(5000)}`],
      ['no end', "EVAL redis.call('incr',KEYS[1])while(1)do(tostring)(1)end 1 K"],
    ])('run once if they have %s', async (name, line) => {
      // The endless script would take seconds to use up the default budget.
      const work = { ...DEFAULT_WORK_LIMITS, maxWork: 50_000 };
      const direct = await start({ ...setup, work });
      const called = await start({ ...setup, work, isDirect: false });
      const lines = ['INCR K', line, 'INCR K'];
      for (let n = 0; n < 2; n++) {
        const replies = await direct.send(...lines);
        expect(replies).toEqual(await called.send(...lines));
        expect(replies[1]?.includes('max-work')).toBe(name === 'no end');
      }
    });
  },
);

it("an error of a script's second key leaves the earlier replies of its batch intact", async () => {
  const { send } = await start({ arenas: 3 });
  const script = "EVAL return(redis.pcall('rpoplpush',KEYS[1],KEYS[2])) 2";
  await send(`${script} a b`);
  for (let n = 0; n < 12; n++) {
    // A small list is stored whole, so it cannot exceed the limit in one step.
    await send(`RPUSH to${n} ${LONG}`, `RPUSH from${n} ${'x'.repeat(MAX_VALUE_BYTES - 100)}`);
    const replies = await send('ECHO before', `${script} from${n} to${n}`, `LLEN from${n}`);
    expect(replies).toEqual(['$6 before', expect.stringMatching(/^-ERR .*size limit/), ':1']);
  }
});

it.each(['INCR K', 'MSET L 1 K 1', 'MSET K 1 L 1', 'EXISTS L K'])(
  'a command waits in its turn for the gate of any arena: %s',
  async (command) => {
    const { node, send } = await start({ arenas: 3 });
    const other = node.store.openLane(1);
    const keys = Array.from({ length: 20 }, (_, n) => `key:${n}`);
    const keyIn = (arena: number): string =>
      keys.find((key) => node.store.arenaOf(Buffer.from(key)) === arena) as string;
    const { pipeline } = node;
    const submit = pipeline.submit.bind(pipeline);
    let calls = 0;
    // The gate stays closed until a command has become a CALL.
    pipeline.submit = (...args) => {
      calls++;
      for (const lane of other.arenaLanes) lane.openGate();
      submit(...args);
    };
    for (const [arena, lane] of other.arenaLanes.entries()) {
      const fill = (line: string): string =>
        line.replace(/\bK\b/, keyIn(arena)).replace(/\bL\b/, keyIn((arena + 1) % 3));
      const lines = ['SET L 0', command, 'MGET K L', 'DEL K L'].map(fill);
      const expected = await send(...lines);
      calls = 0;
      expect(lane.closeGate()).toBe(true);
      expect(await send(...lines)).toEqual(expected);
      expect(calls, lines.join()).toBeGreaterThan(0);
    }
  },
);

it('costly commands share the work of one read, also if they fail', async () => {
  const { node, send } = await start();
  const serve = vi.spyOn(engineOf(node), 'serve');
  const command = `RPUSH K${` ${LONG}`.repeat(10)}`;
  expect(await send(command, command)).toEqual(
    new Array(2).fill(expect.stringMatching(/^-ERR .*size/)),
  );
  const [first = 0, second = 0] = serve.mock.calls.map(([, , , work]) => work);
  expect(second).toBeLessThan(first);
});

it('a score is the double that its text stands for', async () => {
  const random = seededRandom(seed);
  const digits = (most: number): string =>
    Array.from({ length: random.below(most) }, () => random.below(10)).join('');
  const scores = Array.from({ length: 300 }, (_, n) => {
    const fraction = n % 3 === 0 ? '' : `.${'0'.repeat(random.below(6))}${digits(12)}`;
    return `${n % 4 === 0 ? '-' : ''}0${digits(n % 18)}${fraction}`;
  });
  const { send } = await start();
  const replies = await send(...scores.flatMap((score) => [`ZADD K ${score} a`, 'ZSCORE K a']));
  const stored = replies.filter((_, n) => n % 2 === 1).map((text) => Number(text.split(' ')[1]));
  const replay = replayLine(FILE);
  expect(stored, replay).toEqual(scores.map((score) => Number(score) + 0));
});

it('a full database refuses an element as in a transaction, and lets one go', async () => {
  const { send } = await start({ database: 15 });
  await send('SADD K a b');
  await send(...Array.from({ length: 400 }, (_, n) => `SET ${n} ${'x'.repeat(4000)}`));
  const add = `SADD K ${'x'.repeat(5000)}`;
  const [direct, , , queued, removed] = await send(add, 'MULTI', add, 'EXEC', 'SREM K a');
  expect([direct, removed]).toEqual([expect.stringMatching(/^-OOM/), ':1']);
  expect(queued).toContain(direct);
});

const IN_ONE_ATTEMPT = [
  // WATCH leaves the transaction to the host.
  ['WATCH K', 'MULTI', 'INCR K', 'INCR L', 'EXEC'],
  ["EVAL return(redis.call('incr',KEYS[1])) 1 K"],
];

it.each(IN_ONE_ATTEMPT)('a trap of the core in %s fails the thread', async (...commands) => {
  const { node, send } = await start();
  // The first script waits for Lua, in a CALL.
  await send(...commands);
  const trap = new LaneTrap('trapped');
  vi.spyOn(engineOf(node), 'commit').mockImplementationOnce(() => {
    throw trap;
  });
  send(...commands).catch(ignore);
  await waitFor(() => expect(node.failures).toEqual([trap]));
  node.failures.length = 0;
});

it.each([
  { step: 'serve', commands: ['INCR K'] },
  ...IN_ONE_ATTEMPT.map((commands) => ({ step: 'commit', commands }) as const),
] as const)('a commit that is cut short is not repeated: $commands', async ({ step, commands }) => {
  const { node, send } = await start();
  await send(...commands);
  const engine = engineOf(node);
  const endCutShort = (): number => {
    engine.current.setWord(W.STATUS, STATUS.OUTCOME_UNKNOWN);
    return OUTCOME.STATUS;
  };
  const [serve, commit] = [engine.serve.bind(engine), engine.commit.bind(engine)];
  if (step === 'commit') {
    vi.spyOn(engine, step).mockImplementationOnce((hasSlack) => {
      commit(hasSlack);
      return endCutShort();
    });
  } else {
    // The core stores the write, and then stops before the command.
    vi.spyOn(engine, step).mockImplementationOnce((at, end, mode, work, nowMs) => {
      serve(at, end, mode, work, nowMs);
      serve(at, end, mode & ~MODE.WRITES, work, nowMs);
      return endCutShort();
    });
  }
  expect((await send(...commands)).at(-1)).toMatch(/^-ERR .*may or may not/);
  expect(await send('GET K')).toEqual(['$1 2']);
});

it('GETDEL leaves a lease in place', async () => {
  const { node, send } = await start();
  const session = node.session();
  const lease = native({ opcode: wire.OP_LEASE, ...EXPIRING })(Buffer.from('K'));
  node.pipeline.submit(session, lease);
  node.pipeline.flush();
  expect(await send('GETDEL K')).toEqual(['$-1']);
  const version = session.responses.pop()?.version ?? 0n;
  const fill = { opcode: wire.OP_FILL, flags: wire.FLAG_VERSION, version, value: 'v' };
  node.pipeline.submit(session, native(fill)(Buffer.from('K')));
  node.pipeline.flush();
  expect(await send('GET K')).toEqual(['$1 v']);
});

describe('a role', () => {
  const ALL = [{ allow: ['read', 'write'] }];

  it.each<[object[], object]>([
    [[{ allow: ['read'] }], {}],
    [[{ allow: ['write'] }], {}],
    [[{ allow: ['read'] }, { allow: ['write'], prefixes: ['L'] }], {}],
    [[{ allow: ['write'] }, { allow: ['read'], prefixes: ['L'] }], {}],
    [ALL, { 'denied-commands': ['get'] }],
    [ALL, { 'denied-commands': ['touch', 'delete'] }],
    [ALL, { 'denied-commands': ['set'] }],
    [ALL, { roles: { own: { 'max-key': '1b' } } }],
  ])('with %j and %j is refused, and audited, as in a CALL', async (grants, firewall) => {
    const forms = FORMS.map((form) => form.replace(' K', ' Key'));
    const run = async (isDirect: boolean) => {
      const principal = await principalWith(grants, firewall);
      const recordRefusal = vi.spyOn(principal, 'recordRefusal');
      const { node, send } = await start({ principal, isDirect });
      const replies: string[] = [];
      for (const form of forms) replies.push(`${form}: ${await send(form)}`);
      const own = recordRefusal.mock.calls.map(([rule, action]) => `${rule} ${action}`);
      const inCalls = node.refusals.map((text) => text.split(' ', 2).join(' '));
      return { replies, audited: [...own, ...inCalls].sort(), send };
    };
    const [direct, called] = [await run(true), await run(false)];
    expect(direct.replies).toEqual(called.replies);
    expect(direct.audited).toEqual(called.audited);
    const queued = await direct.send(...forms.flatMap((form) => ['MULTI', form, form, 'EXEC']));
    const refusalOf = (text = ''): string => /NOPERM.*|ERR the key.*/.exec(text)?.[0] ?? '';
    expect(forms.map((form, n) => [form, refusalOf(direct.replies[n])])).toEqual(
      forms.map((form, n) => [form, refusalOf(queued[4 * n + 1]) || refusalOf(queued[4 * n + 3])]),
    );
  });

  it('reads nothing with a single command if `read_call` is denied', async () => {
    const principal = await principalWith(ALL, { 'denied-commands': ['read_call'] });
    const { send } = await start({ principal });
    expect(await send('GET K', 'SET K 1')).toEqual([expect.stringMatching(/^-NOPERM/), '+OK']);
  });

  it('runs no command on keys if `call` is denied', async () => {
    const principal = await principalWith(ALL, { 'denied-commands': ['call'] });
    const { send } = await start({ principal });
    expect((await send(...FORMS)).filter((reply) => !reply.startsWith('-NOPERM'))).toEqual([]);
  });

  it.each([
    [{ 'max-value': '1kb' }, `RPUSH K ${LONG}`, /^-ERR .*size/],
    [{ 'max-work': 1000 }, `RPUSH K${' a'.repeat(20_000)}`, /^-ERR .*max-work 1000/],
    // The budget ends in the middle of the edit.
    [{ 'max-work': 1000 }, `RPUSH K${' a'.repeat(1500)}`, /^-ERR .*max-work 1000/],
  ])('has its limits %j outside a CALL too', async (own, line, refusal) => {
    const { send } = await start({ principal: await principalWith(ALL, { roles: { own } }) });
    const replies = await send('RPUSH K a', line, 'LLEN K');
    expect(replies).toEqual([':1', expect.stringMatching(refusal), ':1']);
  });

  it.each([false, true])(
    'refuses a whole write of several keys, with peers: %s',
    async (hasPeers) => {
      const grants = [{ allow: ['read'] }, { allow: ['write'], prefixes: ['L'] }];
      const { send } = await start({ hasPeers, principal: await principalWith(grants, {}) });
      await send('SET L 1');
      for (const line of ['DEL L K', 'UNLINK K L {K}2', 'MSET L 2 K 2'])
        expect(await send(line, 'GET L')).toEqual([expect.stringMatching(/^-NOPERM/), '$1 1']);
    },
  );
});

const SCRIPT = "return(redis.call('append',KEYS[1],ARGV[1]))";
const GRANTS = [
  { allow: ['read', 'write'], prefixes: ['{a}', 'c'] },
  { allow: ['read'], prefixes: ['{b}'] },
];

it.each([
  { hasPeers: false, hasRole: false },
  { hasPeers: true, hasRole: false },
  { hasPeers: true, hasRole: true },
])('random pipelines keep their order among CALLs: %o', async ({ hasPeers, hasRole }) => {
  const random = seededRandom(seed);
  const pick = <T>(items: readonly T[]): T => items[random.below(items.length)] as T;
  const key = (): string => pick(['{a}1', '{a}1', '{a}2', '{a}2', '{b}1', 'c', 'd', '']);
  const forms = [
    () => `${pick(['APPEND', 'rpush', 'GETSET'])} ${key()} ${'x'.repeat(random.below(200))}`,
    () => `${pick(['STRLEN', 'LPOP', 'HMGET', 'MEMORY USAGE', 'NOSUCH'])} ${key()}`,
    () => `${pick(['COPY', 'RENAME', 'SINTER'])} ${key()} ${key()}`,
    () => `LMPOP ${pick(['1', '2', '3', 'x'])} ${key()} ${key()} LEFT`,
    () => `EVAL ${SCRIPT} ${pick(['0', '1', '1', '9'])} ${key()} y`,
    () => pick([`WATCH ${key()}`, `SELECT ${random.below(2)}`, 'EXEC', `EVALSHA 0 1 ${key()}`]),
  ];
  const some = (): string[] => Array.from({ length: random.below(4) }, () => pick(forms)());
  const batches = Array.from({ length: 80 }, () => [...some(), 'MULTI', ...some(), 'EXEC']);
  const options = { hasPeers, principal: hasRole ? await principalWith(GRANTS) : CLIENT };
  const direct = await connect(newNode(), options);
  const called = await connect(withoutDirectAccess(newNode()), options);
  const replay = replayLine(FILE);
  expect(await direct(...batches.flat()), replay).toEqual(await called(...batches.flat()));
});

it('checks the arity and finds the keys of each repetition of a command', async () => {
  const send = await connect(newNode(), { hasPeers: false });
  await send('mset a 1 b 2', 'sadd s x y', 'sadd limit x', 'sadd 0 x');
  const wrong = "-ERR wrong number of arguments for 'get' command";
  const replies = await send('get a', 'get a b', 'get a b', 'GET b', 'exists a', 'exists a b');
  expect(replies).toEqual(['$1 1', wrong, wrong, '$1 2', ':1', ':2']);
  expect(await send('sintercard 1 s limit 0', 'sintercard 3 s limit 0')).toEqual([':2', ':1']);
});
