/**
 * The `replaced` scenario checks the promise of `replacedValues.ts` on full caches with few hints.
 * In each round a node is away while keys are replaced and pages evict the new values. Meanwhile
 * the others may restart, all at once. Redis clients and native ones read through every node, also
 * right after its return.
 *
 * A fault waits until the last write has left its node, and a node that is cut off has no readers.
 */
import { type Random, seededRandom } from '../../src/base/random.js';
import { requestFrame } from '../../src/protocol/request.js';
import { ResponseReader } from '../../src/protocol/responseReader.js';
import { STATUS } from '../../src/protocol/status.js';
import { LEVEL_DEFAULT, LEVEL_QUORUM, OP_CLEAR, OP_GET } from '../../src/protocol/wire.js';
import { pick, QueueViolation, QueueWorkload } from '../support/queue/queueWorkload.js';
import type { Command, Queue } from '../support/queue/transactions.js';
import { KeyModel } from '../support/replacedValues.js';
import type { RespValue } from '../support/respClient.js';
import { SimulatedQueueCluster } from './queueCluster.js';
import type { Report } from './report.js';
import { World } from './world.js';

const CACHE: Queue = { database: 0, prefix: '', isDurable: false };
const FLAGS = { memory: '6mb', 'max-value': '32kb' };
const LIMITS = { window: 512 * 1024, capacity: 1024 * 1024 };
const HINT_BYTES = [100_000, 16_000_000];
const FAULTS = ['stop', 'kill', 'freeze', 'cut'] as const;
const RESTARTS = ['none', 'none', 'SIGTERM', 'SIGKILL'] as const;
const ROUNDS = 2;
const KEYS = 60;
/** The keys share a few slots with the pages, as they do in a cache with millions of keys. */
const TAGS = 6;
/** Enough to evict everything once. */
const PAGES = { count: 240, value: 'p'.repeat(24_000) };
/** Values of the second size are renewed without being sent again. */
const VALUE_BYTES = [20, 300];
const SHORT_TTL_MS = 400;
const FAILOVER_MS = 6_000;

