/**
 * Topology changes. A change is plain data, so it can be reapplied if a
 * concurrent change was committed first.
 */
import { formatRange, supports } from '../base/clusterVersion.js';
import { tryDecode } from '../base/fields.js';
import { isValidHost } from '../base/hosts.js';
import { withCastingVote, withFirstHolder } from './castingVote.js';
import { rangeOf } from './partition.js';
import { hasPrimaries } from './roles.js';
import {
  compareKeys,
  copiesOf,
  followingOf,
  type Layout,
  leaseOf,
  type Member,
  memberOf,
  membersOf,
  type Shard,
  type Topology,
  validateTopology,
} from './topology.js';
import { encodeTopology, topologyDigest } from './topologyCodec.js';
import { canRun, clusterVersionOf, hasFeature, haveSameVersions, versionsOf } from './versions.js';

/** A proposed topology change. */
export type Change =
  /**
   * Adds a node, or updates its address, zone, versions or instance id. An existing member keeps
   * its weight. A new instance id means that the node lost its data, so it is demoted.
   */
  | { readonly kind: 'admit'; readonly member: Member }
  /** Durable databases still wait for the node, if they need its data, until the migration ends. */
  | { readonly kind: 'remove'; readonly id: string }
  /** Removes a node, unless it is removed already, and gives up the writes that only it has. */
  | { readonly kind: 'forget'; readonly id: string }
  /** Replaces a permanently failed node with `member`. */
  | { readonly kind: 'replace'; readonly id: string; readonly member: Member }
  | { readonly kind: 'setWeight'; readonly id: string; readonly weight: number }
  | { readonly kind: 'setReplicas'; readonly replicas: number }
  /** Stops the writes to a mask of databases; see `cluster/rebalance/resharding.ts`. */
  | { readonly kind: 'beginUnsharding' | 'beginSharding'; readonly databases: number }
  /** Ignored if the topology has changed since `version`, under which they were checked. */
  | { readonly kind: 'endResharding'; readonly version: number; readonly areReady: boolean }
  /**
   * Revokes or restores a node's eligibility to be a master. With `version`, it is ignored if the
   * topology has changed since.
   */
  | {
      readonly kind: 'setDemoted';
      readonly id: string;
      readonly demoted: boolean;
      readonly version?: number;
    }
  /** Demotes the members that have failed, all in one version. */
  | { readonly kind: 'demote'; readonly ids: readonly string[] }
  /** Splits the range containing `from` at that key. */
  | { readonly kind: 'split'; readonly from: Uint8Array }
  /** Starts a shard anew, without keys. Ignored unless the generation is higher than its own. */
  | ({ readonly kind: 'resetShard'; readonly shard: number } & Shard)
  /** Invalid unless all members support the version, whether they are up or not. */
  | { readonly kind: 'raiseVersion'; readonly clusterVersion: number }
  | { readonly kind: 'setLease'; readonly ms: number }
  /** Makes a mask of databases follow the remote cluster `name` or, without one, take writes. */
  | { readonly kind: 'follow'; readonly databases: number; readonly name?: string }
  /**
   * Ends topology `version`, and so voids the changes that are conditional on it. Two members
   * without a casting vote get one.
   */
  | { readonly kind: 'advance'; readonly version: number }
  /** Commits the migration of topology `version`. Ignored if the topology has changed since. */
  | { readonly kind: 'commit'; readonly version: number };

/** Whether a change takes the member `id` out of the cluster. */
export function isRemoval(
  change: Change,
): change is Change & { kind: 'remove' | 'forget' | 'replace' } {
  return change.kind === 'remove' || change.kind === 'forget' || change.kind === 'replace';
}

/** The change is not valid for the current topology. */
export class ChangeError extends Error {
  override readonly name = 'ChangeError';
}

function sameMember(a: Member, b: Member): boolean {
  const keys = Object.keys({ ...a, ...b }) as (keyof Member)[];
  return keys.every((key) => (key === 'versions' ? haveSameVersions(a, b) : a[key] === b[key]));
}

/** Inserts or replaces `member`, keeping the members sorted by id. */
function withMember(layout: Layout, member: Member): Layout {
  const members = [...withoutMember(layout, member.id).members, member];
  return { ...layout, members: members.sort((a, b) => (a.id < b.id ? -1 : 1)) };
}

function withoutMember(layout: Layout, id: string): Layout {
  return { ...layout, members: layout.members.filter((member) => member.id !== id) };
}

/** Returns the same layout if the member already has these values. */
function updateMember(layout: Layout, id: string, values: Partial<Member>): Layout {
  const member = memberOf(layout, id);
  if (member === undefined) throw new ChangeError(`${id} is not a member`);
  const updated = { ...member, ...values };
  return sameMember(member, updated) ? layout : withMember(layout, updated);
}

