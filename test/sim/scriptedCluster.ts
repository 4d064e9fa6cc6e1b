/** A small cluster for hand-written fault tests. Topology changes bypass consensus. */

import type { Request } from '../../src/protocol/request.js';
import type { ResponseReader } from '../../src/protocol/responseReader.js';
import type { SessionToken } from '../../src/protocol/sessionToken.js';
import { STATUS } from '../../src/protocol/status.js';
import { OP_SET } from '../../src/protocol/wire.js';
import { applyChange, type Change } from '../../src/topology/change.js';
import type { Strategy, Topology } from '../../src/topology/topology.js';
import { DataNode } from './dataNode.js';
import type { Host } from './host.js';
import { GOSSIP_PORT } from './memberNode.js';
import { topologyOf } from './topology.js';
import { World } from './world.js';

const DAY_MS = 24 * 3_600_000;
export const SECOND_MS = 1_000;

export interface CallResult {
  readonly status: number;
  /** Decoded as Latin-1. */
  readonly value: string;
}

function resultOf(response: ResponseReader): CallResult {
  return { status: response.status, value: Buffer.from(response.body()).toString('latin1') };
}

/** All nodes learn each topology change immediately. */
export class ScriptedCluster {
  readonly world = new World(1);
  readonly nodes = new Map<string, DataNode>();
  #topology: Topology;
  #skippedMs = 0;
  #maxSkewMs: number | undefined;

  constructor(...ids: readonly string[]) {
    this.#topology = topologyOf(
      ids.map((id) => this.#host(id)),
      1,
    );
    for (const id of ids) this.start(id);
  }

  #host(id: string): Host {
    const known = this.world.hosts.get(id);
    if (known !== undefined) return known;
    const host = this.world.addHost(id);
    host.skewMs = this.#skippedMs;
    return host;
  }

  /**
   * Advances all clocks by a day, in steps short enough that connected nodes stay within the
   * tombstone grace period. The clock of `absent` jumps in one step.
   */
  skipDay(absent?: string): void {
    const { hosts } = this.world;
    for (let step = 0; step < 2; step++) {
      this.#skippedMs += DAY_MS / 2 + SECOND_MS;
      for (const [id, host] of hosts) if (id !== absent) host.skewMs = this.#skippedMs;
      this.world.run(3 * SECOND_MS);
    }
    for (const host of hosts.values()) host.skewMs = this.#skippedMs;
  }

  /** Restarts all nodes with a clock skew limit. */
  limitSkew(maxSkewMs: number): void {
    this.#maxSkewMs = maxSkewMs;
    for (const id of this.nodes.keys()) this.start(id);
  }

  /** Restarts all nodes with another replication strategy. */
  useStrategy(strategy: Strategy): void {
    this.#topology = { ...this.#topology, strategy };
    for (const id of this.nodes.keys()) {
      this.start(id);
      this.node(id).view.confirm(this.#topology.version);
    }
  }

  /** Restarts all nodes in zones, given by node id. */
  useZones(zones: Readonly<Record<string, string>>): void {
    const { target } = this.#topology;
    const members = target.members.map((member) => ({ ...member, zone: zones[member.id] ?? '' }));
    this.#topology = { ...this.#topology, target: { ...target, members } };
    this.useStrategy(this.#topology.strategy);
  }

  /** Partitions a node from `others`. */
  cut(id: string, others: readonly string[]): void {
    const endpointOf = (hostId: string): string => `${this.#host(hostId).address}:${GOSSIP_PORT}`;
    for (const other of others) {
      this.world.network.cut(endpointOf(id), endpointOf(other));
      this.world.network.cut(endpointOf(other), endpointOf(id));
    }
  }

  /** Starts a node, or restarts it with its store or with the given one. */
  start(id: string, store = this.nodes.get(id)?.store): void {
    const host = this.#host(id);
    if (host.running) host.crash(false);
    host.start(() => {
      const node = new DataNode(host, this.#topology, this.#maxSkewMs, true, store);
      this.nodes.set(id, node);
      return node;
    });
  }

  changeTopology(change: Change): void {
    this.#topology = applyChange(this.#topology, change);
    for (const { view } of this.nodes.values()) view.setTopology(this.#topology);
  }

  /** Makes these members, and no others, down and demoted on all other nodes. */
  setFailed(ids: readonly string[]): void {
    for (const { id } of this.#topology.target.members)
      this.#topology = applyChange(this.#topology, {
        kind: 'setDemoted',
        id,
        demoted: ids.includes(id),
      });
    for (const [id, { view }] of this.nodes) {
      if (ids.includes(id)) continue;
      view.setDown(ids);
      if (view.topology !== this.#topology) view.setTopology(this.#topology);
    }
  }

  commit(): void {
    this.changeTopology({ kind: 'commit', version: this.#topology.version });
  }

  admit(id: string): void {
    const [member] = topologyOf([this.#host(id)], 1).target.members;
    if (member !== undefined) this.changeTopology({ kind: 'admit', member });
  }

  /** Sends a request to a node. The result's `status` is set when the response arrives. */
  send(id: string, opcode: number, key: string, level = 0): { status: number | undefined } {
    const result: { status: number | undefined } = { status: undefined };
    const value = opcode === OP_SET ? { value: 'v'.repeat(1_000) } : {};
    this.nodes.get(id)?.send({ opcode, key, level, ...value }, ({ status }) => {
      result.status = status;
    });
    return result;
  }

  node(id: string): DataNode {
    const node = this.nodes.get(id);
    if (node === undefined) throw new Error(`there is no node ${id}`);
    return node;
  }

  /** Sends a request to a node, and runs the cluster until the response arrives. */
  call(id: string, request: Omit<Request, 'id'>, token?: SessionToken): CallResult {
    if (token === undefined) return this.callAll(id, [request])[0] as CallResult;
    const results: CallResult[] = [];
    this.node(id).sendWithToken(token, request, (response) => results.push(resultOf(response)));
    this.#runUntil(() => results.length > 0);
    return results[0] as CallResult;
  }

  /** Like `call`, for the requests of one frame. */
  callAll(id: string, requests: readonly Omit<Request, 'id'>[]): CallResult[] {
    const results = new Map<number, CallResult>();
    this.node(id).sendFrame(requests, (response, n) => results.set(n, resultOf(response)));
    this.#runUntil(() => results.size === requests.length);
    return requests.map((_, n) => results.get(n) as CallResult);
  }

  #runUntil(isDone: () => boolean): void {
    for (let ms = 0; !isDone(); ms++) {
      if (ms > 10 * SECOND_MS) throw new Error('a request got no response');
      this.world.run(1);
    }
  }

  ownersOf(key: string): string[] {
    const [node] = this.nodes.values();
    const [owners = []] = node?.view.groupsOf(Buffer.from(key)) ?? [];
    return owners.map(({ id }) => id);
  }

  /** Finds a key that has exactly these owners, in this order. */
  keyWithOwners(...ids: readonly string[]): string {
    for (let n = 0; n < 10_000; n++) {
      if (this.ownersOf(`key ${n}`).join() === ids.join()) return `key ${n}`;
    }
    throw new Error(`no key has the owners ${ids.join()}`);
  }

  /** Returns the ids of the nodes that store a key. */
  nodesWith(key: string): string[] {
    return [...this.nodes].flatMap(([id, node]) =>
      node.peek(key).status === STATUS.OK ? [id] : [],
    );
  }
}
