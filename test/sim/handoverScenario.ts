/**
 * The `handover` scenario. A client of one node pipelines counters, writes, reads and edits of sets
 * at level `one`, routed like a Redis client's, while replication lags as on a busy machine. The
 * seed selects the strategy, the number of copies, and whether the nodes have data directories.
 *
 * - While a node joins, one restarts in order and one leaves, no request fails, each sees the
 *   client's earlier writes, and no acknowledged write is lost.
 * - Nor does a request fail once a link between two live nodes is known to be broken.
 * - When a node is cut off for 2 to 12 s, nothing is lost that another node has executed.
 */

import { type Random, seededRandom } from '../../src/base/random.js';
import { type Request, requestFrame } from '../../src/protocol/request.js';
import { RequestReader } from '../../src/protocol/requestReader.js';
import { ResponseReader } from '../../src/protocol/responseReader.js';
import { FIRST_ERROR, statusName } from '../../src/protocol/status.js';
import { OP_CALL, OP_GET, OP_INCR, OP_SET, TYPE_SET } from '../../src/protocol/wire.js';
import type { Strategy } from '../../src/topology/topology.js';
import { Cluster } from './cluster.js';
import { editRequest } from './editWorkload.js';
import type { Host } from './host.js';
import { randomProfiles } from './hostProfile.js';
import { type Report, reportOn } from './report.js';
import type { AcceptedConnection } from './tcpLinks.js';
import { WAIT_MAX_MS, World } from './world.js';

const STRATEGIES: readonly Strategy[] = [
  'chain',
  'multi-master',
  'primary-replica',
  'multi-master',
];
const NETWORK = { delayMs: 1, jitterMs: 2 };
const REPLICATION_DELAY_MS = { min: 50, max: 300 };
const STEP_MS = 25;
const KEYS = 12;
const PIPELINE_MAX = 4;
/** A client that waits for replies sends no more than this. */
const IN_FLIGHT_MAX = 48;
/** A silent link is reset after this time. */
const LINK_TIMEOUT_MS = 7_000;
/** After a cut, a connection may wait this long for its next retransmission. */
const TCP_BACKOFF_MAX_MS = 4_000;
const CUT_MS = { min: 2_000, max: 12_000 };

/** The keys of one phase, and what the client knows about them. */
class Phase {
  readonly name: string;
  /** Whether requests may fail. Only the sets are checked then. */
  readonly hasFault: boolean;
  /** The value of each counter after the writes that were sent. */
  readonly counters = new Map<string, number>();
  /** The key of each member whose edit was acknowledged. */
  readonly members = new Map<string, string>();

  constructor(name: string, hasFault = false) {
    this.name = name;
    this.hasFault = hasFault;
  }
}

class HandoverScenario {
  readonly #world: World;
  readonly #random: Random;
  readonly #cluster: Cluster;
  readonly #violations = new Set<string>();
  readonly #faults: Record<string, number> = {};
  readonly #pending = new Map<number, (response: ResponseReader) => void>();
  /** The node that has executed the edit of each member. */
  readonly #executors = new Map<string, Host>();
  /** By address, the time before which no replicated write arrives there. */
  readonly #stalledUntilMs = new Map<string, number>();
  #client: AcceptedConnection | undefined;
  #phase = new Phase('start');
  #nextId = 0;
  #acked = 0;

  constructor(seed: number) {
    this.#world = new World(seed, randomProfiles(seed));
    this.#random = seededRandom(seed ^ 0x2545f491);
    this.#world.addHosts(3);
    const strategy = STRATEGIES[seed % STRATEGIES.length];
    const replicas = 2 + this.#random.below(2);
    const disk = this.#random.below(3) > 0 && { 'data-dir': '/simulated' };
    this.#cluster = new Cluster(this.#world, { strategy, replicas, ...disk });
  }