/** Demotes or restores a member in topology `version`. Returns the same layout if it is already. */
function setDemoted(layout: Layout, id: string, demoted: boolean, version: number): Layout {
  const updated = updateMember(layout, id, { demoted });
  if (updated === layout) return layout;
  const { demotedAt: _, isForgotten: __, ...member } = memberOf(updated, id) as Member;
  return withMember(layout, demoted ? { ...member, demotedAt: version } : member);
}

function splitRange(layout: Layout, from: Uint8Array): Layout {
  const { ranges } = layout;
  if (ranges.length === 0) throw new ChangeError('only ranges can be split, not slots');
  const at = rangeOf(ranges, from) + 1;
  if (ranges.some((range) => compareKeys(range.from, from) === 0)) return layout;
  const id = 1 + ranges.reduce((highest, range) => Math.max(highest, range.id), 0);
  return { ...layout, ranges: ranges.toSpliced(at, 0, { id, from }) };
}

/**
 * Rejects a host that clients could not connect to. This is checked on changes and not in
 * `validateTopology`, because stored topologies must remain readable.
 */
function requireValidHost(member: Member): Member {
  const { id, host } = member;
  if (isValidHost(host)) return member;
  throw new ChangeError(`invalid host ${JSON.stringify(host)} for member ${id}`);
}

function admitMember({ target: layout, previous, version }: Topology, member: Member): Layout {
  const current = memberOf(layout, member.id);
  // A removed member keeps its roles in the previous layout until the migration commits.
  const existing = current ?? (previous && memberOf(previous, member.id));
  if (existing === undefined) return withMember(layout, requireValidHost(member));
  const lostData = existing.instanceId !== member.instanceId;
  const { weight } = current ?? member;
  const demotedAt = existing.demotedAt ?? (lostData ? version + 1 : undefined);
  const demoted = existing.demoted || lostData;
  const updated = {
    ...member,
    weight,
    demoted,
    ...(demotedAt !== undefined && { demotedAt }),
    ...(existing.isForgotten && { isForgotten: true }),
  };
  return current && sameMember(current, updated)
    ? layout
    : withMember(layout, requireValidHost(updated));
}

function beginResharding({ target, previous, partitioner }: Topology, databases: number): Layout {
  const { resharding = 0 } = target;
  const added = databases & ~resharding;
  if (added === 0) return target;
  if (partitioner !== 'hash')
    throw new ChangeError('the range partitioner has no unsharded databases');
  if (previous !== undefined) throw new ChangeError('a migration is running: try again after it');
  return { ...target, resharding: resharding | added };
}

/** Nothing migrates, because the databases are empty, or their keys are on every member. */
function endResharding(before: Topology, version: number, areReady: boolean): Topology {
  const { resharding, ...target } = before.target;
  if (resharding === undefined || version !== before.version) return before;
  const next = { ...successorOf(before), target };
  if (!areReady || before.previous !== undefined) return next;
  const epoch = target.members.length > 1 ? next.version : next.epoch;
  const { unsharded: old = 0, ...rest } = target;
  const unsharded = old ^ resharding;
  return { ...next, epoch, target: { ...rest, ...(unsharded !== 0 && { unsharded }) } };
}

/** A comparable key of the layout fields that determine ownership, ignoring owner order. */
export function ownershipKey(layout: Layout): string {
  const { members, ranges, unsharded } = layout;
  const owners = members.flatMap(({ id, weight, zone }) =>
    weight > 0 ? [[id, weight, zone]] : [],
  );
  const splits = ranges.map(({ id, from }) => [id, ...from]);
  return JSON.stringify([owners, copiesOf(layout), splits, unsharded]);
}

/** Under multi-master a demoted member still takes writes, so a demotion begins no new epoch. */
function ownerOrderKey({ members }: Layout, { strategy }: Topology): string {
  return JSON.stringify(members.map(({ id, demoted }) => [id, demoted && hasPrimaries(strategy)]));
}

/** Refreshes the previous layout's members from the target, keeping their weight and zone. */
function refreshMembers(previous: Layout, layout: Layout): Layout {
  const members = previous.members.map((old) => {
    const now = memberOf(layout, old.id);
    return now === undefined ? old : { ...now, weight: old.weight, zone: old.zone };
  });
  return { ...previous, members };
}

