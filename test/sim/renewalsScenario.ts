/**
 * The `renewals` scenario: a client writes, renews and deletes large values in the cache and in a
 * durable database, while the nodes compact their logs, and one at a time is killed, stopped or cut
 * off. Each value is written with a TTL that only its renewals outlast.
 *
 * - Without faults, a renewal sends no value.
 * - A node would recover from its log what it has in memory.
 * - After each fault, every owner has the value and the expiry of the last acknowledged commands.
 */
import { type Random, seededRandom } from '../../src/base/random.js';
import { STATUS } from '../../src/protocol/status.js';
import { pick, QueueViolation, QueueWorkload } from '../support/queue/queueWorkload.js';
import type { Command, Queue } from '../support/queue/transactions.js';
import type { RespValue } from '../support/respClient.js';
import type { KeyState } from './peek.js';
import { SimulatedQueueCluster } from './queueCluster.js';
import { type Report, scriptedReport } from './report.js';
import { World } from './world.js';

const FLAGS = {
  memory: '16mb',
  'max-value': '64kb',
  'unsharded-databases': '2',
  quota: '2=2mb:noeviction',
};
const DATABASES: readonly Queue[] = [
  { database: 0, prefix: '', isDurable: false },
  { database: 2, prefix: '', isDurable: true },
];
const FAULTS = ['kill', 'stop', 'cut'] as const;
const KEYS_PER_DATABASE = 6;
const VALUE_BYTES = 8_000;
const COMMANDS_PER_STEP = 25;
/** Longer than the part of a durable value's life in which a renewal is recorded whole. */
const FIRST_TTL_MS = 14_000;
const HOUR_MS = 3_600_000;
const FAILOVER_MS = 9_000;
/** Replication, hints and the log need less than this. */
const SETTLE_MS = 1_500;

interface Key {
  readonly queue: Queue;
  readonly name: string;
  /** Undefined if the key is absent. */
  state: { readonly value: string; readonly expiryMs: number } | undefined;
}

function describe(state: Partial<KeyState> | undefined): string {
  if (!state?.value) return 'nothing';
  return `${state.value.slice(-8).trim()} until ${state.expiryMs ?? 0}`;
}

