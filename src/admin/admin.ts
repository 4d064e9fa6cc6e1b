/**
 * The cluster admin API, served by every node:
 *
 *   GET    /cache/cluster/status       cluster-wide status and health issues
 *   GET    /cache/cluster/nodes        the members as this node sees them
 *   POST   /cache/cluster/nodes        add a node, set its weight, or replace it with a standby
 *   DELETE /cache/cluster/nodes/{id}   decommission a live node, or remove one that is down
 *   POST   /cache/cluster/rebalance    restore the configured weights, or set rate and threshold
 *   POST   /cache/cluster/recover      continue with a surviving minority
 *   POST   /cache/cluster/reset-shard  start shards anew that have lost their majority
 *   GET    /cache/partitioning         partition ownership
 *   POST   /cache/partitioning         split a range
 *   GET    /cache/replication          replication settings, lag and repair
 *
 * A topology change returns 200 once it is committed, or 202 if it is still pending.
 */

import type { Clock } from '../base/clock.js';
import type { Timers } from '../base/timers.js';
import type { ClusterNode } from '../cluster/clusterNode.js';
import { splitAddress } from '../cluster/discovery/discovery.js';
import { isPresent } from '../cluster/membership/member.js';
import { recoveredTopology } from '../cluster/metadata/forcedRecovery.js';
import { PendingProposals, type ProposalOutcome } from '../cluster/metadata/pendingProposals.js';
import { isTooLargeToSplit } from '../cluster/rebalance/rangeSplitter.js';
import { RebalanceSettings } from '../cluster/rebalance/rebalanceSettings.js';
import type { MigrationProgress } from '../cluster/rebalance/streamPlan.js';
import { DISCOVERY_MS } from '../cluster/repair/rejoin/recoveryGate.js';
import { maxLagMs } from '../cluster/replication/peerLag.js';
import { type Change, ChangeError } from '../topology/change.js';
import { MAX_SPLIT_BYTES, type Member, memberOf } from '../topology/topology.js';
import { fetchNodeStats, type NodeStats } from './nodeStats.js';
import type { AdminResponse, ClusterRequest } from './operations.js';
import { errorResponse, jsonResponse } from './operations.js';
import {
  NodeChangeRequest,
  RebalanceRequest,
  RecoverRequest,
  SplitRequest,
} from './requestSchemas.js';
import {
  nodesDocument,
  ownershipOf,
  type ReplicaSource,
  replicationDocument,
} from './responseBodies.js';
import { parseResetRequest, resetChanges } from './shardReset.js';
import { nameShards, type ShardView, shardViews } from './shardStatus.js';
import { statusDocument } from './status.js';

export interface AdminDeps {
  readonly node: ClusterNode;
  readonly stats: () => NodeStats;
  readonly peers: ReplicaSource;
  readonly timers: Timers;
  readonly clock: Clock;
  readonly thresholdPercent: number;
}

const NO_CLUSTER = errorResponse(503, 'UNAVAILABLE', 'this node has not joined a cluster yet');
const notAMember = (id: string): AdminResponse =>
  errorResponse(404, 'NOT_FOUND', `${id} is not a member`);

/** `details` are added to the response if the change was committed. */
function responseFor(outcome: ProposalOutcome, details?: object): AdminResponse {
  if (outcome.kind === 'rejected') return errorResponse(409, 'REFUSED', outcome.reason);
  if (outcome.kind === 'committed') {
    const { version, previous } = outcome.topology;
    return jsonResponse(200, {
      topology_version: version,
      migrating: previous !== undefined,
      ...details,
    });
  }
  const message = 'the change is pending: a majority of the members has not accepted it yet';
  return jsonResponse(202, { message });
}

/** Handles cluster admin requests on the main thread. */
export class ClusterAdmin {
  readonly #deps: AdminDeps;
  readonly #proposals: PendingProposals;
  readonly #settings: RebalanceSettings;
  readonly #startMs: number;

  constructor(deps: AdminDeps) {
    this.#deps = deps;
    this.#startMs = deps.clock.monotonicMs();
    const { node, timers } = deps;
    const propose = (change: Change): void => node.metadata.propose(change);
    this.#settings = new RebalanceSettings(node, deps.thresholdPercent);
    this.#proposals = new PendingProposals({ view: node.view, timers, propose });
    node.rpc.serve('figures', () => ({
      ...deps.stats(),
      cluster: node.view.topology?.cluster ?? '',
      topologyVersion: node.view.topology?.version ?? 0,
    }));
  }

