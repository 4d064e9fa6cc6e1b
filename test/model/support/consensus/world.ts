/**
 * Deterministic simulation of metadata consensus. The network loses, duplicates and reorders
 * messages, and nodes crash with or without their disk. Every learned topology is recorded and
 * checked for safety. Messages and hard state pass through their real encodings. A mutant is a
 * known bug injected between the production state machine and the simulation.
 */
import { decode } from '../../../../src/base/fieldCodec.js';
import type { Random } from '../../../../src/base/random.js';
import { consensusStep } from '../../../../src/cluster/metadata/consensus.js';
import {
  type ConsensusState,
  type Effects,
  type Event,
  initialState,
  type OutgoingMessage,
} from '../../../../src/cluster/metadata/consensusState.js';
import {
  decodeHardState,
  emptyHardState,
  encodeHardState,
  type HardState,
} from '../../../../src/cluster/metadata/hardState.js';
import {
  encodeMessage,
  type Message,
  messageCodec,
} from '../../../../src/cluster/metadata/message.js';
import { createBootstrap } from '../../../../src/topology/bootstrap.js';
import { applyChange, type Change, ChangeError } from '../../../../src/topology/change.js';
import { type Member, NO_DIGEST, type Topology } from '../../../../src/topology/topology.js';
import { topologyDigest } from '../../../../src/topology/topologyCodec.js';

/** Hooks that inject a bug. Omitted hooks keep the correct behaviour. */
export interface Mutant {
  /** Rewrites an incoming message. */
  readonly arriving?: (message: Message, state: ConsensusState) => Message;
  /** Rewrites the state before a message is handled. */
  readonly before?: (state: ConsensusState, message: Message, from: string) => ConsensusState;
  /** Rewrites the effects of any event. */
  readonly after?: (effects: Effects, event: Event) => Effects;
  /** Rewrites the hard state loaded at restart. */
  readonly restored?: (hardState: HardState) => HardState;
  /** Randomly skips persisting, but still sends the messages that depend on it. */
  readonly skipPersist?: boolean;
  /** Keeps a node's instance id after it has lost its disk. */
  readonly keepInstanceId?: boolean;
}

/** A violated safety property. */
export class Violation extends Error {
  override readonly name = 'Violation';
}

/** Maximum number of messages in flight. Beyond it the oldest are dropped. */
const MAX_IN_FLIGHT = 60;

interface Host {
  readonly id: string;
  readonly address: string;
  /** Whether the node is in the bootstrap seed list. */
  readonly isSeed: boolean;
  instanceId: string;
  disk: Uint8Array | undefined;
  /** Undefined while the node is down. */
  state: ConsensusState | undefined;
  newest: number;
}

interface Envelope {
  readonly from: string;
  readonly to: string;
  readonly bytes: Uint8Array;
}

const BOOTSTRAP_SETTINGS = {
  name: 'model',
  strategy: 'multi-master',
  partitioner: 'hash',
  replicas: 2,
} as const;

/** One run of the simulation. */
export class ConsensusWorld {
  readonly hosts: Host[];
  readonly learned = new Map<string, string>();
  readonly clusters = new Set<string>();
  readonly fired = { lost: 0, duplicated: 0, crashed: 0, wiped: 0, steps: 0 };
  readonly #random: Random;
  readonly #mutant: Mutant;
  readonly #known = new Map<string, Topology>();
  /** Event probabilities in percent, chosen randomly for each run. */
  readonly #odds: { readonly retry: number; readonly propose: number; readonly crash: number };
  #network: Envelope[] = [];
  #instances = 0;

  constructor(random: Random, mutant: Mutant, seeds: number, others: number) {
    this.#random = random;
    this.#mutant = mutant;
    const odds = {
      retry: 1 + random.below(8),
      propose: 1 + random.below(8),
      crash: random.below(8),
    };
    this.#odds = odds;
    this.hosts = Array.from({ length: seeds + others }, (_, n) => ({
      id: `n${n}`,
      address: `@10.0.0.${n}:7701`,
      isSeed: n < seeds,
      instanceId: '',
      disk: undefined,
      state: undefined,
      newest: 0,
    }));
    for (const host of this.hosts) if (random.below(4) > 0) this.start(host);
  }

  // Nodes.