class RenewalsScenario {
  readonly world: World;
  readonly faultsFired: Record<string, number> = {};
  commands = 0;
  readonly #random: Random;
  readonly #cluster: SimulatedQueueCluster;
  readonly #workload: QueueWorkload;
  readonly #keys: readonly Key[] = DATABASES.flatMap((queue) =>
    Array.from({ length: KEYS_PER_DATABASE }, (_, n) => ({
      queue,
      name: `${n}`,
      state: undefined,
    })),
  );

  constructor(seed: number) {
    this.world = new World(seed);
    this.#random = seededRandom(seed ^ 0x51ed270b);
    for (let n = 0; n < 3; n++) this.world.addHost();
    Object.assign(this.world.network.conditions, { delayMs: 1, jitterMs: 2 });
    this.#cluster = new SimulatedQueueCluster(this.world, FLAGS, seed % 2 === 0 ? 2 : 0);
    this.#workload = new QueueWorkload(this.#cluster, this.#random, 'q');
  }

  /** Each command can be repeated, so it is until it is acknowledged. */
  async #send({ queue }: Key, command: Command): Promise<void> {
    const cluster = this.#cluster;
    for (let tries = 0; tries < 100; tries++) {
      const replies: RespValue[] = [];
      cluster.call(pick(this.#random, cluster.listening), queue, [command], (reply) =>
        replies.push(reply),
      );
      await this.#workload.waitWhile(() => (replies.length > 0 ? undefined : 'there is no reply'));
      if (!(replies[0] instanceof Error)) {
        this.commands++;
        return;
      }
      await cluster.sleep(200);
    }
    throw new QueueViolation(`${command[0]} was not acknowledged`);
  }

  get #nowMs(): number {
    return this.world.host(this.#cluster.members[0] as string).clock.nowMs();
  }

  /** Values differ only at their end, where the fingerprint of repair does not look. */
  async #write(key: Key): Promise<void> {
    const value = `v${this.commands}`.padStart(VALUE_BYTES);
    const expiryMs = this.#nowMs + FIRST_TTL_MS;
    await this.#send(key, ['SET', key.name, value, 'PXAT', `${expiryMs}`]);
    key.state = { value, expiryMs };
    await this.#renew(key);
  }

  async #renew(key: Key): Promise<void> {
    const expiryMs = this.#random.below(5) === 0 ? 0 : this.#nowMs + HOUR_MS;
    const timed = [
      ['PEXPIREAT', key.name, `${expiryMs}`],
      ['GETEX', key.name, 'PXAT', `${expiryMs}`],
    ];
    await this.#send(key, expiryMs === 0 ? ['PERSIST', key.name] : pick(this.#random, timed));
    key.state &&= { ...key.state, expiryMs };
  }

  async #work(): Promise<void> {
    for (let n = 0; n < COMMANDS_PER_STEP; n++) {
      const key = pick(this.#random, this.#keys);
      const draw = this.#random.below(10);
      if (draw < 3) await this.#write(key);
      else if (draw < 8) await this.#renew(key);
      else if (draw === 8) await this.#cluster.compact(pick(this.#random, this.#cluster.listening));
      else {
        await this.#send(key, ['DEL', key.name]);
        key.state = undefined;
      }
    }
    await this.#cluster.sleep(SETTLE_MS);
  }

  async #checkCost(): Promise<void> {
    const { tcp } = this.#cluster;
    for (const key of this.#keys) await this.#write(key);
    await this.#cluster.sleep(SETTLE_MS);
    const { sentBytes } = tcp;
    for (const key of this.#keys)
      await this.#send(key, ['PEXPIREAT', key.name, `${this.#nowMs + HOUR_MS}`]);
    await this.#cluster.sleep(200);
    if (tcp.sentBytes - sentBytes > (this.#keys.length * VALUE_BYTES) / 2)
      throw new QueueViolation('a renewal has sent its value');
    for (const key of this.#keys) await this.#renew(key);
  }

  /** Reads a node's memory or, if it is down, what it would recover. */
  async #checkCopy(id: string): Promise<void> {
    const peek = await this.#cluster.openCopy(id);
    for (const { queue, name, state } of this.#keys) {
      const copy = peek?.(name, queue.database);
      const [has, wanted] = [copy?.status === STATUS.OK ? copy : undefined, state].map(describe);
      if (has !== wanted)
        throw new QueueViolation(`${id} has ${has}, not ${wanted}, in ${queue.database}:${name}`);
    }
  }

  async #settle(): Promise<void> {
    const cluster = this.#cluster;
    await this.#workload.waitWhile(() => cluster.findInstability());
    await cluster.sleep(SETTLE_MS);
    for (const id of cluster.members) {
      cluster.node(id).sweep();
      await this.#checkCopy(id);
    }
  }

  async #inject(fault: (typeof FAULTS)[number]): Promise<void> {
    const cluster = this.#cluster;
    const id = pick(this.#random, cluster.members);
    this.faultsFired[fault] = (this.faultsFired[fault] ?? 0) + 1;
    await this.#work();
    await this.#settle();
    cluster.avoided.add(id);
    if (fault === 'cut') cluster.cutOff([id]);
    else {
      let isStopped = false;
      void cluster.stop(id, fault === 'kill' ? 'SIGKILL' : 'SIGTERM').then(() => {
        isStopped = true;
      });
      await this.#workload.waitWhile(() => (isStopped ? undefined : `${id} is stopping`));
    }
    await cluster.sleep(FAILOVER_MS);
    if (fault !== 'cut') await this.#checkCopy(id);
    await this.#work();
    if (fault === 'cut') cluster.heal();
    else await cluster.start(id);
    await this.#settle();
    cluster.avoided.delete(id);
  }

  async run(): Promise<void> {
    for (const id of this.#cluster.members) await this.#cluster.start(id);
    await this.#settle();
    await this.#checkCost();
    const first = this.#random.below(FAULTS.length);
    for (const fault of [...FAULTS.slice(first), ...FAULTS.slice(0, first)])
      await this.#inject(fault);
  }
}

export async function runRenewals(seed: number): Promise<Report> {
  const scenario = new RenewalsScenario(seed);
  const { world, faultsFired } = scenario;
  const violations: string[] = [];
  try {
    await scenario.run();
  } catch (error) {
    if (!(error instanceof QueueViolation)) throw error;
    violations.push(error.message);
  }
  return scriptedReport(world, { seed, acked: scenario.commands, faultsFired, violations });
}
