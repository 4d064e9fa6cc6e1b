/**
 * Active expiry of hash fields. The master of a key removes them with an ordinary call, so
 * the change is logged, replicated and reported like a client's. Other copies only hide them.
 */
import { alignedDelayMs } from '../base/alignedTimers.js';
import { databaseOf, nameOf } from '../base/databases.js';
import { mapKeyOf } from '../base/mapKey.js';
import type { Runtime } from '../base/runtime.js';
import type { Timer } from '../base/timers.js';
import type { Pipeline } from '../pipeline/pipeline.js';
import { encodeLevel } from '../protocol/consistencyLevel.js';
import { requestFrame } from '../protocol/request.js';
import { encodeCall } from '../protocol/resp/call.js';
import type { ResponseReader } from '../protocol/responseReader.js';
import { STATUS } from '../protocol/status.js';
import { readText, textBytes } from '../protocol/text.js';
import { OP_CALL } from '../protocol/wire.js';
import { CLIENT } from '../security/principal.js';
import type { Lane, StoreLane } from '../store/lane.js';
import type { ClusterView } from '../topology/view.js';

export interface FieldSweeperDeps extends Pick<Runtime, 'clock' | 'timers'> {
  /** The main thread. */
  readonly thread: {
    readonly pipeline: Pick<Pipeline, 'call'>;
    /** Runs a task, and fails the thread if it throws. */
    guard(task: () => void): void;
  };
  /** The lane of the sweeper, in a store with events. */
  readonly lane: StoreLane;
  readonly view: Pick<ClusterView, 'masterOf' | 'self'>;
}

/** The pause between two passes over the due times, and between the steps of one. */
const PERIOD_MS = 200;
const STEP_PAUSE_MS = 1;
/** The pause after a pass that has found no expired field. */
const IDLE_PERIOD_MS = 500;
const EXPIRE_FIELDS = textBytes('orlop.expirefields');

/** It needs no other owner: they get the edit from the feed, or from repair. */
function removalRequest(stored: Uint8Array): Uint8Array {
  const key = nameOf(stored);
  const value = encodeCall({ version: 2, commands: [[EXPIRE_FIELDS, key]], watched: [] });
  const database = databaseOf(stored);
  return requestFrame({ id: 0, opcode: OP_CALL, level: encodeLevel('one'), database, key, value });
}

const hasMore = ({ status, bytes, bodyAt, bodyEnd }: ResponseReader): boolean =>
  status === STATUS.OK && readText(bytes, bodyAt, bodyEnd) === ':1\r\n';

export class FieldSweeper {
  readonly #deps: FieldSweeperDeps;
  #timer: Timer | undefined;
  #arena = 0;
  /** A hash of this pass had more expired fields than one call removes. */
  #hasBacklog = false;
  #hasFound = false;

  constructor(deps: FieldSweeperDeps) {
    this.#deps = deps;
  }

  start(): void {
    this.#schedule(PERIOD_MS);
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #schedule(delayMs: number): void {
    const { timers, thread } = this.#deps;
    this.#timer = timers.after(delayMs, () => thread.guard(() => this.#step())).unref();
  }

  /** A call that fails is not repeated here, because its hash stays due. */
  #step(): void {
    const { lane, clock, thread, view } = this.#deps;
    const arenaLane = lane.arenaLanes[this.#arena] as Lane;
    if (arenaLane.core.events?.isBacklogged) {
      this.#schedule(PERIOD_MS);
      return;
    }
    const { keys, endsPass } = arenaLane.listDueHashes(clock.nowMs());
    if (endsPass) this.#arena = (this.#arena + 1) % lane.arenaLanes.length;
    const own = keys.filter((key) => (view.masterOf(key)?.id ?? view.self) === view.self);
    this.#hasFound ||= own.length > 0;
    const distinct = new Map(own.map((key) => [mapKeyOf(key), key]));
    let pending = 1 + distinct.size;
    const finishOne = (): void => {
      if (--pending === 0 && this.#timer !== undefined) this.#continue(endsPass);
    };
    for (const key of distinct.values()) {
      thread.pipeline.call(CLIENT, removalRequest(key), (response) => {
        this.#hasBacklog ||= hasMore(response);
        finishOne();
      });
    }
    finishOne();
  }

  #continue(endsPass: boolean): void {
    const isLast = endsPass && this.#arena === 0;
    const periodMs = this.#hasFound ? PERIOD_MS : alignedDelayMs(this.#deps.clock, IDLE_PERIOD_MS);
    this.#schedule(isLast && !this.#hasBacklog ? periodMs : STEP_PAUSE_MS);
    if (!isLast) return;
    this.#hasBacklog = false;
    this.#hasFound = false;
  }
}
