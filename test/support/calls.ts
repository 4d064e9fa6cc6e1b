/** Builds CALL requests from commands that are written as text. */

import { MIB } from '../../src/base/sizes.js';
import { DEFAULT_MAX_WORK } from '../../src/base/workBudget.js';
import type { Request } from '../../src/protocol/request.js';
import { encodeCall, encodeLimits, type WatchedKey } from '../../src/protocol/resp/call.js';
import { statusName } from '../../src/protocol/status.js';
import { OP_CALL } from '../../src/protocol/wire.js';
import type { CallLimitsData } from '../../src/security/callLimits.js';
import type { RawSocket } from '../e2e/support/rawSocket.js';

/** A command is words, or a list of arguments. The request's key is the first command's first. */
export function callRequest(
  id: number,
  commands: readonly (string | readonly string[])[],
  watched: readonly WatchedKey[] = [],
): Request {
  const parsed = commands.map((command) =>
    (typeof command === 'string' ? command.split(' ') : command).map((word) => Buffer.from(word)),
  );
  const [name, ...args] = parsed[0] ?? [];
  const key = args[String(name).toLowerCase() === 'eval' ? 2 : 0] ?? 'none';
  return { id, opcode: OP_CALL, key, value: encodeCall({ version: 2, commands: parsed, watched }) };
}

/** A call as a node forwards it for a user, who may do anything that `limits` do not restrict. */
export function withLimits(request: Request, limits: Partial<CallLimitsData>): Request {
  const sizes = { maxKeyBytes: MIB, maxValueBytes: MIB, maxWork: DEFAULT_MAX_WORK };
  const all = { user: 'default', read: [''], write: [''], denied: [], ...sizes, ...limits };
  const json = (value: object): Buffer => Buffer.from(JSON.stringify(value));
  const prefix = encodeLimits(json(all), json({ user: all.user, address: 'peer' }));
  return { ...request, value: Buffer.concat([prefix, request.value as Uint8Array]) };
}

/** The name of a status other than OK, or else the body with spaces for its line breaks. */
export function outcomeOf({ status, body }: { status: number; body: Uint8Array }): string {
  if (status !== 0) return statusName(status);
  return Buffer.from(body).toString().replaceAll('\r\n', ' ').trim();
}

/** Runs the commands as one call, and returns its `outcomeOf`. */
export async function sendCall(
  socket: RawSocket,
  ...commands: (string | readonly string[])[]
): Promise<string> {
  return outcomeOf(await socket.request(callRequest(1, commands)));
}
