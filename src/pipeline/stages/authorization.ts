/**
 * Authorization, the first stage of the pipeline: roles, denied commands, size limits and rate
 * limits. It has to run before routing, because the owner of a key executes a forwarded request
 * with the permissions of the forwarding node. The core checks the permission mask again for the
 * requests that it executes.
 */
import { copyInto } from '../../base/byteRanges.js';
import { viewOf } from '../../protocol/bytes.js';
import {
  commandOf,
  isCall,
  isPubSub,
  isWatch,
  PERMISSION,
  requiredPermissions,
} from '../../protocol/commands.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { countCommands, encodeLimits } from '../../protocol/resp/call.js';
import { responseMessage } from '../../protocol/response.js';
import { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { validateStrongRequest } from '../../protocol/transaction.js';
import {
  NAMESPACE_STRONG,
  OP_PUBLISH,
  OP_SCAN,
  OP_SET,
  OP_SYNC_EVICTIONS,
  OP_TXN,
  SIZE_AT,
} from '../../protocol/wire.js';
import { STATUS_BY_RULE } from '../../security/audit.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import { CLIENT } from '../../security/principal.js';
import type { KeyScope } from '../../security/roles.js';
import type { Session } from '../sessions/session.js';

/** Rejects the requests that the session's principal may not make, and returns the others. */
export function authorize(session: Session, frame: Uint8Array, isRateCounted = false) {
  const { principal } = session;
  if (principal instanceof ClientPrincipal) {
    const count = principal.privileges.countPermitted(frame);
    if (count < 0) return checkEach(session, frame, principal, isRateCounted);
    const allowed = principal.takeRequests(count);
    return allowed === count ? frame : rejectAfter(session, frame, principal, allowed);
  }
  // The only requests that a full client lacks permission for are those between nodes. They are
  // never forwarded, so the local core rejects them and the frame need not be parsed here.
  if ((CLIENT.permissions & ~principal.permissions) === 0) return frame;
  return checkMask(session, frame);
}

/**
 * Rejects a client's SETs of values above the limit. The core does so too, but not on the node that
 * they may be forwarded to, which cannot tell them from those of a restore.
 */
export function rejectLargeValues(session: Session, frame: Uint8Array, maxValueBytes: number) {
  if (session.principal.permissions & PERMISSION.merge) return frame;
  return filter(session, frame, ({ opcode, namespace, valueAt, end }) =>
    opcode === OP_SET && namespace !== NAMESPACE_STRONG && end - valueAt > maxValueBytes
      ? STATUS.TOO_LARGE
      : STATUS.OK,
  );
}

function checkMask(session: Session, frame: Uint8Array): Uint8Array | undefined {
  const { permissions } = session.principal;
  return filter(session, frame, ({ opcode, flags }) =>
    !isCall(opcode) && (requiredPermissions(opcode, flags) & ~permissions) === 0
      ? STATUS.OK
      : STATUS.FORBIDDEN,
  );
}

function actionOf(session: Session, { id, opcode }: RequestReader): string | undefined {
  return session.commandNameOf(id) ?? commandOf(opcode)?.name;
}

function rejectAfter(
  session: Session,
  frame: Uint8Array,
  principal: ClientPrincipal,
  allowed: number,
): Uint8Array | undefined {
  let seen = 0;
  return filter(session, frame, (request) => {
    if (seen++ < allowed) return STATUS.OK;
    principal.recordRefusal(principal.exceededRate, actionOf(session, request));
    return STATUS.RATE_LIMITED;
  });
}

function checkEach(
  session: Session,
  frame: Uint8Array,
  principal: ClientPrincipal,
  isRateCounted: boolean,
): Uint8Array | undefined {
  const { privileges } = principal;
  let limited = 0;
  const allowed = filter(session, frame, (request) => {
    const command = commandOf(request.opcode);
    // Without the services a client cannot route, keep its consistency guarantees or resubscribe.
    const isExempt = command?.handler === 'service' && request.opcode !== OP_PUBLISH;
    const count = principal.hasRateLimit ? commandsIn(frame, request) : 1;
    const isWithinRate =
      isExempt || isRateCounted || principal.takeRequests(count, count) === count;
    const rule = isWithinRate ? privileges.checkRequest(frame, request) : principal.exceededRate;
    if (rule !== undefined) {
      principal.recordRefusal(rule, actionOf(session, request));
      return STATUS[STATUS_BY_RULE[rule]];
    }
    // Logged now, because a client that disconnects gets no response although its request runs.
    if (command?.category === 'admin')
      principal.record({ event: 'admin', outcome: 'allowed', action: command.name });
    if (isCall(request.opcode)) limited++;
    if (request.opcode === OP_SCAN)
      session.scanScope = privileges.readable.hasAllKeys ? undefined : privileges.readable;
    return STATUS.OK;
  });
  return allowed && limited > 0 ? withLimits(allowed, limited, principal) : allowed;
}

/** A transaction counts as its commands in rate limits. */
function commandsIn(frame: Uint8Array, { opcode, valueAt, end }: RequestReader): number {
  if (!isCall(opcode) && opcode !== OP_TXN) return 1;
  const value = frame.subarray(valueAt, end);
  let count = 0;
  if (isCall(opcode)) count = countCommands(value);
  else for (const step = new RequestReader(value); step.next(); ) count++;
  return Math.max(1, count);
}

const encodedLimits = new WeakMap<ClientPrincipal, Uint8Array>();
const jsonOf = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));

