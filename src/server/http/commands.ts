/** `POST /v1/commands`. `redis/port/httpCommands.ts` runs the commands. */

import { messageOf } from '../../base/errors.js';
import { badRequest } from '../../protocol/badRequest.js';
import { StatusError } from '../../protocol/errors.js';
import { RESP_MEDIA_TYPE } from '../../protocol/http/httpRoutes.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import type { CommandRequest, Reply, RunCommands } from './exchange.js';
import type { KeyCall } from './keyCall.js';
import { codeReply, NO_SNIFFING, statusReply } from './replies.js';

const LINE_FEED = 0x0a;

/** Must be called before the request handler returns. */
function addressOf({ exchange, principal }: KeyCall): string {
  // The request's head is gone if its login had to wait.
  if (principal instanceof ClientPrincipal) return principal.origin.address;
  return exchange.remoteEndpoint().address;
}

/** Never rejects. */
async function commandsReply(run: RunCommands, request: CommandRequest): Promise<Reply> {
  // A connection would wait for the rest of the last command, and here ignore it.
  if (request.body.at(-1) !== LINE_FEED)
    return statusReply('BAD_REQUEST', 'the body must end with a line break');
  try {
    const body = await run(request);
    return { status: 200, headers: [['content-type', RESP_MEDIA_TYPE], NO_SNIFFING], body };
  } catch (error) {
    if (error instanceof StatusError) return codeReply(error.status, error.message);
    return statusReply('INTERNAL', messageOf(error));
  }
}

export function postCommands(call: KeyCall): void {
  const { exchange, database = 0 } = call;
  const { limits, runCommands, reply } = call.deps;
  // A browser cannot send this content type cross-origin without a CORS preflight.
  if (exchange.headers.contentType !== RESP_MEDIA_TYPE)
    throw badRequest(`content-type must be ${RESP_MEDIA_TYPE}`);
  call.checkQuery([]);
  const address = addressOf(call);
  const onAborted = exchange.onAborted.bind(exchange);
  call.collect(limits.maxFrameBytes, (body) =>
    commandsReply(runCommands, {
      principal: call.principal,
      address,
      database,
      body,
      onAborted,
    }).then((result) => reply(exchange, result)),
  );
}
