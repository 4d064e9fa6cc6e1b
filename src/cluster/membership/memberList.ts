/**
 * The local member list and SWIM's rules for merging updates into it (see `member.ts`). It has no
 * I/O or timers.
 */
import type { Clock } from '../../base/clock.js';
import {
  endpointOfMember,
  type GossipMember,
  isPresent,
  type MemberRecord,
  type NodeInfo,
  precedenceOf,
} from './member.js';
import { INCARNATION_MAX } from './recordCodec.js';

/** New members beyond this limit are ignored. */
export const MEMBERS_MAX = 1_024;

/**
 * The result of merging an update: ignored (`stale`), applied (`accepted`), a repeated report of a
 * suspect (`confirmation`), or a false claim about this node, which raised its incarnation
 * (`refuted`).
 */
export type MergeOutcome = 'stale' | 'accepted' | 'confirmation' | 'refuted';

/** A previous boot of this node needs one or two refutations. This many means it is running. */
const CONFLICT_THRESHOLD = 3;
/** Each restart of a process with this node's name has a new boot id, so few are remembered. */
const CONFLICTS_MAX = 16;

/** All known members, including this node. */
export class MemberList {
  readonly #clock: Clock;
  readonly #members = new Map<string, GossipMember>();
  #self: GossipMember;
  /** Cache for `others()`. */
  #others: GossipMember[] | undefined;
  /** Refutation counts, by boot id, of other processes that use this node's name. */
  readonly #conflictCounts = new Map<string, number>();
  #conflictingNode: MemberRecord | undefined;

  constructor(info: NodeInfo, clock: Clock) {
    this.#clock = clock;
    const sinceMs = clock.monotonicMs();
    this.#self = { ...info, incarnation: 1, state: 'alive', suspectedBy: '', sinceMs };
    this.#put(this.#self);
  }

  /** This node. */
  get self(): GossipMember {
    return this.#self;
  }

  /** The number of alive or suspect members, including this node. */
  get presentCount(): number {
    return this.others().length + 1;
  }

  /** All members, in any state. */
  all(): GossipMember[] {
    return [...this.#members.values()];
  }

  /** Finds a member by id. */
  get(id: string): GossipMember | undefined {
    return this.#members.get(id);
  }

  /** Finds a member by its current boot id. */
  byBootId(bootId: string): GossipMember | undefined {
    return this.all().find((member) => member.bootId === bootId);
  }

  /** Alive or suspect members other than this node. The array is shared. */
  others(): readonly GossipMember[] {
    this.#others ??= this.all().filter((member) => member !== this.#self && isPresent(member));
    return this.#others;
  }

  /** The latest other process that claimed this node's name persistently, or from elsewhere. */
  get conflictingNode(): MemberRecord | undefined {
    return this.#conflictingNode;
  }

  #put(member: GossipMember): void {
    this.#members.set(member.id, member);
    this.#others = undefined;
  }

  /** Removes another member from the list. */
  remove(id: string): void {
    if (id === this.#self.id) return;
    this.#members.delete(id);
    this.#others = undefined;
  }

  /** Marks this node as having left, under a new incarnation. Returns its record. */
  leave(): GossipMember {
    return this.#setIncarnation(this.#self.incarnation + 1, 'left');
  }

  #setIncarnation(incarnation: number, state = this.#self.state): GossipMember {
    const sinceMs = this.#clock.monotonicMs();
    this.#self = { ...this.#self, state, incarnation, sinceMs };
    this.#put(this.#self);
    return this.#self;
  }

  /** Merges an update according to incarnation and state precedence. */
  merge(record: MemberRecord): MergeOutcome {
    if (record.incarnation >= INCARNATION_MAX) return 'stale';
    if (record.id === this.#self.id) return this.#mergeOwn(record);
    const known = this.#members.get(record.id);
    if (known === undefined) {
      // An unknown member is not added if it is already dead or has left.
      if (!isPresent(record) || this.#members.size >= MEMBERS_MAX) return 'stale';
    } else if (record.incarnation < known.incarnation) return 'stale';
    else if (record.incarnation === known.incarnation) {
      const order = precedenceOf(record.state) - precedenceOf(known.state);
      if (order < 0) return 'stale';
      if (order === 0) return record.state === 'suspect' ? 'confirmation' : 'stale';
    }
    const sinceMs = known?.state === record.state ? known.sinceMs : this.#clock.monotonicMs();
    this.#put({ ...record, sinceMs });
    return 'accepted';
  }

  /** Updates about this node are never accepted. One that would win is refuted. */
  #mergeOwn(record: MemberRecord): MergeOutcome {
    const own = this.#self;
    if (record.incarnation < own.incarnation) return 'stale';
    if (record.bootId === own.bootId) {
      const same = record.incarnation === own.incarnation;
      if (same && precedenceOf(record.state) <= precedenceOf(own.state)) return 'stale';
    } else if (isPresent(record)) {
      const count = (this.#conflictCounts.get(record.bootId) ?? 0) + 1;
      this.#conflictCounts.set(record.bootId, count);
      const [oldest = ''] = this.#conflictCounts.keys();
      if (this.#conflictCounts.size > CONFLICTS_MAX) this.#conflictCounts.delete(oldest);
      const isElsewhere = endpointOfMember(record) !== endpointOfMember(own);
      if (isElsewhere || count >= CONFLICT_THRESHOLD) this.#conflictingNode = record;
    }
    this.#setIncarnation(record.incarnation + 1);
    return 'refuted';
  }
}
