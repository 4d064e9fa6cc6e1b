/**
 * The syntax of requests for the strong keyspace. The value of a TXN is a frame of nested requests
 * whose id is their `SECTION`: first comparisons, then the operations for either outcome.
 */
import { slotOf } from '../base/slot.js';
import { commandOf } from './commands.js';
import { isLockOpcode, MAX_OWNER_BYTES } from './lock.js';
import { RequestReader } from './requestReader.js';
import { STATUS } from './status.js';
import { MAX_MATCH_BYTES } from './strongScan.js';
import {
  ENCODING_CUSTOM,
  FLAG_CURSOR,
  FLAG_DELTA,
  FLAG_IF_ABSENT,
  FLAG_IF_PRESENT,
  FLAG_INITIAL,
  FLAG_KEEP_TTL,
  FLAG_LIMIT,
  FLAG_LOCKS,
  FLAG_NO_VALUE,
  FLAG_RETURN_OLD,
  FLAG_TTL,
  FLAG_VERSION,
  FLAG_WITH_META,
  NAMESPACE_STRONG,
  OP_COMPARE,
  OP_DELETE,
  OP_GET,
  OP_INCR,
  OP_LOCK,
  OP_SCAN,
  OP_SET,
  OP_TOUCH,
  OP_TXN,
} from './wire.js';

export const SECTION = { compare: 0, onSuccess: 1, onFailure: 2 } as const;
/** The limit on a whole request, which becomes one log entry. */
export const MAX_STRONG_REQUEST_BYTES = 256 * 1024;
/** The limit on the comparisons and operations of a transaction together. */
export const MAX_TRANSACTION_STEPS = 128;

const CONDITIONS = FLAG_VERSION | FLAG_IF_ABSENT | FLAG_IF_PRESENT;

/** As in the cache, but without absolute expiry times, which depend on a clock. */
const FLAGS: ReadonlyMap<number, number> = new Map([
  [OP_GET, FLAG_WITH_META | FLAG_NO_VALUE],
  [OP_SET, FLAG_WITH_META | FLAG_TTL | FLAG_KEEP_TTL | FLAG_RETURN_OLD | CONDITIONS],
  [OP_DELETE, FLAG_WITH_META | FLAG_RETURN_OLD | FLAG_VERSION],
  [OP_TOUCH, FLAG_WITH_META | FLAG_TTL | FLAG_VERSION],
  [OP_INCR, FLAG_WITH_META | FLAG_TTL | FLAG_DELTA | FLAG_INITIAL | FLAG_IF_PRESENT],
]);

const SCAN_SYNTAX = {
  flags: FLAG_CURSOR | FLAG_LIMIT | FLAG_LOCKS,
  key: 'optional',
  value: true,
} as const;

function syntaxOf(opcode: number, flags: number) {
  return { flags, key: 'required', value: opcode === OP_SET || opcode === OP_TXN } as const;
}

/** A nested operation has no condition of its own, which could fail while the others apply. */
function validateStep(step: RequestReader): number {
  const { opcode, id: section } = step;
  if (section === SECTION.compare && opcode === OP_COMPARE)
    return step.validate({ flags: CONDITIONS, key: 'required', value: step.flags === 0 });
  const flags = FLAGS.get(opcode);
  const isOperation = section === SECTION.onSuccess || section === SECTION.onFailure;
  if (flags === undefined || !isOperation || step.encoding > ENCODING_CUSTOM)
    return STATUS.BAD_REQUEST;
  return step.validate(syntaxOf(opcode, flags & ~CONDITIONS));
}

function validateSteps(frame: Uint8Array, { keyAt, valueAt, end }: RequestReader): number {
  const slot = slotOf(frame, keyAt, valueAt);
  const body = frame.subarray(valueAt, end);
  const step = new RequestReader(body);
  for (let count = 1, section = 0; step.next(); count++, section = step.id) {
    if (count > MAX_TRANSACTION_STEPS) return STATUS.TOO_LARGE;
    if (step.id < section || validateStep(step) !== STATUS.OK) return STATUS.BAD_REQUEST;
    if (slotOf(body, step.keyAt, step.valueAt) !== slot) return STATUS.CROSS_SLOT;
  }
  return step.malformed ? STATUS.BAD_REQUEST : STATUS.OK;
}

function validateLock(request: RequestReader): number {
  const { opcode, flags, valueAt, end } = request;
  const status = request.validate(commandOf(opcode), NAMESPACE_STRONG);
  if (status !== STATUS.OK) return status;
  const hasOwner = end > valueAt && end - valueAt <= MAX_OWNER_BYTES;
  const lacksTtl = opcode === OP_LOCK && (flags & FLAG_TTL) === 0;
  return hasOwner && !lacksTtl ? STATUS.OK : STATUS.BAD_REQUEST;
}

/** A scan from another node has more than the pattern in its value. */
export function validateScan(request: RequestReader, maxValueBytes = MAX_MATCH_BYTES): number {
  const status = request.validate(SCAN_SYNTAX, NAMESPACE_STRONG);
  const isTooLarge = status === STATUS.OK && request.end - request.valueAt > maxValueBytes;
  return isTooLarge ? STATUS.TOO_LARGE : status;
}

/** Returns `STATUS.OK` if the reader's current request may run, otherwise its error. */
export function validateStrongRequest(frame: Uint8Array, request: RequestReader): number {
  const { opcode, at, end } = request;
  if (isLockOpcode(opcode)) return validateLock(request);
  if (opcode === OP_SCAN) return validateScan(request);
  const flags = opcode === OP_TXN ? 0 : FLAGS.get(opcode);
  if (flags === undefined) return commandOf(opcode) ? STATUS.BAD_NAMESPACE : STATUS.UNSUPPORTED;
  const status = request.validate(syntaxOf(opcode, flags), NAMESPACE_STRONG);
  if (status !== STATUS.OK) return status;
  if (request.encoding > ENCODING_CUSTOM) return STATUS.BAD_REQUEST;
  if (end - at > MAX_STRONG_REQUEST_BYTES) return STATUS.TOO_LARGE;
  return opcode === OP_TXN ? validateSteps(frame, request) : STATUS.OK;
}
