/**
 * The operations of the cluster admin API, served by every node. They fail with `StatusError`, or
 * with `ChangeError` if a change is refused.
 */

import type { ConsistencyLevel } from '../base/consistencyLevel.js';
import { DATABASE_RULE, isInMask, maskOf } from '../base/databases.js';
import type { Runtime } from '../base/runtime.js';
import { sleep } from '../base/timers.js';
import type { ClusterNode } from '../cluster/clusterNode.js';
import { normalizeAddress, splitAddress } from '../cluster/discovery/discovery.js';
import { isPresent } from '../cluster/membership/member.js';
import { ignoredSettings } from '../cluster/metadata/bootstrap.js';
import { recoveredTopology } from '../cluster/metadata/forcedRecovery.js';
import {
  type PendingProposalsDeps,
  type ProposalOutcome,
  submitChange,
} from '../cluster/metadata/pendingProposals.js';
import { isTooLargeToSplit } from '../cluster/rebalance/rangeSplitter.js';
import { VOTE_TIMEOUT_MS } from '../cluster/rebalance/resharding.js';
import type { MigrationProgress } from '../cluster/rebalance/streamPlan.js';
import { badRequest } from '../protocol/badRequest.js';
import { StatusError } from '../protocol/errors.js';
import type {
  CommittedChange,
  MembersDocument,
  PartitioningDocument,
  RebalanceDocument,
  RebalanceResponse,
  ReplicationDocument,
  StatusDocument,
} from '../protocol/http/clusterDocuments.js';
import { STATUS } from '../protocol/status.js';
import { UNKNOWN_ORIGIN } from '../security/audit.js';
import { type Change, ChangeError, validateChange } from '../topology/change.js';
import type { Placement } from '../topology/placement.js';
import {
  copiesOf,
  durableDatabasesOf,
  MAX_MASTER_LEASE_MS,
  MAX_REPLICAS,
  MAX_SPLIT_BYTES,
  type Member,
  MIN_MASTER_LEASE_MS,
  memberOf,
  type Topology,
} from '../topology/topology.js';
import { versionsOf } from '../topology/versions.js';
import { linkIssuesOf } from './linkIssues.js';
import type { NodeStats } from './nodeStatsSchemas.js';
import { type ChangeResult, parseRequest } from './operations.js';
import { statusRpcOf } from './peerMethods.js';
import { fetchNodeStats } from './peerStats.js';
import {
  FollowRequest,
  MasterLeaseRequest,
  NodeChangeRequest,
  RebalanceRequest,
  RecoverRequest,
  ReplicasRequest,
  ResetShardRequest,
  SplitRequest,
  UnshardRequest,
} from './requestSchemas.js';
import { nodesDocument, ownershipOf, replicationDocument } from './responseBodies.js';
import type { SettingsAdmin } from './settingsAdmin.js';
import { resetChanges } from './shardReset.js';
import { nameShards, type ShardView, shardViews } from './shardStatus.js';
import { statusDocument } from './status.js';
import { parseRaiseRequest, raiseDetails } from './versionRaise.js';

export interface AdminDeps extends Pick<Runtime, 'clock' | 'timers'> {
  readonly node: ClusterNode;
  readonly stats: () => NodeStats;
  readonly settings: Pick<SettingsAdmin, 'change' | 'current'>;
}

const notAMember = (id: string): StatusError =>
  new StatusError(STATUS.NOT_FOUND, `${id} is not a member`);
const NODE_CHANGES =
  'expected {"address": "HOST:GOSSIP_PORT"}, {"id", "weight"} or {"id", "replaces"}';

const RESHARDING_POLL_MS = 20;
const RESHARDING_RULES = {
  beginUnsharding: 'only an empty database can become unsharded',
  beginSharding:
    'a database can become sharded only if it is empty, or if every member has all of its keys ' +
    '(see "orlop cluster set-replicas")',
};

