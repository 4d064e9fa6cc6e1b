/**
 * Runs a client's CLEAR on every live member. A clear removes the versions up to its own, and a
 * node whose clock is ahead issues higher ones than this node knows. A clear has three steps:
 *
 * 1. Ask the members for their clocks and highest versions, which cover every acknowledged write.
 * 2. Execute the request here, above those versions and a little ahead of those clocks. The clear
 *    enters the data log and replication like any write, and so reaches a member that is down.
 * 3. Send that version to the members, and wait for them. Until a member has it, a slow clock could
 *    give a later write a lower version, and the clear would remove that write on arrival.
 *
 * A master that edits a key above the clear's version, before it knows of the clear, carries the
 * old elements across it. So each member reports the highest version that it could have issued
 * until then. If that reaches the clear, steps 2 and 3 are repeated with a greater lead.
 *
 * If a live member fails either step, the others still clear, and the response is OUTCOME_UNKNOWN.
 * A clear of a durable database ends after step 1 unless its masters and quorums have responded.
 */
import { firstVersionAt, versionTimeMs } from '../../base/versionTime.js';
import type { FrameCallback } from '../../pipeline/sessions/localClient.js';
import { MemoryReservation } from '../../pipeline/sessions/memoryBudget.js';
import type { Session } from '../../pipeline/sessions/session.js';
import { copyBytes } from '../../protocol/bytes.js';
import type { RequestReader } from '../../protocol/requestReader.js';
import { responseMessage } from '../../protocol/response.js';
import { STATUS } from '../../protocol/status.js';
import { OP_CLEAR, RESPONSE_STATUS_AT } from '../../protocol/wire.js';
import type { Store } from '../../store/store.js';
import type { Member } from '../../topology/topology.js';
import { CLOCK_REQUEST } from '../replication/clockMonitor.js';
import { decodeU64, isMerged, replicatedClearRequest } from '../replication/replicaRequests.js';
import { DEFAULT_TIMEOUT_MS } from './keyRequest.js';
import type { RequestContext } from './requestContext.js';
import { mayClear } from './routing/durableRouting.js';

export interface CoordinatedClearDeps extends RequestContext {
  readonly store: Pick<Store, 'clearVersions' | 'observeVersion'>;
  /** Whether some of a session's requests for keys wait for other nodes. */
  readonly holdsKeys: (session: Session) => boolean;
  /** The session's clear has been responded to. */
  readonly onFinished: (session: Session) => void;
}

interface Clear {
  readonly session: Session;
  readonly id: number;
  readonly request: Uint8Array;
  readonly target: number;
  /** On the monotonic clock. */
  readonly deadlineMs: number;
  /** The ids of the live members that have failed a step. */
  readonly failed: Set<string>;
  /** By how much the fastest clock of a member is ahead of this node's. */
  aheadMs: number;
  /** The longest time that a member has taken to confirm a step. */
  roundTripMs: number;
}

/** Leaves time for the response to arrive before the client gives up. */
const DEADLINE_SHARE = 0.9;

/** Added to the lead with each attempt, besides twice the round trip. */
const LEAD_STEP_MS = 4;

type Confirm = (isConfirmed: boolean) => void;

export class CoordinatedClear {
  readonly #deps: CoordinatedClearDeps;
  readonly #running = new Map<Session, MemoryReservation>();

  constructor(deps: CoordinatedClearDeps) {
    this.#deps = deps;
  }

  get idle(): boolean {
    return this.#running.size === 0;
  }

  /** While this is true, the caller must hold the session's later requests. */
  isRunning(session: Session): boolean {
    return this.#running.size > 0 && this.#running.has(session);
  }

  /** Starts the CLEAR that is the reader's current request. */
  start(session: Session, reader: RequestReader, frame: Uint8Array): void {
    const { clock, maxWaitingBytes, whenExecuted, holdsKeys } = this.#deps;
    const request = copyBytes(frame, reader.at, reader.end);
    const deadlineMs =
      clock.monotonicMs() + (reader.deadlineMs * DEADLINE_SHARE || DEFAULT_TIMEOUT_MS);
    const { id, encoding: target } = reader;
    const failed = new Set<string>();
    const clear = { session, id, request, target, deadlineMs, failed, aheadMs: 0, roundTripMs: 0 };
    const reservation = MemoryReservation.open(session, request, maxWaitingBytes);
    if (reservation === undefined) {
      this.#respond(clear, STATUS.BUSY);
      return;
    }
    this.#running.set(session, reservation);
    whenExecuted(session, deadlineMs, () => {
      if (clock.monotonicMs() >= deadlineMs) this.#finish(clear, STATUS.TIMEOUT);
      // A topology change has sent earlier requests to other nodes; see `Pipeline.reroute`.
      else if (holdsKeys(session)) this.#finish(clear, STATUS.UNAVAILABLE);
      else this.#collectVersions(clear);
    });
  }

