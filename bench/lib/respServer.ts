/** Starts Redis, or Orlop with its Redis port. */
import type { Binary } from './binaries.js';
import type { Defer } from './cleanup.js';
import { freePort, Server, type ServerOptions } from './servers.js';

export interface RespServer {
  readonly binary: Binary;
  readonly server: Server;
  /** The port that speaks RESP. */
  readonly port: number;
}

export async function startRespServer(
  binary: Binary,
  options: ServerOptions,
  defer: Defer,
): Promise<RespServer> {
  const respPort = await freePort();
  const flags = ['--resp-port', String(respPort), ...(options.flags ?? [])];
  const server = await Server.start(binary.system, { ...options, path: binary.path, flags }, defer);
  return { binary, server, port: binary.system === 'orlop' ? respPort : server.port };
}
