import { afterEach, expect, it, vi } from 'vitest';
import { seededRandom } from '../../src/base/random.js';
import { slotOfName } from '../../src/base/slot.js';
import { SessionRelay } from '../../src/cluster/requests/forwarding/relay.js';
import { encodeCall } from '../../src/protocol/resp/call.js';
import { responseMessage } from '../../src/protocol/response.js';
import { firstResponse } from '../../src/protocol/responseReader.js';
import { STATUS } from '../../src/protocol/status.js';
import { FLAG_SLOTS, OP_CALL } from '../../src/protocol/wire.js';
import { ForwardedCommands } from '../../src/redis/port/forwardedCommands.js';
import { replayLine, seed } from '../support/seed.js';
import { nightlyAfterFirst } from '../support/sets.js';
import { RespSocket } from './respSocket.js';
import { ScriptedCluster, SECOND_MS } from './scriptedCluster.js';
import { freeWorlds } from './world.js';

const KEYS = Array.from({ length: 100 }, (_, n) => `k${n}`);

afterEach(freeWorlds);
afterEach(() => vi.restoreAllMocks());

it('sends one request to each peer, and joins the replies in the order of the keys', async () => {
  const cluster = new ScriptedCluster('abc');
  const socket = new RespSocket(cluster, 'a');
  expect(await socket.send(['mset', ...KEYS.flatMap((key) => [key, key])])).toBe('+OK');
  const values = KEYS.map((key) => `$${key.length} ${key}`).join(' ');
  expect(await socket.send(['mget', 'none', ...KEYS])).toBe(`*101 $-1 ${values}`);
  expect(await socket.send(['exists', ...KEYS, ...KEYS])).toBe(':200');
  expect(await socket.send(['del', ...KEYS, ...KEYS])).toBe(':100');
  expect(cluster.node('a').relayed).toBe(4 * 2);
});

// Redis 7.4 takes time in proportion to the keys. A request for each slot took five times as much.
it('sends a very large read in few parts, and slot by slot if a peer fails', async () => {
  const cluster = new ScriptedCluster('abc');
  const socket = new RespSocket(cluster, 'a');
  const absent = Array.from({ length: 4000 }, (_, n) => `absent:${n}`);
  const mget = ['mget', ...KEYS, ...absent, ...KEYS];
  const values = KEYS.map((key) => `$${key.length} ${key}`).join(' ');
  const expected = `*4200 ${values} ${'$-1 '.repeat(4000)}${values}`;
  expect(await socket.send(['mset', ...KEYS.flatMap((key) => [key, key])])).toBe('+OK');
  expect(await socket.send(mget)).toBe(expected);
  expect(await socket.send(['exists', ...mget.slice(1)])).toBe(':200');
  expect(cluster.node('a').relayed).toBe(2 + 4 + 4);
  cluster.cut('a', ['b']);
  socket.write(mget);
  await cluster.world.runAsync(10_000);
  expect(await socket.read()).toBe(expected);
});

it('keeps a very large read between the writes around it', async () => {
  const cluster = new ScriptedCluster('abc');
  const socket = new RespSocket(cluster, 'a');
  const exists = ['exists', ...new Array<string[]>(100).fill(KEYS).flat()];
  socket.write(...KEYS.map((key) => ['set', key, '1']), exists, ['del', ...KEYS], exists);
  await cluster.world.runAsync(200);
  expect(socket.transcript).toBe(`${'+OK\r\n'.repeat(100)}:10000\r\n:100\r\n:0\r\n`);
});

