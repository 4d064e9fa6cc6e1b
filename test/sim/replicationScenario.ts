/**
 * The `replication` scenario. Clients use all of 3 to 7 nodes, with three owners per key, while the
 * network, clocks and nodes fail. Then everything heals.
 *
 * - A write acknowledged at `quorum` is on a majority of its owners at that moment.
 * - A read at `quorum` sees every earlier write acknowledged at `quorum`, or a newer one.
 * - A write that was definitely rejected is never visible.
 * - A read at `one` with a read-your-writes token sees that client's writes, on any node.
 * - In the end all owners of a key agree, and none has a version older than an acknowledged one,
 *   even if the last acknowledged write has expired.
 * - The same holds for edits of large collections (`editWorkload.ts`).
 *
 * A crashed node restarts with its store, as if its data log were complete, but loses its
 * replication queue; repair must cover that. A wiped node may lose writes acknowledged at `one`,
 * but writes acknowledged at `quorum` must stay readable. Some seeds wipe a second node before the
 * first has recovered. Those may lose quorum writes, but every node must still finish recovery.
 */
import { seededRandom } from '../../src/base/random.js';
import { versionTimeMs } from '../../src/base/versionTime.js';
import { STATUS } from '../../src/protocol/status.js';
import {
  FLAG_TTL,
  FLAG_WITH_META,
  LEVEL_ONE,
  LEVEL_QUORUM,
  OP_DELETE,
  OP_GET,
  OP_SET,
} from '../../src/protocol/wire.js';
import { EditWorkload } from './editWorkload.js';
import { type Fault, FaultInjector } from './faults.js';
import { type FullNode, Volume } from './fullNode.js';
import type { Host } from './host.js';
import { type Report, reportOn } from './report.js';
import { ScriptedCluster } from './scriptedCluster.js';
import { SHARED_KEYS, TokenClient } from './tokenClient.js';
import { wipeAfterWrite } from './wipeAfterWrite.js';
import { World } from './world.js';

/** A wiped node recovers within this time once it reaches its peers. */
const RECOVERY_MS = 6_000;
const FAULT_PHASE_MS = 40_000;
const HEALING_MS = 40_000;
const STEP_MS = 25;
const KEYS = 40;
const REPLICAS = 3;
const CALM_EDITS = 100;
const DEADLINE_MS = 2_000;
/** Maximum TTL of the expiring keys. */
const TTL_MAX_MS = 5_000;
const MAX_SKEW_MS = 500;
/** Short enough for several crashes per seed. */
const DOWN_MAX_MS = 12_000;
/** Number of writes sent to a node right after its clock jumps. */
const BURST = 8;
/** If all packets were lost, a host's connections would be reset once in this many steps. */
const RESET_EVERY_STEPS = 4;
const KINDS: readonly Fault[] = [
  ...(['loss', 'duplication', 'clogging', 'oneWay'] as const),
  ...(['partition', 'pause', 'skew'] as const),
];
const CRASHES: readonly Fault[] = ['crash', 'wipe'];

class ReplicationScenario {
  readonly #world: World;
  readonly #cluster: ScriptedCluster;
  /** Hosts that are down and will restart empty. */
  readonly #wiped = new Set<string>();
  readonly #hosts: Host[];
  /** Every fifth seed enforces a clock skew limit. */
  readonly #maxSkewMs: number | undefined;
  /** Nodes whose clock was skewed at any time. */
  readonly #everSkewed = new Set<string>();
  /** True once a skewed clock was nearly right, after which its versions are accepted. */
  #hadCorrection = false;
  readonly #violations: string[] = [];
  /** The highest acknowledged version of each key: at any level, and at `quorum`. */
  readonly #acked = new Map<string, bigint>();
  readonly #quorum = new Map<string, bigint>();
  readonly #tokenClients = [1, 2].map(() => new TokenClient());
  readonly #edits: EditWorkload;
  /**
   * Even seeds have repair and crashes. In odd seeds, replication, hints and resends must be
   * enough, because repair would hide their bugs.
   */
  readonly #hasRepair: boolean;
  #count = 0;
  /** Numbers the writes; each value starts with its number. */
  #sets = 0;
  readonly #rejected = new Set<string>();
  readonly #seen = new Set<string>();
  #hinted = false;
  /** Number of wipes since the first write at `one`. */
  #wipes = 0;
  /** Every eighth seed may wipe a node while another is still recovering. */
  readonly #allowsDoubleWipe: boolean;
  /** True once two nodes had lost their data at the same time. */
  #hadDoubleWipe = false;

