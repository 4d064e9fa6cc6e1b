/** Bounds the replies that can repeat a stored value, and so be far larger than their request. */
import { ReplyError } from '../../protocol/resp/reply.js';
import type { Keyspace } from './keyspace.js';

const MAX_REPLY_BYTES = 64 * 1024 * 1024;

/** Returns `values` unless their total size is too much. One value always fits. */
export function boundedReply<T extends Uint8Array | null>(keyspace: Keyspace, values: T[]): T[] {
  const bytes = values.reduce((sum, value) => sum + (value?.length ?? 0), 0);
  if (bytes <= Math.max(MAX_REPLY_BYTES, keyspace.maxValueBytes)) return values;
  throw new ReplyError('ERR the reply would be too large; ask for fewer values');
}
