/**
 * Applies the consistency level and the read-your-writes token to a request that this node
 * coordinates. `dispatcher.ts` has routed it, and routes it again after each wait.
 *
 *   read above `one`        `readBatch.ts`, or `quorumRead.ts`
 *   read with a token       `quorumRead.ts`, if the serving replica may lack the token's writes
 *   READ_CALL above `one`   `versionCheck.ts` ─▶ execute
 *   write above `one`       `versionCheck.ts` ─▶ wait for the clock ─▶ execute ─▶ `writeAcks.ts`
 *
 * A read of several owners starts after the session's earlier local requests have run.
 */

import { databaseOf } from '../../base/databases.js';
import { invariant } from '../../base/invariant.js';
import type { MemoryReservation } from '../../pipeline/sessions/memoryBudget.js';
import { responseWithId } from '../../pipeline/stages/responses.js';
import { isCall } from '../../protocol/commands.js';
import { encodeLevel } from '../../protocol/consistencyLevel.js';
import { FIRST_ERROR, STATUS } from '../../protocol/status.js';
import { FLAG_NO_VALUE, FLAG_WITH_META, ID_AT, RESPONSE_STATUS_AT } from '../../protocol/wire.js';
import { isLevelMet } from '../replication/consistencyLevel.js';
import { latestTimeMs, type ReadYourWrites, skewDelayMs } from './delivery/readYourWrites.js';
import { HEDGE_MS } from './forwarding/forwarding.js';
import type { KeyRequest } from './keyRequest.js';
import type { PeerHealth } from './peerHealth.js';
import { AckConditions } from './quorum/ackConditions.js';
import { OwnerSets } from './quorum/ownerSets.js';
import { PeekBatcher } from './quorum/peekBatch.js';
import { type QuorumReadRequest, readFromOwners } from './quorum/quorumRead.js';
import { ReadComparison } from './quorum/readBatch.js';
import { VersionCheck, type VersionCheckDeps } from './quorum/versionCheck.js';
import type { AckCondition, WriteAcks } from './quorum/writeAcks.js';
import type { RequestContext } from './requestContext.js';
import {
  countedOwners,
  needsNewOwners,
  type RouteDeps,
  readingOwner,
} from './routing/cacheRouting.js';
import { ownerForEvictedRead } from './routing/evictedRead.js';
import type { Decision, WaitingRequests } from './waitingRequests.js';

export interface LevelsDeps extends RequestContext, Pick<RouteDeps, 'reachable'> {
  readonly acks: Pick<WriteAcks, 'expect' | 'whenAcknowledged'>;
  readonly readYourWrites: ReadYourWrites;
  readonly health: PeerHealth;
  readonly waiting: WaitingRequests;
  /** Routes a request again after a wait. */
  readonly resume: (request: KeyRequest) => void;
  readonly onChecked: VersionCheckDeps['onChecked'];
}

type ReadTargets = Pick<QuorumReadRequest, 'groups' | 'required'>;

/** Any other flag makes a read invalid or a peek, which a batch does not handle. */
const BATCHED_READ_FLAGS = FLAG_WITH_META | FLAG_NO_VALUE;
/** A request that waits for a master or a new owner is retried after this share of the wait. */
export const RETRY = { share: 0.25, minMs: 5, maxMs: 100 };
/** A new owner that takes no part this long after a topology change counts as failed. */
const NEW_OWNERS_WAIT_MS = 5000;

export function retryDelayMs(ageMs: number): number {
  return Math.min(RETRY.maxMs, Math.max(RETRY.minMs, Math.ceil(RETRY.share * ageMs)));
}

export class Levels {
  readonly versionCheck: VersionCheck;
  readonly conditions: AckConditions;
  readonly #deps: LevelsDeps;
  readonly #waiting: WaitingRequests;
  readonly #ownerSets: OwnerSets;
  readonly #reads: PeekBatcher;
  /** On the monotonic clock. */
  #topologySinceMs = 0;