  constructor(seed: number) {
    this.#maxSkewMs = seed % 5 === 0 ? MAX_SKEW_MS : undefined;
    this.#hasRepair = seed % 2 === 0;
    this.#allowsDoubleWipe = seed % 8 === 0;
    this.#world = new World(seed);
    this.#edits = new EditWorkload(this.#world, seed, (...edit) => this.#checkMajority(...edit));
    const count = 3 + this.#world.random.below(this.#hasRepair ? 5 : 3);
    this.#hosts = this.#world.addHosts(count);
    const flags = { 'max-skew': this.#maxSkewMs === undefined ? '1h' : `${MAX_SKEW_MS}ms` };
    this.#cluster = new ScriptedCluster(this.#world.hosts.keys(), { world: this.#world, flags });
  }

  #ownersOf(key: string): FullNode[] {
    return this.#cluster.holdersOf(key);
  }

  #start(host: Host): void {
    if (!this.#wiped.delete(host.id)) {
      this.#cluster.start(host.id);
      return;
    }
    // A scripted node always has a topology, so only this marker tells it that it has lost writes.
    const volume = new Volume(host);
    volume.save(true);
    this.#cluster.start(host.id, { volume });
  }

  /** Whether any wiped node is still down or recovering. */
  get #isAnyRecovering(): boolean {
    const recovering = this.#cluster.all.some(({ isRecovering }) => isRecovering);
    return recovering || this.#wiped.size > 0;
  }

  /**
   * Makes one owner miss a write and then wipes another. No write has been acknowledged at `one`
   * yet, so nothing may be lost.
   */
  #wipeAfterWrite(): void {
    const world = this.#world;
    const key = 'ambushed';
    wipeAfterWrite({
      world,
      restart: (host) => this.#start(host),
      owners: this.#ownersOf(key).map(({ view }) => world.host(view.self)),
      nodeOf: ({ id }) => this.#cluster.nodes.get(id),
      set: (node) => this.#set(node, key, LEVEL_QUORUM),
      get: (node) => this.#get(node, key),
      wipe: (host) => {
        this.#onCrash(host, true);
        host.crash(true);
      },
    });
    world.run(RECOVERY_MS);
    if (this.#isAnyRecovering) this.#violations.push('a wiped node did not recover after healing');
    this.#wipes = 0;
  }

  /** The store of a crashed node still counts in the checks, unless it was wiped. */
  #onCrash(host: Host, wiped: boolean): void {
    if (!wiped) return;
    this.#wipes++;
    this.#hadDoubleWipe ||= this.#isAnyRecovering;
    this.#wiped.add(host.id);
    this.#cluster.nodes.delete(host.id);
  }

  #recordVersion(known: Map<string, bigint>, key: string, version: bigint): void {
    if (version > (known.get(key) ?? 0n)) known.set(key, version);
  }

  #step(): void {
    const { random } = this.#world;
    for (const { id, running } of this.#hosts) {
      const node = this.#cluster.nodes.get(id);
      if (node === undefined || !running) continue;
      const key = `${random.below(KEYS)}`;
      const level = random.below(2) === 0 ? LEVEL_ONE : LEVEL_QUORUM;
      const kind = random.below(12);
      if (kind < 5) this.#set(node, `s${key}`, level);
      else if (kind < 7) this.#get(node, `s${key}`);
      else if (kind < 9) this.#set(node, `d${key}`, level);
      else if (kind < 10) this.#delete(node, `d${key}`, level);
      else this.#setExpiring(node, `e${key}`, level);
    }
    for (const client of this.#tokenClients) this.#stepTokenClient(client);
    const running = this.#hosts.filter((host) => host.running);
    this.#edits.step(running.flatMap(({ id }) => this.#cluster.nodes.get(id) ?? []));
  }

  #stepTokenClient(client: TokenClient): void {
    const { random } = this.#world;
    const host = this.#hosts[random.below(this.#hosts.length)];
    const node = host?.running === true ? this.#cluster.nodes.get(host.id) : undefined;
    if (node === undefined) return;
    client.sendRandomRequest(node, random, {
      onResponse: () => this.#count++,
      onWrite: (key, version) => this.#recordVersion(this.#acked, key, version),
      onStaleRead: () => {
        if (this.#wipes > 0) return;
        this.#violations.push('a client with a token did not see its own write');
      },
    });
  }

  /** Writes to a node whose clock has jumped, before it can detect the skew. */
  #burst({ id, running }: Host): void {
    const node = running && this.#maxSkewMs !== undefined ? this.#cluster.nodes.get(id) : undefined;
    if (node === undefined) return;
    for (let n = 0; n < BURST; n++) this.#set(node, `s${n}`, LEVEL_ONE);
  }

  #set(node: FullNode, key: string, level: number): void {
    const name = `${this.#sets++}`;
    const value = `${name} ${'v'.repeat(this.#world.random.below(300))}`;
    const request = { opcode: OP_SET, flags: FLAG_WITH_META, key, value, level };
    node.send({ ...request, deadlineMs: DEADLINE_MS }, (response) => {
      if (response.status !== STATUS.OK) {
        if (response.status !== STATUS.OUTCOME_UNKNOWN) this.#recordRejected(name);
        return;
      }
      this.#count++;
      const version = response.version() ?? 0n;
      this.#recordVersion(this.#acked, key, version);
      if (level === LEVEL_QUORUM) this.#checkMajority(key, version);
    });
  }

  /** Sets a key with or without a TTL: an overwrite may expire before every owner has seen it. */
  #setExpiring(node: FullNode, key: string, level: number): void {
    const { random } = this.#world;
    const hasTtl = random.below(3) > 0;
    const flags = FLAG_WITH_META | (hasTtl ? FLAG_TTL : 0);
    const ttl = hasTtl ? { ttlMs: 1 + random.below(TTL_MAX_MS) } : {};
    const request = { opcode: OP_SET, flags, key, value: 'v', level, ...ttl };
    node.send({ ...request, deadlineMs: DEADLINE_MS }, (response) => {
      if (response.status !== STATUS.OK) return;
      this.#count++;
      this.#recordVersion(this.#acked, key, response.version() ?? 0n);
    });
  }

  #recordRejected(name: string): void {
    this.#rejected.add(name);
    if (this.#seen.has(name)) this.#violations.push('a write was rejected after it had been read');
  }

  /** Records that a value was read or is stored. */
  #recordSeen(value: string): void {
    const [name = ''] = value.split(' ');
    this.#seen.add(name);
    if (this.#rejected.has(name)) this.#violations.push('a rejected write is visible');
  }

  #checkMajority(key: string, version: bigint): void {
    this.#recordVersion(this.#quorum, key, version);
    const owners = this.#ownersOf(key);
    const copies = owners.filter((owner) => owner.peek(key).version >= version).length;
    if (2 * copies > REPLICAS || this.#wipes > 0) return;
    this.#violations.push(`a quorum write was acknowledged with only ${copies} copies`);
  }

  #delete(node: FullNode, key: string, level: number): void {
    const request = { opcode: OP_DELETE, key, level, deadlineMs: DEADLINE_MS };
    // With a skew limit, an owner may forward the delete to one with an older version.
    const isLocal = this.#maxSkewMs === undefined && node.view.holds(Buffer.from(key));
    const oldVersion = isLocal ? node.peek(key).version : 0n;
    node.send(request, (response) => {
      if (response.status !== STATUS.OK) return;
      this.#count++;
      // The response has no version, but the tombstone is newer than the owner's old value.
      this.#recordVersion(this.#acked, key, oldVersion + 1n);
      if (level === LEVEL_QUORUM) this.#recordVersion(this.#quorum, key, oldVersion + 1n);
    });
  }

  /** Reads a key that is never deleted. */
  #get(node: FullNode, key: string): void {
    const minVersion = this.#quorum.get(key) ?? 0n;
    const request = { opcode: OP_GET, flags: FLAG_WITH_META, key, level: LEVEL_QUORUM };
    node.send({ ...request, deadlineMs: DEADLINE_MS }, (response) => {
      const succeeded = response.status === STATUS.OK || response.status === STATUS.NOT_FOUND;
      if (!succeeded) return;
      this.#count++;
      this.#recordSeen(Buffer.from(response.body()).toString('latin1'));
      if ((response.version() ?? 0n) >= minVersion || this.#hadDoubleWipe) return;
      this.#violations.push('a quorum read returned a version older than an acknowledged write');
    });
  }

  /** Checks that no node with a correct clock stores a future timestamp from a wrong clock. */
  #checkFutureTimestamps(): void {
    if (this.#maxSkewMs === undefined) return;
    for (const { id, skewMs } of this.#hosts) if (skewMs !== 0) this.#everSkewed.add(id);
    this.#hadCorrection ||= this.#hosts.some(
      ({ id, skewMs }) => this.#everSkewed.has(id) && Math.abs(skewMs) <= 2 * MAX_SKEW_MS,
    );
    if (this.#hadCorrection) return;
    for (const { id, clock } of this.#hosts) {
      const limitMs = clock.nowMs() + this.#maxSkewMs;
      const node = this.#everSkewed.has(id) ? undefined : this.#cluster.nodes.get(id);
      const key = `s${this.#world.random.below(SHARED_KEYS)}`;
      if (node === undefined || versionTimeMs(node.peek(key).version) <= limitMs) continue;
      this.#violations.push('a node accepted a write with a future timestamp');
    }
  }

  #work(untilMs: number): void {
    const { scheduler, nowMs } = this.#world;
    this.#checkFutureTimestamps();
    this.#step();
    this.#loseConnections();
    for (const { hintBytes } of this.#cluster.all) if (hintBytes > 0) this.#hinted = true;
    if (nowMs + STEP_MS < untilMs) scheduler.at(nowMs + STEP_MS, () => this.#work(untilMs));
  }

  /** TCP hides the loss of packets, so a lossy network also resets connections now and then. */
  #loseConnections(): void {
    const { network, random } = this.#world;
    if (random.fraction() < network.conditions.loss / RESET_EVERY_STEPS)
      this.#cluster.tcp.abortTo(this.#hosts[random.below(this.#hosts.length)] as Host);
  }

  /** Creates the collections, which the faults of some seeds would prevent. */
  #editWithoutFaults(): void {
    for (let n = 0; n < CALM_EDITS; n++) {
      this.#edits.step(this.#cluster.all);
      this.#world.run(STEP_MS);
    }
  }

  run(): Report {
    const world = this.#world;
    if (this.#hasRepair) this.#wipeAfterWrite();
    else for (const node of this.#cluster.all) node.stopRepairs();
    this.#editWithoutFaults();
    const injector = new FaultInjector({
      world,
      random: seededRandom(this.#world.seed ^ 0x2545f491),
      hosts: this.#hosts,
      maxDown: 1,
      kinds: this.#hasRepair ? [...KINDS, ...CRASHES] : KINDS,
      restart: (host) => this.#start(host),
      downMaxMs: DOWN_MAX_MS,
      onSkew: (host) => this.#burst(host),
      mayWipe: () => this.#allowsDoubleWipe || !this.#isAnyRecovering,
      onCrash: (host, wiped) => this.#onCrash(host, wiped),
    });
    injector.start();
    this.#work(world.nowMs + FAULT_PHASE_MS);
    world.run(FAULT_PHASE_MS);
    injector.stop();
    for (const host of this.#hosts) host.skewMs = 0;
    world.run(HEALING_MS);
    this.#checkConvergence();
    return reportOn(world, { acked: this.#count, faultsFired: injector.fired }, this.#violations);
  }

  #checkConvergence(): void {
    for (const prefix of ['s', 'd']) {
      for (let n = 0; n < KEYS; n++) this.#checkKey(`${prefix}${n}`);
    }
    for (let n = 0; n < KEYS; n++) this.#checkExpiring(`e${n}`);
    const copiesOf = (key: string) => this.#ownersOf(key).map((owner) => owner.peek(key));
    this.#violations.push(...this.#edits.checkConvergence(copiesOf));
    if (!this.#hadDoubleWipe) this.#violations.push(...this.#edits.checkAcknowledged(copiesOf));
    const lag = this.#cluster.all.reduce((sum, node) => sum + node.lag, 0);
    if (this.#isAnyRecovering) this.#violations.push('a node is still recovering at the end');
    if (lag > 0) this.#violations.push('replication lag is not zero at the end');
  }

  #checkKey(key: string): void {
    const states = this.#ownersOf(key).map((owner) => owner.peek(key));
    const distinct = new Set(states.map(({ status, version }) => `${status} ${version}`));
    for (const { value } of states) this.#recordSeen(value);
    const hints = this.#hinted ? ' (hints were used)' : '';
    if (distinct.size > 1) this.#violations.push(`owners did not converge${hints}`);
    const known = this.#wipes === 0 ? this.#acked : this.#quorum;
    const minVersion = this.#hadDoubleWipe ? 0n : (known.get(key) ?? 0n);
    if (states.some(({ version }) => version < minVersion)) {
      this.#violations.push('an owner ended with a version older than an acknowledged write');
    }
  }

  /**
   * Checks that no owner serves an overwritten value of a key that may have expired. Owners need
   * not agree otherwise, because clock skew makes keys expire at different times.
   */
  #checkExpiring(key: string): void {
    const states = this.#ownersOf(key).map((owner) => owner.peek(key));
    const known = this.#wipes === 0 ? (this.#acked.get(key) ?? 0n) : 0n;
    const newest = states.reduce((max, { version }) => (version > max ? version : max), known);
    if (states.some(({ status, version }) => status === STATUS.OK && version < newest)) {
      this.#violations.push('an owner serves a value that an expired write had overwritten');
    }
  }
}

export function runReplication(seed: number): Report {
  return new ReplicationScenario(seed).run();
}
