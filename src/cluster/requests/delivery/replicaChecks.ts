/**
 * Finds out whether a replica has all writes that a node has executed so far, for `WAIT`. The
 * executing node knows that from the rounds that its peers acknowledge (`ReplicationProgress`), so
 * any of its threads answers from shared memory. Other nodes ask it with CHECK_REPLICA.
 *
 *   request   key: the replica's id, or none for all that are in sync and share keys with it
 *             VERSION: the run id of the receiver when it executed them
 *
 * A check makes its executor send a frame to each replica at once, which costs far more than a
 * write. So a thread starts its checks in batches, one after the other, as in a group commit.
 *
 * An acknowledged round says nothing about writes that were dropped from the stream. So once in
 * each stream generation, the replica itself has to confirm a watermark (`readYourWrites.ts`),
 * which it does only after it has repaired them.
 *
 * The response to CHECK_REPLICA is OK, TIMEOUT if the answer is not known after a short wait, or
 * NOT_FOUND if the run has ended.
 */
import { coalesceBurst } from '../../../base/coalesce.js';
import { withResolvers } from '../../../base/promises.js';
import type { Timer } from '../../../base/timers.js';
import type { Session } from '../../../pipeline/sessions/session.js';
import type { Service } from '../../../pipeline/stages/services.js';
import { requestFrame } from '../../../protocol/request.js';
import type { RequestReader } from '../../../protocol/requestReader.js';
import { responseMessage } from '../../../protocol/response.js';
import { STATUS } from '../../../protocol/status.js';
import { readText } from '../../../protocol/text.js';
import { FLAG_VERSION, OP_CHECK_REPLICA } from '../../../protocol/wire.js';
import type { NodeContext } from '../../replication/nodeContext.js';
import { ProgressPoller } from '../../replication/progressPoller.js';
import { watermarkRequest } from '../../replication/watermarkCheck.js';
import type { Forwarder } from '../../transport/forwarder.js';

export interface ReplicaChecksDeps
  extends Pick<NodeContext, 'clock' | 'timers' | 'view' | 'progress'> {
  readonly forwarder: Pick<Forwarder, 'request'>;
}

/** `pending`: not yet, or not known. `ended`: the run that executed the writes is over. */
export type ReplicaVerdict = 'met' | 'pending' | 'ended';

interface DueCheck {
  readonly executor: string;
  readonly run: string;
  readonly replica: string;
  readonly verdict: ReturnType<typeof withResolvers<ReplicaVerdict>>;
}

interface AwaitedRound {
  readonly replica: string;
  readonly round: number;
  readonly generation: number;
  readonly deadlineMs: number;
  readonly done: (verdict: ReplicaVerdict) => void;
}

const STATUS_OF = { met: STATUS.OK, pending: STATUS.TIMEOUT, ended: STATUS.NOT_FOUND } as const;
/** How long a batch waits for the one before, which a silent replica may hold up. */
const MAX_BATCH_WAIT_MS = 5;
/** How long a check waits for a round. */
const ROUND_TIMEOUT_MS = 100;
/** How long it waits for another node, which may itself have to ask one. */
const RESPONSE_TIMEOUT_MS = 1_000;

export const ALL_REPLICAS = '';

export function replicaCheckRequest(run: string, replica: string): Uint8Array {
  const fields = { flags: FLAG_VERSION, version: BigInt(`0x${run}`), key: replica };
  return requestFrame({ id: 0, opcode: OP_CHECK_REPLICA, ...fields });
}

/** One per thread. */
export class ReplicaChecks implements Service {
  readonly opcodes = [OP_CHECK_REPLICA];
  readonly #deps: ReplicaChecksDeps;
  readonly #poller: ProgressPoller;
  readonly #awaited: AwaitedRound[] = [];
  /** By replica, the stream generation in which it has confirmed that it lacks no earlier write. */
  readonly #confirmed = new Map<string, number>();
  /** The checks of the next batch, by their arguments. */
  #due = new Map<string, DueCheck>();
  #batch = { running: 0 };
  readonly #startSoon: () => void;
  #timer: Timer | undefined;

