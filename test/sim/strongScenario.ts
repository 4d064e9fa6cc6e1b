/**
 * The `strong` scenario. Clients run reads, writes, counters and transactions through any of five
 * nodes (`strongCluster.ts`), under all faults of `faults.ts`, failing disks, and nodes that join
 * and leave.
 *
 * - The history is linearizable.
 * - A running node responds to every request by its deadline, unless it is paused.
 * - After healing, every shard has a leader and the voters that the topology wants.
 */
import { seededRandom } from '../../src/base/random.js';
import { DEFAULT_CODEC } from '../../src/protocol/codec.js';
import type { Request } from '../../src/protocol/request.js';
import {
  delRequest,
  getRequest,
  incrRequest,
  setRequest,
} from '../../src/protocol/requestBuilders.js';
import type { ResponseReader } from '../../src/protocol/responseReader.js';
import { FIRST_ERROR, STATUS, statusName } from '../../src/protocol/status.js';
import {
  type Comparison,
  nestedResponses,
  transactionRequest,
} from '../../src/protocol/transactionBuilder.js';
import { FLAG_DELTA, FLAG_WITH_META } from '../../src/protocol/wire.js';
import {
  type Compare,
  checkLinearizable,
  type Input,
  type Operation,
  type Output,
  type Read,
  type Result,
  type Write,
} from '../support/linearizability.js';
import { FaultInjector } from './faults.js';
import { type Report, reportOn } from './report.js';
import { StrongCluster, strongFrame } from './strongCluster.js';
import { World } from './world.js';

const IDS = [...'abcde'];
const SHARDS = 2;
const CLIENTS = 6;
const FAULT_MS = 60_000;
const CALM_MS = 8_000;
const DEADLINE_MS = 1_500;
const THINK_MS = 60;
/** A client moves to fresh keys after this time, which keeps the checker's search small. */
const GROUP_MS = 10_000;

export function requestOf(input: Input): Request {
  const { op } = input;
  if (op === 'get') return getRequest(input.key, true);
  if (op === 'del') return delRequest(input.key, undefined, false);
  if (op === 'incr')
    return { ...incrRequest(input.key, input.by, undefined), flags: FLAG_DELTA | FLAG_WITH_META };
  if (op === 'set') {
    const { key, value, ifAbsent, ifVersion } = input;
    return setRequest(
      key,
      value,
      { ifAbsent, ifVersion: ifVersion ? BigInt(ifVersion) : undefined },
      true,
    );
  }
  const comparisonOf = ({ key, version }: Compare): Comparison =>
    version === undefined ? { key, absent: true } : { key, version: BigInt(version) };
  return transactionRequest({
    compare: input.compare.map(comparisonOf),
    onSuccess: input.onSuccess,
    onFailure: input.onFailure,
  });
}

function resultOf({ op }: Read | Write, response: ResponseReader): Result {
  const ok = response.status === STATUS.OK;
  if (!ok || op === 'del') return { ok };
  const version = String(response.version());
  return op === 'set'
    ? { ok, version }
    : { ok, version, value: String(DEFAULT_CODEC.readGet(response)) };
}

export function outputOf(input: Input, response: ResponseReader): Output {
  if (input.op !== 'txn') return resultOf(input, response);
  const [succeeded, nested] = nestedResponses(response);
  const results = (succeeded ? input.onSuccess : input.onFailure).map((step) => {
    nested.next();
    return resultOf(step, nested);
  });
  return { succeeded, results };
}

class StrongScenario {
  readonly history: Operation[] = [];
  readonly violations = new Set<string>();
  readonly fired = { membership: 0, diskError: 0 };
  readonly world: World;
  readonly #cluster: StrongCluster;
  /** The last version that any client has seen, by key. */
  readonly #versions = new Map<string, string>();
  #values = 0;
  #isWorking = true;
  #isFaulty = true;
  /** A node has lost its disk, and is not replaced in all its groups yet. */
  #isRebuilding = false;
  #pending = 0;

  constructor(seed: number) {
    const world = new World(seed);
    this.world = world;
    this.#cluster = new StrongCluster(world, IDS.slice(0, 3), { shards: SHARDS });
    this.#cluster.runUntil(() => this.#cluster.isSettled);
    for (const id of IDS.slice(3)) this.#cluster.start(id, false);
    this.#cluster.topologyDelayMs = () => world.random.fraction() ** 3 * 3_000;
  }

