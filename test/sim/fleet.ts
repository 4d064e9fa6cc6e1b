/** A cluster of simulated nodes with all cluster modules, for scripted tests. */

import { expect } from 'vitest';
import { type AdminDeps, ClusterAdmin } from '../../src/admin/admin.js';
import { recoveredTopology } from '../../src/cluster/metadata/forcedRecovery.js';
import type { Flags } from '../../src/config/layers.js';
import { type Request, requestFrame } from '../../src/protocol/request.js';
import { ResponseReader } from '../../src/protocol/responseReader.js';
import { STATUS } from '../../src/protocol/status.js';
import { LEVEL_QUORUM, NAMESPACE_STRONG, OP_GET, OP_SET } from '../../src/protocol/wire.js';
import type { Strategy, Topology } from '../../src/topology/topology.js';
import { topologyDigest } from '../../src/topology/topologyCodec.js';
import { Cluster, configFor } from './cluster.js';
import { RaftDisk } from './raftDisk.js';
import { World } from './world.js';

export const STEP_MS = 50;
/** Far below `replace-after`, which must not be what repairs the cluster. */
const WAIT_MS = 90_000;
export const KEYS_PER_WRITE = 10;

export interface FleetOptions {
  readonly hasDataDir?: boolean;
  readonly strategy?: Strategy;
  readonly seed?: number;
  readonly settings?: Flags;
  /** Whether every key is also written to the strong keyspace, and must be found there. */
  readonly hasStrongKeys?: boolean;
}

/** Nodes named by one letter each. Fails the test if two topologies have the same version. */
export class Fleet extends Cluster {
  readonly #options: FleetOptions;
  readonly #digests = new Map<string, string>();
  readonly #raftDisks = new Map<string, RaftDisk>();
  #keys: string[] = [];

  constructor(ids: string, options: FleetOptions = {}) {
    super(new World(options.seed ?? 1));
    this.#options = options;
    for (const id of ids) this.world.addHost(id);
    for (const id of ids) this.start(id, ids);
    this.expectHealthy(ids);
    this.write();
  }