  constructor(deps: ReplicaChecksDeps) {
    this.#deps = deps;
    this.#poller = new ProgressPoller({ ...deps, poll: () => this.#poll() });
    this.#startSoon = coalesceBurst(deps, () => this.#startBatch());
    deps.view.onTopology(() => {
      for (const id of this.#confirmed.keys())
        if (deps.view.memberOf(id) === undefined) this.#confirmed.delete(id);
    });
  }

  /** Waits briefly for `replica` to have what the member `executor` has executed in a run. */
  check(executor: string, run: string, replica: string): Promise<ReplicaVerdict> {
    const key = `${executor} ${run} ${replica}`;
    let due = this.#due.get(key);
    if (due === undefined) {
      due = { executor, run, replica, verdict: withResolvers() };
      this.#due.set(key, due);
      if (this.#batch.running === 0) this.#startSoon();
      else this.#timer ??= this.#deps.timers.after(MAX_BATCH_WAIT_MS, () => this.#startBatch());
    }
    return due.verdict.promise;
  }

  #startBatch(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    const checks = [...this.#due.values()];
    if (checks.length === 0) return;
    this.#due = new Map();
    const batch = { running: checks.length };
    this.#batch = batch;
    for (const { executor, run, replica, verdict } of checks) {
      const done = (result: ReplicaVerdict): void => {
        verdict.resolve(result);
        if (--batch.running === 0 && batch === this.#batch) this.#startSoon();
      };
      if (executor === this.#deps.view.self) this.#checkHere(replica, done);
      else this.#send(executor, replicaCheckRequest(run, replica), done);
    }
  }

  #send(to: string, request: Uint8Array, done: AwaitedRound['done']): void {
    const { view, forwarder, clock } = this.#deps;
    const member = view.memberOf(to);
    if (member === undefined) done('pending');
    else {
      forwarder.request(member, request, clock.monotonicMs() + RESPONSE_TIMEOUT_MS, (response) => {
        if (response?.status === STATUS_OF.met) done('met');
        else done(response?.status === STATUS_OF.ended ? 'ended' : 'pending');
      });
    }
  }

  handle(session: Session, request: RequestReader): void {
    const { id, opcode } = request;
    const respond = (status: number): void => {
      if (session.isOpen) session.send(responseMessage({ id, opcode, status }));
    };
    if (!session.isPeer) respond(STATUS.FORBIDDEN);
    else if (request.field(FLAG_VERSION) !== BigInt(`0x${this.#deps.progress.runId}`))
      respond(STATUS_OF.ended);
    else {
      const done = (verdict: ReplicaVerdict): void => respond(STATUS_OF[verdict]);
      const replica = readText(request.key());
      if (replica === ALL_REPLICAS) this.#checkAll(done);
      else this.#checkHere(replica, done);
    }
  }

  #checkAll(done: AwaitedRound['done']): void {
    const { view } = this.#deps;
    const replicas = view.inSyncPeerIds.filter((id) => view.sharesKeysWith(id));
    let left = replicas.length;
    let result: ReplicaVerdict = 'met';
    if (left === 0) done(result);
    for (const replica of replicas) {
      this.#checkHere(
        replica,
        (verdict) => {
          if (verdict !== 'met') result = verdict;
          if (--left === 0) done(result);
        },
        RESPONSE_TIMEOUT_MS,
      );
    }
  }

  #checkHere(replica: string, done: AwaitedRound['done'], waitMs = ROUND_TIMEOUT_MS): void {
    const { progress, clock, view } = this.#deps;
    const row = progress.peers.rowOf(replica);
    if (row === undefined || !progress.peers.canAcknowledge(replica)) {
      done('pending');
      return;
    }
    // Read before the round, so that a confirmation covers all drops up to this generation.
    const generation = progress.peers.generation(row);
    const round = progress.round + 1;
    if (this.#confirmed.get(replica) === generation) {
      const deadlineMs = clock.monotonicMs() + waitMs;
      this.#awaited.push({ replica, round, generation, deadlineMs, done });
      progress.wakeups.wakeReplicator();
      this.#poller.start();
      return;
    }
    const { runId } = progress;
    const watermark = { id: view.self, run: runId, round, timeMs: 0 };
    const topologyVersion = view.topology?.version ?? 0;
    const request = watermarkRequest({ id: view.self, runId, watermark, topologyVersion }, 0);
    this.#send(replica, request, (verdict) => {
      if (verdict === 'met') this.#confirmed.set(replica, generation);
      done(verdict === 'met' ? verdict : 'pending');
    });
  }

  /** Returns true if checks still wait. */
  #poll(): boolean {
    const { progress, clock } = this.#deps;
    const nowMs = clock.monotonicMs();
    for (const awaited of this.#awaited.splice(0)) {
      const row = progress.peers.rowOf(awaited.replica);
      const isAcked = row !== undefined && progress.peers.ackedRound(row) >= awaited.round;
      // Read after the round, so that writes dropped before it are visible.
      const hasGap = row === undefined || progress.peers.generation(row) !== awaited.generation;
      if (isAcked && !hasGap) awaited.done('met');
      else if (hasGap || nowMs >= awaited.deadlineMs) awaited.done('pending');
      else this.#awaited.push(awaited);
    }
    return this.#awaited.length > 0;
  }

  stop(): void {
    this.#timer?.cancel();
    this.#poller.stop();
  }
}
