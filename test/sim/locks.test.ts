/** The client's locks on simulated nodes: the order of waiters, failovers and limits. */

import { setImmediate } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { seededRandom } from '../../src/base/random.js';
import { SlotTable } from '../../src/base/slotTable.js';
import { acquireLock, type Lock, type LockDeps, type LockOptions } from '../../src/client/lock.js';
import { DisconnectedError, TimeoutError } from '../../src/protocol/errors.js';
import { lockRequest, unlockRequest } from '../../src/protocol/lock.js';
import { delRequest, setRequest } from '../../src/protocol/requestBuilders.js';
import { transactionRequest } from '../../src/protocol/transactionBuilder.js';
import { bySet } from '../support/sets.js';
import { Script } from './strongCases.js';
import { strongFrame } from './strongCluster.js';

const HOUR_MS = 3_600_000;
const LOST = { outcome: 'unknown' } as const;

/** Clients that send each request to a random running node. */
class Contention extends Script {
  /** The names of the clients, in the order in which they got the lock. */
  readonly order: string[] = [];
  readonly locks = new Map<string, Lock>();
  /** The clients whose requests are lost. */
  readonly silent = new Set<string>();
  readonly #host = this.world.addHost('clients');

  #submitFor(name: string): LockDeps['control']['submit'] {
    const { timers, random } = this.#host;
    return (request, read, _policy, timeoutMs) =>
      new Promise((resolve, reject) => {
        timers.after(timeoutMs, () => reject(new TimeoutError('no response', LOST)));
        if (this.silent.has(name)) return;
        const node = [...this.nodes.values()][random.below(this.nodes.size)];
        node?.submit(strongFrame({ ...request, deadlineMs: timeoutMs }), (response) => {
          try {
            if (response === undefined) throw new DisconnectedError('the node crashed', LOST);
            resolve(read(response));
          } catch (error) {
            reject(error);
          }
        });
      });
  }

  async lock(name: string, options: LockOptions = {}): Promise<Lock> {
    const { clock, timers, random } = this.#host;
    const control = { submit: this.#submitFor(name) };
    const deps: LockDeps = {
      clock,
      timers,
      random,
      control,
      name,
      timeoutMs: 2_000,
      held: new SlotTable(),
    };
    const lock = await acquireLock(deps, 'job', { ttl: HOUR_MS, ...options });
    this.order.push(name);
    this.locks.set(name, lock);
    return lock;
  }

  /** Runs the world and the clients' promises. */
  async advance(spanMs: number, stepMs = 20): Promise<void> {
    for (let ms = 0; ms < spanMs; ms += stepMs) {
      this.world.run(stepMs);
      await setImmediate();
    }
  }

  async arrive(names: string, options?: LockOptions): Promise<void> {
    for (const name of names) {
      this.lock(name, options).catch(() => {});
      await this.advance(100);
    }
  }

  /** Has the latest holder release the lock, and waits far less than a waiter's hold. */
  async handOver(): Promise<void> {
    void this.locks.get(this.order.at(-1) ?? '')?.release();
    await this.advance(100);
  }

  get status() {
    return this.node(this.leaderOf() ?? '').groups.status()[0];
  }
}

it('waiters get a lock in order of arrival, each in two entries', async () => {
  const script = new Contention(1, 'abc');
  await script.arrive('pqrs');
  const before = script.status?.commitIndex ?? 0;
  await script.handOver();
  // The leader may also have logged the time.
  expect((script.status?.commitIndex ?? 0) - before).toBeLessThanOrEqual(3);
  await script.arrive('p');
  await script.advance(12_000);
  for (let n = 0; n < 3; n++) await script.handOver();
  expect(script.order.join('')).toBe('pqrsp');
});

it('a shard that was reset grants no lock until the holder has found out', async () => {
  const script = new Contention(1, 'abc');
  await script.arrive('p');
  const { generation = 0 } = script.topology.shards?.[0] ?? {};
  const founder = script.node('a').view.instanceId;
  script.change({ kind: 'resetShard', shard: 0, generation: generation + 1, founder });
  await script.arrive('q');
  await script.advance(10_000);
  expect([script.order.join(''), script.locks.get('p')?.signal.aborted]).toEqual(['p', true]);
  await script.advance(8_000);
  expect(script.order.join('')).toBe('pq');
});

it('a grant that its waiter does not take ends soon, and one that it takes lasts', async () => {
  const script = new Contention(1, 'abc');
  await script.arrive('pqrs');
  script.silent.add('q');
  await script.handOver();
  await script.advance(6_000);
  expect(script.order.join('')).toBe('pr');
  script.silent.add('r');
  await script.advance(20_000);
  expect([script.order.join(''), script.locks.get('r')?.signal.aborted]).toEqual(['pr', false]);
});

