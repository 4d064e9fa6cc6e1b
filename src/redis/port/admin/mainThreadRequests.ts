/** Requests of the server commands to the main thread. */
import type { Diagnostics } from '../../../protocol/http/diagnostics.js';
import { readableKeys } from '../../../security/clientPrincipal.js';
import type { RespClient } from '../serverCommand.js';

/** This node's diagnostic, without the keys that the client may not read. */
export async function fetchDiagnostic<Topic extends keyof Diagnostics>(
  client: RespClient,
  topic: Topic,
): Promise<Diagnostics[Topic]> {
  const { prefixes: readable } = readableKeys(client.principal);
  const request = { topic, scope: 'node', sinceMs: 0, readable } as const;
  const { nodes } = await client.host.thread.handleAdmin('diagnostics', request);
  return nodes[0] as unknown as Diagnostics[Topic];
}