it("sends a read's commands as one batch for each peer, and replies in their order", async () => {
  const cluster = new ScriptedCluster('abc');
  const socket = new RespSocket(cluster, 'a');
  const large = 'x'.repeat(1020);
  const values = KEYS.map((key, n) => (n % 7 === 0 ? large : key));
  await socket.send(['exists', ...KEYS]);
  const sendBatch = vi.spyOn(SessionRelay.prototype, 'sendBatch');
  const route = vi.spyOn(SessionRelay.prototype, 'route');
  socket.write(...KEYS.map((key, n) => ['set', key, values[n] as string]));
  await cluster.world.runAsync(50);
  socket.write(...KEYS.map((key) => ['get', key]));
  await cluster.world.runAsync(50);
  expect(await socket.read()).toBe(values.map((value) => `$${value.length} ${value}`).join(' '));
  expect(sendBatch.mock.results.map(({ value }) => value)).toEqual([true, true, true, true]);
  expect(route).not.toHaveBeenCalled();
});

it('frees the large replies to the parts of a command while later ones still wait', async () => {
  const cluster = new ScriptedCluster('abc');
  const socket = new RespSocket(cluster, 'a');
  const [own, near, far] = ['abc', 'bca', 'cab'].map((ids) => cluster.keyWithOwners(...ids));
  const large = 'x'.repeat(3000);
  await socket.send(['mset', `${own}`, 'v', `${near}`, large, `${far}`, 'w']);
  const mget = ['mget', `${own}`, ...new Array<string>(100).fill(`${near}`)];
  cluster.cut('a', ['c']);
  socket.write(mget, ['get', `${far}`]);
  await cluster.world.runAsync(50);
  expect(socket.transcript).toContain(`*101\r\n$1\r\nv\r\n${`$3000\r\n${large}\r\n`.repeat(100)}`);
  expect(socket.connection.replies.forwardedBytes).toBeLessThan(20_000);
});

it('stores nothing of an MSET that one node would refuse', async () => {
  const cluster = new ScriptedCluster('abc');
  const socket = new RespSocket(cluster, 'a');
  const pairs = KEYS.flatMap((key) => [key, '1']);
  expect(await socket.send(['mset', ...pairs, '', '1'])).toMatch(/^-ERR a key must have/);
  expect(await socket.send(['mset', ...pairs, 'odd'])).toMatch(/^-ERR wrong number/);
  expect(await socket.send(['exists', ...KEYS])).toBe(':0');
});

it('does not repeat the writes of a part whose response is lost', async () => {
  const cluster = new ScriptedCluster('abc');
  const socket = new RespSocket(cluster, 'a');
  await socket.send(['exists', ...KEYS]);
  socket.write(['del', ...KEYS]);
  cluster.cut('a', ['b']);
  expect(await socket.read()).toMatch(/^-ERR not all keys were deleted: .*may/);
});

// go-redis 9.22 repeats a command after TRYAGAIN. A failed disk is reported after the write.
it('does not reply TRYAGAIN if one part was refused and another may have run', async () => {
  const cluster = new ScriptedCluster('abc');
  const socket = new RespSocket(cluster, 'a');
  const keys = ['bca', 'cab'].map((ids) => cluster.keyWithOwners(...ids));
  await socket.send(['exists', ...keys]);
  const { onResponse } = ForwardedCommands.prototype;
  const statuses = [STATUS.BUSY, STATUS.DISK_FAILED];
  vi.spyOn(ForwardedCommands.prototype, 'onResponse').mockImplementation(function (
    this: ForwardedCommands,
    { id },
  ) {
    const status = statuses.shift() as number;
    onResponse.call(this, firstResponse(responseMessage({ id, opcode: OP_CALL, status })));
  });
  expect(await socket.send(['del', ...keys])).toMatch(/^-ERR not all keys were deleted: TRYAGAIN/);
});

it("rejects a client's part, which could otherwise write on any node", () => {
  const cluster = new ScriptedCluster('abc');
  const [own, other] = [cluster.keyWithOwners('b', 'a', 'c'), cluster.keyWithOwners('c', 'a', 'b')];
  const commands = [['mset', own, '1', other, '1'].map((word) => Buffer.from(word))];
  const slots = Uint16Array.of(slotOfName(Buffer.from(own)), 1);
  const call = encodeCall({ version: 2, commands, watched: [] });
  const value = Buffer.concat([call, new Uint8Array(slots.buffer)]);
  for (const id of 'abc') {
    const { status } = cluster.call(id, { opcode: OP_CALL, flags: FLAG_SLOTS, key: own, value });
    expect([status, cluster.nodesWith(other)]).toEqual([STATUS.BAD_REQUEST, []]);
  }
});

