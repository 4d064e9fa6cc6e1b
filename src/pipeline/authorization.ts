/**
 * Authorization, the first stage of the pipeline. It has to run before routing, because the owner
 * of a key executes a forwarded request with the permissions of the forwarding node. The core
 * checks the same mask again for the requests that it executes.
 */
import { requiredPermissions } from '../protocol/commands.js';
import { RequestReader } from '../protocol/requestReader.js';
import { responseMessage } from '../protocol/response.js';
import { STATUS } from '../protocol/status.js';
import { CLIENT } from '../security/principal.js';
import type { Session } from './session.js';

/** Rejects the requests that the session's principal may not make, and returns the others. */
export function authorize(session: Session, frame: Uint8Array): Uint8Array | undefined {
  const { permissions } = session.principal;
  // The only requests that a full client lacks permission for are those between nodes. They are
  // never forwarded, so the local core rejects them and the frame need not be parsed here.
  if ((CLIENT.permissions & ~permissions) === 0) return frame;
  const reader = new RequestReader(frame);
  const allowed: Uint8Array[] = [];
  let isRejected = false;
  while (reader.next()) {
    const { id, opcode, flags } = reader;
    if ((requiredPermissions(opcode, flags) & ~permissions) === 0) {
      allowed.push(frame.subarray(reader.at, reader.end));
      continue;
    }
    isRejected = true;
    // Like the core, report an invalid request before a missing permission.
    const status = reader.validate() || STATUS.FORBIDDEN;
    session.send(responseMessage({ id, opcode, status }));
    if (session.slot < 0) return undefined;
  }
  if (!isRejected) return frame;
  // The core reports a malformed remainder and closes the connection.
  if (reader.malformed) allowed.push(frame.subarray(reader.at));
  return allowed.length === 0 ? undefined : Buffer.concat(allowed);
}
