import { OK } from '../../../protocol/resp/reply.js';
import { rowsOf } from '../commandRows.js';

/** MEMORY USAGE has a key, and so runs in the core. */
export const MEMORY_PURGE = rowsOf('server')(
  'memory|purge',
  2,
  'Does nothing, because the store has no allocator that keeps freed memory.',
  () => OK,
);