/** Puts the principal's limits in front of the value of `count` calls. */
function withLimits(frame: Uint8Array, count: number, principal: ClientPrincipal): Uint8Array {
  const prefix =
    encodedLimits.get(principal) ??
    encodeLimits(jsonOf(principal.callLimits), jsonOf(principal.origin));
  encodedLimits.set(principal, prefix);
  const result = Buffer.allocUnsafe(frame.length + count * prefix.length);
  let from = 0;
  let to = 0;
  for (const reader = new RequestReader(frame); reader.next(); ) {
    const { opcode, at, valueAt, end } = reader;
    if (!isCall(opcode)) continue;
    to = copyInto(result, to, frame, from, valueAt);
    result.writeUInt32LE(end - at + prefix.length, to - (valueAt - at) + SIZE_AT);
    to = copyInto(result, to, prefix, 0, prefix.length);
    from = valueAt;
  }
  return result.subarray(0, copyInto(result, to, frame, from, frame.length));
}

/** Responds to the requests for which `check` returns an error status, and returns the others. */
function filter(
  session: Session,
  frame: Uint8Array,
  check: (request: RequestReader) => number,
): Uint8Array | undefined {
  const reader = new RequestReader(frame);
  const allowed: Uint8Array[] = [];
  const responses: Uint8Array[] = [];
  let from = 0;
  while (reader.next()) {
    const refusal = check(reader);
    if (refusal === STATUS.OK) continue;
    const { id, opcode, at, end } = reader;
    if (at > from) allowed.push(frame.subarray(from, at));
    from = end;
    // Like the core, report an invalid request before a missing permission.
    const isStrong = reader.namespace === NAMESPACE_STRONG;
    const isClientService = isPubSub(opcode) || isWatch(opcode) || opcode === OP_SYNC_EVICTIONS;
    const syntax = isClientService ? commandOf(opcode) : undefined;
    const invalid = isStrong ? validateStrongRequest(frame, reader) : reader.validate(syntax);
    responses.push(responseMessage({ id, opcode, status: invalid || refusal }));
    if (responses.length === RESPONSES_PER_MESSAGE)
      session.send(Buffer.concat(responses.splice(0)));
    if (!session.isOpen) return undefined;
  }
  if (from === 0) return frame;
  if (responses.length > 0) session.send(Buffer.concat(responses));
  // This includes a malformed remainder, which the core reports before it closes the connection.
  if (from < frame.length) allowed.push(frame.subarray(from));
  return allowed.length === 0 || !session.isOpen ? undefined : Buffer.concat(allowed);
}

const RESPONSES_PER_MESSAGE = 1024;
const KEY_LENGTH_BYTES = 2;

/** Removes the keys outside `scope` from the scan responses of a message. */
export function filterScans(responses: Uint8Array, scope: KeyScope): Uint8Array {
  const reader = new ResponseReader();
  reader.reset(responses);
  const view = viewOf(responses);
  const parts: Uint8Array[] = [];
  let from = 0;
  while (reader.next()) {
    if (reader.opcode !== OP_SCAN || reader.status !== STATUS.OK) continue;
    const page = [responses.subarray(reader.at, reader.bodyAt)];
    for (let at = reader.bodyAt; at < reader.bodyEnd; ) {
      const keyAt = at + KEY_LENGTH_BYTES;
      const end = keyAt + view.getUint16(at, true);
      if (scope.includes(view, keyAt, end)) page.push(responses.subarray(at, end));
      at = end;
    }
    const response = Buffer.concat(page);
    response.writeUInt32LE(response.length, SIZE_AT);
    parts.push(responses.subarray(from, reader.at), response);
    from = reader.bodyEnd;
  }
  return from === 0 ? responses : Buffer.concat([...parts, responses.subarray(from)]);
}
