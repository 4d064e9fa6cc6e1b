/** A wrong clock removes no key or field of a durable database, and its copies stay equal. */
import { afterEach, describe, expect, it } from 'vitest';
import { ignore } from '../../src/base/ignore.js';
import { seededRandom } from '../../src/base/random.js';
import { versionTimeMs } from '../../src/base/versionTime.js';
import { LEVEL_ONE, OP_SET } from '../../src/protocol/wire.js';
import { QueueWorkload } from '../support/queue/queueWorkload.js';
import type { Queue } from '../support/queue/transactions.js';
import type { RespValue } from '../support/respClient.js';
import { nightlyAfterFirst } from '../support/sets.js';
import { SimulatedQueueCluster } from './queueCluster.js';
import { freeWorlds, World } from './world.js';

const HOUR_MS = 3_600_000;
const YEAR_MS = 365 * 24 * HOUR_MS;
const DATABASE: Queue = { database: 2, prefix: '', isDurable: true };
const FLAGS = {
  memory: '16mb',
  'max-value': '64kb',
  'unsharded-databases': '2',
  quota: '2=2mb:noeviction',
};
const STEP_MS = 100;
const ELEMENT = 'e'.repeat(1000);
/** The elements of the lists: one is a tree, and one is so large that it is copied in parts. */
const LISTS = { tree: 10, oversized: 100 };
const KEYS = ['session', 'hash', ...Object.keys(LISTS)];

class Fixture {
  readonly world = new World(1);
  readonly cluster: SimulatedQueueCluster;
  readonly #workload: QueueWorkload;
  master = '';
  replicas: [string, string] = ['', ''];

  /** Starts a cluster whose keys and one field expire in an hour. */
  static async start(size = 3): Promise<Fixture> {
    const fixture = new Fixture(size);
    const { cluster } = fixture;
    for (const id of cluster.members) await fixture.startNode(id);
    await fixture.stabilize();
    fixture.master = (await cluster.masterOf(DATABASE, cluster.members[0] ?? '')) ?? '';
    fixture.replicas = cluster.members.filter((id) => id !== fixture.master) as [string, string];
    await fixture.run('SET session data');
    await fixture.run('HSET hash lasting 1 expiring 2');
    await fixture.run('HEXPIRE hash 3600 FIELDS 1 expiring');
    for (const [key, length] of Object.entries(LISTS))
      for (let n = 0; n < length; n += 10)
        await fixture.run(`RPUSH ${key}${` ${ELEMENT}`.repeat(10)}`);
    for (const key of KEYS) expect(await fixture.run(`EXPIRE ${key} 3600`)).toBe(1);
    await fixture.pass(1000);
    return fixture;
  }

  private constructor(size: number) {
    for (let n = 0; n < size; n++) this.world.addHost();
    Object.assign(this.world.network.conditions, { delayMs: 1, jitterMs: 2 });
    this.cluster = new SimulatedQueueCluster(this.world, FLAGS, 0);
    this.#workload = new QueueWorkload(this.cluster, seededRandom(1), 'q');
  }

  async startNode(id: string): Promise<void> {
    await this.cluster.start(id);
    this.cluster.node(id).startFieldSweeper();
  }

  setClock(id: string, skewMs: number): void {
    this.world.host(id).skewMs = skewMs;
  }

  /** Lets time pass, while all nodes sweep. */
  async pass(ms: number): Promise<void> {
    for (let left = ms; left > 0; left -= STEP_MS) {
      for (const id of this.cluster.listening) this.cluster.node(id).sweep();
      await this.cluster.sleep(STEP_MS);
    }
  }

  stabilize(): Promise<void> {
    return this.#workload.waitWhile(() => this.cluster.findInstability());
  }

  async run(line: string, via = this.master): Promise<RespValue> {
    const replies: RespValue[] = [];
    this.cluster.call(via, DATABASE, [line.split(' ')], (reply) => replies.push(reply));
    await this.#workload.waitWhile(() => (replies.length > 0 ? undefined : 'there is no reply'));
    return replies[0] as RespValue;
  }

  storedKeys(ids = this.cluster.listening): number[] {
    return ids.map((id) => this.cluster.node(id).storedKeys(DATABASE.database));
  }

  /** Corrects all clocks, and expects every owner to have all that `start` has written. */
  async expectNoLoss(): Promise<void> {
    const { cluster } = this;
    const complete = cluster.members.map(() => KEYS.length);
    expect(this.storedKeys(), 'before any repair').toEqual(complete);
    for (const id of cluster.members) this.setClock(id, 0);
    await this.pass(2000);
    await this.stabilize();
    expect(this.storedKeys()).toEqual(complete);
    expect(await cluster.findDisagreement(DATABASE, KEYS)).toBeUndefined();
    expect(await this.run('HLEN hash')).toBe(2);
    for (const key of KEYS) expect(await this.run(`TTL ${key}`)).toBeGreaterThan(3000);
  }

  /** Expects the master to free a key soon after its expiry. */
  async expectTimelyExpiry(): Promise<void> {
    expect(await this.run('SET brief data PX 1000')).toBe('OK');
    expect(this.storedKeys([this.master])).toEqual([KEYS.length + 1]);
    await this.pass(1000 + 3 * STEP_MS);
    expect(this.storedKeys([this.master])).toEqual([KEYS.length]);
  }
}

afterEach(() => freeWorlds());

