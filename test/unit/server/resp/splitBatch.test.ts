/** A connection that believes it has peers, on a single node's pipeline that can fail requests. */
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { MIB } from '../../../../src/base/sizes.js';
import type { Limits } from '../../../../src/pipeline/limits.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { responseMessage } from '../../../../src/protocol/response.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { CLIENT, type Principal } from '../../../../src/security/principal.js';
import type { ProtocolHost } from '../../../../src/server/ports/protocolServer.js';
import { NativeRequest } from '../../../../src/server/resp/nativeCommands.js';
import { RespConnection } from '../../../../src/server/resp/respConnection.js';
import { principalWith } from '../../../support/accessHarness.js';
import { PipelineHarness } from '../../../support/pipelineHarness.js';
import { RespClient } from '../../../support/respClient.js';
import { replayLine, seed } from '../../../support/seed.js';

const PARTIAL = /^-ERR the batch may have run in part; a slot failed with: /;

interface Options {
  readonly principal?: Principal;
  readonly hasPeers?: boolean;
  readonly limits?: Partial<Limits>;
}

/** A request for a key that is the name of a status gets that status. */
function newNode(): PipelineHarness {
  const harness = new PipelineHarness(1, MIB, 1024);
  const { pipeline, timers } = harness;
  const submit = pipeline.submit.bind(pipeline);
  pipeline.submit = (session, frame) => {
    for (const reader = new RequestReader(frame); reader.next(); ) {
      const { id, opcode, at, end, keyAt, valueAt } = reader;
      const key = Buffer.from(frame.subarray(keyAt, valueAt)).toString();
      const status = (STATUS as Record<string, number>)[key];
      if (status === undefined) submit(session, frame.subarray(at, end));
      else session.send(responseMessage({ id, opcode, status }));
    }
  };
  const ticks = setInterval(() => {
    timers.runUntilIdle();
    timers.advance(1);
  }, 1);
  onTestFinished(() => {
    clearInterval(ticks);
    expect(harness.failures).toEqual([]);
  });
  return harness;
}

