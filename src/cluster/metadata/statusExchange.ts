/**
 * Exchanges `BootstrapStatus` with other nodes, once a second.
 *
 * A node without a cluster, or alone in its cluster, asks every live node. A member of a larger
 * cluster contacts only the addresses where a node could be about to form another one: absent
 * members, silent seeds, nodes outside the cluster, and members without seeds. So a node that
 * restarts without its state hears from its cluster within `LISTEN_TICKS`, whatever gossip knows.
 */
import { endpointOf } from '../../base/hosts.js';
import type { Random } from '../../base/random.js';
import type { Topology } from '../../topology/topology.js';
import type { Gossip } from '../membership/gossip.js';
import { type GossipMember, isPresent } from '../membership/member.js';
import { sample } from '../membership/prober.js';
import { RPC_TOPICS } from '../transport/rpc.js';
import { type BootstrapStatus, decodeStatus, encodeStatus } from './bootstrapStatus.js';

/** Ticks of one second after which a running cluster has contacted a node that it knows of. */
export const LISTEN_TICKS = 2;
/** A request is sent again and again for this long, so the contact has no gaps. */
const RPC_TIMEOUT_MS = 1_000;
/** A status that has not been repeated for this many ticks is out of date. */
const CURRENT_TICKS = 5;
/** Bounds the traffic during a partition of a large cluster. Each member picks others. */
const CONTACTS_MAX = 16;

export interface StatusExchangeDeps {
  readonly gossip: Gossip;
  readonly random: Random;
  readonly ownStatus: () => BootstrapStatus;
  readonly onStatus: (status: BootstrapStatus) => void;
}

export class StatusExchange {
  readonly #deps: StatusExchangeDeps;
  /** By id. */
  readonly #latest = new Map<string, { status: BootstrapStatus; tick: number }>();
  #ticks = 0;

  constructor(deps: StatusExchangeDeps) {
    this.#deps = deps;
    deps.gossip.rpc.serve(RPC_TOPICS.bootstrap, (_from, body, reply) => {
      this.#receive(body);
      reply(encodeStatus(deps.ownStatus()));
    });
  }

  /** The latest status of a node's current process, however old. */
  statusOf({ id, bootId }: GossipMember): BootstrapStatus | undefined {
    const { status } = this.#latest.get(id) ?? {};
    return status?.bootId === bootId ? status : undefined;
  }

  /** The statuses of the last few seconds, also from nodes that gossip has not found yet. */
  get current(): BootstrapStatus[] {
    const recent = [...this.#latest.values()].filter(({ tick }) => this.#isCurrent(tick));
    return recent.map(({ status }) => status);
  }

  #isCurrent(tick: number): boolean {
    return this.#ticks - tick <= CURRENT_TICKS;
  }

  tick(topology: Topology | undefined): void {
    const { gossip, random } = this.#deps;
    this.#ticks++;
    for (const [id, { tick }] of this.#latest)
      if (gossip.member(id) === undefined && !this.#isCurrent(tick)) this.#latest.delete(id);
    const live = gossip.members().filter((node) => isPresent(node) && node !== gossip.self);
    if (topology === undefined) {
      for (const { id } of live) this.contact(id);
      return;
    }
    const { cluster, target } = topology;
    const isSafe = (node: GossipMember): boolean => {
      const status = this.statusOf(node);
      return status?.cluster === cluster && status.hasSeeds;
    };
    const absent = target.members
      .filter(({ id }) => id !== gossip.self.id && gossip.member(id)?.state !== 'alive')
      .map(({ host, gossipPort }) => endpointOf(host, gossipPort));
    const addresses = [...new Set([...absent, ...gossip.silentSeeds()])];
    const ids = live.filter((node) => !isSafe(node)).map(({ id }) => id);
    const targets = [...ids, ...addresses.map((address) => `@${address}`)];
    for (const to of sample(targets, CONTACTS_MAX, random)) this.contact(to);
  }

  /** `to` is an id or an address. */
  contact(to: string): void {
    const { gossip, ownStatus } = this.#deps;
    const request = encodeStatus(ownStatus());
    gossip.rpc.request(to, RPC_TOPICS.bootstrap, request, RPC_TIMEOUT_MS, (response) => {
      if (response !== undefined) this.#receive(response);
    });
  }

  #receive(bytes: Uint8Array): void {
    const status = decodeStatus(bytes);
    if (status === undefined || status.id === this.#deps.gossip.self.id) return;
    this.#latest.set(status.id, { status, tick: this.#ticks });
    this.#deps.onStatus(status);
  }
}
