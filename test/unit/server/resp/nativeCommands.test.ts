/** The translated commands against their `KeyspaceCommand`s, which run in transactions. */
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { storedKey } from '../../../../src/base/databases.js';
import { seededRandom } from '../../../../src/base/random.js';
import { MIB } from '../../../../src/base/sizes.js';
import { BufferedKeyspace } from '../../../../src/pipeline/calls/bufferedKeyspace.js';
import type { TierLink } from '../../../../src/pipeline/executor.js';
import type { Limits } from '../../../../src/pipeline/limits.js';
import { FrameWriter } from '../../../../src/protocol/frameWriter.js';
import { type Request, requestFrame } from '../../../../src/protocol/request.js';
import { isKey, rangesOf } from '../../../../src/protocol/resp/argumentRanges.js';
import * as wire from '../../../../src/protocol/wire.js';
import {
  MULTI_KEY_COMMANDS,
  multiKeyCommandOf,
} from '../../../../src/redis/datatypes/multiKeyCommands.js';
import { pack } from '../../../../src/redis/datatypes/packed.js';
import { BACKUP, CLIENT, type Principal } from '../../../../src/security/principal.js';
import { NATIVE_COMMANDS, NativeRequest } from '../../../../src/server/resp/nativeCommands.js';
import { portCommandOf } from '../../../../src/server/resp/portCommands.js';
import { principalWith } from '../../../support/accessHarness.js';
import { PipelineHarness } from '../../../support/pipelineHarness.js';
import { replayLine, seed } from '../../../support/seed.js';
import { SLOW } from '../../../support/tier.js';
import { encodeStub } from '../../../support/wire.js';
import { connect, newNode } from './support/localNode.js';

const NOW_MS = 1_800_000_000_000;
const LATER_MS = NOW_MS + 3_600_499;
const MAX_VALUE_BYTES = 8192;
const LONG = 'x'.repeat(1500);
const CASES_PER_PIPELINE = 100;
const ON_DISK = Buffer.alloc(300, 'd');
const LIST_ON_DISK = pack([Buffer.from('a'), ON_DISK]);

/** `K` is the key under test, and `L` is a string. Each command must translate one of these. */
const OPERANDS = [
  ...['K', 'K 60', 'K 5000000000', 'K 0', 'K -1', 'K 060', 'K 60 NX', 'K 60 xx', 'K 60 GT'],
  ...[`K ${LATER_MS}`, `K ${NOW_MS / 1000 + 77}`, `K ${LATER_MS} NX`, 'K 60 v', 'K ', 'K 60 '],
  ...['K v NX', 'K v xx', 'K v EX 60', 'K v PX 60000 NX', `K v PXAT ${LATER_MS}`, 'K v PXAT 1'],
  ...['K v NX XX', 'K v EX 1 PX 1', 'K v EX', 'K persist', 'K EX 60', `K PXAT ${LATER_MS}`],
  ...['K L', 'L K none K', 'K v L w K ', '{K}1 L K {K}2'],
];

/** `a` and `1` are members of each collection. `LONG` stands for 1,500 bytes. */
const ELEMENT_OPERANDS = [
  ...['K', 'K a', 'K z', 'K ', 'K a z a', 'K a v', 'K a v z w z x', 'K LONG', 'K LONG1 a 1'],
  ...['K 0', 'K 1', 'K 2', 'K -1', 'K 16', 'K -99', 'K 01', 'K -0', 'K 4294967296', 'K a LONG'],
  ...['K 1 a', 'K 0 z', 'K -1 a', 'K 0 LONG', 'K 99 a', 'K -2.5 z', 'K 0.1 a', 'K 1 z 2 z 3 a'],
  ...['K -0 z', 'K -0.0 z', 'K 1e3 z', 'K inf a', 'K . z', 'K - z', 'K  z', 'K NX 1 z'],
];

function isTranslated(line: string): boolean {
  const args = rangesOf(line.split(' ').map((word) => Buffer.from(word)));
  const request = new NativeRequest({ maxValueBytes: MAX_VALUE_BYTES } as Limits, () => NOW_MS);
  const command = args.count > 1 && isKey(args, 1) ? portCommandOf(args).native : undefined;
  if (command !== undefined && request.encode(new FrameWriter(), args, command, 0)) return true;
  return multiKeyCommandOf(args, MAX_VALUE_BYTES) !== undefined;
}

const NAMES = [...new Set([...NATIVE_COMMANDS, ...MULTI_KEY_COMMANDS].map(({ name }) => name))];
const typeOf = (form: string): number =>
  NATIVE_COMMANDS.find(({ name }) => name === form.split(' ')[0])?.type ?? 0;
