/** The SESSION command: turns on read-your-writes for a connection, or extends its token. */

import type { Session } from '../../pipeline/sessions/session.js';
import { TokenState } from '../../pipeline/sessions/tokenState.js';
import type { Service } from '../../pipeline/stages/services.js';
import { commandOf } from '../../protocol/commands.js';
import type { RequestReader } from '../../protocol/requestReader.js';
import { readToken } from '../../protocol/sessionToken.js';
import { STATUS } from '../../protocol/status.js';
import { FLAG_BEST_EFFORT, OP_SESSION } from '../../protocol/wire.js';

export const tokenService: Service = {
  opcodes: [OP_SESSION],
  handle(session, request) {
    const status = adoptToken(session, request);
    session.respond({ id: request.id, opcode: OP_SESSION, status });
  },
};

function adoptToken(session: Session, request: RequestReader): number {
  if (session.isPeer) return STATUS.FORBIDDEN;
  const status = request.validate(commandOf(OP_SESSION));
  if (status !== STATUS.OK) return status;
  const token = readToken(request.value());
  if (token === undefined) return STATUS.BAD_REQUEST;
  if (session.tokenState === undefined) session.tokenState = new TokenState(request.id, token);
  else session.tokenState.renew(request.id, token);
  session.tokenState.isBestEffort = (request.flags & FLAG_BEST_EFFORT) !== 0;
  return STATUS.OK;
}