function nextTopology(before: Topology, layout: Layout, version = before.version + 1): Topology {
  const ownershipChanged = ownershipKey(before.target) !== ownershipKey(layout);
  const { previous: older, lostCopies: lostBefore = 0, ...rest } = before;
  const lostCopies =
    Math.min(lostBefore + copiesOf(before.target), layout.replicas) - copiesOf(layout);
  const head = lostCopies > 0 ? { ...rest, lostCopies } : rest;
  const from = older ?? (ownershipChanged ? before.target : undefined);
  const migrationDone = from === undefined || ownershipKey(from) === ownershipKey(layout);
  const ownersChanged =
    ownershipChanged || ownerOrderKey(before.target, before) !== ownerOrderKey(layout, before);
  const epoch = ownersChanged ? version : before.epoch;
  const next = { ...head, version, previousDigest: topologyDigest(before), epoch, target: layout };
  const previous = migrationDone ? undefined : refreshMembers(from, layout);
  return withCastingVote(before, { ...next, ...(previous && { previous }) });
}

/** The next version of a topology, with nothing else changed. */
function successorOf(before: Topology): Topology {
  return { ...before, version: before.version + 1, previousDigest: topologyDigest(before) };
}

function commitMigration(before: Topology, version: number): Topology {
  if (before.previous === undefined || before.version !== version) return before;
  const { previous: _, ...committed } = successorOf(before);
  const next = withCastingVote(before, committed);
  // Primaries came from the previous layout until now, so committing starts a new epoch.
  return hasPrimaries(before.strategy) ? { ...next, epoch: next.version } : next;
}

function resetShard(before: Topology, change: Change & { kind: 'resetShard' }): Topology {
  const { shard, generation, founder } = change;
  const { shards = [] } = before;
  const old = shards[shard];
  if (old === undefined) throw new ChangeError(`there is no shard ${shard}`);
  if (generation <= old.generation) return before;
  const reset = shards.with(shard, { generation, founder });
  return requireValid({ ...successorOf(before), shards: reset });
}

export function requireNotLowered(current: number, clusterVersion: number): void {
  if (clusterVersion >= current) return;
  throw new ChangeError(`the cluster version is ${current}, and cannot be lowered`);
}

function requireSupport(members: readonly Member[], clusterVersion: number): void {
  const reasons = members
    .filter((member) => !supports(versionsOf(member), clusterVersion))
    .map((member) => `${member.id} supports ${formatRange(versionsOf(member))}`);
  if (reasons.length === 0) return;
  throw new ChangeError(
    `cluster version ${clusterVersion} needs another release on some nodes: ${reasons.join(', ')}`,
  );
}

function raiseVersion(before: Topology, clusterVersion: number): Topology {
  if (clusterVersion === clusterVersionOf(before)) return before;
  requireNotLowered(clusterVersionOf(before), clusterVersion);
  requireSupport(membersOf(before), clusterVersion);
  return { ...successorOf(before), clusterVersion };
}

function setLease(before: Topology, ms: number): Topology {
  const lease = leaseOf(before);
  if (ms === lease.ms) return before;
  if (!hasFeature(before, 'agreedLease'))
    throw new ChangeError('changing the lease needs "orlop cluster raise-version"');
  const longestMs = Math.max(ms, lease.longestMs);
  return requireValid({ ...successorOf(before), lease: { ms, longestMs } });
}

function follow(before: Topology, databases: number, name?: string): Topology {
  const current = followingOf(before, name) & databases;
  if (current === (name === undefined ? 0 : databases)) return before;
  if (!hasFeature(before, 'followedRemotes'))
    throw new ChangeError('following a remote cluster needs "orlop cluster raise-version"');
  const { followed: old = [], ...next } = successorOf(before);
  const followed = old
    .map((it) => ({ ...it, databases: it.databases & ~databases }))
    .filter((it) => it.databases !== 0)
    .concat(name === undefined ? [] : { name, databases });
  return requireValid({ ...next, ...(followed.length > 0 && { followed }) });
}

/** Long DNS names can fill the encoding before the member limit, and a migration doubles it. */
function requireRoomToMigrate(topology: Topology): void {
  if (tryDecode(() => encodeTopology({ ...topology, previous: topology.target }))) return;
  throw new ChangeError('the topology would be too large: use shorter names and addresses');
}

/** Demotes or restores a member, which may exist only in the previous layout. */
function changeDemotion(before: Topology, id: string, demoted: boolean): Topology {
  const { previous, target, version } = before;
  if (previous === undefined || memberOf(target, id) || !memberOf(previous, id))
    return withTarget(before, setDemoted(target, id, demoted, version + 1));
  const updated = setDemoted(previous, id, demoted, version + 1);
  if (updated === previous) return before;
  const epoch = hasPrimaries(before.strategy) ? version + 1 : before.epoch;
  return { ...successorOf(before), epoch, previous: updated };
}

