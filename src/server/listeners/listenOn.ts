/** Binds a TCP server and turns bind failures into errors for the user. */
import { createServer, type Server } from 'node:net';
import { codeOf, InputError } from '../../base/errors.js';

/** `inUseMessage` is the reason reported for EADDRINUSE. */
export interface ListenOptions {
  readonly host: string;
  readonly port: number;
  readonly inUseMessage: string;
}

/** Resolves with the bound port. Rejects with `InputError`. */
export function listenOn(
  server: Server,
  { host, port, inUseMessage }: ListenOptions,
): Promise<number> {
  return new Promise((resolve, reject) => {
    server.once('error', (error) => {
      const reason = codeOf(error) === 'EADDRINUSE' ? inUseMessage : error.message;
      reject(new InputError(`cannot listen on ${host}:${port}: ${reason}`));
    });
    server.listen(port, host, () => {
      const address = server.address();
      resolve(typeof address === 'object' && address !== null ? address.port : port);
    });
  });
}

/** Finds out why an address could not be bound, by trying again with node:net. */
export async function diagnoseListenError(options: ListenOptions): Promise<InputError> {
  const server = createServer();
  try {
    await listenOn(server, options);
  } catch (error) {
    if (error instanceof InputError) return error;
    throw error;
  }
  // The port has been released since the first attempt.
  server.close();
  return new InputError(
    `cannot listen on ${options.host}:${options.port}: ${options.inUseMessage}`,
  );
}
