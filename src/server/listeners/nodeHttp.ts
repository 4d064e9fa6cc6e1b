/**
 * The parts of `node:http` that the listeners use. It is required, because an import reads all its
 * exports, and since Node 22 some of those load the whole of undici, on every thread.
 */
import { executionAsyncResource } from 'node:async_hooks';
import type * as Http from 'node:http';
import { createRequire } from 'node:module';
import { keepHiddenClasses } from '../../base/v8.js';

export const { createServer, IncomingMessage, STATUS_CODES }: typeof Http = createRequire(
  import.meta.url,
)('node:http');

// node:http calls `nextTick` many times for a request. If V8 collects the hidden class of Node's
// tick objects while none exists, every later call is several times slower. So one is kept.
process.nextTick(() => keepHiddenClasses(process, executionAsyncResource()));