describe.each(nightlyAfterFirst([3, 2]))('among %i nodes', (size) => {
  it.each(nightlyAfterFirst([2 * HOUR_MS, -2 * HOUR_MS, 2 * YEAR_MS]))(
    'a replica whose clock is off by %i ms keeps its keys, and delays no expiry',
    async (skewMs) => {
      const fixture = await Fixture.start(size);
      fixture.setClock(fixture.replicas[0], skewMs);
      await fixture.pass(12_000);
      for (const key of Object.keys(LISTS)) await fixture.run(`RPUSH ${key} more`);
      await fixture.expectTimelyExpiry();
      fixture.setClock(fixture.replicas[0], 0);
      await fixture.pass(STEP_MS);
      await fixture.expectNoLoss();
    },
  );

  it.each([2 * HOUR_MS, -50 * YEAR_MS])(
    'a replica that restarts with a clock that is off by %i ms loads its keys',
    async (skewMs) => {
      const fixture = await Fixture.start(size);
      const [replica] = fixture.replicas;
      await fixture.cluster.stop(replica, 'SIGKILL');
      fixture.setClock(replica, skewMs);
      await fixture.startNode(replica);
      expect(fixture.storedKeys([replica])).toEqual([KEYS.length]);
      await fixture.pass(5000);
      await fixture.expectNoLoss();
    },
  );
});

it('one of two nodes writes to the cache with a wrong clock, and restarts with it', async () => {
  const fixture = await Fixture.start(2);
  const [replica] = fixture.replicas;
  fixture.setClock(replica, 2 * HOUR_MS);
  await fixture.pass(2000);
  fixture.cluster.node(replica).send({ opcode: OP_SET, key: 'k', level: LEVEL_ONE }, ignore);
  await fixture.pass(500);
  const { version = 0n } = fixture.cluster.node(replica).peek('k');
  const masterMs = fixture.world.host(fixture.master).clock.nowMs();
  expect(versionTimeMs(version)).toBeGreaterThan(masterMs + HOUR_MS);
  await fixture.cluster.stop(replica, 'SIGKILL');
  await fixture.startNode(replica);
  expect(fixture.storedKeys([replica])).toEqual([KEYS.length]);
  await fixture.pass(5000);
  await fixture.expectNoLoss();
});

it('a master whose clock jumps ahead removes no key and no field', async () => {
  const fixture = await Fixture.start();
  fixture.setClock(fixture.master, 2 * HOUR_MS);
  await fixture.pass(6000);
  await fixture.expectNoLoss();
});

it.each([2 * HOUR_MS, -2 * HOUR_MS])(
  'two copies stay equal while their master writes with a clock that is off by %i ms',
  async (skewMs) => {
    const fixture = await Fixture.start(2);
    const { cluster, master } = fixture;
    await fixture.run('PEXPIRE tree 1000');
    fixture.setClock(master, skewMs);
    await fixture.pass(4000);
    for (const line of ['RPUSH tree more', 'PERSIST tree', 'HSET hash new 3'])
      expect(await fixture.run(line)).not.toBeInstanceOf(Error);
    fixture.setClock(master, 0);
    await fixture.pass(4000);
    await fixture.stabilize();
    expect(fixture.storedKeys()).toEqual([KEYS.length, KEYS.length]);
    expect(await cluster.findDisagreement(DATABASE, KEYS)).toBeUndefined();
  },
);

it('the clocks of two of three nodes jump together', async () => {
  const fixture = await Fixture.start();
  // One of the two becomes the master, and by its clock only the field has expired.
  await fixture.run('EXPIRE hash 36000');
  for (const id of fixture.replicas) fixture.setClock(id, 2 * HOUR_MS);
  await fixture.pass(12_000);
  await fixture.expectNoLoss();
});

it('a replica that is cut off keeps its keys through a jump, and expires others', async () => {
  const fixture = await Fixture.start();
  const [replica] = fixture.replicas;
  await fixture.run('SET brief data PX 9000');
  await fixture.pass(1000);
  fixture.cluster.cutOff([replica]);
  await fixture.pass(5000);
  expect(fixture.storedKeys([replica])).toEqual([KEYS.length + 1]);
  fixture.setClock(replica, 2 * HOUR_MS);
  await fixture.pass(5000);
  fixture.cluster.heal();
  await fixture.expectNoLoss();
});

it('a replica that has lost its disk gets all keys, although its clock is ahead', async () => {
  const fixture = await Fixture.start();
  const { cluster, replicas } = fixture;
  await cluster.stop(replicas[0], 'SIGKILL');
  cluster.loseLog(replicas[0]);
  fixture.setClock(replicas[0], 2 * HOUR_MS);
  await fixture.startNode(replicas[0]);
  await fixture.pass(15_000);
  await fixture.expectNoLoss();
});

it('one of two nodes that restarts without the other frees expired keys', async () => {
  const fixture = await Fixture.start(2);
  const { cluster, master, replicas } = fixture;
  let isStopped = false;
  void cluster.stop(replicas[0], 'SIGTERM').then(() => {
    isStopped = true;
  });
  while (!isStopped) await cluster.sleep(STEP_MS);
  await cluster.stop(master, 'SIGKILL');
  await fixture.pass(10_000);
  await fixture.startNode(master);
  await fixture.pass(15_000);
  await fixture.expectTimelyExpiry();
});

it('keys expire when all clocks are set ahead', async () => {
  const fixture = await Fixture.start();
  for (const id of fixture.cluster.members) fixture.setClock(id, 2 * HOUR_MS);
  await fixture.pass(12_000);
  expect(fixture.storedKeys()).toEqual([0, 0, 0]);
});