/** Resolves to a function that pipelines commands, and resolves to their replies as text. */
async function connect(node: PipelineHarness, options: Options = {}) {
  const { principal = CLIENT, hasPeers = true } = options;
  const { pipeline, timers, counters, view } = node;
  const sizes = { maxFrameBytes: MIB, maxPipelinedBytes: MIB, maxBackpressureBytes: MIB };
  const limits = { ...sizes, maxValueBytes: 1024, ...options.limits } as Limits;
  const fail = (thrown: unknown) => node.failures.push(thrown);
  const services = { pipeline, timers, clock: timers, counters, view, limits, fail };
  const thread = services as unknown as ProtocolHost;
  const host = { thread, hasPeers, nativeRequest: new NativeRequest(limits, () => timers.nowMs()) };
  const login = () => principal;
  let connection: RespConnection | undefined;
  const server = createServer((socket) => {
    socket.on('error', () => {});
    connection = new RespConnection(host, { socket, label: '', login, currentLogin: login }, 1);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const client = await RespClient.connect((server.address() as AddressInfo).port);
  onTestFinished(async () => {
    await client.close();
    server.close();
  });
  return async (...commands: string[]): Promise<string[]> => {
    const frames = await client.pipeline(commands.map((text) => text.split(' ')));
    expect(connection?.collectedBytes).toBe(0);
    return frames.map(({ raw }) => raw.replaceAll('\r\n', ' ').trim());
  };
}

const transaction = (...commands: string[]): string[] => ['MULTI', ...commands, 'EXEC'];
const msetOf = (count: number): string =>
  `MSET ${Array.from({ length: count }, (_, n) => `k${n} ${n}`).join(' ')}`;

it('gives the replies of a single node to random pipelines of batches', async () => {
  const random = seededRandom(seed);
  const pick = <T>(items: readonly T[]): T => items[random.below(items.length)] as T;
  const some = (make: () => string): string[] => Array.from({ length: 1 + random.below(6) }, make);
  const key = (): string => pick(['{a}1', '{a}2', '{b}1', 'c', 'd']);
  const mset = (): string => `MSET ${some(() => `${key()} ${random.below(99)}`).join(' ')}`;
  const forms = [
    mset,
    () => `${mset()} ${pick([key(), `${key()} ${'x'.repeat(1025)}`])}`,
    () => `${pick(['MGET', 'DEL', 'UNLINK', 'EXISTS', 'TOUCH'])} ${some(key).join(' ')}`,
    () => `${pick(['INCR', 'GET', 'LPOP'])} ${key()}`,
    () => `RPUSH ${key()} x`,
    () => pick(['RENAME {a}1 {a}2', 'ECHO hello']),
  ];
  const batches = Array.from({ length: 60 }, () => [
    ...transaction(...some(() => pick(forms)())),
    mset(),
    `APPEND ${key()} 1`,
  ]);
  const commands = batches.flat();
  const single = await connect(newNode(), { hasPeers: false });
  const split = await connect(newNode());
  const replay = replayLine('test/unit/server/resp/splitBatch.test.ts');
  expect(await split(...commands), replay).toEqual(await single(...commands));
});

it('stores thousands of slots before the next command starts', async () => {
  const send = await connect(newNode());
  expect(await send(msetOf(2000), 'MGET k0 k1999')).toEqual(['+OK', '*2 $1 0 $4 1999']);
});

it('runs the other slots if one fails, and does not invite a retry', async () => {
  const send = await connect(newNode());
  expect(await send('MSET BUSY 1 a 1', 'GET a')).toEqual([expect.stringMatching(PARTIAL), '$1 1']);
  const replies = await send(...transaction('INCR a', 'INCR UNAVAILABLE', 'DEL b BUSY', 'INCR a'));
  expect(replies.at(-1)).toMatch(/^\*4 :2 -ERR the batch .* CLUSTERDOWN .* -ERR the batch .* :3$/);
});

it('gives the usual error only if certainly no slot ran', async () => {
  const send = await connect(newNode());
  expect(await send('MSET BUSY 1 TIMEOUT 1', 'MSET BUSY 1 OUTCOME_UNKNOWN 1')).toEqual([
    expect.stringMatching(/^-TRYAGAIN/),
    expect.stringMatching(PARTIAL),
  ]);
});

const ALL = [{ allow: ['read', 'write'] }];
const WRITES_A = [{ allow: ['read'] }, { allow: ['write'], prefixes: ['a', '{b}1'] }];
const LONG_SETS = Array.from({ length: 9 }, () => `SET b ${'x'.repeat(1000)}`);

it.each<[string, string[], RegExp, Options & { grants?: object[]; firewall?: object }]>([
  ['the setting', ['MSET a 1 b 1'], /^-CROSSSLOT/, { limits: { respCrossSlot: 'refuse' } }],
  ['a watch', ['WATCH a', ...transaction('SET a 1', 'SET b 1')], /^-CROSSSLOT/, {}],
  ['a command on two slots', transaction('SET a 1', 'RENAME b c'), /^-CROSSSLOT/, {}],
  ['a condition', ['MSETNX a 1 b 1'], /^-CROSSSLOT/, {}],
  ['an empty key', ['MSET a 1 b 1  1'], /^-ERR a key must have/, {}],
  [
    'its size',
    transaction('SET a 1', ...LONG_SETS),
    /^-ERR .* exceeds the size limit/,
    { limits: { maxFrameBytes: 8192 } },
  ],
  ['a role', ['MSET a 1 {b}1 1 {b}2 1'], /^-NOPERM/, { grants: WRITES_A }],
  ['a role', transaction('SET a 1', 'DEL {b}1 c'), /^-EXECABORT .* NOPERM/, { grants: WRITES_A }],
  [
    'a rate limit',
    transaction('SET a 1', 'SET b 1', 'SET c 1'),
    /^-ERR too many requests/,
    { firewall: { users: { ann: { 'requests-per-second': 1, burst: 2 } } } },
  ],
  [
    'the budget of work',
    transaction('SET a 1', ...new Array(5).fill(msetOf(90))),
    /^-ERR .*max-work 1000/,
    { firewall: { roles: { own: { 'max-work': 1000 } } } },
  ],
])('runs nothing of a batch that is refused for %s', async (_, commands, refusal, options) => {
  const node = newNode();
  const principal = await principalWith(options.grants ?? ALL, options.firewall);
  const send = await connect(node, { ...options, principal });
  expect((await send(...commands)).at(-1)).toMatch(refusal);
  expect(await (await connect(node))('EXISTS a')).toEqual([':0']);
});

it('counts the commands of a batch against the rate limit, not its slots', async () => {
  const principal = await principalWith(ALL, {
    users: { ann: { 'requests-per-second': 1, burst: 3 } },
  });
  const send = await connect(newNode(), { principal });
  const replies = await send(msetOf(300), ...transaction('MGET k0 k299', 'GET k1'), 'GET k1');
  expect([replies[0], ...replies.slice(-2)]).toEqual([
    '+OK',
    '*2 *2 $1 0 $3 299 $1 1',
    expect.stringMatching(/^-ERR too many requests/),
  ]);
});
