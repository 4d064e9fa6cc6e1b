/**
 * Decides when, and with which voters, a node with `--bootstrap-expect N` may take part in the
 * bootstrap. There is no agreed seed list, so the voters are the live nodes that gossip knows, and
 * Paxos needs all of them (`consensus.ts`). Two such quorums intersect unless there are two groups
 * of N nodes that do not see each other.
 *
 * The rest of the gate makes that case unlikely. Once a second, the node asks each live peer for
 * its `BootstrapStatus`, as Consul's servers do. The gate is open while
 *
 * - no node is known to be in a cluster,
 * - at least N live nodes expect N, and no node has other bootstrap settings,
 * - every listed address has responded, or has been silent for a long time, and
 * - the voters see the same live nodes, and have done so for longer than a refresh of discovery.
 *
 * Time is counted in ticks, so that a paused process does not take its pause for silence.
 */

import type { Bootstrap } from '../../topology/bootstrap.js';
import { digestOf } from '../../topology/murmur.js';
import { REFRESH_INTERVAL_MS } from '../discovery/discovery.js';
import type { Gossip } from '../membership/gossip.js';
import { type GossipMember, isPresent } from '../membership/member.js';
import { RPC_TOPICS } from '../transport/rpc.js';
import { type BootstrapStatus, decodeStatus, describeSettings } from './bootstrapStatus.js';

/** Ticks of one second for which the live nodes must not change. */
const STABLE_TICKS = REFRESH_INTERVAL_MS / 1000 + 1;
/** Ticks after which a listed address that does not respond is taken for a stale entry. */
const SILENT_TICKS = 20;
const RPC_TIMEOUT_MS = 2_000;
/** Longer lists are abbreviated in a reason. */
const LISTED_MAX = 5;

/** The outcome of one tick. */
export interface GateState {
  /** The sorted ids of the voters, this node included; empty while the gate is closed. */
  readonly voters: readonly string[];
  /** The reason why the node waits, for operators. */
  readonly reason: string;
  /** Whether nodes disagree on their settings, which only an operator can resolve. */
  readonly isConflict?: boolean;
}

function formatList(items: readonly string[]): string {
  const rest = items.length > LISTED_MAX ? ` and ${items.length - LISTED_MAX} more` : '';
  return items.slice(0, LISTED_MAX).join(', ') + rest;
}

function liveNodes(gossip: Gossip): GossipMember[] {
  const live = gossip.members().filter(isPresent);
  return live.sort((a, b) => (a.id < b.id ? -1 : 1));
}

/** The status that this node reports to others. */
export function ownStatus(
  gossip: Gossip,
  bootstrap: Bootstrap,
  hasCluster: boolean,
): BootstrapStatus {
  const bootIds = liveNodes(gossip).map(({ bootId }) => bootId);
  const view = digestOf(new TextEncoder().encode(bootIds.join()));
  return { bootId: gossip.self.bootId, hasCluster, view, settings: describeSettings(bootstrap) };
}

export class BootstrapGate {
  readonly #gossip: Gossip;
  readonly #bootstrap: Bootstrap;
  readonly #expect: number;
  /** The latest response of each node, by id. */
  readonly #statuses = new Map<string, BootstrapStatus>();
  /** Nodes in a cluster. One that goes down stays here until it returns without its cluster. */
  readonly #clusterNodes = new Set<string>();
  /** For how many ticks each listed address has not responded. */
  #silentTicks = new Map<string, number>();
  #view = '';
  #stableTicks = 0;

  constructor(gossip: Gossip, bootstrap: Bootstrap, expect: number) {
    this.#gossip = gossip;
    this.#bootstrap = bootstrap;
    this.#expect = expect;
  }

