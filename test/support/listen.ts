import { once } from 'node:events';
import type { AddressInfo, Server } from 'node:net';
import { onTestFinished } from 'vitest';

type AnyServer = Server & { closeAllConnections?(): void };

/** Listens on a free port until the current test ends, and resolves to the port. */
export async function listenInTest(server: AnyServer, host = '127.0.0.1'): Promise<number> {
  await once(server.listen(0, host), 'listening');
  onTestFinished(() => server.close().closeAllConnections?.());
  return (server.address() as AddressInfo).port;
}
