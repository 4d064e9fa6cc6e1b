/**
 * The `operator` scenario. An operator starts, stops, kills, wipes, adds, removes and replaces
 * nodes in any order and without waiting, while clients write strong keys and take locks through
 * every node. The seed selects the way to bootstrap, whether there are data directories, and
 * whether the cluster starts as one node or as three.
 *
 * - The history is linearizable, so no write is lost, no read is stale and no lock has two holders.
 *   It starts anew only when the last copy of a cluster's state is gone.
 * - No node drops a strong key without a command, and fencing tokens grow, also across clusters.
 * - A second cluster forms only where the guide says that it can, and is then reported.
 * - The nodes end as one working cluster. That takes a destructive command only if some node
 *   has lost its state.
 */

import type { ResponseReader } from '../../src/protocol/responseReader.js';
import { FIRST_ERROR, STATUS } from '../../src/protocol/status.js';
import { ChangeError } from '../../src/topology/change.js';
import {
  checkLinearizable,
  type Input,
  type Operation,
  type Result,
} from '../support/linearizability.js';
import type { Host } from './host.js';
import { addressOf } from './memberNode.js';
import { type Flags, OperatedCluster, type OperatedNode } from './operatedCluster.js';
import { type Report, reportOn } from './report.js';
import { strongFrame } from './strongCluster.js';
import { outputOf, requestOf } from './strongScenario.js';
import { World } from './world.js';

const WAYS = ['no seeds', 'seed list', 'expect'] as const;
const ACTIONS = ['start', 'stop', 'kill', 'wipe', 'restart', 'grow', 'shrink', 'replace'] as const;
const STEPS = 8;
const EXPECT = 3;
const NODES_MAX = 5;
const DEADLINE_MS = 3_000;
const THINK_MS = 600;
/** The hash tags are of different shards. */
const TAGS = ['{a}', '{b}'];
/** A member that has run for this long has contacted every node that it knows of. */
const CONTACT_MS = 4_000;
const SETTLE_MS = 45_000;

class OperatorScenario {
  readonly #world: World;
  readonly #cluster: OperatedCluster;
  readonly #way: (typeof WAYS)[number];
  /** The machines that the operator wants in the cluster. */
  #hosts: Host[] = [];
  /** The listing of a discovery provider: the addresses of `#hosts`. */
  readonly #listing: string[] = [];
  readonly #history: Operation[] = [];
  readonly #violations = new Set<string>();
  readonly #fired: Record<string, number> = {};
  /** The ids of all clusters that have served, the current one last. */
  readonly #clusters: string[] = [];
  /** Part of each key. It changes when all keys are gone, rightly. */
  #era = 0;
  #isSplit = false;
  #hasLostState = false;
  #hasReset = false;
  #isWorking = true;
  /** By key, the tokens of the locks that are held. */
  readonly #locks = new Map<string, string>();
  #highestToken = { token: 0n, grantedMs: 0 };

  constructor(seed: number) {
    this.#world = new World(seed);
    this.#way = WAYS[seed % WAYS.length] ?? 'no seeds';
    this.#cluster = new OperatedCluster(this.#world, seed % 2 === 0);
  }

