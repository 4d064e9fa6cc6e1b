/**
 * Support for barrier requests: those that do not belong to a single arena (CLEAR, SCAN and
 * malformed requests). `SplitLane` executes each one alone, after everything pushed before it.
 */
import { STATUS } from '../../protocol/status.js';
import { RESPONSE_STATUS_AT } from '../../protocol/wire.js';
import { type Lane, WAIT } from '../lane.js';

/** The arguments of `Lane.push`. */
export interface LaneRequest {
  readonly connection: number;
  readonly permissions: number;
  readonly arrivalMs: number;
  readonly bytes: Uint8Array;
}

/** A nonzero `closeCode` closes the connection after the response is sent. */
export interface LaneResponse {
  readonly bytes: Uint8Array<ArrayBuffer>;
  readonly closeCode: number;
}

export function isOk({ bytes }: LaneResponse): boolean {
  return bytes[RESPONSE_STATUS_AT] === STATUS.OK;
}

/**
 * Executes one request on an idle lane. If it has to wait, it is withdrawn without effect and the
 * result is undefined.
 */
export function executeOne(
  lane: Lane,
  request: LaneRequest,
  nowMs: number,
): LaneResponse | undefined {
  const { connection, permissions, arrivalMs, bytes } = request;
  if (!lane.push(connection, permissions, arrivalMs, bytes))
    throw new Error('the request does not fit in the inbox');
  if (lane.execute(nowMs) === WAIT) {
    lane.takeUnexecuted(nowMs);
    return undefined;
  }
  if (!lane.next()) throw new Error('the core produced no response');
  return { bytes: lane.message().slice(), closeCode: lane.closeCode };
}