function demoteAll(before: Topology, ids: readonly string[]): Topology {
  const { previous, target, version } = before;
  const demote = (layout: Layout): Layout =>
    ids.reduce((it, id) => (memberOf(it, id) ? setDemoted(it, id, true, version + 1) : it), layout);
  const nextTarget = demote(target);
  if (nextTarget === target && (previous && demote(previous)) === previous) return before;
  const next = nextTopology(before, nextTarget);
  if (next.previous === undefined) return next;
  const epoch = hasPrimaries(before.strategy) ? next.version : next.epoch;
  return { ...next, epoch, previous: demote(next.previous) };
}

/** Marks removed members in the previous layout. Returns the same topology if none needs that. */
function markForgotten(topology: Topology, ids: readonly string[]): Topology {
  const { previous, version } = topology;
  const isNew = ({ id, isForgotten }: Member): boolean => ids.includes(id) && !isForgotten;
  if (previous === undefined || !previous.members.some(isNew)) return topology;
  const members = previous.members.map((member) =>
    isNew(member)
      ? { ...member, demoted: true, demotedAt: member.demotedAt ?? version, isForgotten: true }
      : member,
  );
  return { ...topology, epoch: version, previous: { ...previous, members } };
}

function forgetMember(before: Topology, id: string): Topology {
  const removed = applyChange(before, { kind: 'remove', id });
  if (removed !== before) return markForgotten(removed, [id]);
  const next = successorOf(before);
  const marked = markForgotten(next, [id]);
  return marked === next ? before : marked;
}

/** Returns `before` if its target is this layout already. */
function withTarget(before: Topology, layout: Layout): Topology {
  return layout === before.target ? before : requireValid(nextTopology(before, layout));
}

/** Admits a node, in place of the one with the id `replaced` if that is still a member. */
function admit(before: Topology, member: Member, replaced?: string): Topology {
  const { target } = before;
  if (!canRun(member, before)) requireSupport([member], clusterVersionOf(before));
  const layout =
    replaced !== undefined && memberOf(target, replaced)
      ? withMember(withoutMember(target, replaced), requireValidHost(member))
      : admitMember(before, member);
  const after = withTarget(before, layout);
  if (after !== before) requireRoomToMigrate(after);
  return after;
}

/**
 * Returns the topology after a change, or the same object if the change is a no-op. Throws
 * `ChangeError` if the change is invalid.
 */
export function applyChange(before: Topology, change: Change): Topology {
  const { target, version } = before;
  const { unsharded = 0 } = target;
  switch (change.kind) {
    case 'admit':
      return admit(before, change.member);
    case 'replace':
      return admit(before, change.member, change.id);
    case 'remove':
      if (memberOf(target, change.id) === undefined) return before;
      return withTarget(before, withoutMember(target, change.id));
    case 'forget':
      return forgetMember(before, change.id);
    case 'setWeight':
      return withTarget(before, updateMember(target, change.id, { weight: change.weight }));
    case 'setReplicas':
      if (change.replicas === target.replicas) return before;
      return withTarget(before, { ...target, replicas: change.replicas });
    case 'beginUnsharding':
      return withTarget(before, beginResharding(before, change.databases & ~unsharded));
    case 'beginSharding':
      return withTarget(before, beginResharding(before, change.databases & unsharded));
    case 'endResharding':
      return endResharding(before, change.version, change.areReady);
    case 'setDemoted':
      if ((change.version ?? version) !== version) return before;
      return changeDemotion(before, change.id, change.demoted);
    case 'demote':
      return demoteAll(before, change.ids);
    case 'split':
      return withTarget(before, splitRange(target, change.from));
    case 'resetShard':
      return resetShard(before, change);
    case 'raiseVersion':
      return raiseVersion(before, change.clusterVersion);
    case 'setLease':
      return setLease(before, change.ms);
    case 'follow':
      return follow(before, change.databases, change.name);
    case 'advance':
      return change.version === version ? withFirstHolder(successorOf(before)) : before;
    case 'commit':
      return commitMigration(before, change.version);
  }
}

function requireValid(topology: Topology): Topology {
  const problem = validateTopology(topology);
  if (problem !== undefined) throw new ChangeError(problem);
  return topology;
}

/** Forgets several members at once, as topology `version`. Throws `ChangeError` if invalid. */
export function forceRemoval(before: Topology, ids: readonly string[], version: number): Topology {
  const next = nextTopology(before, ids.reduce(withoutMember, before.target), version);
  return requireValid(markForgotten(next, ids));
}

/** Returns the reason a change is invalid, or undefined if it is valid. */
export function validateChange(before: Topology, change: Change): string | undefined {
  try {
    applyChange(before, change);
    return undefined;
  } catch (error) {
    if (error instanceof ChangeError) return error.message;
    throw error;
  }
}