  get #running(): OperatedNode[] {
    return this.#hosts.flatMap((host) => this.#cluster.running.get(host) ?? []);
  }

  #pick<T>(items: readonly T[]): T | undefined {
    return items[this.#world.random.below(Math.max(1, items.length))];
  }

  #within(maxMs: number, task: () => void): void {
    const { scheduler, random, nowMs } = this.#world;
    scheduler.at(nowMs + random.fraction() ** 3 * maxMs, task);
  }

  #count(event: string): void {
    this.#fired[event] = (this.#fired[event] ?? 0) + 1;
  }

  // The operator.

  #setHosts(hosts: Host[]): void {
    this.#hosts = hosts;
    this.#listing.splice(0, this.#listing.length, ...hosts.map(addressOf));
  }

  /** The flags that the guide prescribes for the present set of machines. */
  #flagsOf(host: Host): Flags {
    if (this.#hosts.length === 1 || (this.#way === 'no seeds' && host.id === 'n1')) return {};
    if (this.#way === 'seed list') return { join: this.#hosts.map(addressOf) };
    if (this.#way === 'expect')
      return { join: this.#listing, hasDynamicSeeds: true, expect: EXPECT };
    return { join: this.#hosts.filter((other) => other !== host).map(addressOf) };
  }

  #start(host: Host): void {
    if (this.#hosts.includes(host)) this.#cluster.start(host, this.#flagsOf(host));
  }

  #kill(host: Host, wipe = false): void {
    this.#hasLostState ||= wipe || !this.#cluster.isDurable;
    this.#cluster.kill(host, wipe);
  }

  #stop(host: Host, restartWithinMs?: number): void {
    this.#hasLostState ||= !this.#cluster.isDurable;
    this.#cluster.stop(host, () => {
      if (restartWithinMs !== undefined) this.#within(restartWithinMs, () => this.#start(host));
    });
  }

  /** A single node is restarted with its new flags, before or after the new nodes start. */
  #grow(count: number): void {
    const { random } = this.#world;
    const [only] = this.#hosts.length === 1 ? this.#hosts : [];
    const added = this.#world.addHosts(count);
    // Some machines were tried on their own first, and have a one-node cluster on their disk.
    const tried = added.filter(() => this.#cluster.isDurable && random.below(4) === 0);
    for (const host of tried) this.#cluster.start(host, {});
    this.#world.run(100);
    for (const host of tried) this.#cluster.kill(host);
    this.#setHosts([...this.#hosts, ...added]);
    if (only !== undefined && this.#way !== 'no seeds') this.#stop(only, 30_000);
    for (const host of added) this.#within(6_000, () => this.#start(host));
  }

  #retire(host: Host): void {
    this.#cluster.kill(host, true);
    this.#setHosts(this.#hosts.filter((other) => other !== host));
  }

  #shrink({ host, decommission, view }: OperatedNode): void {
    if (view.topology === undefined || decommission.start() !== undefined) return;
    const timer = host.timers.every(500, () => {
      if (!decommission.started) timer.cancel();
      else if (view.memberOf(host.id) === undefined) {
        timer.cancel();
        host.timers.after(3_000, () => this.#retire(host));
      }
    });
  }

  /** The machine is gone for good. Another is started, and the old one is forgotten. */
  #replace(host: Host): void {
    this.#hasLostState = true;
    this.#grow(1);
    this.#retire(host);
    this.#world.scheduler.at(this.#world.nowMs + 8_000, () =>
      this.#pick(this.#running)?.controller.metadata.propose({ kind: 'remove', id: host.id }),
    );
  }

  #restart(host: Host): void {
    const how = this.#world.random.below(3);
    if (how === 0) this.#stop(host, 4_000);
    else {
      this.#kill(host, how === 1);
      this.#within(4_000, () => this.#start(host));
    }
  }

  #act(): void {
    const { random } = this.#world;
    const size = this.#hosts.length;
    const action = size === 1 && random.below(2) === 0 ? 'grow' : (this.#pick(ACTIONS) ?? 'start');
    const host = this.#pick(this.#hosts) as Host;
    const node = this.#cluster.running.get(host);
    if (action === 'grow' && size < NODES_MAX) this.#grow(size === 1 ? 2 : 1);
    else if (action === 'replace' && size >= EXPECT) this.#replace(host);
    else if (action === 'start' || node === undefined)
      for (const one of this.#hosts) this.#start(one);
    else if (action === 'shrink' && size > EXPECT) this.#shrink(node);
    else if (action === 'stop') this.#stop(host);
    else if (action === 'kill' || action === 'wipe') this.#kill(host, action === 'wipe');
    else this.#restart(host);
    this.#count(action);
  }

  // The clients.

  #inputFor(tag: string): Input {
    const roll = this.#world.random.below(8);
    const value = `v${this.#history.length}`;
    const [key, lock] = [`${tag}${this.#era}`, `${tag}${this.#era} lock`];
    if (roll < 3) return { op: 'get', key };
    if (roll < 4) return { op: 'set', key, value };
    const token = roll === 4 ? this.#locks.get(lock) : undefined;
    if (token === undefined) return { op: 'set', key: lock, value, ifAbsent: true };
    const compare = [{ key: lock, version: token }];
    return { op: 'txn', compare, onSuccess: [{ op: 'del', key: lock }], onFailure: [] };
  }

  #work(): void {
    if (!this.#isWorking) return;
    const { scheduler, random, nowMs } = this.#world;
    scheduler.at(nowMs + random.fraction() * THINK_MS, () => this.#work());
    const node = this.#pick(this.#running);
    if (node !== undefined) this.#submit(node, this.#pick(TAGS) ?? '');
  }

  #submit({ strong }: OperatedNode, tag: string, input = this.#inputFor(tag)): Operation {
    const era = this.#era;
    const times = { start: this.#world.nowMs, end: Number.POSITIVE_INFINITY };
    const client = this.#history.length;
    const operation: Operation = { client, group: tag + era, ...times, input, outcome: 'unknown' };
    this.#history.push(operation);
    strong.submit(strongFrame({ ...requestOf(input), deadlineMs: DEADLINE_MS }), (response) => {
      if (response === undefined) return;
      this.#watchClusters();
      if (era === this.#era && !this.#isSplit) this.#record(operation, response);
    });
    return operation;
  }

  #record(operation: Operation, response: ResponseReader): void {
    const { input, start } = operation;
    const { nowMs } = this.#world;
    operation.end = nowMs;
    if (response.status === STATUS.UNAVAILABLE) operation.outcome = 'failed';
    if (response.status >= FIRST_ERROR) return;
    operation.outcome = 'ok';
    operation.output = outputOf(input, response);
    const { ok, version = '' } = operation.output as Result;
    if (input.op !== 'set' || !input.ifAbsent || !ok) return;
    this.#locks.set(input.key, version);
    const { token, grantedMs } = this.#highestToken;
    if (BigInt(version) > token) this.#highestToken = { token: BigInt(version), grantedMs: nowMs };
    else if (grantedMs + 1 < start) this.#violations.add('a later fencing token is lower');
  }

  // The invariants.

  #watchClusters(): void {
    for (const node of this.#running) {
      const { cluster } = node.view.topology ?? {};
      if (cluster === undefined || node.mayBeInOtherCluster() || this.#clusters.includes(cluster))
        continue;
      this.#onNewCluster(node, this.#clusters.at(-1));
      this.#clusters.push(cluster);
    }
  }

  #onNewCluster({ view, flags }: OperatedNode, old: string | undefined): void {
    if (old === undefined || this.#isSplit) return;
    const cluster = this.#cluster;
    const holders = this.#hosts.filter((host) => cluster.topologyOn(host)?.cluster === old);
    const nodes = holders.flatMap((host) => cluster.running.get(host) ?? []);
    const isVacant = ({ controller, strong }: OperatedNode): boolean =>
      controller.metadata.isAlone && !strong.groups.holdsKeys;
    if (holders.length === 0 || (holders.length === 1 && nodes.some(isVacant))) {
      this.#era++;
      this.#count('new cluster');
      return;
    }
    const couldTell = ({ startedMs, isStopping }: OperatedNode): boolean =>
      !isStopping && startedMs < this.#world.nowMs - CONTACT_MS;
    const isListed = (host: Host): boolean => flags.join?.includes(addressOf(host)) === true;
    const hasBootstrapped = view.topology?.version === 1 && view.topology.target.members.length > 1;
    const waitsForAll = cluster.isDurable && this.#way === 'seed list' && hasBootstrapped;
    if (nodes.some(couldTell)) this.#violations.add('a cluster formed beside a running one');
    else if (waitsForAll && holders.some(isListed))
      this.#violations.add('a cluster formed although a seed belongs to another');
    else {
      this.#isSplit = true;
      this.#count('second cluster');
    }
  }

  #runUntil(isDone: () => boolean, maxMs: number): boolean {
    for (let ms = 0; ms < maxMs && !isDone(); ms += 250) {
      this.#world.run(250);
      this.#watchClusters();
    }
    return isDone();
  }

  readonly #isOneCluster = (): boolean => {
    const nodes = this.#running;
    const ids = nodes.map(({ controller: { metadata } }) => metadata.topology?.cluster);
    const isMember = ({ controller, mayBeInOtherCluster }: OperatedNode): boolean =>
      controller.metadata.isMember && !mayBeInOtherCluster();
    return new Set(ids).size === 1 && nodes.every(isMember) && this.#newest !== undefined;
  };

  /** The member with the newest topology, if the running nodes are a majority of that. */
  get #newest(): OperatedNode | undefined {
    const [first] = this.#members;
    const { members = [] } = first?.view.topology?.target ?? {};
    const present = this.#members.filter(({ host }) => members.some(({ id }) => id === host.id));
    return 2 * present.length > members.length ? first : undefined;
  }

  /** The running nodes that take themselves for members, the newest topology first. */
  get #members(): OperatedNode[] {
    const versionOf = ({ view }: OperatedNode): number => view.topology?.version ?? 0;
    const members = this.#running.filter(
      ({ controller: { metadata } }) => metadata.isMember && !metadata.isDissolved,
    );
    return members.sort((a, b) => versionOf(b) - versionOf(a));
  }

  /** Reads both keys of each shard through every node. */
  readonly #isServing = (): boolean => {
    const reads = this.#running.flatMap((node) =>
      TAGS.flatMap((tag) =>
        ['', ' lock'].map((name) =>
          this.#submit(node, tag, { op: 'get', key: `${tag}${this.#era}${name}` }),
        ),
      ),
    );
    this.#runUntil(() => reads.every(({ end }) => Number.isFinite(end)), DEADLINE_MS + 500);
    return reads.every(({ outcome }) => outcome === 'ok');
  };

  #useCommand(name: string, run: (node: OperatedNode) => void): void {
    const [node] = this.#members;
    if (node === undefined) return;
    if (!this.#hasLostState) this.#violations.add(`${name} is needed, although no state was lost`);
    this.#count(name);
    try {
      run(node);
    } catch (error) {
      if (!(error instanceof ChangeError)) throw error;
      this.#violations.add(`${name} is refused: ${error.message}`);
    }
  }

  /** Does what the log and the status tell an operator to do. Returns what is still wrong. */
  #settle(): string | undefined {
    const cluster = this.#cluster;
    const isSettled = (): boolean => this.#isSplit || this.#isOneCluster();
    if (!this.#runUntil(isSettled, SETTLE_MS / 2)) {
      // Nodes wait for seeds that were retired, or for a cluster whose last node is gone.
      const waiting = this.#running.filter(({ view }) => view.topology === undefined);
      for (const { host } of waiting) cluster.kill(host);
      for (const { host } of waiting) this.#start(host);
      if (!this.#runUntil(isSettled, SETTLE_MS) && this.#newest === undefined && this.#hasOwner)
        this.#useCommand('recover', (node) => cluster.recover(node));
    }
    // Nodes that only join need one that was started without seeds.
    if (this.#way === 'no seeds' && this.#members.length === 0) return undefined;
    if (!this.#runUntil(isSettled, SETTLE_MS)) {
      this.#discardRemains();
      if (!this.#runUntil(isSettled, SETTLE_MS)) return 'the nodes are not one cluster';
    }
    if (this.#isSplit) return this.#checkSplit();
    if ([1, 2, 3, 4].some(this.#isServing)) return undefined;
    this.#checkDroppers();
    this.#hasReset = true;
    this.#era++;
    this.#useCommand('reset-shard', (node) => cluster.resetShards(node));
    return [1, 2, 3, 4].some(this.#isServing) ? undefined : 'a shard is unavailable';
  }

  /** Whether `recover` has a survivor to continue with: a standby or a former member is none. */
  get #hasOwner(): boolean {
    return this.#members.some(({ view }) => (view.memberOf(view.self)?.weight ?? 0) > 0);
  }

  /** Restarts all nodes without their cluster files, if no owner of their cluster is left. */
  #discardRemains(): void {
    if (this.#hasOwner || !this.#hasLostState) return;
    this.#count('discard');
    for (const host of this.#hosts) this.#cluster.kill(host, true);
    for (const host of this.#hosts) this.#start(host);
  }

  #checkSplit(): string | undefined {
    const isReported = (): boolean => {
      const clusters = new Set(this.#members.map(({ view }) => view.topology?.cluster));
      const reporters = this.#members.filter(({ controller }) => controller.foreignNodes.length);
      return clusters.size <= 1 || reporters.length === this.#members.length;
    };
    return this.#runUntil(isReported, SETTLE_MS) ? undefined : 'a second cluster is not reported';
  }

  #checkDroppers(): void {
    const [id] = this.#cluster.droppers;
    if (id !== undefined && !this.#hasReset) this.#violations.add(`${id} dropped strong keys`);
  }

  #operate(): void {
    const { random, network } = this.#world;
    network.conditions.loss = random.below(2) * 0.03;
    const size = random.below(2) === 0 ? 1 : EXPECT;
    this.#setHosts(this.#world.addHosts(size));
    for (const host of this.#hosts) this.#within(3_000, () => this.#start(host));
    this.#work();
    this.#runUntil(() => this.#locks.size > 0, random.below(8) === 0 ? 3_000 : SETTLE_MS);
    for (let step = 0; step < STEPS; step++) {
      this.#act();
      this.#runUntil(() => false, random.fraction() ** 2 * 12_000);
    }
    network.conditions.loss = 0;
    // Stops that are under way end first.
    this.#runUntil(() => this.#running.every(({ isStopping }) => !isStopping), SETTLE_MS);
    for (const host of this.#hosts) this.#start(host);
  }

  run(): Report {
    const world = this.#world;
    this.#operate();
    const problem = this.#settle();
    this.#isWorking = false;
    const reasons = this.#running.map(({ controller }) => controller.waitReason ?? '');
    if (problem !== undefined) this.#violations.add([problem, ...new Set(reasons)].join(' | '));
    this.#checkDroppers();
    const verdict = checkLinearizable(this.#history);
    if (!verdict.ok) this.#violations.add(`not linearizable: ${verdict.reason}`);
    const setUp = `${this.#way}, ${this.#cluster.isDurable ? 'with' : 'without'} disks`;
    return reportOn(
      world,
      {
        acked: this.#history.filter(({ outcome }) => outcome === 'ok').length,
        isScripted: true,
        faultsFired: this.#fired,
      },
      [...this.#violations].map((text) => `${setUp}: ${text}`),
    );
  }
}

export function runOperator(seed: number): Report {
  return new OperatorScenario(seed).run();
}