  #memberOf(host: Host): Member {
    const address = { host: host.address.slice(1, -5), port: 7700, gossipPort: 7701 };
    return {
      id: host.id,
      instanceId: host.instanceId,
      ...address,
      zone: '',
      weight: 1,
      demoted: false,
    };
  }

  #nextInstanceId(): string {
    this.#instances += 1;
    return this.#instances.toString(16).padStart(16, '0');
  }

  /** Starts a node from its persisted state. */
  start(host: Host): void {
    if (host.disk === undefined && !(this.#mutant.keepInstanceId && host.instanceId !== '')) {
      host.instanceId = this.#nextInstanceId();
    }
    const list = this.hosts.filter(({ isSeed }) => isSeed).map(({ address }) => address);
    const cluster = this.#random
      .below(2 ** 32)
      .toString(16)
      .padStart(16, 'c');
    const self = host.isSeed ? host.address : undefined;
    const bootstrap = createBootstrap(list, self, cluster, BOOTSTRAP_SETTINGS);
    const persisted =
      host.disk === undefined ? emptyHardState(host.instanceId) : decodeHardState(host.disk);
    const hardState = this.#mutant.restored?.(persisted) ?? persisted;
    host.newest = 0;
    host.state = initialState(this.#memberOf(host), hardState, bootstrap);
    if (host.isSeed)
      this.applyEvent(host, { kind: 'votersDiscovered', voters: this.#voters(host) });
  }

  /** Stands in for the bootstrap gate: any majority of the seeds, with `proposer` first. */
  #voters(proposer: Host): string[] {
    const others = this.hosts.filter((host) => host.isSeed && host !== proposer);
    const absent = this.#random.below(Math.floor(others.length / 2) + 1);
    for (let n = 0; n < absent; n++) others.splice(this.#random.below(others.length), 1);
    return [proposer, ...others].map(({ id }) => id);
  }

  /** Stops a node and, if `wipe` is set, erases its disk. */
  crash(host: Host, wipe: boolean): void {
    host.state = undefined;
    this.fired.crashed += 1;
    if (!wipe) return;
    this.fired.wiped += 1;
    host.disk = undefined;
  }

  // Events.

  /** Applies an event to a node. Responses to `requester` carry `sender` as their source. */
  applyEvent(host: Host, event: Event, sender = host.id, requester?: string): void {
    if (host.state === undefined) return;
    const original = consensusStep(host.state, event);
    const effects = this.#mutant.after?.(original, event) ?? original;
    host.state = effects.state;
    const skip = this.#mutant.skipPersist === true && this.#random.below(2) === 0;
    if (effects.persist && !skip) host.disk = encodeHardState(effects.state.hardState);
    if (effects.learned !== undefined) this.#record(host, effects.learned);
    for (const send of effects.sends) this.#send(send, send.to === requester ? sender : host.id);
  }

  #send({ to, message }: OutgoingMessage, from: string): void {
    this.#network.push({ from, to, bytes: encodeMessage(message) });
  }

  #record(host: Host, topology: Topology): void {
    const { cluster, version, previousDigest } = topology;
    const digest = topologyDigest(topology);
    const key = `${cluster}/${version}`;
    const known = this.learned.get(key) ?? digest;
    if (known !== digest) throw new Violation(`two different topologies for ${key}`);
    const before = this.learned.get(`${cluster}/${version - 1}`);
    if (before !== undefined && before !== previousDigest)
      throw new Violation(`${key} does not follow its predecessor`);
    if (version < host.newest) throw new Violation(`${host.id} went back to ${version}`);
    this.learned.set(key, digest);
    this.#known.set(key, topology);
    this.clusters.add(cluster);
    host.newest = version;
    if (this.clusters.size > 1) throw new Violation('two clusters were bootstrapped');
  }

  #deliver({ from, to, bytes }: Envelope): void {
    const host = this.hosts.find(({ id, address }) => id === to || address === to);
    if (host?.state === undefined) return;
    const sent = decode(messageCodec, bytes);
    const message = this.#mutant.arriving?.(sent, host.state) ?? sent;
    host.state = this.#mutant.before?.(host.state, message, from) ?? host.state;
    this.fired.steps += 1;
    this.applyEvent(host, { kind: 'message', from, message }, to, from);
  }

  // Fault injection.

  #pick<T>(list: readonly T[]): T {
    return list[this.#random.below(list.length)] as T;
  }

  #change(): Change {
    const host = this.#pick(this.hosts);
    const number = this.#random.below(4);
    switch (this.#random.below(5)) {
      case 0:
        return { kind: 'remove', id: host.id };
      case 1:
        return { kind: 'setDemoted', id: host.id, demoted: number > 1 };
      case 2:
        return { kind: 'setWeight', id: host.id, weight: 0 };
      case 3:
        return { kind: 'commit', version: host.newest };
      default:
        return { kind: 'setWeight', id: host.id, weight: 1 + number };
    }
  }

  /**
   * Whether a node may lose its disk. A majority of the seeds must durably remember the bootstrap,
   * since a restart is otherwise indistinguishable from a first start.
   */
  #mayWipe(host: Host): boolean {
    const seeds = this.hosts.filter(({ isSeed }) => isSeed);
    const bootstrapped = seeds.filter(
      ({ id, disk }) =>
        id !== host.id && disk !== undefined && decodeHardState(disk).current !== undefined,
    );
    return 2 * bootstrapped.length > seeds.length;
  }

  /** Runs one random event. */
  randomStep(): void {
    const { retry, propose, crash } = this.#odds;
    const host = this.#pick(this.hosts);
    const roll = this.#random.below(100);
    if (roll < retry) this.applyEvent(host, { kind: 'retry', peers: [this.#pick(this.hosts).id] });
    else if (roll < retry + propose)
      this.applyEvent(host, { kind: 'propose', change: this.#change() });
    else if (roll < retry + propose + crash) this.#crashOrStart(host);
    else this.#deliverAny();
  }

  #crashOrStart(host: Host): void {
    if (host.state === undefined) this.start(host);
    else this.crash(host, this.#random.below(2) === 0 && this.#mayWipe(host));
  }

  #deliverAny(): void {
    if (this.#network.length === 0) return;
    const at = this.#random.below(this.#network.length);
    const envelope = this.#network[at] as Envelope;
    const fault = this.#random.below(10);
    if (fault === 0) this.fired.duplicated += 1;
    else this.#network.splice(at, 1);
    if (fault === 1) this.fired.lost += 1;
    else this.#deliver(envelope);
    if (this.#network.length > MAX_IN_FLIGHT) this.#network.splice(0, MAX_IN_FLIGHT / 2);
  }

  // Healing and convergence.

  /** The newest topology that any node has ever learned. */
  newest(): Topology | undefined {
    return [...this.#known.values()].reduce<Topology | undefined>(
      (best, topology) => (best === undefined || topology.version > best.version ? topology : best),
      undefined,
    );
  }

  /**
   * Whether a majority of members still has the instance id recorded in the newest surviving
   * topology. A later topology may have been learned and then lost with a disk.
   */
  hasQuorum(): boolean {
    const surviving = this.hosts.flatMap(({ state }) => state?.hardState.current ?? []);
    const number = Math.max(...surviving.map((topology) => topology.version));
    const members = surviving.find((topology) => topology.version === number)?.target.members ?? [];
    const intact = members.filter(({ id, instanceId }) =>
      this.hosts.some((host) => host.id === id && host.instanceId === instanceId),
    );
    return members.length === 0 || 2 * intact.length > members.length;
  }

  /** Whether every node has learned the newest topology and is a member of it. */
  agreed(): boolean {
    const newest = this.newest();
    if (newest === undefined) return false;
    const digest = topologyDigest(newest);
    return this.hosts.every(({ state }) => {
      const { current } = state?.hardState ?? {};
      if (current === undefined || topologyDigest(current) !== digest) return false;
      return newest.target.members.some(
        ({ id, instanceId }) => id === state?.self.id && instanceId === state.self.instanceId,
      );
    });
  }

  /** Restarts all nodes and delivers messages reliably. Returns false if they do not converge. */
  heal(rounds: number): boolean {
    for (const host of this.hosts) {
      if (host.state === undefined) this.start(host);
      if (host.state !== undefined) host.state = { ...host.state, proposals: [] };
    }
    for (let round = 0; round < rounds && !this.agreed(); round++) {
      const host = this.hosts[round % this.hosts.length] as Host;
      const peers = this.hosts.map(({ id }) => id).filter((id) => id !== host.id);
      this.applyEvent(host, { kind: 'retry', peers });
      this.#gossip(host);
      for (let remaining = 2000; this.#network.length > 0 && remaining > 0; remaining--) {
        this.#deliver(this.#network.shift() as Envelope);
      }
    }
    return this.agreed();
  }

  /** Stands in for gossip, which makes a node fetch any newer topology. */
  #gossip(host: Host): void {
    const current = host.state?.hardState.current;
    const cluster = current?.cluster ?? NO_DIGEST;
    const message: Message = { kind: 'fetch', cluster, version: current?.version ?? 0 };
    for (const { id } of this.hosts) this.#send({ to: id, message }, host.id);
  }
}

/** Applies a change without consensus. */
export function applyWithoutConsensus(current: Topology, change: Change): Topology {
  try {
    return applyChange(current, change);
  } catch (error) {
    if (error instanceof ChangeError) return current;
    throw error;
  }
}
