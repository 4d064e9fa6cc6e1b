/**
 * Support for barrier requests: those that do not belong to a single arena (CLEAR, SCAN and
 * malformed requests). `SplitLane` executes each one alone, after everything pushed before it.
 */
import type { Arena } from '../arena.js';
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

/** Response field offsets from `docs/internals/protocol.md`; a test checks them. */
export const RESPONSE_STATUS_AT = 8;
export const RESPONSE_FLAGS_AT = 9;
export const RESPONSE_FIELDS_AT = 12;

/** Core constants needed to execute barrier requests. */
export interface BarrierCodes {
  readonly clear: number;
  readonly scan: number;
  readonly flagVersion: number;
  readonly flagCursor: number;
  readonly responseCursor: number;
  readonly exists: number;
  readonly internal: number;
  readonly permissionsAll: number;
  /** Permission for MERGE only. */
  readonly permissionsMerge: number;
  readonly counterBits: number;
}

export function readBarrierCodes(arena: Arena): BarrierCodes {
  return {
    clear: arena.constant('OP_CLEAR'),
    scan: arena.constant('OP_SCAN'),
    flagVersion: arena.constant('FLAG_VERSION'),
    flagCursor: arena.constant('FLAG_CURSOR'),
    responseCursor: arena.constant('RESPONSE_CURSOR'),
    exists: arena.constant('STATUS_EXISTS'),
    internal: arena.constant('STATUS_INTERNAL'),
    permissionsAll: arena.constant('PERMISSIONS_ALL'),
    permissionsMerge: 1 << arena.constant('COMMAND_MERGE'),
    counterBits: arena.constant('VERSION_COUNTER_BITS'),
  };
}

export function isOk({ bytes }: LaneResponse): boolean {
  return bytes[RESPONSE_STATUS_AT] === 0;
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
