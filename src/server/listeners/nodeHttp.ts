/**
 * The parts of `node:http` that the listeners use. It is required, because an import reads all its
 * exports, and since Node 22 some of those load the whole of undici, on every thread.
 */
import type * as Http from 'node:http';
import { createRequire } from 'node:module';

export const { createServer, STATUS_CODES }: typeof Http = createRequire(import.meta.url)(
  'node:http',
);
