/** Binds a TCP server and turns bind failures into errors for the user. */
import type { Server } from 'node:net';
import { codeOf, InputError } from '../../base/errors.js';

/** Resolves with the bound port. Rejects with `InputError`. */
export function listenOn(server: Server, host: string, port: number): Promise<number> {
  return new Promise((resolve, reject) => {
    server.once('error', (error) => {
      const reason = codeOf(error) === 'EADDRINUSE' ? 'the port is in use' : error.message;
      reject(new InputError(`cannot listen on ${host}:${port}: ${reason}`));
    });
    server.listen(port, host, () => {
      const address = server.address();
      resolve(typeof address === 'object' && address !== null ? address.port : port);
    });
  });
}
