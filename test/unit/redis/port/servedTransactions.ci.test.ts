/** Transactions that arrive whole and run in the core, against those that the host queues. */
import { describe, expect, it, vi } from 'vitest';
import { ignore } from '../../../../src/base/ignore.js';
import { MIB } from '../../../../src/base/sizes.js';
import { eventClassesOf } from '../../../../src/config/keyspaceEvents.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { OUTCOME, W, type Workspace } from '../../../../src/redis/engine/workspace.js';
import type { RespConnection } from '../../../../src/redis/port/respConnection.js';
import { LaneTrap } from '../../../../src/store/lane.js';
import { principalWith } from '../../../support/accessHarness.js';
import { PipelineHarness } from '../../../support/pipelineHarness.js';
import { encodeCommand } from '../../../support/respClient.js';
import { nightlyAfterFirst } from '../../../support/sets.js';
import { waitFor } from '../../../support/waitFor.js';
import { countsOf, examplesOf } from './support/examples.js';
import { connect, engineOf, newNode, type Options } from './support/localNode.js';

const LEFT_TO_HOST = /^(B[LRZ]|XREAD|EVAL|PING|ECHO)/;
/** Two in each of three arenas. */
const KEYS = ['a', 'bb', '0', 'b', 'cc', '1'];
const WRITES = KEYS.map((key) => `INCR ${key}`);
const READ = `MGET ${KEYS.join(' ')}`;

async function start(arenas = 1, options: Options = {}) {
  const none = undefined;
  const node = newNode(new PipelineHarness(arenas, MIB, MIB, none, none, none, none, true));
  node.timers.nowMs = () => 1_800_000_000_000;
  node.store.setEventClasses(eventClassesOf('EA'));
  const connections: RespConnection[] = [];
  const onConnection = (it: RespConnection) => connections.push(it);
  const send = await connect(node, { hasPeers: false, onConnection, ...options });
  await send('SELECT 1');
  const connection = connections[0] as RespConnection;
  const hostExec = vi.spyOn(connection.replies.recorder, 'onExec');
  const takeEvents = (): string[] => {
    const events: string[] = [];
    node.store.events?.take(({ nameAt, key }) => events.push(`${nameAt} ${Buffer.from(key)}`) > 0);
    return events;
  };
  return { node, send, connection, hostExec, takeEvents };
}

/** Two nodes. The second gets each MULTI in an earlier write than its commands. */
async function startBoth(arenas: number, options: Options = {}) {
  const [core, host] = [await start(arenas, options), await start(arenas, options)];
  /** Resolves to whether the first node's core has run the transaction. */
  const compare = async (before: string[], lines: string[], after: string[]): Promise<boolean> => {
    const [head, rest] = [before.concat('MULTI'), [...lines, 'EXEC', ...after]];
    for (const { hostExec } of [core, host]) hostExec.mockClear();
    const [replies, expected] = await Promise.all([
      core.send(...head, ...rest),
      host.send(...head).then(async (first) => first.concat(await host.send(...rest))),
    ]);
    expect(replies, lines[0]).toEqual(expected);
    expect(core.takeEvents(), lines[0]).toEqual(host.takeEvents());
    expect(host.hostExec).toHaveBeenCalledOnce();
    return core.hostExec.mock.calls.length === 0;
  };
  const compareCounts = (): void => expect(countsOf(core.node)).toEqual(countsOf(host.node));
  return { core, host, compare, compareCounts };
}

const checksOf = (key: string): string[] =>
  ['GET #', 'HGETALL #', 'LRANGE # 0 -1', 'ZUNION 1 # WITHSCORES', 'PEXPIRETIME #'].map((line) =>
    line.replace('#', key),
  );