const pending = (message: string): ChangeResult => ({ isDone: false, document: { message } });

/** `details` are added to the result if the change was committed. */
function resultOf(outcome: ProposalOutcome, details?: Partial<CommittedChange>): ChangeResult {
  if (outcome.kind === 'rejected') throw new ChangeError(outcome.reason);
  if (outcome.kind !== 'committed')
    return pending('the change is pending: a majority of the members has not accepted it yet');
  const { version, previous } = outcome.topology;
  const document = { topology_version: version, migrating: previous !== undefined, ...details };
  return { isDone: true, document };
}

/** `refusal` is empty if the node `to` has agreed, and undefined if it has not responded. */
function requireConsent(to: string, refusal: string | undefined): void {
  if (refusal === undefined) throw new StatusError(STATUS.TIMEOUT, `no response from ${to}`);
  if (refusal !== '') throw new ChangeError(refusal);
}

/** Runs on the main thread. */
export class ClusterAdmin {
  readonly #deps: AdminDeps;
  readonly #proposals: PendingProposalsDeps;

  constructor(deps: AdminDeps) {
    this.#deps = deps;
    const { node, timers } = deps;
    const propose = (change: Change): void => node.metadata.propose(change);
    const isProposing = (change: Change): boolean => node.metadata.isProposing(change);
    this.#proposals = { view: node.view, timers, propose, isProposing };
    statusRpcOf(node).serve('stats', () => ({
      ...this.#ownStats(),
      cluster: node.view.topology?.cluster ?? '',
      topologyVersion: node.view.topology?.version ?? 0,
    }));
  }

