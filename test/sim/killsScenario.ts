/**
 * The `kills` scenario: clients write at a master with a data log, which is killed just as it
 * answers. Its threads append to the log themselves, some of their writes fail, and the log thread
 * makes the other commits. The seed selects the number of threads, and whether the database is
 * durable.
 *
 * - At each answer that is sampled, the master would recover every acknowledged write from its log.
 * - After the last answer, the other owners get every acknowledged write of the cache.
 */
import { type Random, seededRandom } from '../../src/base/random.js';
import { pick, QueueWorkload } from '../support/queue/queueWorkload.js';
import type { Queue } from '../support/queue/transactions.js';
import type { LoggedVolume } from './loggedVolume.js';
import { SimulatedQueueCluster } from './queueCluster.js';
import { type Report, scriptedReport } from './report.js';
import { World } from './world.js';

const FLAGS = {
  memory: '16mb',
  'max-value': '64kb',
  'unsharded-databases': '2',
  quota: '2=2mb:noeviction',
};
const CACHE: Queue = { database: 0, prefix: '{key}', isDurable: false };
const DURABLE: Queue = { database: 2, prefix: '{key}', isDurable: true };
const CLIENTS = 5;
/** The largest makes the log rotate. */
const VALUE_BYTES = [10, 10, 10, 10, 10, 1_000, 1_000, 8_000];
const SAMPLES = 8;
const ANSWERS_PER_SAMPLE = 50;
const DELIVERY_MS = 500;

/** What a kill at one answer would leave, and the number of each key's last acknowledged write. */
interface Sample {
  readonly directory: ReturnType<LoggedVolume['snapshot']>;
  readonly acknowledged: ReadonlyMap<string, number>;
}

class KillsScenario {
  readonly #world: World;
  readonly #random: Random;
  readonly #cluster: SimulatedQueueCluster;
  readonly #queue: Queue;
  readonly #acknowledged = new Map<string, number>();
  readonly #samples: Sample[] = [];
  readonly #violations: string[] = [];
  #acked = 0;
  #failedWrites = 0;

  constructor(seed: number) {
    this.#world = new World(seed);
    this.#random = seededRandom(seed ^ 0x6b696c6c);
    this.#queue = seed % 4 === 0 ? DURABLE : CACHE;
    for (let n = 0; n < 3; n++) this.#world.addHost();
    Object.assign(this.#world.network.conditions, { delayMs: 1, jitterMs: 2 });
    this.#cluster = new SimulatedQueueCluster(this.#world, FLAGS, seed % 3);
  }

  get #isKilled(): boolean {
    return this.#samples.length === SAMPLES;
  }

  /** Each `connection` sends its next write soon after it has an answer. */
  #write(master: string, connection: Queue, key: string): void {
    const world = this.#world;
    const number = (this.#acknowledged.get(key) ?? 0) + 1;
    const value = `${number}`.padEnd(pick(this.#random, VALUE_BYTES));
    this.#cluster.call(master, connection, [['SET', key, value]], (reply) => {
      if (this.#isKilled) return;
      if (reply instanceof Error) this.#violations.push(`a write failed: ${reply.message}`);
      else this.#acknowledged.set(key, number);
      this.#onAnswer(master);
      const next = (): void => this.#write(master, connection, key);
      world.host(master).timers.after(this.#random.below(5), next);
    });
  }

  /** Every other sample is taken at the first answer after a failed write, if one comes soon. */
  #onAnswer(master: string): void {
    const volume = this.#cluster.volumeOf(master);
    const { length } = this.#samples;
    const followsFailure = volume.writes.failed > this.#failedWrites;
    this.#failedWrites = volume.writes.failed;
    const lateAnswers = ++this.#acked - (length + 1) * ANSWERS_PER_SAMPLE;
    const awaitsFailure = length % 2 === 0 && !followsFailure;
    if (lateAnswers < (awaitsFailure ? ANSWERS_PER_SAMPLE : 0)) return;
    this.#samples.push({ directory: volume.snapshot(), acknowledged: new Map(this.#acknowledged) });
    // Until the kill, the process runs no further event, but its kernel goes on sending.
    if (this.#isKilled) this.#world.host(master).pause(Number.POSITIVE_INFINITY);
  }

  /** Reads a node's memory or, if it is down, what it would recover. */
  async #check(id: string, place: string, acknowledged: Sample['acknowledged']): Promise<void> {
    const peek = await this.#cluster.openCopy(id);
    for (const [key, number] of acknowledged) {
      const kept = Number(peek?.(key, this.#queue.database).value);
      if (!(kept >= number))
        this.#violations.push(`${place} has write ${kept} of ${key}, but ${number} was answered`);
    }
  }

  async run(): Promise<Report> {
    const cluster = this.#cluster;
    const workload = new QueueWorkload(cluster, this.#random, 'q');
    for (const id of cluster.members) await cluster.start(id);
    await workload.waitWhile(() => cluster.findInstability());
    await cluster.sleep(DELIVERY_MS);
    const [master, ...peers] = cluster.ownersOf(this.#queue) as [string, ...string[]];
    const volume = Object.assign(cluster.volumeOf(master), { declineRate: 0.5, failureRate: 0.1 });
    for (let client = 0; client < CLIENTS; client++)
      this.#write(master, { ...this.#queue }, `${this.#queue.prefix}${client}`);
    await workload.waitWhile(() => (this.#isKilled ? undefined : 'the writes are not answered'));
    await cluster.sleep(DELIVERY_MS);
    if (!this.#queue.isDurable)
      for (const id of peers) await this.#check(id, `the owner ${id}`, this.#acknowledged);
    await cluster.stop(master, 'SIGKILL');
    for (const { directory, acknowledged } of this.#samples) {
      volume.restore(directory);
      await this.#check(master, 'the log', acknowledged);
    }
    const result = { acked: this.#acked, faultsFired: volume.writes, violations: this.#violations };
    return scriptedReport(this.#world, { seed: this.#world.seed, ...result });
  }
}

export function runKills(seed: number): Promise<Report> {
  return new KillsScenario(seed).run();
}
