/** Requests of the server commands to the main thread. */
import type { RespRequest, RespRequests } from '../../../admin/resp/messages.js';
import { messageOf } from '../../../base/errors.js';
import type { Diagnostics } from '../../../protocol/diagnostics.js';
import { ReplyError } from '../../../protocol/resp/reply.js';
import { ClientPrincipal } from '../../../security/clientPrincipal.js';
import { KeyScope } from '../../../security/roles.js';
import type { AdminRequest } from '../../http/router.js';
import type { RespClient } from '../serverCommand.js';

const ALL_KEYS = new KeyScope(['']);

export function readableKeys({ principal }: RespClient): KeyScope {
  return principal instanceof ClientPrincipal ? principal.privileges.readable : ALL_KEYS;
}

/** Resolves to the JSON body of the response. Rejects with `ReplyError`. */
export async function askMainThread<Body>(
  client: RespClient,
  request: AdminRequest,
): Promise<Body> {
  const { status = 200, body } = await client.host.thread.handleAdmin(request).catch((error) => {
    throw new ReplyError(`ERR ${messageOf(error)}`);
  });
  const parsed = JSON.parse(body);
  if (status !== 200) throw new ReplyError(parsed.error);
  return parsed as Body;
}

export function askCluster<Topic extends keyof RespRequests>(
  client: RespClient,
  topic: Topic,
  args: RespRequests[Topic][0],
): Promise<RespRequests[Topic][1]> {
  return askMainThread(client, { name: 'resp', request: { topic, args } as RespRequest });
}

/** This node's diagnostic, without the keys that the client may not read. */
export async function fetchDiagnostic<Topic extends keyof Diagnostics>(
  client: RespClient,
  topic: Topic,
): Promise<Diagnostics[Topic]> {
  const { prefixes: readable } = readableKeys(client);
  const request = { topic, scope: 'node', sinceMs: 0, readable } as const;
  type Body = { nodes: [Diagnostics[Topic]] };
  return (await askMainThread<Body>(client, { name: 'diagnostics', request })).nodes[0];
}
