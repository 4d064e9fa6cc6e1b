import { expect, test } from 'vitest';
import { clearTarget, storedKey } from '../../../src/base/databases.js';
import type { FsyncPolicy } from '../../../src/config/config.js';
import { ABANDONED, FULL, WalState } from '../../../src/persistence/wal/walState.js';
import type { Confirm } from '../../../src/pipeline/stage.js';
import { responseMessage } from '../../../src/protocol/response.js';
import { STATUS } from '../../../src/protocol/status.js';
import { OP_CLEAR, OP_SET } from '../../../src/protocol/wire.js';
import type { RespConnection } from '../../../src/redis/port/respConnection.js';
import { changeSequence } from '../../../src/store/consistentCut.js';
import { get, set } from '../../e2e/support/rawSocket.js';
import { CallFixture, call } from '../../support/callFixture.js';
import { MIB } from '../../support/rig.js';
import { keyBytes } from '../../support/stores.js';
import { connect, newNode } from '../redis/port/support/localNode.js';

/** A node whose database 0 is durable. The test stands in for the log thread. */
async function open(fsync: FsyncPolicy = 'everysec') {
  const walState = WalState.create(fsync);
  const node = await CallFixture.start({ walState, secrets: [] }, [
    { database: 0, bytes: MIB, mode: 'noeviction' },
  ]);
  node.store.publish(true);
  const writeLog = (): void => {
    walState.markWritten(changeSequence(node.store.openAllFeeds()), walState.beginCommit());
    walState.unlock();
  };
  return { node, walState, writeLog };
}

async function redisClient(node: CallFixture) {
  const connections: RespConnection[] = [];
  const send = await connect(node, { hasPeers: false, onConnection: (it) => connections.push(it) });
  await send('ping');
  const connection = connections[0] as RespConnection;
  const whenWithheld = () => expect.poll(() => connection.replies.isWithholding).toBe(true);
  return { send, connection, whenWithheld };
}

test('a write waits for the kernel but no sync, and a read waits for neither', async () => {
  const { node, walState, writeLog } = await open();
  const clear = { id: 0, opcode: OP_CLEAR, encoding: clearTarget(0) };
  const cached = { ...set(0, '', 'v'), key: storedKey(1, keyBytes('k')) };
  for (const write of [set(0, 'k', 'v'), call('incr a', 'incr b'), clear, cached]) {
    const session = node.session();
    expect(node.runFor(1, [write], session)).toEqual([]);
    expect(node.runFor(0, [get(1, 'k')], node.session())).toHaveLength(1);
    writeLog();
    await expect.poll(() => session.responses).toMatchObject([{ status: STATUS.OK }]);
  }
  expect([walState.takeSyncRequest(), node.pipeline.done]).toEqual([false, true]);
});

test('a write without an effect waits for the write of another thread that it saw', async () => {
  const { node, writeLog } = await open();
  node.other.set('job', 'v');
  expect(node.run(call('setnx job v'))).toEqual([]);
  writeLog();
  await expect.poll(() => node.run()).toEqual([':0']);
  expect(node.run(call('setnx job v'))).toEqual([':0']);
});

test.each([
  [FULL, STATUS.DISK_FULL],
  [ABANDONED, STATUS.OK],
] as const)('the log status %i ends the waits with %i', async (logStatus, status) => {
  const { node, walState } = await open();
  node.run(set(0, 'k', 'v'));
  const logged = new Promise((resolve) => node.pipeline.whenLogged(resolve));
  walState.status = logStatus;
  expect([await logged, node.client.responses]).toMatchObject([status, [{ status }]]);
});

test.each(['always', 'everysec'] as const)('%s: a relayed reply needs no log', async (fsync) => {
  const { node, walState } = await open(fsync);
  const relayed = responseMessage({ id: 1, opcode: OP_SET, status: STATUS.OK });
  node.run(set(0, 'k', 'v'));
  node.pipeline.relay(node.client, relayed);
  walState.status = FULL;
  node.pipeline.relay(node.client, relayed);
  const statuses = node.client.responses.map(({ status }) => status);
  expect(statuses).toEqual([STATUS.DISK_FULL, STATUS.OK, STATUS.OK]);
});

test('with fsync always, whenLogged waits for the sync', async () => {
  const { node, walState, writeLog } = await open('always');
  const statuses: number[] = [];
  node.run(set(0, 'k', 'v'));
  writeLog();
  node.pipeline.whenLogged((status) => statuses.push(status));
  expect(statuses).toEqual([]);
  walState.markDurable(walState.beginCommit());
  await expect.poll(() => statuses).toEqual([STATUS.OK]);
});

test('Redis commands run directly, and their replies wait for the log', async () => {
  const { node, writeLog } = await open();
  const { send, connection, whenWithheld } = await redisClient(newNode(node) as CallFixture);
  const reader = await redisClient(node);
  const script = "eval redis.call('incr',KEYS[1]) 1 n";
  // The first run of a script is a CALL.
  await send("eval redis.call('get',KEYS[1]) 1 n", `script load ${script.split(' ')[1]}`);
  const { addedRequests } = connection.session;
  for (const commands of [
    ['rpush list a b', 'llen list'],
    ['blpop list 0'],
    [script],
    ['multi', 'incr a', 'incr b', 'exec'],
    ['multi', script, 'exec'],
    ['select 1', 'set k v'],
    [script],
    ['set k v', 'select 0', 'set k v', 'quit'],
  ]) {
    const { sentBytes } = connection.replies;
    const replies = send(...commands);
    await whenWithheld();
    await reader.send('get k');
    expect([connection.replies.sentBytes, connection.isIdle]).toEqual([sentBytes, false]);
    writeLog();
    expect((await replies).join()).not.toContain('ERR');
  }
  expect(connection.session.addedRequests).toBe(addedRequests);
});

test('the pop of a blocked command waits for the log and for other stages', async () => {
  const { node, writeLog } = await open();
  const confirms: Confirm[] = [];
  node.pipeline.use(() => ({ confirmDirect: (_session, _database, done) => confirms.push(done) }));
  const { send, connection, whenWithheld } = await redisClient(newNode(node) as CallFixture);
  const replies = send('blpop list 0');
  await expect.poll(() => connection.blocking?.isBlocked).toBe(true);
  node.run(call('rpush list job'));
  await whenWithheld();
  writeLog();
  await expect.poll(() => node.pipeline.done).toBe(true);
  expect(connection.replies.unsentBytes).toBeGreaterThan(0);
  for (const done of confirms) done(STATUS.OK);
  expect(String(await replies)).toContain('job');
});

test('a direct write that cannot be logged gets an error, and so does the next', async () => {
  const { node, walState } = await open();
  const { send, whenWithheld } = await redisClient(newNode(node) as CallFixture);
  const replies = send('set k v');
  await whenWithheld();
  node.store.rejectWrites(STATUS.DISK_FULL);
  walState.status = FULL;
  expect(String(await replies)).toMatch(/^-MISCONF /);
  expect(String(await send('set k w'))).toMatch(/^-MISCONF /);
});