it.each(
  nightlyAfterFirst([
    { next: 'a command in the same read', isSameRead: true, isTransaction: false },
    { next: 'a command in the next read', isSameRead: false, isTransaction: false },
    { next: 'a transaction', isSameRead: true, isTransaction: true },
  ]),
)('repeats a part whose node has lost one of its slots, ahead of $next', async (form) => {
  const cluster = new ScriptedCluster('abc');
  const kept = cluster.keyWithOwners('c', 'a', 'b');
  const moved = cluster.keyWithOwners('b', 'c', 'a');
  const socket = new RespSocket(cluster, 'a');
  cluster.changeTopology({ kind: 'setDemoted', id: 'b', demoted: true });
  await cluster.world.runAsync(3 * SECOND_MS);
  await socket.send(['mset', kept, '0', moved, '0']);
  // The origin is the last to learn that `b` is a master again.
  cluster.changeTopology({ kind: 'setDemoted', id: 'b', demoted: false }, 'bc');
  const mset = ['mset', kept, '1', moved, '1'];
  const next = form.isTransaction ? [['multi'], ['incr', kept], ['exec']] : [['incr', kept]];
  if (!form.isSameRead) socket.write(mset);
  cluster.world.run(0.1);
  socket.write(...(form.isSameRead ? [mset] : []), ...next, ['incr', moved]);
  await cluster.world.runAsync(50);
  expect(cluster.node('c').peek(moved).value).not.toBe('1');
  cluster.tell('a');
  await cluster.world.runAsync(2 * SECOND_MS);
  expect(await socket.read()).toBe(`+OK ${form.isTransaction ? '+OK +QUEUED *1 ' : ''}:2 :2`);
});

it('gives the replies of a single node to a stream of commands while masters change', async () => {
  const random = seededRandom(seed);
  const key = (): string => KEYS[random.below(12)] as string;
  const some = (make: () => string[]): string[] =>
    Array.from({ length: 1 + random.below(5) }, make).flat();
  const forms = [
    () => ['mset', ...some(() => [key(), `${random.below(99)}`])],
    () => ['mget', ...some(() => [key()])],
    () => ['del', ...some(() => [key()])],
    () => ['exists', ...some(() => [key()])],
    () => ['incr', key()],
    () => ['get', key()],
  ];
  const cluster = new ScriptedCluster('abcd');
  const single = new ScriptedCluster('a');
  const [socket, reference] = [new RespSocket(cluster, 'a'), new RespSocket(single, 'a')];
  const stream = async (ms: number): Promise<void> => {
    for (let n = 0; n < ms; n += 4) {
      const commands = some(() => ['']).map(() => forms[random.below(forms.length)]?.() ?? []);
      socket.write(...commands);
      reference.write(...commands);
      await single.world.runAsync(1);
      await cluster.world.runAsync(4);
    }
  };
  for (const id of 'bac') {
    // A demotion stands for a failure, which may lose writes. The return is a hand-over.
    cluster.changeTopology({ kind: 'setDemoted', id, demoted: true });
    cluster.world.run(3 * SECOND_MS);
    await stream(40);
    const lateId = random.below(2) === 0 ? 'a' : ('bcd'[random.below(3)] as string);
    cluster.changeTopology({ kind: 'setDemoted', id, demoted: false }, 'abcd'.replace(lateId, ''));
    await stream(20);
    cluster.tell(lateId);
    await stream(40);
    await cluster.world.runAsync(2 * SECOND_MS);
  }
  expect(socket.transcript, replayLine('test/sim/splitCommands.test.ts')).toBe(
    reference.transcript,
  );
});
