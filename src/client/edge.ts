/**
 * The entry point for the edge runtime of Next.js (the export condition `edge-light`), in which the
 * client cannot run. Next.js evaluates an application's cache handler in its middleware and in each
 * edge route, so loading this module and calling `connect` must be harmless.
 */
import { InvalidArgumentError } from '../protocol/errors.js';
import type { Client } from './client.js';

export * from '../protocol/errors.js';

/** Returns a client that an adapter accepts. Any other use throws `InvalidArgumentError`. */
export function connect(): Client {
  const client = new Proxy({} as Client, {
    get(_target, name) {
      if (name === 'withSerializer') return () => client;
      // `await` and the console look for these.
      if (name === 'then' || typeof name === 'symbol') return undefined;
      throw new InvalidArgumentError(
        'the Orlop client does not run in the edge runtime: use Node.js, or the REST API',
      );
    },
  });
  return client;
}
