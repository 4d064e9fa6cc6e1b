/**
 * Decides when, and with which voters, a node may take part in a bootstrap. The voters are the live
 * nodes that have the same bootstrap settings, and Paxos needs all of them (`consensus.ts`). They
 * must be a majority of their seed list, or as many as `--bootstrap-expect N`. So two quorums
 * intersect, unless there are two groups of N nodes that do not see each other.
 *
 * Voters that have lost their state no longer know that their cluster exists. As Consul's servers
 * do, a node therefore asks the others first (`statusExchange.ts`). The gate is open while
 *
 * - no node is known to be in a cluster,
 * - there are enough voters, and no node that matters has other bootstrap settings,
 * - the databases are not about to be unsharded by default on more nodes than they have copies,
 * - at most one voter has keys from running alone,
 * - every listed address has responded, or has been silent for a long time, and
 * - the voters see the same live nodes, and have done so for long enough to hear from a cluster.
 *
 * A seed with a data directory bootstraps only once in its life, so it can afford to wait for
 * silent seeds without a limit.
 *
 * Time is counted in ticks, so that a paused process does not take its pause for silence.
 *
 * Nodes with different settings all wait, because none knows which is right. Waiting for a silent
 * address without a limit would let one stale entry of a discovered list prevent the bootstrap.
 */

import { type Bootstrap, isListedSeed } from '../../topology/bootstrap.js';
import { digestOf } from '../../topology/murmur.js';
import { REFRESH_INTERVAL_MS } from '../discovery/discovery.js';
import type { Gossip } from '../membership/gossip.js';
import { type GossipMember, isPresent } from '../membership/member.js';
import { bootstrapWaitReason, unshardedFor } from './bootstrap.js';
import { type BootstrapStatus, hasUnsharedKeys } from './bootstrapStatus.js';
import { LISTEN_TICKS, type StatusExchange } from './statusExchange.js';

/** Ticks of one second after which discovery has listed all nodes that it is going to. */
const DISCOVERY_TICKS = REFRESH_INTERVAL_MS / 1000 + 1;
/** Ticks after which a listed address that does not respond is taken for a stale entry. */
const SILENT_TICKS = 20;
/** Longer lists are abbreviated in a reason. */
const LISTED_MAX = 5;

/** The outcome of one tick. */
export interface GateState {
  /** The sorted ids of the voters, this node included; empty while the gate is closed. */
  readonly voters: readonly string[];
  /** The reason why the node waits, for operators. */
  readonly reason: string;
  /** The mask of the unsharded databases that the voters start with. */
  readonly unsharded?: number;
  /** Whether the nodes' settings are in conflict, which only an operator can resolve. */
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

/** The `view` of this node's status. */
export function viewDigest(gossip: Gossip): string {
  const bootIds = liveNodes(gossip).map(({ bootId }) => bootId);
  return digestOf(new TextEncoder().encode(bootIds.join()));
}

const idsOf = (nodes: readonly GossipMember[]): string => formatList(nodes.map(({ id }) => id));
const closed = (reason: string): GateState => ({ voters: [], reason });

/**
 * While every node has every key, unsharded databases cost no memory. On more nodes they would
 * waste some, and sharded ones would break clients, so neither is a safe default.
 */
function missingChoice(
  bootstrap: Bootstrap,
  voters: readonly GossipMember[],
): GateState | undefined {
  const { expect, seeds, settings } = bootstrap;
  const standbys = voters.filter(({ weight }) => weight === 0).length;
  const nodes = Math.max(voters.length, expect ?? seeds.length) - standbys;
  const isByDefault = settings.unsharded === undefined && unshardedFor(bootstrap, voters) !== 0;
  if (!isByDefault || nodes <= settings.replicas) return undefined;
  const reason =
    `cannot bootstrap: with --resp-port and more nodes (${nodes}) than copies ` +
    `(${settings.replicas}), restart all nodes with --unsharded-databases. With "all", each ` +
    'database behaves like one Redis, and must fit on one node. With "none", keys spread over ' +
    'all nodes, and transactions and scripts need hash tags. A list such as 0,2 mixes the two';
  return { voters: [], reason, isConflict: true };
}

export class BootstrapGate {
  readonly #gossip: Gossip;
  readonly #exchange: StatusExchange;
  /** Nodes in a cluster. One that goes down stays here until it returns without its cluster. */
  readonly #clusterNodes = new Set<string>();
  /** For how many ticks each listed address has not responded. */
  #silentTicks = new Map<string, number>();
  #own: BootstrapStatus | undefined;
  #stableTicks = 0;

  constructor(gossip: Gossip, exchange: StatusExchange) {
    this.#gossip = gossip;
    this.#exchange = exchange;
  }

  onStatus({ id, cluster }: BootstrapStatus): void {
    if (cluster === undefined) this.#clusterNodes.delete(id);
    else this.#clusterNodes.add(id);
  }

