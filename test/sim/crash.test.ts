import { afterEach, describe, expect, it } from 'vitest';
import { indirectRequest } from '../../src/cluster/requests/forwarding/peerRequests.js';
import { requestFrame } from '../../src/protocol/request.js';
import { firstResponse, ResponseReader } from '../../src/protocol/responseReader.js';
import { STATUS } from '../../src/protocol/status.js';
import { OP_GET, OP_SET } from '../../src/protocol/wire.js';
import type { Member } from '../../src/topology/topology.js';
import { Fleet } from './fleet.js';
import { RespSocket } from './respSocket.js';
import { ScriptedCluster, SECOND_MS } from './scriptedCluster.js';
import { testAllSeeds } from './seeds.js';
import { freeWorlds } from './world.js';

const KEYS = Array.from({ length: 30 }, (_, n) => `k${n}`);

afterEach(freeWorlds);

describe('the failure of a master', () => testAllSeeds('crash'));

it('a write at another owner wins over the last one of a master whose clock was ahead', () => {
  const fleet = new Fleet('abc', { hasDataDir: true });
  const { world } = fleet;
  const isOfA = (key: string): boolean =>
    fleet.node('b').view.masterOf(Buffer.from(key))?.id === 'a';
  const key = KEYS.find(isOfA) as string;
  world.host('a').skewMs = 200;
  for (let n = 0; n < 3; n++) {
    fleet.write();
    world.run(4 * SECOND_MS);
  }
  const statuses: number[] = [];
  const client = fleet.node('b').connect((it) => statuses.push(firstResponse(it).status), true);
  // The write is left to the replicator's next tick, as if the other owners were slow.
  fleet.node('a').leaveWritesToFanOut();
  client.receive(requestFrame({ id: 1, opcode: OP_SET, key, value: 'first' }));
  while (statuses.length === 0) world.run(0.1);
  expect(fleet.node('b').peek(key).value).not.toBe('first');
  fleet.kill('a');
  // A write that is sent before the link has closed would have an unknown outcome.
  world.run(5);
  client.receive(requestFrame({ id: 2, opcode: OP_SET, key, value: 'second' }));
  world.run(300);
  expect(statuses).toEqual([STATUS.OK, STATUS.OK]);
  fleet.start('a', 'abc');
  fleet.expectHealthy('abc');
  world.run(5 * SECOND_MS);
  expect([...'abc'].map((id) => fleet.node(id).peek(key).value)).toEqual(Array(3).fill('second'));
});

it('a node that passes on probes reports their target as down once it cannot connect again', () => {
  const fleet = new Fleet('abc');
  const { world } = fleet;
  const { forwarder, view } = fleet.node('b');
  const probe = indirectRequest('a', requestFrame({ id: 0, opcode: OP_GET, key: 'k' }));
  const statuses: (number | undefined)[] = [];
  const sendProbe = (): void => {
    forwarder?.request(view.memberOf('c') as Member, probe, Number.POSITIVE_INFINITY, (response) =>
      statuses.push(response?.status),
    );
    world.run(10);
  };
  world.host('a').pause(SECOND_MS);
  sendProbe();
  fleet.kill('a');
  world.run(30);
  sendProbe();
  expect(statuses).toEqual([STATUS.NOT_MASTER, STATUS.NO_MASTER]);
});

it('a write that a frozen owner has not answered is not repeated, and undoes no later one', () => {
  const fleet = new Fleet('abc', { hasDataDir: true, settings: { replicas: 2 } });
  const { world } = fleet;
  const { view } = fleet.node('b');
  const isOfOthers = (key: Buffer): boolean => view.masterOf(key)?.id === 'a' && !view.owns(key);
  const key = KEYS.find((it) => isOfOthers(Buffer.from(it))) as string;
  const statuses: number[] = [];
  const response = new ResponseReader();
  const client = fleet.node('b').connect((responses) => {
    for (response.reset(responses); response.next(); ) statuses.push(response.status);
  });
  const set = (value: string, ms: number): void => {
    client.receive(requestFrame({ id: value.length, opcode: OP_SET, key, value }));
    world.run(ms);
  };
  set('1', SECOND_MS);
  world.host('a').pause(Number.POSITIVE_INFINITY);
  set('22', SECOND_MS);
  set('333', 4 * SECOND_MS);
  expect(statuses).toEqual([STATUS.OK, STATUS.OUTCOME_UNKNOWN, STATUS.OK]);
  world.host('a').resume();
  fleet.expectHealthy('abc');
  world.run(5 * SECOND_MS);
  expect([...'ac'].map((id) => fleet.node(id).peek(key).value)).toEqual(['333', '333']);
});

