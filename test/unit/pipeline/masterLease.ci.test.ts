/** The core refuses without a lease exactly what the router holds back for a master. */
import { describe, expect, it } from 'vitest';
import { storedKey } from '../../../src/base/databases.js';
import { COMMANDS, isRoutedWrite } from '../../../src/protocol/commands.js';
import { type Request, requestFrame } from '../../../src/protocol/request.js';
import * as wire from '../../../src/protocol/wire.js';
import { KEYSPACE_COMMANDS } from '../../../src/redis/engine/commandTable.js';
import { PEER } from '../../../src/security/principal.js';
import { CallFixture, call, useAttempts } from '../../support/callFixture.js';
import { callRequest } from '../../support/calls.js';
import { connect, newNode } from '../redis/port/support/localNode.js';

const NO_MASTER = 'NO_MASTER';
const OPTIONS = ['ex 9', 'PXAT 9', 'NX', 'XX', 'GET', 'KEEPTTL', 'EX 9 NX', 'NX EX 9', 'IFEQ EX'];
const LINES = [
  ...KEYSPACE_COMMANDS.flatMap(({ example }) => example.split('; ')),
  ...OPTIONS.flatMap((options) => [`SET k v ${options}`, `MSETEX 2 k v l v ${options}`]),
  ...['DELEX k', 'DEL k NX l', 'MSET k v NX v'],
];

/** Each write of the native table, without a flag and with each one that it allows. */
const NATIVE_WRITES = COMMANDS.filter(
  ({ opcode, handler }) => isRoutedWrite(opcode) && handler === 'core',
).flatMap(({ opcode, flags }) =>
  [...new Set(Array.from({ length: 16 }, (_, bit) => flags & (1 << bit)))].map(
    (flag): Request => ({ id: 0, opcode, flags: flag, key: 'k', ttlMs: 9, expiryMs: 9 }),
  ),
);

async function start(arenas: number) {
  const node = new CallFixture(arenas);
  const isPlain = (request: Request) => node.pipeline.calls.isPlain(requestFrame(request));
  await expect.poll(() => isPlain(call('set k v')), { interval: 5 }).toBe(true);
  node.store.setLease(0, 0);
  return { node, isPlain };
}

describe.each([1, 3])('without a lease, on %i arenas', (arenas) => {
  it.each(['the core', 'attempts'])('only plain Redis commands run in %s', async (runner) => {
    const { node, isPlain } = await start(arenas);
    if (runner === 'attempts') useAttempts();
    for (const line of LINES)
      expect(node.run(call(line))[0] !== NO_MASTER, line).toBe(isPlain(call(line)));
    const plain = LINES.filter((line) => isPlain(call(line)));
    node.store.setLease(0, 1);
    const writes = plain.filter((line) => node.run(call(line))[0] === NO_MASTER);
    const names = new Set(writes.map((line) => line.split(' ')[0]));
    expect([...names].sort().join(' ')).toBe('DEL DELEX MSET MSETEX PSETEX SET SETEX UNLINK');
    const options = OPTIONS.filter((it) => writes.includes(`SET k v ${it}`));
    expect(options).toEqual(['ex 9', 'PXAT 9']);
  });

  it('only plain native writes run, and only outside the databases of the mask', async () => {
    const { node, isPlain } = await start(arenas);
    node.store.setLease(0, 1 << 2);
    const key = storedKey(2, Buffer.from('k'));
    const sibling = { id: 0, opcode: wire.OP_PUT_SIBLING, key: 's', value: Uint8Array.of(0, 0, 1) };
    const opcodes = new Set<number>();
    for (const request of [...NATIVE_WRITES, sibling]) {
      const [outcome] = node.run(request);
      if (outcome === 'BAD_REQUEST') continue;
      opcodes.add(request.opcode);
      expect(outcome !== NO_MASTER, JSON.stringify(request)).toBe(isPlain(request));
      expect(node.run({ ...request, key })).toEqual([NO_MASTER]);
    }
    expect(NATIVE_WRITES.filter(({ opcode }) => !opcodes.has(opcode))).toEqual([]);
    const merge = { id: 0, opcode: wire.OP_MERGE, flags: wire.FLAG_VERSION, version: 1n << 62n };
    node.runFor(0, [{ ...merge, key, value: 'merged' }], node.session(PEER));
    expect(node.run({ id: 0, opcode: wire.OP_GET, key })).toEqual(['merged']);
  });

  it("a peer's plain write runs, unless it has waited through a freeze", async () => {
    const { node } = await start(arenas);
    const peer = node.session(PEER);
    const set = (value: string): Request => ({ id: 0, opcode: wire.OP_SET, key: 'k', value });
    node.runFor(0, [set('prompt')], peer);
    node.pipeline.submit(peer, requestFrame(set('late')));
    node.timers.advance(1_500);
    expect(node.runFor(0, [], peer)).toEqual([NO_MASTER]);
    expect(node.run({ id: 0, opcode: wire.OP_GET, key: 'k' })).toEqual(['prompt']);
  });

  it('a transaction or script is refused whole', async () => {
    const { node, isPlain } = await start(arenas);
    node.pipeline.submit(node.client, requestFrame(call(['eval', 'return 1', '1', 'a'])));
    await expect.poll(() => node.run(), { interval: 5 }).toEqual([':1']);
    for (const request of [
      call('set a 1', 'set b 1', 'incr c'),
      callRequest(0, ['set a 1'], [{ key: Buffer.from('b'), version: 0n }]),
      call(['eval', "redis.pcall('set', 'a', 1) return 1", '1', 'a']),
    ])
      expect([isPlain(request), ...node.run(request)]).toEqual([false, NO_MASTER]);
    const plain = call('exists a b c', 'set a 1', 'del b');
    expect([isPlain(plain), ...node.run(plain)]).toEqual([true, ':0 +OK :0']);
  });

  it('the Redis port runs only plain commands and transactions', async () => {
    const { node } = await start(arenas);
    const send = await connect(newNode(node), { hasPeers: false });
    const refusal = expect.stringMatching(/^-CLUSTERDOWN .*majority.*nothing was written$/);
    for (const key of 'abc') {
      expect(await send(`SET ${key} 1`, `INCR ${key}`)).toEqual(['+OK', refusal]);
      expect((await send('MULTI', 'DEL a', `INCR ${key}`, 'EXEC')).at(-1)).toEqual(refusal);
    }
    expect((await send('WATCH b', 'MULTI', 'DEL a', 'EXEC')).at(-1)).toEqual(refusal);
    expect((await send('MULTI', 'DEL a b c', 'EXEC')).at(-1)).toBe('*1 :3');
  });

  it('the last version is from before the end of the lease', async () => {
    const { node } = await start(arenas);
    const untilMs = node.timers.nowMs() + 1;
    node.store.setLease(untilMs, 0);
    expect(node.runFor(1, [call('incr k')])).toEqual([':1']);
    expect(node.run(call('incr k'))).toEqual([NO_MASTER]);
    expect(node.versionOf('k') >> 22n).toBeLessThan(untilMs);
    node.store.setLease(Infinity, 0xffff);
    expect(node.run(call('incr k'))).toEqual([':2']);
  });
});
