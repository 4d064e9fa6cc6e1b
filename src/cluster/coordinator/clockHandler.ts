/** What clocks decide about requests: questions for this node's, and changes from too far ahead. */
import type { Clock } from '../../base/clock.js';
import type { Party } from '../../pipeline/session.js';
import { type Response, responseMessage } from '../../protocol/answer.js';
import type { RequestReader } from '../../protocol/requestReader.js';
import { STATUS } from '../../protocol/status.js';
import { OP_CLEAR, OP_CLOCK, RESPONSE_VERSION } from '../../protocol/wire.js';
import { clockResponse, firstAfter, isAhead } from '../replication/clocks.js';
import type { Reach } from '../replication/reach.js';

/** What it is decided with. */
export interface ClockHandlerDeps {
  readonly clock: Clock;
  readonly reach: Reach;
  readonly deliver: (party: Party, responses: Uint8Array) => void;
}

/** Deals with a request if clocks decide about it; whether they did. */
export function dealtByClock(
  { clock, reach, deliver }: ClockHandlerDeps,
  party: Party,
  { id, opcode, at }: RequestReader,
  frame: Uint8Array,
): boolean {
  const refuse = (status: number, more: Partial<Response> = {}): boolean => {
    deliver(party, responseMessage({ id, opcode, status, ...more }));
    return true;
  };
  if (opcode === OP_CLEAR && !party.isPeer && reach.isOff) return refuse(STATUS.UNAVAILABLE);
  if (opcode === OP_CLOCK) {
    if (!party.isPeer) return refuse(STATUS.FORBIDDEN);
    deliver(party, clockResponse(id, clock.nowMs(), reach.doubts.bits));
    return true;
  }
  const limitMs = clock.nowMs() + reach.maxSkewMs;
  if (!party.isPeer || !isAhead(frame, at, limitMs)) return false;
  reach.countRefused();
  // All changes of a frame have one id: this says which of them are meant.
  return refuse(STATUS.AHEAD, { flags: RESPONSE_VERSION, version: firstAfter(limitMs) });
}
