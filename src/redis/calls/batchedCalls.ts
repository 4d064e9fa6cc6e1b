/** Lets the core run consecutive calls of one data command each; see `assembly/exec/calls.ts`. */

import type { WorkLimits } from '../../base/workBudget.js';
import type { CallView } from '../../pipeline/callRunner.js';
import type { Session } from '../../pipeline/sessions/session.js';
import type { Stage } from '../../pipeline/stage.js';
import { u32At } from '../../protocol/bytes.js';
import type { FrameWriter } from '../../protocol/frameWriter.js';
import { valueOffsetOf } from '../../protocol/requestReader.js';
import { decodeLimits } from '../../protocol/resp/call.js';
import { parseLimits } from '../../security/callLimits.js';
import { copyShared } from '../../store/sharedMemoryCopy.js';
import type { Engine } from '../engine/engine.js';
import {
  appendReply,
  CORE_UNITS,
  MODE,
  OUTCOME,
  W,
  WORK_SLICE,
  type Workspace,
} from '../engine/workspace.js';

interface BatchedCallsDeps {
  readonly view: CallView;
  readonly work: WorkLimits;
  readonly onCalled: NonNullable<Stage['called']>;
}

/** The core gets so much of a frame at once. What follows a call that it leaves is copied again. */
const WINDOW_BYTES = 16 * 1024;
/** A run ends after a slice of work, or after this much output. */
const RUN_BYTES = 256 * 1024;
const NO_CHANGES = new Uint8Array(0);
const { MORE, UNCHANGED, OTHER_ARENA } = OUTCOME;

export class BatchedCalls {
  /** Whether the latest `run` has stopped at a call that the core cannot finish. */
  needsAttempt = false;
  /** The work of the latest `run`, in the core's units. */
  workDone = 0;
  readonly #engine: Engine;
  readonly #output: FrameWriter;
  readonly #deps: BatchedCallsDeps;

  constructor(engine: Engine, output: FrameWriter, deps: BatchedCallsDeps) {
    this.#engine = engine;
    this.#output = output;
    this.#deps = deps;
  }

  /**
   * Runs about a millisecond of the calls from the well-framed request at `at` on, appends their
   * responses, and returns their end. The inboxes must be empty. Throws `LaneTrap`.
   */
  run(session: Session, frame: Uint8Array, at: number, arrivalMs: number, nowMs: number): number {
    const { view, onCalled } = this.#deps;
    const { workspaces } = this.#engine;
    this.#engine.setUnsharded(view.unsharded);
    const size = u32At(frame, at);
    const valueAt = valueOffsetOf(frame, at);
    const length = Math.max(size, Math.min(frame.length - at, WINDOW_BYTES));
    const prefix = decodeLimits(frame, valueAt, at + size);
    const limits = prefix && parseLimits(frame, prefix.limitsAt, prefix.limitsEnd);
    const limitsBytes = prefix && limits ? prefix.limitsEnd - valueAt : 0;
    const mode =
      (view.hasPeers || workspaces.length > 1 ? MODE.CLUSTER : 0) |
      (view.topology?.partitioner === 'range' ? MODE.RANGES : 0) |
      (session.isPeer ? MODE.PARTS : 0) |
      (session.isPeer && view.expectsLease ? MODE.CONDITIONAL : 0) |
      (limits === undefined ? 0 : MODE.LIMITS);
    const loaded: Workspace[] = [];
    const output = this.#output;
    const maxBytes = output.at + RUN_BYTES;
    const maxWork = Math.min(this.#deps.work.maxWork, limits?.maxWork ?? Infinity);
    const work = Math.min(WORK_SLICE, CORE_UNITS * maxWork);
    let arena = 0;
    let done = 0;
    let workDone = 0;
    let outcome = OTHER_ARENA;
    while (outcome === OTHER_ARENA && workDone < work && output.at < maxBytes) {
      const workspace = workspaces[arena] as Workspace;
      const { core, inbox, inboxAt } = workspace;
      if (length > inbox.length) break;
      if (!loaded.includes(workspace)) {
        loaded.push(workspace);
        copyShared(inbox, 0, frame, at, at + length);
        if (limits !== undefined) workspace.loadLimits(limits);
      }
      workspace.lane.core.events?.discard();
      try {
        const waitedMs = nowMs - arrivalMs;
        outcome = core.runCalls(done, length, mode, work, limitsBytes, waitedMs, nowMs);
      } catch (thrown) {
        outcome = workspace.recover(thrown);
      }
      outcome = core.endCalls(outcome);
      appendReply(output, workspace.outbox, workspace.outboxView, workspace.word(W.REPLY_BYTES));
      done = (workspace.word(W.AT) - inboxAt) | 0;
      workDone += workspace.word(W.WORK);
      arena = workspace.word(W.KEY_ARENA);
      if (outcome === UNCHANGED) onCalled(session, workspace.word(W.REQUEST_ID) >>> 0, NO_CHANGES);
    }
    this.workDone = workDone;
    this.needsAttempt = done === 0 || ![MORE, UNCHANGED, OTHER_ARENA].includes(outcome);
    return at + done;
  }
}