  start(id: string, seeds = [...this.nodes.keys()].join(''), settings: Flags = {}): void {
    const { world } = this;
    const { hasDataDir, strategy = 'multi-master' } = this.#options;
    const host = world.hosts.get(id) ?? world.addHost(id);
    const hosts = [...seeds].map((seed) => world.host(seed));
    const flags = configFor(hosts, { strategy, ...this.#options.settings, ...settings });
    const config = hasDataDir ? { ...flags, dataDir: id } : flags;
    const raft = hasDataDir ? (this.#raftDisks.get(id) ?? new RaftDisk(host)) : 'memory';
    if (raft !== 'memory') this.#raftDisks.set(id, raft);
    const { view } = this.launch(host, { config, raft });
    view.onTopology(() => this.#record(view.topology as Topology));
  }

  #record(topology: Topology): void {
    const digest = topologyDigest(topology);
    const name = `${topology.cluster}/${topology.version}`;
    expect(this.#digests.get(name) ?? digest).toBe(digest);
    this.#digests.set(name, digest);
  }

  kill(id: string): void {
    this.crash(this.world.host(id), !this.#options.hasDataDir);
  }

  /** Kills a node, and keeps of its data directory only what belongs to the cache. */
  loseClusterState(id: string): void {
    this.world.host(id).crash(true);
    this.#raftDisks.delete(id);
    this.nodes.delete(id);
  }

  /** Stops nodes in order, all at once. */
  stop(ids: string): void {
    for (const id of ids) this.node(id).leave(() => this.kill(id));
    this.until(`${ids} stopped`, () => [...ids].every((id) => !this.nodes.has(id)));
  }

  until(what: string, isDone: () => boolean): void {
    if (this.world.runUntil(isDone, STEP_MS, WAIT_MS)) return;
    const issues = [...this.nodes].map(([id, node]) => `${id}: ${node.healthIssues()}`);
    expect.fail(`timed out before ${what}; ${issues.join('; ')}`);
  }

  untilReady(id: string): void {
    this.until(`${id} is ready`, () => this.node(id).isReady);
  }

  /** Returns the status of the response. */
  send(id: string, request: Omit<Request, 'id'>): number | undefined {
    const reader = new ResponseReader();
    let status: number | undefined;
    const connection = this.node(id).connect((responses) => {
      reader.reset(responses);
      if (reader.next()) ({ status } = reader);
    });
    connection.receive(requestFrame({ ...request, id: 1 }));
    for (let ms = 0; status === undefined && ms < WAIT_MS; ms++) this.world.run(1);
    connection.close();
    return status;
  }

  /** Writes new keys at `quorum`, by default through the oldest node. */
  write(id = [...this.nodes.keys()][0] ?? ''): void {
    for (let n = 0; n < KEYS_PER_WRITE; n++) {
      const key = `key ${this.#keys.length}`;
      const request = { opcode: OP_SET, key, value: key, level: LEVEL_QUORUM };
      let isWritten = false;
      this.until(`${key} is written`, () => (isWritten ||= this.send(id, request) === STATUS.OK));
      this.#keys.push(key);
      if (this.#options.hasStrongKeys) {
        const strong = { ...request, namespace: NAMESPACE_STRONG };
        this.until(`${key} is committed`, () => this.send(id, strong) === STATUS.OK);
      }
    }
  }

  membersOn(id: string): string | undefined {
    const { target } = this.node(id).view.topology ?? {};
    return target?.members.map((member) => member.id).join('');
  }

  /** Waits until exactly these nodes are members, are ready and have all their keys. */
  expectHealthy(ids: string): void {
    const isHealthy = (id: string): boolean => {
      const node = this.node(id);
      return this.membersOn(id) === ids && node.isReady && node.healthIssues().length === 0;
    };
    this.until(`${ids} are healthy`, () => [...ids].every(isHealthy));
    this.until('no key is missing', () => [...ids].every((id) => this.missingOn(id).length === 0));
    if (!this.#options.hasStrongKeys) return;
    const read = (key: string): number | undefined =>
      this.send(ids[0] ?? '', { opcode: OP_GET, namespace: NAMESPACE_STRONG, key });
    expect(this.#keys.filter((key) => read(key) !== STATUS.OK)).toEqual([]);
  }

  missingOn(id: string): string[] {
    const node = this.node(id);
    return this.#keys.filter(
      (key) => node.view.owns(Buffer.from(key)) && node.peek(key).value !== key,
    );
  }

  storedOn(id: string): string[] {
    return this.#keys.filter((key) => this.node(id).peek(key).value === key);
  }

  /** For keys that are lost because all their owners stopped at once. */
  forgetKeysExcept(kept: ReadonlySet<string>): void {
    this.#keys = this.#keys.filter((key) => kept.has(key));
  }

  /** The admin API of a node, for changes of the members. They need none of its reports. */
  adminOn(id: string): ClusterAdmin {
    const { clock, timers } = this.world.host(id);
    return new ClusterAdmin({ node: this.node(id).cluster, clock, timers } as AdminDeps);
  }

  /** Runs the cluster for `ms` while an admin request is under way. */
  async during<T>(ms: number, send: () => Promise<T>): Promise<T> {
    const result = send();
    this.world.run(ms);
    return result;
  }

  /** Continues with `id` alone. */
  recover(id: string, lost: string): void {
    const { view, cluster } = this.node(id);
    const topology = view.topology as Topology;
    const isAlive = (other: string): boolean => view.isAlive(other);
    this.until(`${lost} are dead`, () => ![...lost].some(isAlive));
    const inputs = { self: id, topology, isAlive, reports: new Map(), confirmed: [...lost] };
    cluster.metadata.force(recoveredTopology(inputs));
  }
}
