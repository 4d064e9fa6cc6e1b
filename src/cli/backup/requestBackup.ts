/** Requests a backup from a node, which does all the work, also for a whole cluster. */
import type { IncomingHttpHeaders } from 'node:http';
import { DisconnectedError } from '../../protocol/errors.js';
import { MISSING_SHARDS_HEADER, SKIPPED_NODES_HEADER } from '../../protocol/http/backupHeaders.js';
import { ROUTE_BY_ID } from '../../protocol/http/httpRoutes.js';
import type { ClientShell } from '../connectionFlags.js';
import { type Context, warn } from '../context.js';
import { type Chunks, pickReachableNode, streamFromNode } from '../nodeHttp.js';

function warnOfOmissions(headers: IncomingHttpHeaders, context: Context): void {
  const { [MISSING_SHARDS_HEADER]: shards, [SKIPPED_NODES_HEADER]: nodes } = headers;
  if (nodes !== undefined)
    warn(
      context,
      `some nodes are down or recovering (${nodes}); the backup is complete without them`,
    );
  if (shards !== undefined)
    warn(context, `the backup lacks the strong keys of the shards without a leader (${shards})`);
}

/** A node that has begun its response can report a failure only by breaking the connection. */
async function* explainingAborts(chunks: Chunks): Chunks {
  try {
    yield* chunks;
  } catch (error) {
    if (!(error instanceof DisconnectedError)) throw error;
    const message = `the backup was aborted, and the node’s log may say why: ${error.message}`;
    throw new DisconnectedError(message, { cause: error });
  }
}

/** Streams a backup, given its other query options. */
export async function requestBackup(
  scope: 'cluster' | 'node',
  options: readonly string[],
  given: ClientShell,
): Promise<Chunks> {
  const shell = scope === 'node' ? given : await pickReachableNode(ROUTE_BY_ID.whoAmI.path, given);
  const { method, path } = ROUTE_BY_ID.backUp;
  const onHeaders = (headers: IncomingHttpHeaders): void => warnOfOmissions(headers, shell);
  const url = `${path}?${[`scope=${scope}`, ...options].join('&')}`;
  return explainingAborts(await streamFromNode(url, shell, { method, onHeaders }));
}
