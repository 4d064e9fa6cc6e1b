/** The complete nodes (`fullNode.ts`) of a world, with their links and their volumes. */
import type { Config } from '../../src/config/config.js';
import type { Flags } from '../../src/config/layers.js';
import type { Request } from '../../src/protocol/request.js';
import type { ResponseReader } from '../../src/protocol/responseReader.js';
import type { SessionToken } from '../../src/protocol/sessionToken.js';
import { STATUS } from '../../src/protocol/status.js';
import { simulatedConfig } from './config.js';
import { FullNode, type FullNodeDeps, Volume } from './fullNode.js';
import type { Host } from './host.js';
import { addressOf } from './memberNode.js';
import { TcpNetwork } from './tcpLinks.js';
import type { World } from './world.js';

export type NodeOptions = Partial<Omit<FullNodeDeps, 'host' | 'network'>>;

export interface CallResult {
  readonly status: number;
  /** Decoded as Latin-1. */
  readonly value: string;
}

function resultOf(response: ResponseReader): CallResult {
  return { status: response.status, value: Buffer.from(response.body()).toString('latin1') };
}

/** Returns the configuration of a node that has `seeds` in its join list. */
export function configFor(seeds: Iterable<Host>, flags: Flags = {}): Config {
  const join = [...seeds].map(addressOf).join();
  return simulatedConfig({ cluster: 'sim', ...(join !== '' && { join }), ...flags });
}

export class Cluster {
  readonly world: World;
  readonly tcp: TcpNetwork;
  /** The nodes that have not been killed, in the order of their starts. */
  readonly nodes = new Map<string, FullNode>();
  readonly volumes = new Map<string, Volume>();
  /** By default, the seeds are the hosts that the world had when the cluster was created. */
  readonly config: Config;

  constructor(world: World, flags: Flags = {}) {
    this.world = world;
    this.tcp = new TcpNetwork(world);
    this.config = configFor(world.hosts.values(), flags);
  }

  get all(): FullNode[] {
    return [...this.nodes.values()];
  }

  /** The hosts of `nodes`. */
  get hosts(): Host[] {
    return [...this.nodes.keys()].map((id) => this.world.host(id));
  }

  node(id: string): FullNode {
    const node = this.nodes.get(id);
    if (node === undefined) throw new Error(`there is no node ${id}`);
    return node;
  }

  /** Starts a node, by default with the volume that its host has kept. */
  launch(host: Host, options: NodeOptions = {}): FullNode {
    const volume = options.volume ?? this.volumes.get(host.id) ?? new Volume(host);
    const node = new FullNode({ config: this.config, ...options, host, volume, network: this.tcp });
    host.start(() => node);
    this.volumes.set(host.id, volume);
    this.nodes.set(host.id, node);
    return node;
  }

  /** Kills a node. With `wipe`, it also loses its volume and its cluster state. */
  crash(host: Host, wipe = false): void {
    host.crash(wipe);
    this.nodes.delete(host.id);
    if (wipe) this.volumes.delete(host.id);
  }

  /** Cuts the links between a node and the others of `ids`, in both directions. */
  cut(id: string, ids: Iterable<string>): void {
    for (const other of ids)
      if (other !== id) this.world.cut(this.world.host(id), this.world.host(other));
  }

  /** Whether all nodes are ready, are the only members, and report no issue. */
  readonly isHealthy = (): boolean =>
    this.all.every(
      (node) =>
        node.isReady &&
        node.healthIssues().length === 0 &&
        node.view.topology?.target.members.length === this.nodes.size,
    );

  /** Whether all nodes are ready, are in sync, and have taken up their roles. */
  readonly isStable = (): boolean =>
    this.all.every(
      ({ isReady, view }) =>
        isReady &&
        view.topology?.target.members.length === this.nodes.size &&
        view.topology.previous === undefined &&
        view.hasConfirmedRoles &&
        view.inSyncMembers.length === this.nodes.size,
    );

  /** Sends a request to a node, and runs the cluster until the response arrives. */
  call(id: string, request: Omit<Request, 'id'>, token?: SessionToken): CallResult {
    if (token === undefined) return this.callAll(id, [request])[0] as CallResult;
    const results: CallResult[] = [];
    this.node(id).sendWithToken(token, request, (response) => results.push(resultOf(response)));
    this.#awaitResponses(() => results.length > 0);
    return results[0] as CallResult;
  }

  /** Like `call`, for the requests of one frame. */
  callAll(id: string, requests: readonly Omit<Request, 'id'>[]): CallResult[] {
    const results = new Map<number, CallResult>();
    this.node(id).sendFrame(requests, (response, n) => results.set(n, resultOf(response)));
    this.#awaitResponses(() => results.size === requests.length);
    return requests.map((_, n) => results.get(n) as CallResult);
  }

  #awaitResponses(isDone: () => boolean): void {
    if (!this.world.runUntil(isDone, 1, 10_000)) throw new Error('a request got no response');
  }

  /** Returns the nodes that hold a key according to their own topologies. */
  holdersOf(key: string): FullNode[] {
    return this.all.filter(({ view }) => view.holds(Buffer.from(key)));
  }

  /** Returns the ids of the nodes that store a key. */
  nodesWith(key: string): string[] {
    return [...this.nodes.keys()].filter((id) => this.node(id).peek(key).status === STATUS.OK);
  }
}