it('the queue survives a failover and a restart of all nodes', async () => {
  const script = new Contention(1, 'abc');
  await script.arrive('pqrst');
  const [leader] = script.roles;
  script.crash(leader);
  await script.advance(8_000);
  await script.handOver();
  for (const id of [...script.nodes.keys()]) script.crash(id);
  for (const id of 'abc') script.start(id);
  await script.advance(8_000);
  for (let n = 0; n < 3; n++) await script.handOver();
  expect(script.order.join('')).toBe('pqrst');
});

it('a waiter that times out, aborts or falls silent is skipped', async () => {
  const script = new Contention(1, 'abc');
  const controller = new AbortController();
  await script.arrive('pq');
  await script.arrive('r', { wait: '6s' });
  await script.arrive('s', { signal: controller.signal });
  await script.arrive('t');
  script.silent.add('q');
  await script.advance(6_200);
  controller.abort();
  await script.advance(100);
  await script.handOver();
  expect([script.order.join(''), script.status?.waiters]).toEqual(['pt', 0]);
});

it.each([
  ['a delete', delRequest('job', undefined, false)],
  ['a transaction', transactionRequest({ onSuccess: [{ op: 'del', key: 'job' }] })],
  ['expiry', setRequest('job', 'other', { ttl: 10 }, false)],
])('the first waiter gets a lock that is freed by %s', async (_, request) => {
  const script = new Contention(1, 'abc');
  await script.arrive('pqr');
  script.send('a', request);
  await script.advance(100);
  expect(script.order.join('')).toBe('pq');
});

it('the end of an earlier request drops neither a waiter nor a holder', () => {
  const script = new Script(1, 'a');
  const ask = (owner: string, attempt: number) =>
    script.run('a', lockRequest('job', owner, HOUR_MS, { wait: { holdMs: 1, attempt } }));
  expect([ask('p', 1), ask('q', 1), ask('q', 2)]).toEqual(['OK', 'EXISTS', 'EXISTS']);
  const drop = (owner: string, attempt: bigint) =>
    script.run('a', unlockRequest('job', owner, attempt));
  expect([drop('p', 1n), drop('q', 1n), drop('q', 2n)]).toEqual(['NOT_FOUND', 'NOT_FOUND', 'OK']);
});

it('a full shard refuses a new waiter, and still serves those that it has', async () => {
  const script = new Contention(1, 'abc', { memoryBytes: () => 500 });
  await script.arrive('pq');
  const refused = script.lock('r').catch(({ code }) => code);
  await script.advance(6_000);
  await script.handOver();
  expect([await refused, script.order.join('')]).toEqual(['NO_SPACE', 'pq']);
});

it('a renewal is proposed while other writes wait for room in the log', () => {
  const script = new Script(1, 'a');
  const renew = lockRequest('job', 'p', HOUR_MS);
  script.diskOf('a').extraDelayMs = 1_000;
  const large = setRequest('k', 'x'.repeat(250_000), undefined, false);
  for (let n = 0; n < 30; n++) script.send('a', large);
  script.world.run(100);
  const lastIndex = (): number => script.node('a').groups.replicas[0]?.raft.log.lastIndex ?? 0;
  const before = lastIndex();
  script.send('a', renew);
  script.world.run(100);
  expect(lastIndex()).toBe(before + 1);
});

const SEEDS = Array.from({ length: bySet({ ci: 1, nightly: 50 }) }, (_, n) => n + 1);

it.each(SEEDS)('holders never overlap under faults, and tokens grow: seed %i', async (seed) => {
  const script = new Contention(seed, 'abc');
  const random = seededRandom(seed);
  const names = [...'pqrst'];
  const granted: Lock[] = [];
  const problems: string[] = [];
  const work = async (name: string): Promise<void> => {
    for (;;) {
      const lock = await script.lock(name, { ttl: '2s' });
      if (!lock.signal.aborted) {
        if (granted.some(({ signal }) => !signal.aborted)) problems.push(`${name} overlaps`);
        if (granted.some(({ token }) => token >= lock.token)) problems.push(`${name}: low token`);
        granted.push(lock);
      }
      const { timers } = script.world.host('clients');
      await new Promise<void>((resolve) => timers.after(random.below(1_500), resolve));
      await lock.release();
    }
  };
  for (const name of names) work(name).catch((error) => problems.push(String(error)));
  for (let round = 0; round < 6; round++) {
    const victim = 'abc'[random.below(3)] ?? '';
    const crashes = random.below(2) === 0;
    if (crashes) script.crash(victim);
    else script.isolate(victim);
    script.silent.add(names[random.below(names.length)] ?? '');
    await script.advance(1_000 + random.below(4_000));
    if (crashes) script.start(victim);
    script.filter = () => true;
    script.silent.clear();
    await script.advance(2_000);
  }
  script.order.length = 0;
  await script.advance(20_000);
  expect([problems, [...new Set(script.order)].sort()]).toEqual([[], names]);
});