  /** Records that gossip carried a topology version from node `id`. */
  onAnnouncement(id: string): void {
    // Waiting nodes pass an announcement on long after its cluster has ceased to exist.
    const member = this.#gossip.member(id);
    if (member !== undefined && member !== this.#gossip.self && isPresent(member))
      this.#clusterNodes.add(id);
  }

  /** Call once a second while the node has no cluster. */
  tick(): GateState {
    const gossip = this.#gossip;
    const own = ownStatus(gossip, this.#bootstrap, false);
    this.#statuses.set(gossip.self.id, own);
    const live = liveNodes(gossip);
    for (const { id } of live) if (id !== gossip.self.id) this.#requestStatus(id);
    const silent = gossip.silentSeeds();
    this.#silentTicks = new Map(silent.map((at) => [at, (this.#silentTicks.get(at) ?? 0) + 1]));
    // Without any result from discovery, a lone node knows nothing about other nodes.
    const isIsolated =
      live.length === 1 && gossip.seeds().every(({ endpoints }) => endpoints.length === 0);
    this.#stableTicks = own.view === this.#view && !isIsolated ? this.#stableTicks + 1 : 0;
    this.#view = own.view;
    return this.#evaluate(live, own, isIsolated);
  }

  #requestStatus(id: string): void {
    const { rpc } = this.#gossip;
    rpc.request(id, RPC_TOPICS.bootstrap, new Uint8Array(0), RPC_TIMEOUT_MS, (response) => {
      const status = response && decodeStatus(response);
      // Another node may have taken over the address.
      if (status === undefined || status.bootId !== this.#gossip.member(id)?.bootId) return;
      this.#statuses.set(id, status);
      if (status.hasCluster) this.#clusterNodes.add(id);
      else this.#clusterNodes.delete(id);
    });
  }

  #statusOf({ id, bootId }: GossipMember): BootstrapStatus | undefined {
    const status = this.#statuses.get(id);
    return status?.bootId === bootId ? status : undefined;
  }

  #evaluate(live: readonly GossipMember[], own: BootstrapStatus, isIsolated: boolean): GateState {
    if (this.#clusterNodes.size > 0) {
      const reason =
        `a cluster already exists on ${formatList([...this.#clusterNodes].sort())}; waiting for ` +
        'a majority of its members to admit this node';
      return { voters: [], reason };
    }
    for (const node of live) {
      const settings = this.#statusOf(node)?.settings ?? '';
      if (settings === '' || settings === own.settings) continue;
      const reason =
        `cannot bootstrap: ${node.id} has ${settings}, but this node has ${own.settings}; ` +
        'restart the nodes whose settings are wrong';
      return { voters: [], reason, isConflict: true };
    }
    const voters = live.filter((node) => this.#statusOf(node)?.settings === own.settings);
    const ids = voters.map(({ id }) => id);
    const reason = isIsolated
      ? `waiting for discovery to list any node (--bootstrap-expect ${this.#expect})`
      : this.#waitReason(live, voters);
    if (reason !== undefined) return { voters: [], reason };
    return { voters: ids, reason: `bootstrapping a cluster with ${formatList(ids)}` };
  }

  #waitReason(live: readonly GossipMember[], voters: readonly GossipMember[]): string | undefined {
    const idsOf = (nodes: readonly GossipMember[]): string => formatList(nodes.map(({ id }) => id));
    const unknown = live.filter((node) => this.#statusOf(node) === undefined);
    const silent = [...this.#silentTicks.keys()];
    if (voters.length < this.#expect) {
      const joinOnly = live.filter((node) => this.#statusOf(node)?.settings === '');
      return [
        `found ${voters.length} of the ${this.#expect} nodes that --bootstrap-expect requires ` +
          `(${idsOf(voters)})`,
        joinOnly.length > 0 && `not counted, as they lack that setting: ${idsOf(joinOnly)}`,
        silent.length > 0 &&
          `no node with this cluster's name and key responds at ${formatList(silent)}`,
      ]
        .filter(Boolean)
        .join('; ');
    }
    if (voters.every(({ weight }) => weight === 0))
      return 'all nodes found are standbys; waiting for a node with a weight above 0';
    const awaited = silent.filter((at) => (this.#silentTicks.get(at) ?? 0) <= SILENT_TICKS);
    if (awaited.length > 0) {
      const wait = `waiting up to ${SILENT_TICKS} s for ${formatList(awaited)} to respond`;
      return `${wait}, in case a cluster runs there`;
    }
    if (unknown.length > 0) return `waiting for ${idsOf(unknown)} to respond`;
    const agree = voters.every((node) => this.#statusOf(node)?.view === this.#view);
    if (agree && this.#stableTicks >= STABLE_TICKS) return undefined;
    const wait = `waiting until all have seen the same nodes for ${STABLE_TICKS} s`;
    return `found ${idsOf(voters)}; ${wait}`;
  }
}
