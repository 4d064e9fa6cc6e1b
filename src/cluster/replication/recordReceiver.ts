/**
 * Receives the stream of a peer's thread (`directLink.ts`). Each frame is a fence, followed by
 * records of that thread's feed. They pass no request stage, because the core checks and applies
 * them (`assembly/commands/streamedRecord.ts`).
 *
 * A fence that is not quiet gets a response with its id, once all records so far have been applied.
 * Any other response has the id 0, and says that a record or a fence before it does not count.
 */
import { invariant } from '../../base/invariant.js';
import type { Pipeline } from '../../pipeline/pipeline.js';
import type { Session } from '../../pipeline/sessions/session.js';
import { responseMessage } from '../../protocol/response.js';
import { STATUS } from '../../protocol/status.js';
import { OP_MERGE } from '../../protocol/wire.js';
import { RECORD_STREAM } from '../../security/principal.js';
import type { StoreLane } from '../../store/lane.js';
import { decodeFence, isOutdated, isQuiet } from './epochFence.js';
import type { NodeContext } from './nodeContext.js';

export interface RecordReceiverDeps extends Pick<NodeContext, 'clock' | 'view' | 'progress'> {
  readonly lane: Pick<StoreLane, 'arenaLanes'>;
  readonly pipeline: Pick<Pipeline, 'submitRecords' | 'whenExecuted' | 'respond'>;
}

export class RecordReceiver {
  readonly #deps: RecordReceiverDeps;
  /** The limits that the core has last been given. */
  #maxLeadMs = Number.NaN;
  #durable = 0;

  constructor(deps: RecordReceiverDeps) {
    this.#deps = deps;
  }

  readonly receive = (session: Session, frame: Uint8Array): void => {
    invariant(session.principal === RECORD_STREAM, 'the core reads records only from their stream');
    const { view, pipeline } = this.#deps;
    const fence = decodeFence(frame);
    if (fence === undefined) {
      this.#respond(session, 0, STATUS.BAD_REQUEST);
      return;
    }
    if (view.topology === undefined) this.#respond(session, 0, STATUS.UNAVAILABLE);
    else {
      if (isOutdated(this.#deps, fence)) this.#respond(session, 0, STATUS.VERSION_MISMATCH);
      this.#updateLimits();
      if (fence.end < frame.length) pipeline.submitRecords(session, frame.subarray(fence.end));
    }
    if (isQuiet(frame)) return;
    const acknowledge = (): void => this.#respond(session, fence.id, STATUS.OK);
    pipeline.whenExecuted(session, Number.POSITIVE_INFINITY, acknowledge);
  };

  #updateLimits(): void {
    const { clock, view, progress, lane } = this.#deps;
    const maxLeadMs = progress.clocks.maxVersionLeadMs(clock.nowMs());
    if (maxLeadMs === this.#maxLeadMs && view.durable === this.#durable) return;
    this.#maxLeadMs = maxLeadMs;
    this.#durable = view.durable;
    for (const { core } of lane.arenaLanes) core.functions.setRecordLimits(maxLeadMs, view.durable);
  }

  /** With the opcode of a write, the response waits for the sync of `--fsync always`. */
  #respond(session: Session, id: number, status: number): void {
    this.#deps.pipeline.respond(session, responseMessage({ id, opcode: OP_MERGE, status }));
  }
}
