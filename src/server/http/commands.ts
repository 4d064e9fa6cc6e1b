/** The response to `POST /v1/commands`. `redis/port/httpCommands.ts` runs the commands. */
import { messageOf } from '../../base/errors.js';
import { StatusError } from '../../protocol/errors.js';
import { RESP_MEDIA_TYPE } from '../../protocol/http/httpRoutes.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import type { RoutedRequest } from './authorizedBody.js';
import type { CommandRequest, Reply, RunCommands } from './exchange.js';
import { codeReply, NO_SNIFFING, statusReply } from './replies.js';

const LINE_FEED = 0x0a;

/** Must be called before the request handler returns. */
export function addressOf({ exchange, principal }: RoutedRequest): string {
  // The request's head is gone if its login had to wait.
  if (principal instanceof ClientPrincipal) return principal.origin.address;
  return exchange.remoteEndpoint().address;
}

/** Never rejects. */
export async function commandsReply(run: RunCommands, request: CommandRequest): Promise<Reply> {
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
