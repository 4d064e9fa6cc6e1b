/**
 * Follows the topology of a remote cluster, with WATCH_TOPOLOGY on a link to each configured seed
 * and on the links to its members. The watch therefore outlives the seeds.
 */
import { tryDecode } from '../../base/fields.js';
import { endpointOf } from '../../base/hosts.js';
import type { Logger } from '../../base/logger.js';
import type { Runtime } from '../../base/runtime.js';
import type { RemoteConfig } from '../../config/config.js';
import { requestFrame } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { FLAG_VERSION, OP_WATCH_TOPOLOGY } from '../../protocol/wire.js';
import type { Topology } from '../../topology/topology.js';
import { decodeTopology } from '../../topology/topologyCodec.js';
import type { PeerCredentials } from '../transport/peerCredentials.js';
import type { Link, LinkFactory } from '../transport/peerLink.js';

export interface TopologyWatchDeps extends Runtime, Pick<RemoteConfig, 'name' | 'seeds'> {
  readonly log: Logger;
  readonly credentials: PeerCredentials;
  readonly makeLink: LinkFactory;
  /** The client name of the links. */
  readonly linkName: string;
  readonly onTopology: (topology: Topology) => void;
}

/** Identifies a link. */
type Source = object;
type Seed = RemoteConfig['seeds'][number];

export class TopologyWatch {
  readonly #deps: TopologyWatchDeps;
  readonly #links: Link[];
  /** The latest topology on each link that is up. */
  readonly #reported = new Map<Source, Topology>();
  readonly #rejecting = new Set<Source>();
  readonly #loggedSeeds = new Set<Seed>();
  #topology: Topology | undefined;
  #isStopped = false;

  constructor(deps: TopologyWatchDeps) {
    this.#deps = deps;
    this.#links = deps.seeds.map((seed) =>
      deps.makeLink({
        ...deps,
        ...seed,
        name: deps.linkName,
        onKeyRejected: () => this.onKeyRejected(seed),
        onUp: (send) => this.onUp(seed, send),
        onDown: () => this.#onSeedDown(seed),
        onResponses: (responses) => {
          while (responses.next()) this.onResponse(seed, responses);
        },
      }),
    );
    for (const link of this.#links) link.start();
  }

  /** Whether a node has rejected the key, and has not accepted it since. */
  get isKeyRejected(): boolean {
    return this.#rejecting.size > 0;
  }

  onKeyRejected(source: Source): void {
    const { name: remote, log } = this.#deps;
    if (!this.isKeyRejected)
      log.warn({ remote }, 'a remote cluster rejected the key; check its key and its name');
    this.#rejecting.add(source);
  }

  onUp(source: Source, send: (frame: Uint8Array) => void): void {
    this.#rejecting.delete(source);
    send(requestFrame({ id: 0, opcode: OP_WATCH_TOPOLOGY, flags: FLAG_VERSION, version: 0n }));
  }

  onDown(source: Source): void {
    if (this.#reported.delete(source)) this.#choose();
  }

  /** Once the topology is known, the links to the members log outages. */
  #onSeedDown(seed: Seed): void {
    const { name: remote, log } = this.#deps;
    this.onDown(seed);
    if (this.#topology !== undefined || this.#isStopped) return;
    if (this.#rejecting.has(seed) || this.#loggedSeeds.has(seed)) return;
    this.#loggedSeeds.add(seed);
    const address = endpointOf(seed.host, seed.port);
    log.warn({ remote, address }, 'cannot connect to a remote cluster; retrying');
  }

  /** Forgets the link to a former member. */
  remove(source: Source): void {
    this.#reported.delete(source);
    this.#rejecting.delete(source);
  }

  onResponse(source: Source, response: ResponseReader): void {
    if (response.status !== STATUS.OK) return;
    const topology = tryDecode(() => decodeTopology(response.body().slice()));
    if (topology === undefined) return;
    this.#reported.set(source, topology);
    this.#choose();
  }

  /** Stays with the known cluster while any node reports it: a seed may have lost its state. */
  #choose(): void {
    const current = this.#topology;
    const all = [...this.#reported.values()].sort((a, b) => b.version - a.version);
    const next = all.find(({ cluster }) => cluster === current?.cluster) ?? all[0];
    if (next === undefined || this.#isStopped) return;
    if (next.cluster === current?.cluster && next.version <= current.version) return;
    this.#topology = next;
    this.#deps.onTopology(next);
  }

  stop(): void {
    this.#isStopped = true;
    for (const link of this.#links) link.stop();
  }
}