const formsOf = (name: string): string[] => {
  const all = typeOf(name) === 0 ? OPERANDS : ELEMENT_OPERANDS;
  const forms = all.map((operands) => `${name} ${operands}`).filter(isTranslated);
  // These accept any list of keys.
  return MULTI_KEY_COMMANDS.some((row) => row.name === name)
    ? forms.filter((form) => /\bL\b| K$/.test(form))
    : forms;
};
const FORMS = NAMES.flatMap(formsOf);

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

/** By type: the command that adds a member, and the one that returns all. */
const COLLECTIONS = new Map<number, readonly [add: (member: string) => string, read: string]>([
  [wire.TYPE_HASH, [(member) => `HSET K ${member} v`, 'HGETALL K']],
  [wire.TYPE_LIST, [(member) => `RPUSH K ${member}`, 'LRANGE K 0 -1']],
  [wire.TYPE_SET, [(member) => `SADD K ${member}`, 'SMEMBERS K']],
  [wire.TYPE_SORTED_SET, [(member) => `ZADD K 1 ${member}`, 'ZRANGE K 0 -1 WITHSCORES']],
]);

/** Small ones, one that may become a tree, a tree that may shrink, and one that may overflow. */
function statesOf(type: number): State[] {
  const [add = String] = COLLECTIONS.get(type) ?? [];
  const sized = [0, 2, 3, 5].map((count) => {
    const members = ['a', '1', ...Array.from({ length: count }, (_, n) => `LONG${n}`)];
    return [...members.map(add), 'PEXPIRE K 900500'].join(';');
  });
  const special = type === wire.TYPE_LIST ? stub(type, LATER_MS, LIST_ON_DISK) : 'ZADD K inf a';
  return ['DEL K', add('a'), ...sized, special];
}

/** Every command meets every kind of item, and every form the states of its own type. */
const CASES = NAMES.flatMap((name) => {
  const type = typeOf(name);
  return formsOf(name).flatMap((form, n) => {
    const states = [...(type === 0 || n === 0 ? STATES : []), ...(type ? statesOf(type) : [])];
    return states.map((state) => ({ state, form }));
  });
});

interface Setup {
  readonly arenas?: number;
  readonly database?: number;
  readonly version?: number;
  readonly hasPeers?: boolean;
  readonly principal?: Principal;
}

/** A node with a tier and tombstones, whose clock stands still. */
async function start(setup: Setup = {}) {
  const { arenas = 1, database = 0, version = 2, hasPeers = false, principal = CLIENT } = setup;
  const read: TierLink['reader']['read'] = ({ length }, use) =>
    Promise.resolve(length === ON_DISK.length ? ON_DISK : LIST_ON_DISK).then(use);
  const quotas = [{ database: 15, bytes: MIB, mode: 'noeviction' }] as const;
  const node = new PipelineHarness(arenas, 64 * MIB, MAX_VALUE_BYTES, undefined, { read }, quotas);
  vi.spyOn(node.timers, 'nowMs').mockReturnValue(NOW_MS);
  if (hasPeers) node.store.publish(true, 'peers');
  const limits = { maxValueBytes: MAX_VALUE_BYTES, maxPipelinedBytes: 8 * MIB };
  const send = await connect(newNode(node), { hasPeers, principal, limits });
  await send(`HELLO ${version}`, `SELECT ${database}`);
  return { node, send };
}

/** For each state and form: its reply, and what is then known about its keys. */
async function outcomes(setup: Setup, isTransaction: boolean): Promise<string[]> {
  const { node, send } = await start(setup);
  const writer = node.session(BACKUP);
  // Nothing consumes the feed for peers, and long values would fill it.
  const chosen = CASES.filter(
    ({ state, form }) => !setup.hasPeers || !`${state} ${form}`.includes('LONG'),
  );
  const cases = chosen.map(({ state, form }, n) => {
    const fill = (line: string): string =>
      line.replace(/\b[KL]\b/g, `$&${n}`).replaceAll('LONG', LONG);
    const key = storedKey(setup.database ?? 0, Buffer.from(fill('K')));
    if (typeof state !== 'string') node.pipeline.submit(writer, state(key));
    const before = ['SET L l', ...(typeof state === 'string' ? state.split(';') : [])];
    const steps = isTransaction ? ['MULTI', form, 'TYPE K', 'EXEC'] : [form, 'TYPE K'];
    const [, read = 'MGET K L'] = COLLECTIONS.get(typeOf(form)) ?? [];
    const lines = [...before, ...steps, 'PEXPIRETIME K', read].map(fill);
    return { lines, skipped: before.length + (isTransaction ? 3 : 0), form, state, read };
  });
  node.timers.runUntilIdle();
  expect(writer.responses.filter(({ status }) => status > 1)).toEqual([]);
  const replies: string[] = [];
  for (let at = 0; at < cases.length; at += CASES_PER_PIPELINE) {
    const some = cases.slice(at, at + CASES_PER_PIPELINE);
    replies.push(...(await send(...some.flatMap(({ lines }) => lines))));
  }
  replies.reverse();
  return cases.map(({ lines, skipped, form, state, read }) => {
    const own = replies.splice(-lines.length).reverse().slice(skipped);
    // A tree changes the order of a hash or set.
    if (/^[HS]/.test(read)) own.push(String(own.pop()?.split(' ').sort()));
    const text = `${isTransaction ? '' : '*2 '}${own.join(' ')}`.replace(/ +/g, ' ');
    const named = typeof state === 'string' ? state : STATES.indexOf(state);
    return `${named}, then ${form}: ${text.replaceAll(LONG, 'LONG')}`;
  });
}

