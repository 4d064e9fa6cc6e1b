import { MISSING_SHARDS_HEADER } from '../../admin/backupSource.js';
import type { ConnectionFlags } from '../connectionFlags.js';
import { type Context, warn } from '../context.js';
import { type Chunks, streamFromNode } from '../nodeHttp.js';

/** Streams a backup from one node, given its query options. Warns if it lacks strong shards. */
export function requestBackup(
  options: readonly string[],
  flags: ConnectionFlags,
  context: Context,
): Promise<Chunks> {
  const path = options.length === 0 ? '/cache/backup' : `/cache/backup?${options.join('&')}`;
  return streamFromNode(path, flags, context, {
    method: 'POST',
    onHeaders: ({ [MISSING_SHARDS_HEADER]: shards }) => {
      if (shards === undefined) return;
      warn(context, `the backup lacks the strong keys of the shards without a leader (${shards})`);
    },
  });
}