class ReplacedScenario {
  readonly world: World;
  readonly faultsFired: Record<string, number> = {};
  readonly violations: string[] = [];
  reads = 0;
  readonly #random: Random;
  readonly #cluster: SimulatedQueueCluster;
  readonly #workload: QueueWorkload;
  readonly #keys = Array.from({ length: KEYS }, (_, n) => {
    return { name: `{${n % TAGS}}key ${n}`, model: new KeyModel() };
  });
  #written = 0;

  constructor(seed: number) {
    this.world = new World(seed);
    this.#random = seededRandom(seed ^ 0x2f0b4c47);
    for (let n = 0; n < (seed % 4 === 0 ? 4 : 3); n++) this.world.addHost();
    Object.assign(this.world.network.conditions, { delayMs: 1, jitterMs: 2 });
    const policy = pick(this.#random, ['s3fifo', 'lru', 'fifo']);
    const flags = { ...FLAGS, policy, replicas: pick(this.#random, [2, 3, 3]) };
    this.#cluster = new SimulatedQueueCluster(this.world, flags, seed % 3 === 0 ? 1 : 0);
    this.#cluster.limits = LIMITS;
    this.#cluster.hintMemoryBytes = pick(this.#random, HINT_BYTES);
    this.#workload = new QueueWorkload(this.#cluster, this.#random, 'q');
  }

  /** Resolves to the replies. The commands are sent at once, each through any node. */
  async #sendAll(commands: readonly Command[]): Promise<RespValue[]> {
    const cluster = this.#cluster;
    const replies: RespValue[] = [];
    let left = commands.length;
    for (const [n, command] of commands.entries())
      cluster.call(pick(this.#random, cluster.listening), CACHE, [command], (reply) => {
        replies[n] = reply;
        left--;
      });
    await this.#workload.waitWhile(() => (left > 0 ? 'there is no reply' : undefined));
    return replies;
  }

  /** Returns a command, and what its acknowledgement at a time means. */
  #drawWrite(name: string, model: KeyModel): [Command, (nowMs: number) => void] {
    const draw = this.#random.below(10);
    if (draw < 2) return [['DEL', name], (nowMs) => model.end(nowMs)];
    if (draw < 4)
      return [['PEXPIRE', name, `${SHORT_TTL_MS}`], (nowMs) => model.end(nowMs + SHORT_TTL_MS)];
    if (draw < 5) {
      model.willRenew(this.world.nowMs);
      return [['EXPIRE', name, '3600'], () => undefined];
    }
    const value = `v${this.#written++}`;
    model.willWrite(value);
    const set = ['SET', name, value.padEnd(pick(this.#random, VALUE_BYTES))] as const;
    return [draw < 7 ? [...set, 'XX'] : set, (nowMs) => model.end(nowMs, value)];
  }

  async #write(): Promise<void> {
    const writes = this.#keys.map(({ name, model }) => this.#drawWrite(name, model));
    const replies = await this.#sendAll(writes.map(([command]) => command));
    for (const [n, [, onAcknowledged]] of writes.entries())
      if (!(replies[n] instanceof Error)) onAcknowledged(this.world.nowMs);
  }

  async #clear(): Promise<void> {
    let status: number | undefined;
    const via = this.#cluster.node(pick(this.#random, this.#cluster.listening));
    via.send({ opcode: OP_CLEAR }, (response) => {
      status = response.status;
    });
    await this.#workload.waitWhile(() => (status === undefined ? 'a clear is open' : undefined));
    if (status === STATUS.OK) for (const { model } of this.#keys) model.end(this.world.nowMs);
  }

  async #flood(): Promise<void> {
    for (let sent = 0; sent < PAGES.count; sent += 10) {
      const page = (n: number): Command => ['SET', `{${n % TAGS}}${this.#written++}`, PAGES.value];
      await this.#sendAll(Array.from({ length: 10 }, (_, n) => page(sent + n)));
    }
  }

  /** Sends a read of each of these keys through a node, and does not wait for the replies. */
  #read(via: string, keys = this.#keys): void {
    const sentMs = this.world.nowMs;
    for (const { name, model } of keys) {
      const level = pick(this.#random, [undefined, LEVEL_DEFAULT, LEVEL_QUORUM]);
      const check = (value: string | undefined): void => {
        this.reads++;
        const problem = model.check(value?.trimEnd(), sentMs);
        const how = level === undefined ? 'GET' : `a get at level ${level}`;
        if (problem) this.violations.push(`${how} of ${name} on ${via} at ${sentMs}: ${problem}`);
      };
      if (level === undefined) {
        const onReply = (reply: RespValue) => check(typeof reply === 'string' ? reply : undefined);
        this.#cluster.call(via, CACHE, [['GET', name]], onReply);
        continue;
      }
      const onResponses = (responses: Uint8Array): void => {
        const response = new ResponseReader();
        response.reset(responses);
        response.next();
        check(response.status === STATUS.OK ? `${Buffer.from(response.body())}` : undefined);
        connection.close();
      };
      const connection = this.#cluster.node(via).connect(onResponses, true);
      const request = requestFrame({ id: 0, opcode: OP_GET, key: Buffer.from(name), level });
      this.world.host(via).timers.soon(() => connection.receive(request));
    }
  }

  /** Reads a few keys all the time until the cluster is stable, and then all of them. */
  async #settle(): Promise<void> {
    const cluster = this.#cluster;
    await this.#workload.waitWhile(() => {
      const first = this.#random.below(KEYS);
      for (const id of cluster.listening) this.#read(id, this.#keys.slice(first, first + 1));
      return cluster.findInstability();
    });
    for (const id of cluster.listening) this.#read(id);
    await cluster.sleep(1_000);
  }

  async #stop(ids: readonly string[], signal: 'SIGKILL' | 'SIGTERM'): Promise<void> {
    let left = ids.length;
    for (const id of ids) void this.#cluster.stop(id, signal).then(() => left--);
    await this.#workload.waitWhile(() => (left > 0 ? 'a node is stopping' : undefined));
  }

  #note(fault: string): void {
    this.#cluster.note(fault);
    const name = fault.split(' ')[0] as string;
    this.faultsFired[name] = (this.faultsFired[name] ?? 0) + 1;
  }

  async #runRound(): Promise<void> {
    const cluster = this.#cluster;
    const [away, fault] = [pick(this.#random, cluster.members), pick(this.#random, FAULTS)];
    const others = cluster.members.filter((id) => id !== away);
    await this.#write();
    // Keys that are read outlive the pages on the node that misses their next write.
    for (const id of cluster.members) this.#read(id);
    await cluster.sleep(2 * cluster.lagMs);
    this.#note(`${fault} ${away}`);
    cluster.avoided.add(away);
    if (fault === 'cut') cluster.cutOff([away]);
    else if (fault === 'freeze') await cluster.freeze(away);
    else await this.#stop([away], fault === 'kill' ? 'SIGKILL' : 'SIGTERM');
    await cluster.sleep(FAILOVER_MS);
    await this.#write();
    if (this.#random.below(8) === 0) await this.#clear();
    if (this.#random.below(2) === 0) await this.#write();
    await this.#flood();
    if (this.#random.below(2) === 0) for (const id of others) await cluster.compact(id);
    await cluster.sleep(2 * cluster.lagMs);
    const restart = pick(this.#random, RESTARTS);
    if (restart !== 'none') {
      this.#note(`restart ${restart}`);
      await this.#stop(others, restart);
      for (const id of others) await cluster.start(id);
    }
    this.#note('return');
    if (fault === 'cut') cluster.heal();
    else if (fault === 'freeze') cluster.thaw(away);
    else await cluster.start(away);
    if (fault !== 'cut') cluster.avoided.delete(away);
    await this.#settle();
    cluster.avoided.delete(away);
  }

  async run(): Promise<void> {
    for (const id of this.#cluster.members) await this.#cluster.start(id);
    await this.#settle();
    for (let round = 0; round < ROUNDS; round++) await this.#runRound();
    await this.#settle();
  }
}

export async function runReplaced(seed: number): Promise<Report> {
  const scenario = new ReplacedScenario(seed);
  const { world, faultsFired, violations } = scenario;
  try {
    await scenario.run();
  } catch (error) {
    if (!(error instanceof QueueViolation)) throw error;
    violations.push(error.message);
  }
  for (const host of world.hosts.values()) host.crash(false);
  return {
    seed,
    nodes: world.hosts.size,
    acked: scenario.reads,
    isScripted: true,
    faultsFired,
    simulatedMs: world.nowMs,
    events: world.scheduler.count,
    hash: world.trace.hash,
    violations: [...violations.slice(0, 2), ...violations.slice(2).slice(-2)],
  };
}