it.each(NAMES)('%s has a form that is translated', (name) => {
  expect(formsOf(name)).not.toEqual([]);
});

it.each<Setup>([{ arenas: 2, database: 3, version: 3 }, { hasPeers: true }])(
  'every translated form does what it does in a transaction, with %j',
  SLOW,
  async (setup) => {
    const [direct, queued] = [await outcomes(setup, false), await outcomes(setup, true)];
    const pairs = direct.map((outcome, n) => [outcome, queued[n]]);
    expect(pairs.filter(([own, expected]) => own !== expected).slice(0, 20)).toEqual([]);
  },
);

it.each([false, true])('no translated form runs its command, with peers: %s', async (hasPeers) => {
  const { send } = await start({ hasPeers });
  const general = vi.spyOn(BufferedKeyspace.prototype, 'beginCommand');
  await send(...FORMS.flatMap((form) => ['SET K 1 EX 9', form]));
  expect(general.mock.calls.map(([name]) => name)).toEqual([]);
  await send('STRLEN K');
  expect(general).toHaveBeenCalledOnce();
  general.mockRestore();
});

it('a translated score is the double that its text stands for', async () => {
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
  const replay = replayLine('test/unit/server/resp/nativeCommands.test.ts');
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

it('GETDEL leaves a lease in place', async () => {
  const { node, send } = await start();
  const session = node.session();
  const lease = native({ opcode: wire.OP_LEASE, ...EXPIRING })(Buffer.from('K'));
  node.pipeline.submit(session, lease);
  expect(await send('GETDEL K')).toEqual(['$-1']);
  const version = session.responses.pop()?.version ?? 0n;
  const fill = { opcode: wire.OP_FILL, flags: wire.FLAG_VERSION, version, value: 'v' };
  node.pipeline.submit(session, native(fill)(Buffer.from('K')));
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
    [ALL, { 'denied-commands': ['elements', 'edit'] }],
    [ALL, { roles: { own: { 'max-key': '1b' } } }],
  ])('with %j and %j refuses the same forms as in a transaction', async (grants, firewall) => {
    const { send } = await start({ principal: await principalWith(grants, firewall) });
    const forms = FORMS.map((form) => form.replace(' K', ' Key'));
    const direct = await send(...forms);
    const queued = await send(...forms.flatMap((form) => ['MULTI', form, form, 'EXEC']));
    const refusalOf = (text = ''): string => /NOPERM.*|ERR the key.*/.exec(text)?.[0] ?? '';
    expect(forms.map((form, n) => [form, refusalOf(direct[n])])).toEqual(
      forms.map((form, n) => [form, refusalOf(queued[4 * n + 1]) || refusalOf(queued[4 * n + 3])]),
    );
  });

  it.each([
    [{}, 0],
    [{ 'max-value': '1kb' }, 2],
    [{ 'max-work': 1000 }, 2],
  ])('with the limits %j runs %i of two commands on elements as calls', async (own, calls) => {
    const { send } = await start({ principal: await principalWith(ALL, { roles: { own } }) });
    const general = vi.spyOn(BufferedKeyspace.prototype, 'beginCommand');
    onTestFinished(() => general.mockRestore());
    expect(await send('RPUSH K a', 'LLEN K')).toEqual([':1', ':1']);
    expect(general).toHaveBeenCalledTimes(calls);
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

it('an error of one slot is the whole reply of a command on several', async () => {
  const { send } = await start({ hasPeers: true });
  expect(await send('SET a 1', 'MGET a BUSY', 'DEL {a}1 a BUSY', 'EXISTS a b')).toEqual([
    '+OK',
    expect.stringMatching(/^-TRYAGAIN/),
    expect.stringMatching(/^-ERR not all keys were deleted: TRYAGAIN/),
    ':0',
  ]);
});