describe('while a master is cut off, and not declared dead', () => {
  async function start() {
    const cluster = new ScriptedCluster('abc');
    const key = cluster.keyWithOwners('a', 'b', 'c');
    const socket = new RespSocket(cluster, 'b');
    await socket.send(['mset', ...[key, ...KEYS].flatMap((it) => [it, 'old'])]);
    const run = (ms: number): Promise<void> => cluster.world.runAsync(ms, 5);
    await run(SECOND_MS);
    const cut = (): void => cluster.cut('a', ['b', 'c']);
    return { cluster, key, socket, run, cut };
  }

  it('reads of several keys and transactions that only read use the copies', async () => {
    const { key, socket, run, cut } = await start();
    cut();
    socket.write(['mget', ...KEYS]);
    await run(300);
    expect(socket.hasReply).toBe(true);
    expect(await socket.read()).toBe(`*30${' $3 old'.repeat(30)}`);
    socket.write(['multi'], ['get', key], ['exec']);
    await run(20);
    expect(await socket.read()).toBe('+OK +QUEUED *1 $3 old');
  });

  it('a read of a recent write waits, but not one of another key in its slot', async () => {
    const { cluster, key, socket, run, cut } = await start();
    await socket.send(['set', `{${key}}recent`, 'new']);
    cut();
    const other = new RespSocket(cluster, 'b');
    socket.write(['get', `{${key}}recent`]);
    other.write(['get', key]);
    await run(500);
    expect([socket.hasReply, other.hasReply]).toEqual([false, true]);
  });

  it('a connection that watches a key reads no copy, which EXEC would not notice', async () => {
    const { key, socket, run, cut } = await start();
    await socket.send(['watch', key]);
    cut();
    socket.write(['get', key]);
    await run(SECOND_MS);
    expect(socket.hasReply).toBe(false);
  });

  it('an edit waits for less than the 5 s after which redis-py 8.1 gives up', async () => {
    const { key, socket, run, cut } = await start();
    cut();
    await socket.send(['get', key]);
    socket.write(['append', key, 'x']);
    await run(3_800);
    expect(socket.hasReply).toBe(false);
    await run(200);
    expect(socket.hasReply).toBe(true);
    expect(await socket.read()).toMatch(/^-CLUSTERDOWN /);
  });

  it('a read that is pipelined before an unanswered write gets the earlier value', async () => {
    const { cluster, key, socket, run, cut } = await start();
    cut();
    socket.write(['get', key], ['set', key, 'new']);
    await run(100);
    cluster.setFailed(['a']);
    await run(2 * SECOND_MS);
    expect(await socket.read()).toMatch(/^\$3 old -ERR the write was not confirmed/);
  });

  it('an unanswered MSET has an unknown outcome', async () => {
    const { cluster, socket, run, cut } = await start();
    cut();
    socket.write(['mset', ...KEYS.flatMap((key) => [key, 'new'])]);
    await run(100);
    cluster.setFailed(['a']);
    expect(await socket.read()).toMatch(/^-ERR the batch may have run in part/);
  });

  it('an unanswered DEL does not remove what another client has written since', async () => {
    const { cluster, key, socket, run, cut } = await start();
    cut();
    socket.write(['del', key]);
    await run(100);
    cluster.call('c', { opcode: OP_SET, key, value: 'later' });
    await run(100);
    cluster.setFailed(['a']);
    expect(await socket.read()).toMatch(/^-ERR the write was not confirmed/);
    expect(await socket.send(['get', key])).toBe('$5 later');
  });

  it('a pop goes on waiting after its first try has found no master', async () => {
    const { cluster, key, socket, run, cut } = await start();
    const list = `{${key}}list`;
    cut();
    await socket.send(['get', key]);
    socket.write(['brpop', list, '0']);
    await run(6 * SECOND_MS);
    cluster.setFailed(['a']);
    expect(await new RespSocket(cluster, 'c').send(['lpush', list, 'job'])).toBe(':1');
    expect(await socket.read()).toMatch(/ job$/);
  });
});

describe('when a master fails, a node that is still demoted and lacks the key', () => {
  async function start() {
    const cluster = new ScriptedCluster('abcde');
    const { world } = cluster;
    const key = cluster.keyWithOwners('a', 'b', 'c');
    world.host('b').crash(false);
    cluster.setFailed(['b']);
    world.run(4 * SECOND_MS);
    expect(await new RespSocket(cluster, 'd').send(['set', key, 'old'])).toBe('+OK');
    world.run(SECOND_MS);
    cluster.start('b');
    // Its links come up, but the others deliver nothing to it until they have seen it alive.
    world.run(3);
    world.host('a').crash(false);
    cluster.setDown([]);
    expect(cluster.nodesWith(key)).not.toContain('b');
    return { cluster, key, socket: new RespSocket(cluster, 'b') };
  }

  it('reads a copy that is in sync while the master is silent', async () => {
    const { key, socket } = await start();
    expect(await socket.send(['get', key])).toBe('$3 old');
  });

  it('reads and writes that copy once the master is declared dead', async () => {
    const { cluster, key, socket } = await start();
    cluster.setDown(['a']);
    expect(await socket.send(['get', key])).toBe('$3 old');
    expect(await socket.send(['set', key, 'new'])).toBe('+OK');
    expect(cluster.node('c').peek(key).value).toBe('new');
  });
});