  #between({ min, max }: { min: number; max: number }): number {
    return min + this.#random.below(max - min);
  }

  #start(host: Host): void {
    const onExecute = (frame: Uint8Array): void => {
      for (const request = new RequestReader(frame); request.next(); ) {
        const member =
          request.opcode === OP_CALL && /<\d+>/.exec(`${Buffer.from(request.value())}`);
        if (member) this.#executors.set(member[0], host);
      }
    };
    // A chain waits for its slowest link on each write.
    const isChain = this.#cluster.config.cluster.strategy === 'chain';
    const lagMs = isChain ? 0 : this.#between(REPLICATION_DELAY_MS);
    const replicationDelayMs = (address: string): number =>
      Math.max(lagMs, (this.#stalledUntilMs.get(address) ?? 0) - this.#world.nowMs);
    this.#cluster.launch(host, { onExecute, replicationDelayMs });
  }

  #exit(host: Host): void {
    this.#cluster.crash(host, this.#cluster.config.dataDir === undefined);
  }

  #nextRequest(): Request {
    const [phase, random, id] = [this.#phase, this.#random, this.#nextId++];
    const opcode = [OP_INCR, OP_INCR, OP_SET, OP_GET, OP_CALL, OP_CALL][random.below(6)] as number;
    const key = `${phase.name} ${opcode === OP_CALL ? 'set' : 'counter'} ${random.below(KEYS)}`;
    const before = phase.counters.get(key);
    if (opcode === OP_INCR) phase.counters.set(key, (before ?? 0) + 1);
    if (opcode === OP_SET) phase.counters.set(key, 1000 * id);
    const expected = opcode === OP_SET ? '' : `${phase.counters.get(key) ?? ''}`;
    this.#pending.set(id, (response) => {
      const found = `${Buffer.from(response.body())}`;
      if (response.status >= FIRST_ERROR) {
        if (!phase.hasFault) this.#report(phase, `got ${statusName(response.status)}`);
        return;
      }
      this.#acked++;
      if (opcode === OP_CALL) phase.members.set(`<${id}>`, key);
      else if (found !== expected && !phase.hasFault) this.#report(phase, 'missed a write');
    });
    if (opcode !== OP_CALL)
      return { id, opcode, key, value: opcode === OP_SET ? `${1000 * id}` : '' };
    return { id, ...editRequest(key, TYPE_SET, [{ kind: 'put', member: Buffer.from(`<${id}>`) }]) };
  }

  #report({ name }: Phase, what: string): void {
    this.#violations.add(`${name}: a request ${what}`);
  }

  readonly #onResponses = (responses: Uint8Array): void => {
    const response = new ResponseReader();
    for (response.reset(responses); response.next(); ) {
      this.#pending.get(response.id)?.(response);
      this.#pending.delete(response.id);
    }
  };

  /** Sends requests until the condition holds. */
  #workUntil(what: string, isDone: () => boolean): void {
    const [world, random] = [this.#world, this.#random];
    for (const endMs = world.nowMs + WAIT_MAX_MS; !isDone(); ) {
      if (world.nowMs > endMs) {
        this.#violations.add(`${this.#phase.name}: timed out until ${what}`);
        return;
      }
      const length = this.#pending.size < IN_FLIGHT_MAX ? 1 + random.below(PIPELINE_MAX) : 0;
      const frames = Array.from({ length }, () => requestFrame(this.#nextRequest()));
      if (length > 0) this.#client?.receive(Uint8Array.from(Buffer.concat(frames)));
      world.run(2 * STEP_MS * random.fraction());
    }
  }

  #work(forMs: number): void {
    const endMs = this.#world.nowMs + forMs;
    this.#workUntil('the time is over', () => this.#world.nowMs >= endMs);
  }

  /** Runs a change or a fault under load, and checks that all owners have the edits. */
  #runPhase(phase: Phase, change: () => void, mayLose?: Host): void {
    this.#phase = phase;
    this.#faults[phase.name] = 1;
    this.#work(500);
    change();
    this.#workUntil('the cluster is stable', this.#cluster.isStable);
    this.#work(1_000);
    this.#world.run(6_000);
    for (const [member, key] of phase.members) {
      if (this.#executors.get(member) === mayLose) continue;
      if (this.#cluster.holdersOf(key).some((owner) => !owner.peek(key).value.includes(member)))
        this.#violations.add(`${phase.name}: an acknowledged edit was lost`);
    }
    if (this.#pending.size > 0) this.#report(phase, 'got no response');
  }

  /** Any node but the client's. */
  #pickHost(): Host {
    const [, ...hosts] = this.#cluster.hosts;
    return hosts[this.#random.below(hosts.length)] as Host;
  }

  #restart(host: Host): void {
    this.#cluster.node(host.id).leave(() => this.#exit(host));
    this.#workUntil('the node has stopped', () => !host.running);
    this.#work(this.#random.below(3_000));
    this.#start(host);
  }

  #leave(host: Host): void {
    const { cluster, view } = this.#cluster.node(host.id);
    cluster.decommission.start();
    this.#workUntil('the node has left', () => view.memberOf(view.self) === undefined);
    this.#work(1_000);
    this.#exit(host);
  }

  #cutOff(host: Host, forMs: number): void {
    this.#cluster.cut(host.id, this.#cluster.nodes.keys());
    const backoffMs = this.#random.below(TCP_BACKOFF_MAX_MS);
    this.#stalledUntilMs.set(host.address, this.#world.nowMs + forMs + backoffMs);
    this.#work(forMs);
    this.#world.network.heal();
    this.#work(3_000);
  }

  #breakLink(own: Host): void {
    this.#world.run(1_000);
    this.#world.cut(own, this.#pickHost());
    this.#world.run(LINK_TIMEOUT_MS);
    this.#work(2_000);
    this.#world.network.heal();
  }

  run(): Report {
    const world = this.#world;
    for (const host of world.hosts.values()) this.#start(host);
    world.runUntil(this.#cluster.isStable, 100);
    Object.assign(world.network.conditions, NETWORK);
    const [own] = this.#cluster.hosts as [Host];
    this.#client = this.#cluster.node(own.id).connect(this.#onResponses, true);
    this.#runPhase(new Phase('join'), () => this.#start(world.addHost()));
    this.#runPhase(new Phase('restart'), () => this.#restart(this.#pickHost()));
    this.#runPhase(new Phase('leave'), () => this.#leave(this.#pickHost()));
    // A chain acknowledges no write while one of its links is broken.
    if (this.#cluster.config.cluster.strategy !== 'chain')
      this.#runPhase(new Phase('broken link'), () => this.#breakLink(own));
    // Most of all between the time when it is declared dead and the time when it notices.
    for (const maxMs of [5_000, CUT_MS.max]) {
      const [victim, forMs] = [this.#pickHost(), this.#between({ ...CUT_MS, max: maxMs })];
      this.#runPhase(new Phase(`cut ${maxMs}`, true), () => this.#cutOff(victim, forMs), victim);
    }
    return reportOn(world, { acked: this.#acked, faultsFired: this.#faults }, this.#violations);
  }
}

export function runHandover(seed: number): Report {
  return new HandoverScenario(seed).run();
}
