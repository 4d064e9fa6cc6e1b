/** The translated commands against their `KeyspaceCommand`s, which run in transactions. */
import { describe, expect, it, vi } from 'vitest';
import { storedKey } from '../../../../src/base/databases.js';
import { MIB } from '../../../../src/base/sizes.js';
import { BufferedKeyspace } from '../../../../src/pipeline/calls/bufferedKeyspace.js';
import type { TierLink } from '../../../../src/pipeline/executor.js';
import type { Limits } from '../../../../src/pipeline/limits.js';
import { FrameWriter } from '../../../../src/protocol/frameWriter.js';
import { type Request, requestFrame } from '../../../../src/protocol/request.js';
import { rangesOf } from '../../../../src/protocol/resp/argumentRanges.js';
import * as wire from '../../../../src/protocol/wire.js';
import {
  MULTI_KEY_COMMANDS,
  multiKeyCommandOf,
} from '../../../../src/redis/datatypes/multiKeyCommands.js';
import { BACKUP, CLIENT, type Principal } from '../../../../src/security/principal.js';
import {
  NATIVE_COMMANDS,
  NativeRequest,
  nativeCommandOf,
} from '../../../../src/server/resp/nativeCommands.js';
import { principalWith } from '../../../support/accessHarness.js';
import { PipelineHarness } from '../../../support/pipelineHarness.js';
import { SLOW } from '../../../support/tier.js';
import { encodeStub } from '../../../support/wire.js';
import { connect, newNode } from './support/localNode.js';

const NOW_MS = 1_800_000_000_000;
const LATER_MS = NOW_MS + 3_600_499;
const MAX_VALUE_BYTES = 1024;
const ON_DISK = Buffer.alloc(300, 'd');

/** `K` is the key under test, and `L` is a string. Each command must translate one of these. */
const OPERANDS = [
  ...['K', 'K 60', 'K 5000000000', 'K 0', 'K -1', 'K 060', 'K 60 NX', 'K 60 xx', 'K 60 GT'],
  ...[`K ${LATER_MS}`, `K ${NOW_MS / 1000 + 77}`, `K ${LATER_MS} NX`, 'K 60 v', 'K ', 'K 60 '],
  ...['K v NX', 'K v xx', 'K v EX 60', 'K v PX 60000 NX', `K v PXAT ${LATER_MS}`, 'K v PXAT 1'],
  ...['K v NX XX', 'K v EX 1 PX 1', 'K v EX', 'K persist', 'K EX 60', `K PXAT ${LATER_MS}`],
  ...['K L', 'L K none K', 'K v L w K ', '{K}1 L K {K}2'],
];

function isTranslated(line: string): boolean {
  const args = rangesOf(line.split(' ').map((word) => Buffer.from(word)));
  const request = new NativeRequest({ maxValueBytes: MAX_VALUE_BYTES } as Limits, () => NOW_MS);
  const command = nativeCommandOf(args);
  if (command !== undefined && request.encode(new FrameWriter(), args, command, 0)) return true;
  return multiKeyCommandOf(args, MAX_VALUE_BYTES) !== undefined;
}

const NAMES = [...new Set([...NATIVE_COMMANDS, ...MULTI_KEY_COMMANDS].map(({ name }) => name))];
const formsOf = (name: string): string[] => {
  const forms = OPERANDS.map((operands) => `${name} ${operands}`).filter(isTranslated);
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

/** A command, or the native request for a stored key. */
const STATES: readonly (string | ((key: Uint8Array) => Uint8Array))[] = [
  ...['DEL K', 'SET K 5 PX 900500', 'SET K 05', 'SET K ', 'SET K  EX 9', 'SET K 1.5'],
  ...['SET K 9223372036854775807', 'HSET K f v', 'RPUSH K a', 'SADD K a', 'ZADD K 1 a'],
  native({ opcode: wire.OP_LEASE, ...EXPIRING }),
  native({ encoding: wire.ENCODING_JSON, value: '7' }),
  native({ encoding: wire.TYPE_TAGGED, value: 'tagged', ...EXPIRING }),
  native({ flags: wire.FLAG_EXPIRY, expiryMs: 1, value: 'expired' }),
  native(SIBLING),
  native({ ...SIBLING, ...EXPIRING }),
  ...[0, LATER_MS].map((expiryMs) => (key: Uint8Array) => {
    const item = { key: Buffer.from(key), version: BigInt(NOW_MS) << 22n, expiryMs, kind: 0 };
    return encodeStub(item, { file: 4, offset: 128 }, ON_DISK.length);
  }),
];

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
  const read: TierLink['reader']['read'] = (_, use) => Promise.resolve(ON_DISK).then(use);
  const quotas = [{ database: 15, bytes: MIB, mode: 'noeviction' }] as const;
  const node = new PipelineHarness(arenas, 64 * MIB, MAX_VALUE_BYTES, undefined, { read }, quotas);
  vi.spyOn(node.timers, 'nowMs').mockReturnValue(NOW_MS);
  if (hasPeers) node.store.publish(true, 'peers');
  const send = await connect(newNode(node), { hasPeers, principal });
  await send(`HELLO ${version}`, `SELECT ${database}`);
  return { node, send };
}

/** For each state and form: its reply, and what is then known about its keys. */
async function outcomes(setup: Setup, isTransaction: boolean): Promise<string[]> {
  const { node, send } = await start(setup);
  const writer = node.session(BACKUP);
  const cases = STATES.flatMap((state, s) =>
    FORMS.map((form, f) => {
      const fill = (line: string): string => line.replace(/\b[KL]\b/g, `$&${s}.${f}`);
      const key = storedKey(setup.database ?? 0, Buffer.from(fill('K')));
      if (typeof state !== 'string') node.pipeline.submit(writer, state(key));
      const before = ['SET L l', typeof state === 'string' ? state : 'SET L l'];
      const steps = isTransaction ? ['MULTI', form, 'TYPE K', 'EXEC'] : [form, 'TYPE K'];
      return [...before, ...steps, 'PEXPIRETIME K', 'MGET K L'].map(fill);
    }),
  );
  node.timers.runUntilIdle();
  expect(writer.responses.filter(({ status }) => status > 1)).toEqual([]);
  const replies = await send(...cases.flat());
  return cases.map((lines) => {
    const own = replies.splice(0, lines.length).slice(isTransaction ? 5 : 2);
    const text = `${isTransaction ? '' : '*2 '}${own.join(' ')}`.replace(/ +/g, ' ');
    return `${lines[isTransaction ? 3 : 2]}: ${text}`;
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
