/**
 * Builds the conditions that writes wait for (`writeAcks.ts`). The replication streams are sampled
 * once per tick, and the writes of that tick with the same owners and level share one condition.
 *
 * An outdated sample is safe: a stream whose generation has changed only causes a direct retry.
 */
import type { ConsistencyLevel } from '../../../protocol/consistencyLevel.js';
import { isLevelMet, type OwnerGroups } from '../../replication/consistencyLevel.js';
import type { KeyRequest } from '../keyRequest.js';
import { canReach } from '../peerHealth.js';
import type { ReplicaAccess } from '../requestContext.js';
import { countedOwners } from '../routing/cacheRouting.js';
import { writeDirectly } from './directWrite.js';
import type { OwnerSet } from './ownerSets.js';
import type { AckCondition } from './writeAcks.js';

interface SharedCondition extends AckCondition {
  readonly isWritable: boolean;
}

interface StreamSample {
  readonly generations: ReadonlyMap<string, number>;
  readonly quorum: Map<OwnerSet, SharedCondition>;
  readonly all: Map<OwnerSet, SharedCondition>;
}

const NO_STREAMS: ReadonlyMap<string, number> = new Map();

export class AckConditions {
  readonly #deps: ReplicaAccess;
  #sample: StreamSample | undefined;
  #durable: AckCondition | undefined;

  constructor(deps: ReplicaAccess) {
    this.#deps = deps;
  }

  /** Whether enough owners are reachable, and can acknowledge replicated writes. */
  isWritable(owners: OwnerSet, level: ConsistencyLevel): boolean {
    return this.#shared(owners, level).isWritable;
  }

  /** The condition of a write at `quorum` or `all`. */
  ofWrite(request: KeyRequest, owners: OwnerSet): AckCondition {
    return this.#deps.view.hasPrimaries
      ? this.#atPrimary(request, owners)
      : this.#shared(owners, request.level);
  }

  /** The condition of a write to a durable database, with its `owners` if the level is `all`. */
  ofDurable(owners?: OwnerSet): AckCondition {
    const firstRound = this.#deps.progress.round;
    if (this.#durable?.firstRound !== firstRound)
      this.#durable = { owners: () => [], level: 'quorum', generations: NO_STREAMS, firstRound };
    // The target owners of a migration have no write before they have all.
    const holders = owners?.groups.slice(0, 1);
    return holders ? { ...this.#durable, owners: () => holders, level: 'all' } : this.#durable;
  }

  /** A condition without a direct retry, whose `owners` are evaluated again at each check. */
  following(owners: () => OwnerGroups, level: ConsistencyLevel): AckCondition {
    return { owners, level, generations: this.#streams().generations };
  }

  #atPrimary(request: KeyRequest, { topology, groups }: OwnerSet): AckCondition {
    const { view } = this.#deps;
    // If a migration begins later, its new owners get this write by streaming and are not awaited.
    const latest = () => view.groupsOf(request.key).slice(0, groups.length);
    const current = () => (view.topology === topology ? groups : countedOwners(view, latest()));
    return this.following(current, request.level);
  }

  #shared(owners: OwnerSet, level: ConsistencyLevel): SharedCondition {
    const known = level === 'all' ? this.#streams().all : this.#streams().quorum;
    let condition = known.get(owners);
    if (condition === undefined) {
      condition = this.#create(owners, level);
      known.set(owners, condition);
    }
    return condition;
  }

  #create({ topology, groups, peers }: OwnerSet, level: ConsistencyLevel): SharedCondition {
    const deps = this.#deps;
    const connected = peers.filter((peer) => canReach(deps, peer));
    const has = (id: string): boolean =>
      id === deps.view.self ||
      (connected.some((peer) => peer.id === id) && deps.progress.peers.canAcknowledge(id));
    return {
      owners: () => groups,
      level,
      generations: this.#streams().generations,
      retry: {
        topologyVersion: topology?.version ?? 0,
        start: ({ key, deadlineMs }, done) => writeDirectly(deps, { key, level, deadlineMs }, done),
      },
      isWritable: isLevelMet(groups, level, has),
    };
  }

  #streams(): StreamSample {
    return this.#sample ?? this.#takeSample();
  }

  #takeSample(): StreamSample {
    const { progress, timers } = this.#deps;
    this.#sample = { generations: progress.peers.generations(), quorum: new Map(), all: new Map() };
    timers.soon(() => {
      this.#sample = undefined;
    });
    return this.#sample;
  }
}