  async handle({ method, resource, node, body }: ClusterRequest): Promise<AdminResponse> {
    if (method === 'DELETE') return this.#remove(node ?? '');
    if (method === 'POST') {
      if (resource === 'rebalance') return this.#rebalance(body);
      if (resource === 'partitioning') return this.#split(body);
      if (resource === 'recover') return this.#recover(body);
      if (resource === 'reset-shard') return this.#resetShards(body);
      return this.#changeNode(body);
    }
    if (resource === 'nodes') return jsonResponse(200, nodesDocument(this.#deps.node));
    if (resource === 'status') return jsonResponse(200, await this.#status());
    const { rebalancer, splitter, view } = this.#deps.node;
    const reports = resource === 'partitioning' ? await splitter.reports() : undefined;
    const { topology, placement } = view;
    if (topology === undefined || placement === undefined) return NO_CLUSTER;
    if (resource === 'replication') {
      const { clock, peers } = this.#deps;
      const nowMs = clock.monotonicMs();
      return jsonResponse(200, replicationDocument({ topology, placement, peers, nowMs }));
    }
    const [migration, rebalance] = [rebalancer.clusterProgress(), this.#settings.document];
    const document = ownershipOf(topology, placement, reports);
    const split = reports && { splitting: splitter.documentOf(reports) };
    return jsonResponse(200, { ...document, ...split, migration, rebalance });
  }

  /** Queries all nodes that gossip considers up. */
  async #collectStats(): Promise<{ stats: Map<string, NodeStats>; unresponsive: string[] }> {
    const { gossip, view, rpc } = this.#deps.node;
    const others = gossip.members().filter((it) => isPresent(it) && it.id !== view.self);
    const ids = others.map(({ id }) => id);
    const stats = await fetchNodeStats(rpc, ids);
    stats.set(view.self, this.#deps.stats());
    return { stats, unresponsive: ids.filter((id) => !stats.has(id)) };
  }

  async #status(): Promise<object> {
    const { node, clock } = this.#deps;
    const { thresholdPercent } = this.#settings;
    const { gossip, view } = node;
    const nowMs = clock.monotonicMs();
    const members = gossip.members();
    const { stats, unresponsive } = await this.#collectStats();
    const reports = await node.splitter.reports();
    return statusDocument({
      cluster: node.cluster,
      waitReason: node.waitReason(),
      members: members.map((member) => ({ ...member, stateAgeMs: nowMs - member.sinceMs })),
      topology: view.topology,
      placement: view.placement,
      previousPlacement: view.previousPlacement,
      unresponsive,
      stats,
      shards: shardViews(view.topology, stats),
      migrated: migratedFraction(node.rebalancer.clusterProgress()),
      ranges: reports && node.splitter.documentOf(reports),
      thresholdPercent,
      lagMs: maxLagMs(this.#deps.peers.lags()),
    });
  }

  async #submit(change: Change): Promise<AdminResponse> {
    return responseFor(await this.#proposals.submit(change));
  }

  #changeNode(body: unknown): Promise<AdminResponse> | AdminResponse {
    const change = NodeChangeRequest.safeParse(body).data;
    if (change === undefined) return badNodeChange();
    if ('address' in change) return this.#addNode(change.address);
    if ('replaces' in change) return this.#replace(change.replaces, change.id);
    const { id, weight } = change;
    const { target } = this.#deps.node.view.topology ?? {};
    if (target === undefined) return NO_CLUSTER;
    if (memberOf(target, id) === undefined) return notAMember(id);
    return this.#submit({ kind: 'setWeight', id, weight });
  }

  /** Asks the node at `address` to dissolve its one-node cluster and join this one. */
  async #addNode(address: string): Promise<AdminResponse> {
    const { node } = this.#deps;
    if (splitAddress(address) === undefined) return badNodeChange();
    const response = await node.joinService.addNode(address);
    if (response === undefined) return errorResponse(504, 'TIMEOUT', `no response from ${address}`);
    if (response !== '') return errorResponse(409, 'REFUSED', response);
    return jsonResponse(202, { message: `the node at ${address} is joining` });
  }

  #replace(id: string, by: string): Promise<AdminResponse> | AdminResponse {
    const { view } = this.#deps.node;
    const { target } = view.topology ?? {};
    const lost = target && memberOf(target, id);
    const standby = target && memberOf(target, by);
    if (lost === undefined) return notAMember(id);
    if (standby === undefined) return notAMember(by);
    if (view.isAlive(id))
      return errorResponse(409, 'REFUSED', cannotReplaceLiveMessage(id, lost, by));
    if (standby.weight > 0) return errorResponse(409, 'REFUSED', `${by} is not a standby`);
    if (!view.isAlive(by)) return errorResponse(409, 'REFUSED', `${by} is down`);
    const member: Member = { ...standby, weight: lost.weight };
    return this.#submit({ kind: 'replace', id, member });
  }

  async #remove(id: string): Promise<AdminResponse> {
    const { node } = this.#deps;
    const { target } = node.view.topology ?? {};
    if (target === undefined) return NO_CLUSTER;
    if (memberOf(target, id) === undefined) return notAMember(id);
    if (!node.view.isAlive(id)) return this.#submit({ kind: 'remove', id });
    if (target.members.length === 1) {
      return errorResponse(409, 'REFUSED', 'the last member cannot leave; stop it instead');
    }
    const rejection = await this.#decommission(id);
    if (rejection === undefined) return errorResponse(504, 'TIMEOUT', `no response from ${id}`);
    if (rejection !== '') return errorResponse(409, 'REFUSED', rejection);
    return jsonResponse(202, { message: `${id} will leave once its data has been migrated` });
  }