  /** Records that gossip carried a topology version from node `id`. */
  onAnnouncement(id: string): void {
    // Waiting nodes pass an announcement on long after its cluster has ceased to exist.
    const member = this.#gossip.member(id);
    if (member !== undefined && member !== this.#gossip.self && isPresent(member))
      this.#clusterNodes.add(id);
  }

  /** Call once a second while the node has no cluster. */
  tick(bootstrap: Bootstrap, own: BootstrapStatus): GateState {
    const gossip = this.#gossip;
    const live = liveNodes(gossip);
    const silent = isListedSeed(bootstrap) ? this.#silentEntries(bootstrap) : gossip.silentSeeds();
    this.#silentTicks = new Map(silent.map((at) => [at, (this.#silentTicks.get(at) ?? 0) + 1]));
    // Without any result from discovery, a lone node knows nothing about other nodes.
    const isIsolated =
      live.length === 1 && gossip.seeds().every(({ endpoints }) => endpoints.length === 0);
    this.#stableTicks = own.view === this.#own?.view && !isIsolated ? this.#stableTicks + 1 : 0;
    this.#own = own;
    if (this.#clusterNodes.size > 0) {
      return closed(
        `a cluster already exists on ${formatList([...this.#clusterNodes].sort())}; waiting for ` +
          'a majority of its members to admit this node',
      );
    }
    if (own.settings === '') return closed(bootstrapWaitReason(bootstrap, gossip));
    if (isIsolated && bootstrap.expect !== undefined)
      return closed(
        `waiting for discovery to list any node (--bootstrap-expect ${bootstrap.expect})`,
      );
    return this.#conflict(bootstrap, live, own) ?? this.#evaluate(bootstrap, live, own);
  }

  /** An entry stands for one node, so it does not matter if some of its addresses are silent. */
  #silentEntries({ seeds: entries }: Bootstrap): string[] {
    const live = new Set(liveNodes(this.#gossip).map(({ id }) => id));
    const responding = this.#gossip.seeds().filter(({ id = '' }) => live.has(id));
    const addresses = entries.map((entry) => entry.slice(1));
    return addresses.filter((entry) => !responding.some(({ address }) => address === entry));
  }

  #statusOf(node: GossipMember): BootstrapStatus | undefined {
    return node === this.#gossip.self ? this.#own : this.#exchange.statusOf(node);
  }

  /** Nodes with a seed list ignore others that have listed them, and that wait for them in turn. */
  #conflict(
    bootstrap: Bootstrap,
    live: readonly GossipMember[],
    own: BootstrapStatus,
  ): GateState | undefined {
    const listed = this.#gossip.seeds().map(({ id }) => id);
    for (const node of live) {
      const settings = this.#statusOf(node)?.settings ?? '';
      if (settings === '' || settings === own.settings) continue;
      if (bootstrap.expect === undefined && !listed.includes(node.id)) continue;
      const reason =
        `cannot bootstrap: ${node.id} has ${settings}, but this node has ${own.settings}; ` +
        'restart the nodes whose settings are wrong';
      return { voters: [], reason, isConflict: true };
    }
    return undefined;
  }

  #evaluate(bootstrap: Bootstrap, live: readonly GossipMember[], own: BootstrapStatus): GateState {
    const { expect, seeds } = bootstrap;
    const voters = live.filter((node) => this.#statusOf(node)?.settings === own.settings);
    if (expect === undefined && 2 * voters.length <= seeds.length)
      return closed(bootstrapWaitReason(bootstrap, this.#gossip));
    if (expect !== undefined && voters.length < expect)
      return closed(this.#tooFewReason(expect, live, voters));
    if (voters.every(({ weight }) => weight === 0))
      return closed('all nodes found are standbys; waiting for a node with a weight above 0');
    const choice = missingChoice(bootstrap, voters);
    if (choice !== undefined) return choice;
    const withKeys = voters.filter((node) => hasUnsharedKeys(this.#statusOf(node) ?? own));
    if (withKeys.length > 1) {
      return closed(
        `cannot bootstrap: ${idsOf(withKeys)} each have keys of their own; empty the data ` +
          'directories of all but one, after a backup if you need their keys',
      );
    }
    const silenceReason = this.#silenceReason(bootstrap);
    if (silenceReason !== undefined) return closed(silenceReason);
    const unknown = live.filter((node) => this.#statusOf(node) === undefined);
    if (unknown.length > 0) return closed(`waiting for ${idsOf(unknown)} to respond`);
    const ticks = expect === undefined ? LISTEN_TICKS : DISCOVERY_TICKS;
    const agree = voters.every((node) => this.#statusOf(node)?.view === own.view);
    if (!agree || this.#stableTicks < ticks) {
      const wait = `waiting until all have seen the same nodes for ${ticks} s`;
      return closed(`found ${idsOf(voters)}; ${wait}`);
    }
    const reason = `bootstrapping a cluster with ${idsOf(voters)}`;
    const unsharded = unshardedFor(bootstrap, voters);
    return { voters: voters.map(({ id }) => id), unsharded, reason };
  }

  #tooFewReason(
    expect: number,
    live: readonly GossipMember[],
    voters: readonly GossipMember[],
  ): string {
    const joinOnly = live.filter((node) => this.#statusOf(node)?.settings === '');
    const silent = [...this.#silentTicks.keys()];
    return [
      `found ${voters.length} of the ${expect} nodes that --bootstrap-expect requires ` +
        `(${idsOf(voters)})`,
      joinOnly.length > 0 && `not counted, as they lack that setting: ${idsOf(joinOnly)}`,
      silent.length > 0 &&
        `no node with this cluster's name and key responds at ${formatList(silent)}`,
    ]
      .filter(Boolean)
      .join('; ');
  }

  #silenceReason({ expect, isDurable }: Bootstrap): string | undefined {
    const hasLimit = expect !== undefined || !isDurable;
    const silent = [...this.#silentTicks].filter(([, ticks]) => !hasLimit || ticks <= SILENT_TICKS);
    if (silent.length === 0) return undefined;
    const limit = hasLimit ? ` up to ${SILENT_TICKS} s` : '';
    const advice = hasLimit ? '' : '; start it, or remove it from --join on all nodes';
    const addresses = formatList(silent.map(([address]) => address));
    return `waiting${limit} for ${addresses} to respond, in case a cluster runs there${advice}`;
  }
}