  #inputFor(group: string): Input {
    const { random } = this.world;
    const [key, other] =
      random.below(2) === 0 ? [`${group}x`, `${group}y`] : [`${group}y`, `${group}x`];
    const set = (of: string) => ({ op: 'set', key: of, value: `v${this.#values++}` }) as const;
    const version = this.#versions.get(key);
    const roll = random.below(20);
    if (roll < 7) return { op: 'get', key: roll === 0 ? `${group}n` : key };
    if (roll < 10) return set(key);
    if (roll < 12)
      return { ...set(key), ...(version ? { ifVersion: version } : { ifAbsent: true }) };
    if (roll < 13) return { op: 'del', key };
    if (roll < 16) return { op: 'incr', key: `${group}n`, by: 1 };
    return {
      op: 'txn',
      compare: [version ? { key, version } : { key, absent: true }],
      onSuccess: [set(key), set(other)],
      onFailure: [key, other].map((of) => ({ op: 'get', key: of })),
    };
  }

  #work(client: number): void {
    if (!this.#isWorking) return;
    const { world } = this;
    const { random, scheduler } = world;
    const next = (): void =>
      void scheduler.at(world.nowMs + random.fraction() * THINK_MS, () => this.#work(client));
    const id = IDS[random.below(IDS.length)] ?? '';
    const node = this.#cluster.nodes.get(id);
    if (node === undefined || !this.#cluster.isMember(id)) {
      next();
      return;
    }
    const group = `{${Math.floor(world.nowMs / GROUP_MS)}.${random.below(3)}}`;
    const input = this.#inputFor(group);
    const end = Number.POSITIVE_INFINITY;
    const operation: Operation = {
      client,
      group,
      start: world.nowMs,
      end,
      input,
      outcome: 'unknown',
    };
    this.history.push(operation);
    // A client gives up on a paused node, whose late response still counts.
    const timeout = scheduler.at(world.nowMs + DEADLINE_MS, next);
    this.#pending++;
    node.submit(strongFrame({ ...requestOf(input), deadlineMs: DEADLINE_MS }), (response) => {
      this.#pending--;
      if (response !== undefined) this.#record(operation, response);
      if (world.nowMs >= operation.start + DEADLINE_MS) return;
      timeout.task = undefined;
      next();
    });
  }

  #record(operation: Operation, response: ResponseReader): void {
    const { status } = response;
    const { input } = operation;
    operation.end = this.world.nowMs;
    if (status === STATUS.UNAVAILABLE) operation.outcome = 'failed';
    else if (status < FIRST_ERROR) {
      operation.outcome = 'ok';
      operation.output = outputOf(input, response);
      const { version } = operation.output as Result;
      if (input.op !== 'txn' && version !== undefined) this.#versions.set(input.key, version);
    } else if (status !== STATUS.OUTCOME_UNKNOWN && status !== STATUS.DISK_FULL)
      this.violations.add(`unexpected status ${statusName(status)}`);
  }

  /** As an operator would, it changes the members only while the groups are complete. */
  #operate(): void {
    if (!this.#isFaulty) return;
    const { world } = this;
    const cluster = this.#cluster;
    const id = IDS[world.random.below(IDS.length)] ?? '';
    const member = cluster.topology.target.members.find((candidate) => candidate.id === id);
    const owners = cluster.topology.target.members.filter(({ weight }) => weight > 0).length;
    this.#isRebuilding &&= !(cluster.isSettled && cluster.nodes.size === IDS.length);
    if (world.random.below(8) === 0) {
      const disk = cluster.diskOf(id);
      disk.errorCode = 'ENOSPC';
      world.scheduler.at(world.nowMs + world.random.below(3_000), () => {
        disk.errorCode = undefined;
      });
      this.fired.diskError++;
    } else if (cluster.nodes.has(id) && !this.#isRebuilding) {
      if (member === undefined) {
        world.host(id).crash(false);
        cluster.start(id);
      } else if (member.weight > 0 && owners > 3)
        cluster.change({ kind: 'setWeight', id, weight: 0 });
      else if (member.weight === 0 && cluster.isSettled) cluster.change({ kind: 'remove', id });
      else if (member.weight === 0) cluster.change({ kind: 'setWeight', id, weight: 1 });
      this.fired.membership++;
    }
    world.scheduler.at(world.nowMs + world.random.below(2_000), () => this.#operate());
  }

  run(seed: number): Report['faultsFired'] {
    const { world } = this;
    const cluster = this.#cluster;
    const faults = new FaultInjector({
      world,
      random: seededRandom(seed ^ 0x2545f491),
      hosts: IDS.map((id) => world.host(id)),
      maxDown: IDS.length,
      downMaxMs: 6_000,
      restart: ({ id }) => cluster.start(id, cluster.isMember(id)),
      // Two lost disks in one group would be beyond the promise.
      mayWipe: () => !this.#isRebuilding && cluster.isSettled,
      onCrash: ({ id }, wiped) => {
        if (wiped) cluster.diskOf(id).chunks = undefined;
        this.#isRebuilding ||= wiped;
      },
    });
    for (let client = 0; client < CLIENTS; client++) this.#work(client);
    world.run(CALM_MS);
    faults.start();
    this.#operate();
    // The partitions of the injector can last for the whole run.
    for (let ms = 0; ms < FAULT_MS; ms += CALM_MS) {
      world.run(CALM_MS);
      world.network.heal();
    }
    this.#isFaulty = false;
    faults.stop();
    world.run(CALM_MS);
    if (!cluster.runUntil(() => cluster.isSettled))
      this.violations.add('a shard has not recovered');
    this.#isWorking = false;
    world.run(20_000);
    if (this.#pending > 0) this.violations.add(`${this.#pending} requests got no response`);
    // A wipe needs complete groups, which some seeds never have.
    const { wipe, ...others } = faults.fired;
    return { ...others, ...this.fired, ...(wipe ? { wipe } : {}) };
  }
}

export function runStrong(seed: number): Report {
  const scenario = new StrongScenario(seed);
  const faultsFired = scenario.run(seed);
  const { world, history, violations } = scenario;
  const verdict = checkLinearizable(history);
  if (!verdict.ok) violations.add(`not linearizable: ${verdict.reason}`);
  return reportOn(
    world,
    { acked: history.filter(({ outcome }) => outcome === 'ok').length, faultsFired },
    violations,
  );
}