describe.each(nightlyAfterFirst([3, 1]))('with %i arenas', (arenas) => {
  it('the core runs every example as the host does', async () => {
    const { core, host, compare, compareCounts } = await startBoth(arenas);
    for (const { fixtures, commands } of examplesOf((row) => `id${row}`)) {
      await Promise.all([core, host].map(({ send }) => send(...fixtures)));
      const keys = new Set(commands.join(' ').match(/\S+:id\d+/g));
      const isServed = await compare([], commands, [...keys].flatMap(checksOf));
      expect.soft(isServed, commands[0]).toBe(!commands.some((line) => LEFT_TO_HOST.test(line)));
    }
    compareCounts();
  });

  it('a command that the core cannot finish leaves all of it to the host', async () => {
    const { compare, compareCounts } = await startBoth(arenas);
    const unserved = [
      ...KEYS.flatMap((key) => [`LPOP ${key}`, `SUNION absent ${key}`]),
      ...['GET', 'GET ', 'NOSUCH', 'MULTI', 'WATCH a', 'PING', 'BLPOP absent 0', 'SELECT 1'],
      `SET long ${'x'.repeat(17_000)}`,
      `MGET${' long'.repeat(70)}`,
    ];
    for (const line of unserved) {
      expect(await compare(WRITES, [...WRITES, line, ...WRITES], [READ]), line).toBe(false);
      expect(await compare(WRITES, WRITES, [READ])).toBe(true);
    }
    compareCounts();
  });

  it('a transaction may reach beyond the end of a batch', async () => {
    const { compare, compareCounts } = await startBoth(arenas);
    for (let length = 55; length < 66; length++) {
      const lines = Array.from({ length }, (_, n) => `INCR ${n % 7}`);
      expect(await compare(lines, WRITES, [READ])).toBe(true);
      expect(await compare(WRITES, lines, [READ])).toBe(length < 63);
    }
    compareCounts();
  });

  it('a transaction runs once and as a whole wherever it is cut', async () => {
    const { node, send, connection, takeEvents } = await start(arenas);
    const lines = ['MULTI', 'INCR a', 'INCR bb', 'EXEC'];
    const input = Buffer.concat(lines.map((line) => encodeCommand(line.split(' '))));
    const receive = (bytes: Buffer): number => {
      connection.socket.emit('data', bytes);
      node.timers.runUntilIdle();
      return takeEvents().length;
    };
    const expected: string[] = [];
    for (let at = 1; at < input.length; at++) {
      expect([input.subarray(0, at), input.subarray(at)].map(receive)).toEqual([0, 2]);
      expected.push('+OK', '+QUEUED', '+QUEUED', `*2 :${at} :${at}`);
    }
    // The client reads one reply for each command that it sends itself.
    expect(await send(...expected.map(() => 'PING'))).toEqual(expected);
  });

  it('a transaction wakes a blocked command', async () => {
    const { node, send, connection } = await start(arenas);
    const popped = send('BLPOP bb 0');
    await waitFor(() => expect(connection.blocking?.isBlocked).toBe(true));
    const other = await connect(node, { hasPeers: false });
    await other('SELECT 1', 'MULTI', 'RPUSH bb 1', 'INCR a', 'LPUSH bb 2', 'EXEC');
    expect(await popped).toEqual(['*2 $2 bb $1 2']);
  });
});

it('the host keeps a transaction after a WATCH, even a failed one', async () => {
  const { compare } = await startBoth(1);
  for (const before of [['WATCH a'], ['WATCH a', 'INCR a'], ['WATCH ']])
    expect(await compare(before, WRITES, [READ])).toBe(false);
  expect(await compare(['WATCH a', 'UNWATCH'], WRITES, [READ])).toBe(true);
});

it.each([
  ['GET k', '$1 1'],
  ['MGET a k', '*2 $-1 $1 1'],
  ['INCR k', ':2'],
  ["EVAL return(redis.call('GET',KEYS[1])) 1 k", '$1 1'],
])('EXEC fails if %s has seen a watched key that is absent again', async (command, reply) => {
  const { node, send } = await start();
  const other = await connect(node, { hasPeers: false });
  await send('WATCH k');
  await other('SELECT 1', 'SET k 1');
  expect(await send(command, 'GET a')).toEqual([reply, '$-1']);
  await other('DEL k');
  expect((await send('MULTI', 'SET a 1', 'EXEC', 'GET a')).slice(-2)).toEqual(['*-1', '$-1']);
  const replies = await send('WATCH k', 'GET k', 'MULTI', 'SET a 1', 'EXEC');
  expect(replies).toEqual(['+OK', '$-1', '+OK', '+QUEUED', '*1 +OK']);
});

