/** The error replies for statuses and for refused commands. */
import { messageOf } from '../../base/errors.js';
import { outcomeOf } from '../../pipeline/requestStats/recorder.js';
import { OUTCOME } from '../../pipeline/requestStats/requestTable.js';
import { StatusError } from '../../protocol/errors.js';
import {
  error,
  type Reply,
  ReplyError,
  SLOT_ADVICE,
  WRONG_TYPE,
} from '../../protocol/resp/reply.js';
import { STATUS, STATUSES, type StatusName, statusName, statusOf } from '../../protocol/status.js';
import { userOf } from '../../security/clientPrincipal.js';
import type { Principal } from '../../security/principal.js';
import { LaneTrap } from '../../store/lane.js';
import { NOT_AN_INTEGER } from '../engine/arguments.js';
import type { Arguments } from '../engine/redisCommand.js';

export const NO_AUTH = 'NOAUTH Authentication required.';
export const NO_CHANNEL_PERMISSION = 'NOPERM No permissions to access a channel';
export const CROSS_SLOT = `CROSSSLOT Keys in request don't hash to the same slot; ${SLOT_ADVICE}`;

/** The statuses that have an equivalent in Redis. */
const REDIS_ERRORS: Readonly<Partial<Record<string, string>>> = {
  NOT_A_NUMBER: NOT_AN_INTEGER,
  OVERFLOW: 'ERR increment or decrement would overflow',
  WRONG_TYPE,
  UNAUTHENTICATED: NO_AUTH,
  FORBIDDEN: 'NOPERM No permissions to access a key',
  CROSS_SLOT,
} satisfies Partial<Record<StatusName, string>>;

/**
 * Some clients repeat a command after TRYAGAIN, CLUSTERDOWN, READONLY, LOADING, MASTERDOWN and
 * NOREPLICAS, so each of these must mean that nothing ran.
 */
const ERROR_CODES: Readonly<Partial<Record<string, string>>> = {
  BUSY: 'TRYAGAIN',
  TIMEOUT: 'TRYAGAIN',
  SHUTTING_DOWN: 'TRYAGAIN',
  UNAVAILABLE: 'CLUSTERDOWN',
  NO_MASTER: 'CLUSTERDOWN',
  NO_SPACE: 'OOM',
  DISK_FULL: 'MISCONF',
  DISK_FAILED: 'MISCONF',
} satisfies Partial<Record<StatusName, string>>;

/** Whether a request with this status has had no effect, and may succeed if it is repeated. */
export function hasNotRun(status: number): boolean {
  const code = ERROR_CODES[statusName(status)];
  return code === 'TRYAGAIN' || code === 'CLUSTERDOWN';
}

/** The data log reports a full or failed disk also for writes that have been applied. */
const UNCERTAIN = [STATUS.OUTCOME_UNKNOWN, STATUS.INTERNAL, STATUS.DISK_FULL, STATUS.DISK_FAILED];

/** Whether a write that has failed with this status may have had an effect. */
export function mayHaveRun(status: number): boolean {
  return UNCERTAIN.includes(status);
}

/** The text of the error reply for a `STATUS` code. */
export function statusErrorText(status: number, message = statusOf(status)?.message): string {
  const name = statusName(status);
  return REDIS_ERRORS[name] ?? `${ERROR_CODES[name] ?? 'ERR'} ${message ?? name}`;
}

const REFUSING_CODES = ['NOAUTH', 'NOPERM', 'WRONGPASS', 'OOM', 'MOVED'];
const REFUSALS = [
  ...REFUSING_CODES.map((code) => `${code} `),
  ...STATUSES.filter(({ code }) => outcomeOf(code, false) === OUTCOME.refused).map(({ code }) =>
    statusErrorText(code),
  ),
];
const OVER_LIMIT = /^ERR .* exceeds (the size limit|its budget|maximum allowed size)/;

/** Whether an error reply says that access control, a limit or a redirect has stopped a command. */
export function isRefusal(text: string): boolean {
  return REFUSALS.some((start) => text.startsWith(start)) || OVER_LIMIT.test(text);
}

/**
 * The reply for an error that a command threw. A defect in one command must not fail the thread.
 * Throws a `LaneTrap` again: the lane may hold locks, which only its recovery releases.
 */
export function errorReplyOf(thrown: unknown): Reply {
  return error(errorTextOf(thrown));
}

/** The text of `errorReplyOf`. */
export function errorTextOf(thrown: unknown): string {
  if (thrown instanceof LaneTrap) throw thrown;
  if (thrown instanceof ReplyError) return thrown.message;
  if (thrown instanceof StatusError) return statusErrorText(thrown.status, thrown.message);
  return `ERR internal error: ${messageOf(thrown)}`;
}

/** For one command of a transaction. The others run, so a client must not repeat all of them. */
export function queuedErrorOf(thrown: unknown): Reply {
  const text = errorTextOf(thrown);
  const isRepeated = /^(TRYAGAIN|CLUSTERDOWN) /.test(text);
  return error(isRepeated ? `ERR only this command of the transaction failed: ${text}` : text);
}

/** For a subcommand with too many arguments. */
export function subcommandError(parent: string, args: Arguments): ReplyError {
  const problem = `unknown subcommand or wrong number of arguments for '${args[1]}'`;
  return new ReplyError(`ERR ${problem}. Try ${parent} HELP.`);
}

export function noPermissionError(principal: Principal, command: string): string {
  return `NOPERM User ${userOf(principal)} has no permissions to run the '${command}' command`;
}