  /** Step 1 gets half of the time, so that a silent member leaves some for steps 2 and 3. */
  #collectVersions(clear: Clear): void {
    const { forwarder, clock, store } = this.#deps;
    const deadlineMs = (clock.monotonicMs() + clear.deadlineMs) / 2;
    const ask = (member: Member, confirm: Confirm): void =>
      forwarder.request(member, CLOCK_REQUEST, deadlineMs, (response) => {
        const version = response?.status === STATUS.OK ? decodeU64(response.body()) : undefined;
        const memberMs = Number(response?.version() ?? 0);
        if (version !== undefined && this.#isPlausible(versionTimeMs(version)))
          store.observeVersion(version);
        if (this.#isPlausible(memberMs))
          clear.aheadMs = Math.max(clear.aheadMs, memberMs - clock.nowMs());
        confirm(version !== undefined);
      });
    this.#askLiveMembers(clear, ask, () => this.#execute(clear, 1));
  }

  /**
   * Two clocks within the limit can be twice the limit apart. A time beyond that is from a wrong
   * clock, whose node is no master, and would make every node reject the writes that follow.
   */
  #isPlausible(timeMs: number): boolean {
    const { clock, progress } = this.#deps;
    const nowMs = clock.nowMs();
    return timeMs <= nowMs + progress.clocks.maxVersionLeadMs(nowMs) + progress.clocks.maxSkewMs;
  }

  /** Steps 2 and 3. The core validates the request, and checks the client's permissions. */
  #execute(clear: Clear, attempt: number): void {
    const { callLocalFrame, store, view, clock, progress } = this.#deps;
    if (!mayClear(view, clear.target, (id) => view.isAlive(id) && !clear.failed.has(id))) {
      this.#finish(clear, attempt === 1 ? STATUS.NO_MASTER : STATUS.OUTCOME_UNKNOWN);
      return;
    }
    const leadMs = Math.min(
      attempt * LEAD_STEP_MS + 2 * clear.roundTripMs,
      progress.clocks.maxSkewMs,
    );
    const passedMs = clock.monotonicMs() + leadMs;
    store.observeVersion(firstVersionAt(Math.ceil(clock.nowMs() + clear.aheadMs + leadMs)));
    const onResponse: FrameCallback = (response) => {
      const status = response[RESPONSE_STATUS_AT] as number;
      endCall();
      if (status !== STATUS.OK) {
        this.#finish(clear, attempt === 1 ? status : STATUS.OUTCOME_UNKNOWN);
        return;
      }
      const version = store.clearVersions[clear.target] as bigint;
      let isOvertaken = false;
      const ask = (member: Member, confirm: Confirm): void =>
        this.#send(clear, member, version, (issued) => {
          if (issued !== undefined && issued >= version)
            isOvertaken ||= this.#isPlausible(versionTimeMs(issued));
          confirm(issued !== undefined);
        });
      this.#askLiveMembers(clear, ask, () => {
        if (!isOvertaken) this.#finishAt(clear, passedMs);
        else if (clock.monotonicMs() < clear.deadlineMs) this.#execute(clear, attempt + 1);
        else this.#finish(clear, STATUS.OUTCOME_UNKNOWN);
      });
    };
    const endCall = callLocalFrame(clear.request, onResponse, clear.session.principal);
  }

  /** Lets the lead pass, or the clear would remove the next writes of another region. */
  #finishAt(clear: Clear, passedMs: number): void {
    const { clock, timers } = this.#deps;
    const status = clear.failed.size === 0 ? STATUS.OK : STATUS.OUTCOME_UNKNOWN;
    const delayMs = Math.ceil(Math.min(passedMs, clear.deadlineMs) - clock.monotonicMs());
    timers.after(Math.max(0, delayMs), () => this.#finish(clear, status));
  }

  /**
   * Reports the highest version that the member could have issued without knowing of the clear, or
   * undefined after a failure. A version that is too far ahead of its clock is sent again later.
   */
  #send(clear: Clear, member: Member, version: bigint, done: (issued?: bigint) => void): void {
    const { target, deadlineMs } = clear;
    const { forwarder, clock, timers } = this.#deps;
    forwarder.request(member, replicatedClearRequest(target, version), deadlineMs, (response) => {
      const limit = response?.status === STATUS.FUTURE_TIMESTAMP ? response.version() : undefined;
      const delayMs = limit === undefined ? 0 : versionTimeMs(version) - versionTimeMs(limit) + 1;
      if (delayMs > 0 && clock.monotonicMs() + delayMs < deadlineMs)
        timers.after(delayMs, () => this.#send(clear, member, version, done));
      else done(isMerged(response) ? response?.version() : undefined);
    });
  }

  /** Asks all live members, but does not wait for one that has failed an earlier step. */
  #askLiveMembers(
    clear: Clear,
    ask: (member: Member, confirm: Confirm) => void,
    done: () => void,
  ): void {
    const { view, clock } = this.#deps;
    const startMs = clock.monotonicMs();
    const peers = view.peers.filter(({ id }) => view.isAlive(id));
    const awaited = new Set(peers.filter(({ id }) => !clear.failed.has(id)));
    if (awaited.size === 0) done();
    for (const member of peers) {
      ask(member, (isConfirmed) => {
        if (!isConfirmed) clear.failed.add(member.id);
        else clear.roundTripMs = Math.max(clear.roundTripMs, clock.monotonicMs() - startMs);
        if (awaited.delete(member) && awaited.size === 0) done();
      });
    }
  }

  #finish(clear: Clear, status: number): void {
    const { session } = clear;
    this.#running.get(session)?.close();
    // The clear stays in `#running` while responding, which may submit the session's next request.
    this.#respond(clear, status);
    this.#running.delete(session);
    this.#deps.onFinished(session);
  }

  #respond({ session, id }: Clear, status: number): void {
    this.#deps.deliver(session, responseMessage({ id, opcode: OP_CLEAR, status }));
  }
}