  /** Resolves to an empty string on success, the reason on refusal, or undefined on timeout. */
  async #decommission(id: string): Promise<string | undefined> {
    const { view, decommission, rpc } = this.#deps.node;
    if (id === view.self) return decommission.start() ?? '';
    const { refusal } = ((await rpc.call(id, 'leave', null)) ?? {}) as { refusal?: unknown };
    return typeof refusal === 'string' ? refusal : undefined;
  }

  /** Removes the lost majority without its votes. */
  async #recover(body: unknown): Promise<AdminResponse> {
    const request = RecoverRequest.safeParse(body ?? {}).data;
    if (request === undefined)
      return errorResponse(400, 'BAD_REQUEST', 'expected {"lost": ["<node name>", …]}');
    const { lost: confirmed = [] } = request;
    const { node, clock } = this.#deps;
    const { view, metadata, rpc } = node;
    const { self } = view;
    const others = view.topology?.target.members.filter(({ id }) => id !== self) ?? [];
    const isAlive = (id: string): boolean => view.isAlive(id);
    const reports = await fetchNodeStats(rpc, others.map(({ id }) => id).filter(isAlive));
    const { topology } = view;
    if (topology === undefined || !metadata.isMember)
      return errorResponse(409, 'REFUSED', 'this node is not a member: use a surviving member');
    const isUnseen = others.some(({ id }) => node.gossip.member(id) === undefined);
    if (isUnseen && clock.monotonicMs() - this.#startMs < DISCOVERY_MS)
      return errorResponse(409, 'REFUSED', 'this node is still looking for its peers: try again');
    try {
      const recovered = recoveredTopology({ self, topology, isAlive, reports, confirmed });
      const stats = new Map([...reports, [self, this.#deps.stats()]]);
      const details = recoveryDetails(shardViews(topology, stats));
      metadata.force(recovered);
      return (view.topology?.version ?? 0) < recovered.version
        ? errorResponse(503, 'UNAVAILABLE', 'this node failed to save the new topology')
        : responseFor({ kind: 'committed', topology: recovered }, details);
    } catch (error) {
      if (error instanceof ChangeError) return errorResponse(409, 'REFUSED', error.message);
      throw error;
    }
  }

  /** Starts shards anew that have lost their majority, with this node as their founder. */
  async #resetShards(body: unknown): Promise<AdminResponse> {
    const request = parseResetRequest(body);
    if (request === undefined) {
      const message = 'expected {"shard": <number> or "all", "confirm": [<number>, …]}';
      return errorResponse(400, 'BAD_REQUEST', message);
    }
    const reports = await this.#collectStats();
    const { view, metadata } = this.#deps.node;
    const { topology, instanceId: founder } = view;
    if (topology === undefined || !metadata.isMember)
      return errorResponse(409, 'REFUSED', 'this node is not a member: use another node');
    try {
      const nowMs = this.#deps.clock.nowMs();
      const changes = resetChanges({ ...request, ...reports, topology, founder, nowMs });
      let outcome: ProposalOutcome = { kind: 'committed', topology };
      // One at a time, so that at most one stays pending if the majority goes away.
      for (const change of changes)
        if (outcome.kind === 'committed') outcome = await this.#proposals.submit(change);
      const shards = changes.map(({ shard }) => shard);
      return responseFor(outcome, { shards, message: `reset ${nameShards(shards)}` });
    } catch (error) {
      if (error instanceof ChangeError) return errorResponse(409, 'REFUSED', error.message);
      throw error;
    }
  }

  /** Splits the range that contains the given key, so that a new range starts at it. */
  #split(body: unknown): Promise<AdminResponse> | AdminResponse {
    const split = SplitRequest.safeParse(body).data?.split;
    if (split === undefined) {
      return errorResponse(
        400,
        'BAD_REQUEST',
        'expected {"split": "<first key of the new range>"}',
      );
    }
    const { topology } = this.#deps.node.view;
    if (topology !== undefined && isTooLargeToSplit(topology)) {
      return errorResponse(
        409,
        'REFUSED',
        'too many split points: the topology would be too large for a migration',
      );
    }
    const from = new TextEncoder().encode(split);
    if (from.length <= MAX_SPLIT_BYTES) return this.#submit({ kind: 'split', from });
    return errorResponse(
      400,
      'BAD_REQUEST',
      `a split point must be at most ${MAX_SPLIT_BYTES} bytes`,
    );
  }

  /** Updates the rebalance settings or, with an empty body, restores the configured weights. */
  async #rebalance(body: unknown): Promise<AdminResponse> {
    const update = RebalanceRequest.safeParse(body ?? {}).data;
    if (update === undefined) {
      const message = 'expected {"rate": <bytes per second>, "threshold": <percent>} or no body';
      return errorResponse(400, 'BAD_REQUEST', message);
    }
    if ((update.rate ?? update.threshold) !== undefined) {
      const unconfirmed = await this.#settings.broadcast(update);
      return jsonResponse(200, { ...this.#settings.document, unconfirmed });
    }
    const { node } = this.#deps;
    const { target } = node.view.topology ?? {};
    if (target === undefined) return NO_CLUSTER;
    const live = node.gossip.members().filter(isPresent);
    const changes = live.flatMap(({ id, weight }): Change[] => {
      const currentWeight = memberOf(target, id)?.weight ?? 0;
      // Skip zero weights: a node started as a standby may have replaced a dead member, and a
      // member without weight may be decommissioning.
      return currentWeight === weight || currentWeight === 0 || weight === 0
        ? []
        : [{ kind: 'setWeight', id, weight }];
    });
    const unchanged = jsonResponse(200, {
      topology_version: node.view.topology?.version,
      changes: 0,
    });
    const reports = await Promise.all(changes.map((change) => this.#submit(change)));
    return reports.find(({ status }) => status !== 200) ?? reports.at(-1) ?? unchanged;
  }
}

/** A recovery restores the topology's majority, but not that of a Raft group. */
function recoveryDetails(views: readonly ShardView[]): object {
  const lostShards = views.filter(({ hasMajority }) => !hasMajority).map(({ shard }) => shard);
  const message =
    `recovered; the strong keys of ${nameShards(lostShards)} stay unavailable, because the lost ` +
    'members were needed for a majority: give them up with "orlop cluster reset-shard all"';
  return { lost_shards: lostShards, ...(lostShards.length > 0 && { message }) };
}

/** The fraction of migrating partitions that are done. */
function migratedFraction(progress: MigrationProgress | undefined): number | undefined {
  return progress && (progress.total === 0 ? 1 : progress.done / progress.total);
}

/** A live member cannot be replaced, because it would rejoin immediately. */
function cannotReplaceLiveMessage(id: string, { weight }: Member, by: string): string {
  const first = `run "orlop cluster set-weight ${by} ${weight}"`;
  return `${id} is alive: ${first}, then decommission ${id} (orlop cluster leave --url …)`;
}

function badNodeChange(): AdminResponse {
  return errorResponse(
    400,
    'BAD_REQUEST',
    'expected {"address": "HOST:GOSSIP_PORT"}, {"id", "weight"} or {"id", "replaces"}',
  );
}