  #ownStats(): NodeStats {
    const { node, stats, settings } = this.#deps;
    const { topology } = node.view;
    return {
      ...stats(),
      ignoredSettings: topology && ignoredSettings(settings.current.config, topology),
      mayForgetCluster: node.controller.mayForgetCluster,
      linkIssues: linkIssuesOf(node.gossip, node.links),
      roleIssue: node.waits.issue,
      hasCaughtUp: node.waits.phase === 'awaitingRestoration',
      leaveWaitsFor: node.decommission.waitsFor,
      isDecommissioned: node.decommission.started || node.controller.departures.hasLeft,
      sharedSettings: settings.current.shared,
      unsavedSettings: Object.keys(settings.current.unsaved),
    };
  }

  /** Throws unless this node has a cluster. */
  get #joined(): { readonly topology: Topology; readonly placement: Placement } {
    const { topology, placement } = this.#deps.node.view;
    if (topology !== undefined && placement !== undefined) return { topology, placement };
    throw new StatusError(STATUS.UNAVAILABLE, 'this node has not joined a cluster yet');
  }

  /** Throws unless this node can propose changes. */
  get #topologyAsMember(): Topology {
    const { topology } = this.#joined;
    if (this.#deps.node.metadata.isMember) return topology;
    throw new ChangeError('this node is not a member: use another node');
  }

  #requireMember(id: string): void {
    if (memberOf(this.#joined.topology.target, id) === undefined) throw notAMember(id);
  }

  get #defaultLevel(): ConsistencyLevel {
    return this.#deps.settings.current.config.cluster.consistency;
  }

  get #rebalanceSettings(): RebalanceDocument {
    const { rebalancer, splitter } = this.#deps.node;
    return { rate: rebalancer.bytesPerSecond, threshold: splitter.thresholdPercent };
  }

  nodes(): MembersDocument {
    return nodesDocument(this.#deps.node);
  }

  async partitioning(): Promise<PartitioningDocument> {
    const { rebalancer, splitter } = this.#deps.node;
    const reports = await splitter.reports();
    const migration = await rebalancer.clusterProgress();
    const { topology, placement } = this.#joined;
    return {
      ...ownershipOf(topology, placement, reports),
      splitting: reports && splitter.documentOf(reports),
      migration,
      rebalance: this.#rebalanceSettings,
    };
  }

  replication(): ReplicationDocument {
    const { clock, node } = this.#deps;
    return replicationDocument(this.#joined, node.data, this.#defaultLevel, clock.monotonicMs());
  }

  /** Queries all nodes that gossip considers up. */
  async #collectStats(): Promise<{ stats: Map<string, NodeStats>; unresponsive: string[] }> {
    const { node } = this.#deps;
    const { gossip, view } = node;
    const others = gossip.members().filter((it) => isPresent(it) && it.id !== view.self);
    const ids = others.map(({ id }) => id);
    const stats = await fetchNodeStats(node, ids);
    stats.set(view.self, this.#ownStats());
    return { stats, unresponsive: ids.filter((id) => !stats.has(id)) };
  }

  async status(): Promise<StatusDocument> {
    const { node, clock } = this.#deps;
    const { gossip, view, splitter } = node;
    const nowMs = clock.monotonicMs();
    const members = gossip.members();
    const { stats, unresponsive } = await this.#collectStats();
    const reports = await splitter.reports();
    const migration = await node.rebalancer.clusterProgress(unresponsive);
    return statusDocument({
      consistency: this.#defaultLevel,
      cluster: node.cluster,
      waitReason: node.controller.waitReason,
      members: members.map((member) => ({ ...member, stateAgeMs: nowMs - member.sinceMs })),
      topology: view.topology,
      placement: view.placement,
      previousPlacement: view.previousPlacement,
      unresponsive,
      stats,
      shards: shardViews(view.topology, stats),
      migrated: migratedFraction(migration),
      ranges: reports && splitter.documentOf(reports),
      thresholdPercent: splitter.thresholdPercent,
    });
  }

  async #submit(change: Change, details?: Partial<CommittedChange>): Promise<ChangeResult> {
    return resultOf(await submitChange(this.#proposals, change), details);
  }

  /**
   * The view has a member as down until gossip meets it, although it may just have joined, or this
   * node just started. Without `ids`, all members are checked.
   */
  #refuseUndiscovered(ids?: readonly string[]): void {
    const id = this.#deps.node.controller.undiscoveredMembers.find(
      (it) => ids?.includes(it) ?? true,
    );
    if (id === undefined) return;
    throw new ChangeError(`this node has not heard from ${id} yet: try again in a few seconds`);
  }

  /** Adds a node, sets its weight, or replaces it with a standby. */
  changeNode(request: unknown): Promise<ChangeResult> {
    const change = parseRequest(NodeChangeRequest, request, NODE_CHANGES);
    if ('address' in change) return this.#addNode(change.address, change.discard_strong_keys);
    if ('replaces' in change) return this.#replace(change.replaces, change.id);
    const { id, weight } = change;
    this.#requireMember(id);
    return this.#submit({ kind: 'setWeight', id, weight });
  }

  /** Asks the node at `address` to dissolve its one-node cluster and join this one. */
  async #addNode(address: string, discardStrongKeys = false): Promise<ChangeResult> {
    if (splitAddress(address) === undefined) throw badRequest(NODE_CHANGES);
    const { node } = this.#deps;
    const before = node.view.topology;
    requireConsent(address, await node.joinService.addNode(address, discardStrongKeys));
    // A member consents too, and the address need not be the one that it advertises.
    const [stats] = (await fetchNodeStats(node, [`@${normalizeAddress(address)}`])).values();
    const member = before?.target.members.find((it) => it.instanceId === stats?.instanceId);
    if (before === undefined || member === undefined)
      return pending(`the node at ${address} is joining`);
    const message = `${member.id} is a member already`;
    return resultOf({ kind: 'committed', topology: before }, { message });
  }

  #replace(id: string, by: string): Promise<ChangeResult> {
    const { view } = this.#deps.node;
    const { target } = view.topology ?? {};
    const lost = target && memberOf(target, id);
    const standby = target && memberOf(target, by);
    if (lost === undefined) throw notAMember(id);
    if (standby === undefined) throw notAMember(by);
    this.#refuseUndiscovered([id, by]);
    if (view.isAlive(id)) throw new ChangeError(cannotReplaceLiveMessage(id, lost, by));
    if (standby.weight > 0) throw new ChangeError(`${by} is not a standby`);
    if (!view.isAlive(by)) throw new ChangeError(`${by} is down`);
    const member: Member = { ...standby, weight: lost.weight };
    return this.#submit({ kind: 'replace', id, member });
  }

  /**
   * Decommissions a live node, or removes one that is down. Losing a copy needs `force`.
   * Only with that do durable databases stop waiting for the node.
   */
  async removeNode(id: string, force: boolean): Promise<ChangeResult> {
    this.#refuseUndiscovered([id]);
    if (!force) await this.#refuseLossOfCopies(id);
    const { view } = this.#deps.node;
    if (force && view.memberOf(id) !== undefined && !view.isAlive(id))
      return this.#submit({ kind: 'forget', id });
    this.#requireMember(id);
    if (!view.isAlive(id)) return this.#submit({ kind: 'remove', id });
    if (this.#joined.topology.target.members.length === 1)
      throw new ChangeError('the last member cannot leave; stop it instead');
    const { refusal, waitsFor } = (await this.#decommission(id)) ?? {};
    requireConsent(id, typeof refusal === 'string' ? refusal : undefined);
    const now = typeof waitsFor === 'string' ? `; it now waits for ${waitsFor}` : '';
    return pending(`${id} will leave once its data has been migrated${now}`);
  }

  async #refuseLossOfCopies(id: string): Promise<void> {
    const warning = (await this.status()).nodes.find((node) => node.id === id)?.removal_warning;
    if (warning === undefined) return;
    throw new ChangeError(`${warning}; to accept that, use --force, or "force" in the API`);
  }

  /** Resolves to undefined on timeout. */
  async #decommission(id: string) {
    const { view, decommission, rpc } = this.#deps.node;
    if (id !== view.self) return rpc.call(id, 'leave', null);
    return {
      refusal: decommission.start({ isFinal: true }) ?? '',
      waitsFor: decommission.waitsFor,
    };
  }

  /** Removes the lost majority without its votes. */
  async recover(body: unknown): Promise<ChangeResult> {
    const expected = 'expected {"lost": ["<node name>", …]}';
    const { lost: confirmed = [] } = parseRequest(RecoverRequest, body ?? {}, expected);
    const { node } = this.#deps;
    const { view, metadata } = node;
    const { self } = view;
    const others = view.topology?.target.members.filter(({ id }) => id !== self) ?? [];
    const isAlive = (id: string): boolean => view.isAlive(id);
    const reports = await fetchNodeStats(node, others.map(({ id }) => id).filter(isAlive));
    const { topology } = view;
    if (topology === undefined || !metadata.isMember)
      throw new ChangeError('this node is not a member: use a surviving member');
    this.#refuseUndiscovered();
    const recovered = recoveredTopology({ self, topology, isAlive, reports, confirmed });
    const stats = new Map([...reports, [self, this.#deps.stats()]]);
    const details = recoveryDetails(shardViews(topology, stats));
    metadata.force(recovered);
    await metadata.whenIdle();
    if ((view.topology?.version ?? 0) < recovered.version)
      throw new StatusError(STATUS.UNAVAILABLE, 'this node failed to save the new topology');
    return resultOf({ kind: 'committed', topology: recovered }, details);
  }

  /** Starts shards anew that have lost their majority, with this node as their founder. */
  async resetShards(body: unknown): Promise<ChangeResult> {
    const expected = 'expected {"shard": <number> or "all", "confirm": [<number>, …]}';
    const request = parseRequest(ResetShardRequest, body, expected);
    this.#refuseUndiscovered();
    const reports = await this.#collectStats();
    const { view, metadata } = this.#deps.node;
    const { topology, instanceId: founder } = view;
    if (topology === undefined || !metadata.isMember)
      throw new ChangeError('this node is not a member: use another node');
    const nowMs = this.#deps.clock.nowMs();
    const changes = resetChanges({ ...request, ...reports, topology, founder, nowMs });
    let outcome: ProposalOutcome = { kind: 'committed', topology };
    // One at a time, so that at most one stays pending if the majority goes away.
    for (const change of changes)
      if (outcome.kind === 'committed') outcome = await submitChange(this.#proposals, change);
    const shards = changes.map(({ shard }) => shard);
    return resultOf(outcome, { shards, message: `reset ${nameShards(shards)}` });
  }

  /** The default is that of the newest member, so that an unfinished upgrade is an error. */
  async raiseVersion(body: unknown): Promise<ChangeResult> {
    const requested = parseRaiseRequest(body);
    const { metadata } = this.#deps.node;
    const topology = this.#topologyAsMember;
    const members = [metadata.self, ...topology.target.members];
    const clusterVersion = requested ?? Math.max(...members.map((it) => versionsOf(it).highest));
    return this.#submit({ kind: 'raiseVersion', clusterVersion }, raiseDetails(clusterVersion));
  }

  setReplicas(body: unknown): Promise<ChangeResult> {
    const expected = `expected {"replicas": <1 to ${MAX_REPLICAS}>}`;
    const { replicas } = parseRequest(ReplicasRequest, body, expected);
    const copies = copiesOf({ ...this.#topologyAsMember.target, replicas });
    const message = `each key has ${copies} of ${replicas} copies until more nodes join`;
    return this.#submit({ kind: 'setReplicas', replicas }, copies < replicas ? { message } : {});
  }

  setLease(body: unknown): Promise<ChangeResult> {
    const expected = `expected {"lease_ms": <${MIN_MASTER_LEASE_MS} to ${MAX_MASTER_LEASE_MS}>}`;
    const { lease_ms: ms } = parseRequest(MasterLeaseRequest, body, expected);
    return this.#submit({ kind: 'setLease', ms });
  }

  /** Makes durable databases copies of a remote cluster's. */
  follow(body: unknown): Promise<ChangeResult> {
    const expected = `expected {"remote": "<name>", "databases": [<${DATABASE_RULE}>, …]}`;
    const { remote: name, databases } = parseRequest(FollowRequest, body, expected);
    const { remotes = [] } = this.#deps.settings.current.config.cluster;
    if (!remotes.some((it) => it.name === name))
      throw new ChangeError('the setting "remote" lists no cluster of that name');
    const durable = durableDatabasesOf(this.#topologyAsMember);
    const cached = databases.find((it) => !isInMask(durable, it));
    if (cached !== undefined)
      throw new ChangeError(`database ${cached} is not durable here: give it a noeviction quota`);
    return this.#submit({ kind: 'follow', name, databases: maskOf(databases) });
  }

  promote(body: unknown): Promise<ChangeResult> {
    const expected = `expected {"databases": [<${DATABASE_RULE}>, …]}`;
    const { databases } = parseRequest(UnshardRequest, body, expected);
    return this.#submit({ kind: 'follow', databases: maskOf(databases) });
  }

  unshard(body: unknown): Promise<ChangeResult> {
    return this.#reshard('beginUnsharding', body);
  }

  shard(body: unknown): Promise<ChangeResult> {
    return this.#reshard('beginSharding', body);
  }

  /** Responds once all members take writes to the databases again. */
  async #reshard(kind: keyof typeof RESHARDING_RULES, body: unknown): Promise<ChangeResult> {
    const expected = `expected {"databases": [<${DATABASE_RULE}>, …]}`;
    const { node, clock, timers } = this.#deps;
    const { view, resharding } = node;
    const named = maskOf(parseRequest(UnshardRequest, body, expected).databases);
    const unchanged = (): number =>
      named & (kind === 'beginSharding' ? view.unsharded : ~view.unsharded);
    const databases = unchanged();
    const before = this.#topologyAsMember;
    if (databases === 0) return resultOf({ kind: 'committed', topology: before });
    const change = { kind, databases };
    const problem = validateChange(before, change);
    if (problem !== undefined) throw new ChangeError(problem);
    // A mistaken number must not stop the writes of a database that is in use.
    const reason = await resharding.check(before, databases);
    if (reason) throw new ChangeError(`${RESHARDING_RULES[kind]}: ${reason}`);
    const begun = await this.#submit(change);
    if (!begun.isDone) return begun;
    const endMs = clock.monotonicMs() + 2 * VOTE_TIMEOUT_MS;
    while (view.topology?.target.resharding !== undefined) {
      if (clock.monotonicMs() > endMs) return resultOf({ kind: 'pending' });
      await sleep(timers, RESHARDING_POLL_MS);
    }
    const { topology } = this.#joined;
    // A member answers only once it acts on the outcome.
    await resharding.check(topology, 0);
    if (unchanged() === 0) return resultOf({ kind: 'committed', topology });
    throw new ChangeError(
      'nothing has changed, because a key was written, a member failed or a migration began',
    );
  }

  /** Splits the range that contains the given key, so that a new range starts at it. */
  splitRange(body: unknown): Promise<ChangeResult> {
    const expected = 'expected {"split": "<first key of the new range>"}';
    const { split } = parseRequest(SplitRequest, body, expected);
    const { topology } = this.#deps.node.view;
    if (topology !== undefined && isTooLargeToSplit(topology))
      throw new ChangeError(
        'too many split points: the topology would be too large for a migration',
      );
    const from = new TextEncoder().encode(split);
    if (from.length > MAX_SPLIT_BYTES)
      throw badRequest(`a split point must be at most ${MAX_SPLIT_BYTES} bytes`);
    return this.#submit({ kind: 'split', from });
  }

  /** Updates the rebalance settings or, with an empty body, restores the configured weights. */
  async rebalance(body: unknown): Promise<ChangeResult<RebalanceResponse>> {
    const expected = 'expected {"rate": <bytes per second>, "threshold": <percent>} or no body';
    const { rate, threshold } = parseRequest(RebalanceRequest, body ?? {}, expected);
    if ((rate ?? threshold) !== undefined) {
      const settings = {
        ...(rate && { 'rebalance-rate': rate }),
        ...(threshold && { 'rebalance-threshold': threshold }),
      };
      const { nodes } = await this.#deps.settings.change({ settings }, UNKNOWN_ORIGIN);
      const unconfirmed = nodes.filter((it) => it.outcome !== 'changed').map((it) => it.node);
      return { isDone: true, document: { ...this.#rebalanceSettings, unconfirmed } };
    }
    const { topology } = this.#joined;
    const live = this.#deps.node.gossip.members().filter(isPresent);
    const changes = live.flatMap(({ id, weight }): Change[] => {
      const currentWeight = memberOf(topology.target, id)?.weight ?? 0;
      // Skip zero weights: a node started as a standby may have replaced a dead member, and a
      // member without weight may be decommissioning.
      return currentWeight === weight || currentWeight === 0 || weight === 0
        ? []
        : [{ kind: 'setWeight', id, weight }];
    });
    const outcomes = await Promise.all(
      changes.map((change) => submitChange(this.#proposals, change)),
    );
    const outcome = outcomes.find(({ kind }) => kind !== 'committed') ?? outcomes.at(-1);
    if (outcome !== undefined) return resultOf(outcome);
    return { isDone: true, document: { topology_version: topology.version, changes: 0 } };
  }
}

/** A recovery restores the topology's majority, but not that of a Raft group. */
function recoveryDetails(views: readonly ShardView[]): Partial<CommittedChange> {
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