  constructor(deps: LevelsDeps) {
    this.#deps = deps;
    this.#waiting = deps.waiting;
    const ownerSets = new OwnerSets(deps);
    this.#ownerSets = ownerSets;
    const finish = (request: KeyRequest): void => this.#waiting.finish(request);
    this.#reads = new PeekBatcher({
      ...deps,
      ownerSets,
      // These peeks count as accesses, so that the peers do not evict keys that are being read.
      peerFlags: FLAG_NO_VALUE,
      createComparison: (requests) =>
        new ReadComparison({ deliver: deps.deliver, finish }, requests),
      fallBack: (request) => {
        request.hasLeftBatch = true;
        this.#deps.resume(request);
      },
    });
    this.conditions = new AckConditions(deps);
    this.versionCheck = new VersionCheck({ ...deps, ownerSets });
  }

  onTopology(): void {
    this.#topologySinceMs = this.#deps.clock.monotonicMs();
  }

  /** Whether a request uses any key. Undefined for a call while the commands are not loaded. */
  hasKeys(request: KeyRequest): boolean | undefined {
    if (!isCall(request.opcode)) return true;
    request.callKeys ??= this.#deps.calls.keysOf(request.bytes, request.key);
    return request.callKeys && request.callKeys.length > 0;
  }

  /** The master has every acknowledged write, so no level needs a version check. */
  writeDurable(request: KeyRequest): Decision {
    const owners = request.level === 'all' ? this.#ownerSets.ofRequest(request) : undefined;
    if (owners !== undefined && !this.conditions.isWritable(owners, 'all'))
      return this.onTooFewOwners(request);
    return this.awaitAcks(request, this.conditions.ofDurable(owners));
  }

  /**
   * A level counts the new owners from the start of a migration, when they may not be connected or
   * know the topology yet. No owner has failed then, so the request waits for them.
   */
  onTooFewOwners(request: KeyRequest): 'taken' {
    const { view, clock } = this.#deps;
    const nowMs = clock.monotonicMs();
    const ageMs = nowMs - this.#topologySinceMs;
    const delayMs = retryDelayMs(ageMs);
    const isInTime = ageMs < NEW_OWNERS_WAIT_MS && nowMs + delayMs < request.deadlineMs;
    if (!isInTime || !needsNewOwners(view, request, this.#deps.reachable))
      return this.#waiting.reject(request, STATUS.UNAVAILABLE);
    request.versionCheck = 'due';
    if (this.#waiting.beginWait(request)) this.#resumeAfter(request, delayMs);
    return 'taken';
  }

  /**
   * A peek at this node's copy could overtake the session's earlier requests in the executor.
   * The request therefore waits for them.
   */
  awaitLocalRequests(request: KeyRequest): Decision {
    if (request.followsLocalRequests) return 'run';
    request.followsLocalRequests = true;
    this.#deps.whenExecuted(request.session, request.deadlineMs, () => this.#deps.resume(request));
    return 'taken';
  }

  /**
   * Other nodes may lack a write that this node has executed for the session, until they have
   * acknowledged it. The request waits for those acknowledgements.
   */
  awaitEarlierWrites(request: KeyRequest): Decision {
    const { session, keyHash } = request;
    const waits = this.#deps.acks.whenAcknowledged(session, keyHash, () =>
      this.#deps.resume(request),
    );
    return waits ? 'taken' : 'run';
  }

  /** Involves as many owners as the level requires, for a request that this node coordinates. */
  applyLevel(request: KeyRequest): Decision {
    if (!request.isPlainRead) return this.#checkAndExecute(request);
    if (request.level === 'one') return this.#readEvicted(request);
    if (!this.#waiting.beginWait(request) || this.awaitLocalRequests(request) === 'taken')
      return 'taken';
    // A batch compares only versions, and two different joins of siblings can have the same one.
    const isPlain = request.type === 0 && (request.flags & ~BATCHED_READ_FLAGS) === 0;
    if (isPlain && !request.hasLeftBatch) {
      this.#reads.add(request);
      return 'taken';
    }
    const { view, progress } = this.#deps;
    const groups = view.groupsOf(request.key);
    const reachable = new Set(this.#deps.reachable(groups.flat()).map(({ id }) => id));
    if (!isLevelMet(countedOwners(view, groups), request.level, (id) => reachable.has(id)))
      return this.onTooFewOwners(request);
    // Include this node in the quorum: it may be the only one with the session's write at `one`.
    const counts =
      view.holds(request.key) && view.countsCopyOf(view.self) && progress.countsForQuorum;
    if (!counts && this.awaitEarlierWrites(request) === 'taken') return 'taken';
    this.#readFromOwners(request, { groups, required: new Set(counts ? [view.self] : []) });
    return 'taken';
  }

  /** Asks the first owner for a key that was evicted here. */
  #readEvicted(request: KeyRequest): Decision {
    const { session, key, bytes, deadlineMs } = request;
    const owner = ownerForEvictedRead(this.#deps, session, key);
    if (owner === undefined || this.#deps.health.verdictOn(owner) !== 'up') return 'run';
    if (!this.#waiting.beginWait(request) || this.awaitLocalRequests(request) === 'taken')
      return 'taken';
    const nowMs = this.#deps.clock.monotonicMs();
    // A miss is a valid response, so a slow or failing owner must not fail the read.
    const untilMs = nowMs + Math.min(HEDGE_MS, (deadlineMs - nowMs) / 2);
    this.#deps.forwarder.request(owner, bytes, untilMs, (response) => {
      if (response === undefined || response.status >= FIRST_ERROR)
        this.#waiting.execute([request]);
      else this.#waiting.respond(request, responseWithId(request.id, response));
    });
    return 'taken';
  }

  /**
   * If the serving replica may lack writes that the client's token covers, also reads from the
   * nodes that executed them, or from witnesses.
   */
  readWithToken(request: KeyRequest): Decision {
    const { view, progress, readYourWrites, health } = this.#deps;
    const { tokenState } = request.session;
    // The tail of a chain has every acknowledged write.
    if (tokenState === undefined || view.rules.reads === 'tail') return 'run';
    const { key, level, deadlineMs } = request;
    const base = readingOwner({ view, progress, reachable: this.#deps.reachable }, key);
    if (base === undefined) return 'run';
    const { ids, unreachable, lost } = readYourWrites.requiredNodes(tokenState, base.id);
    // A token adds to what the master has, and so does not replace it.
    const master = request.routesToMaster ? view.masterOf(key) : undefined;
    if (master && master.id !== base.id && health.verdictOn(master) === 'up') ids.add(master.id);
    // A primary has every acknowledged write, so a plain read is enough. The exception is a
    // failover: a node that issued the token is unreachable or demoted, and its successor may lack
    // its writes.
    const hasAll = view.hasPrimaries
      ? [...ids].every((id) => view.isInSync(id))
      : ids.size === 0 && !lost;
    if (unreachable.length === 0 && hasAll) return 'run';
    if (!this.#waiting.beginWait(request) || this.awaitLocalRequests(request) === 'taken')
      return 'taken';
    if (lost) for (const { id } of this.#deps.reachable(view.route(key))) ids.add(id);
    ids.add(base.id);
    const groups = level === 'one' ? [[base]] : view.groupsOf(key);
    // A node that restarted during the read may have responded without its earlier writes.
    const isValid = (): boolean => lost || !readYourWrites.requiredNodes(tokenState, base.id).lost;
    const peers = this.#deps
      .reachable(view.candidatesFor('read', key))
      .filter(({ id }) => id !== view.self);
    const { topology } = view;
    readYourWrites.findWitnesses(unreachable, peers, deadlineMs, (witnesses) => {
      if (view.topology !== topology) this.#deps.resume(request);
      else if (witnesses === undefined) this.#waiting.reject(request, STATUS.UNAVAILABLE);
      else {
        const required = new Set([...ids, ...witnesses]);
        this.#readFromOwners(request, { groups, required }, isValid);
      }
    });
    return 'taken';
  }

  /** Routes the read again if the topology has changed or `isValid` returns false. */
  #readFromOwners(request: KeyRequest, from: ReadTargets, isValid = () => true): void {
    invariant(request.followsLocalRequests, 'a quorum read follows earlier local requests');
    const { id, key, flags, type, level, deadlineMs } = request;
    const reservation = request.reservation as MemoryReservation;
    const judge: QuorumReadRequest['judge'] = (tags) =>
      this.#deps.tagJudge.judge(tags, { database: databaseOf(key), level: encodeLevel(level) });
    const read = { key, flags, type, level, reservation, judge, ...from };
    readFromOwners(this.#deps, read, deadlineMs, (response) => {
      if (response === undefined || !isValid()) this.#deps.resume(request);
      else if (response[RESPONSE_STATUS_AT] === STATUS.UNAVAILABLE) this.onTooFewOwners(request);
      else {
        new DataView(response.buffer, response.byteOffset).setUint32(ID_AT, id, true);
        this.#waiting.respond(request, response);
      }
    });
  }

  /** Takes a local write or call through the version check and the wait for the clock. */
  #checkAndExecute(request: KeyRequest): Decision {
    const { level, isRead } = request;
    // A script without keys has no owners to wait for.
    const needsOwners = level !== 'one' && this.hasKeys(request);
    if (needsOwners === false) return isRead ? 'run' : this.#awaitClock(request);
    if (needsOwners === undefined) {
      if (this.#waiting.beginWait(request))
        this.#deps.calls.whenLoaded(() => this.#deps.resume(request));
      return 'taken';
    }
    const owners = this.#ownerSets.ofRequest(request);
    if (!isRead && !this.conditions.isWritable(owners, level)) return this.onTooFewOwners(request);
    if (request.versionCheck === 'due') {
      if (this.#waiting.beginWait(request)) this.versionCheck.start(request);
      return 'taken';
    }
    invariant(request.versionCheck === 'passed', 'a request runs after its version check');
    if (isRead) return 'run';
    if (this.#awaitClock(request) === 'taken') return 'taken';
    return this.awaitAcks(request, this.conditions.ofWrite(request, owners));
  }

  /**
   * Delays a write until this node's clock has passed the versions of earlier writes that this node
   * lacks, so that it wins over them.
   */
  #awaitClock(request: KeyRequest): Decision {
    const { view, progress, clock } = this.#deps;
    const { tokenState } = request.session;
    const tokenMs = tokenState && !view.hasPrimaries ? latestTimeMs(tokenState.unmet) : 0;
    const timeMs = Math.max(request.notBeforeMs, tokenMs);
    const delayMs = timeMs === 0 ? 0 : skewDelayMs(progress, timeMs, clock.nowMs());
    if (delayMs === 0) return 'run';
    const untilDeadlineMs = Math.ceil(request.deadlineMs - clock.monotonicMs());
    if (this.#waiting.beginWait(request))
      this.#resumeAfter(request, Math.min(delayMs, untilDeadlineMs));
    return 'taken';
  }

  #resumeAfter(request: KeyRequest, delayMs: number): void {
    this.#deps.timers.after(delayMs, () => this.#deps.resume(request));
  }

  /** Makes the response to a write that is executed now wait until enough owners have it. */
  awaitAcks(request: KeyRequest, condition: AckCondition): 'run' {
    invariant(!request.isRead, 'only a write waits for acknowledgements');
    this.#deps.acks.expect(request.session, request, condition);
    return 'run';
  }
}