it('with peers, the core runs only a transaction within one of its own slots', async () => {
  const { compare } = await startBoth(3, { hasPeers: true });
  const reads = ['GET a', 'GET b'];
  expect(await compare(reads, ['INCR a', 'INCR {a}2'], reads)).toBe(true);
  for (const lines of [['INCR a', 'INCR b'], ['MSET a 1 b 1'], ['INCR NO_SPACE']])
    expect(await compare(reads, lines, reads)).toBe(false);
});

it('a role applies to each command', async () => {
  const grants = [{ allow: ['read'] }, { allow: ['write'], prefixes: ['a'] }];
  const { compare, compareCounts } = await startBoth(3, { principal: await principalWith(grants) });
  expect(await compare([], ['INCR a', 'GET b'], [READ])).toBe(true);
  for (const line of ['INCR bb', 'RENAME a b', 'COPY a cc'])
    expect(await compare([], ['INCR a', line], [READ])).toBe(false);
  compareCounts();
});

it.each(['PUBLISH b 1', 'SPUBLISH b 1', 'SUBSCRIBE a b', 'SSUBSCRIBE b'])(
  'a channel that the role refuses discards the transaction, as in Redis 7.0: %s',
  async (command) => {
    const principal = await principalWith([{ allow: ['read', 'write'], prefixes: ['a'] }]);
    const send = await connect(newNode(), { principal, hasPeers: false });
    const replies = await send('MULTI', 'INCR a', 'PUBLISH a 1', command, 'EXEC', 'GET a');
    const codes = replies.map((reply) => reply.split(' ')[0]).join(' ');
    expect(codes).toBe('+OK +QUEUED +QUEUED -NOPERM -EXECABORT $-1');
  },
);

/** Exports its import `e.f`, of (i32, i32) to i32, as a function that a table accepts. */
const ADAPTER = '0061736d0100000001070160027f7f017f02070101650166000007050101660000';
/** The step of `assembly/redis/arenaCommit.ts`. */
const COMMIT = 5;

/** Replaces the writes of a commit in each arena but the first. */
function cutCommits(node: PipelineHarness, cut: (workspace: Workspace) => number): void {
  const { workspaces } = engineOf(node);
  const module = new WebAssembly.Module(Buffer.from(ADAPTER, 'hex'));
  const instances = workspaces.map((workspace) => {
    const takeStep = Reflect.get(workspace.core, 'takeStep');
    const f = (step: number, isFirst: number): number =>
      step === COMMIT && !isFirst ? cut(workspace) : takeStep(step, isFirst);
    const { exports } = new WebAssembly.Instance(module, { e: { f } });
    return { ...workspace.core, takeStep: exports.f };
  });
  for (const it of workspaces) it.setWord(W.LINKS, it.lane.core.link(instances));
}

it('a commit that is cut short fails its EXEC, and is not repeated', async () => {
  const { core, host, compare } = await startBoth(3);
  for (const { node } of [core, host]) {
    cutCommits(node, (workspace) => {
      workspace.setWord(W.STATUS, STATUS.OUTCOME_UNKNOWN);
      return OUTCOME.STATUS;
    });
  }
  expect(await compare(['INCR n'], WRITES, ['INCR n', READ])).toBe(true);
  const [exec, values] = (await core.send('MULTI', ...WRITES, 'EXEC', READ)).slice(-2);
  expect(exec).toMatch(/^-ERR .*may or may not/);
  expect(new Set(values?.match(/\$-1|\$1 \d/g))).toEqual(new Set(['$-1', '$1 2']));
});

it('a trap in the commit fails the thread', async () => {
  const { node, send, connection, hostExec } = await start(3);
  const trap = new LaneTrap('trapped');
  cutCommits(node, () => {
    throw trap;
  });
  send('MULTI', ...WRITES, 'EXEC').catch(ignore);
  await waitFor(() => expect(node.failures).toEqual([trap]));
  expect(hostExec).not.toHaveBeenCalled();
  connection.destroy();
  node.failures.length = 0;
});
