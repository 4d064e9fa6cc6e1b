/** The real Redis that the Redis port is compared with. Needs micromamba: not for `npm test`. */
import { join } from 'node:path';
import { condaTools } from '../../bench/lib/condaTools.js';
import { ServerProcess } from '../../bench/lib/serverProcess.js';
import { freePort } from '../e2e/support/ports.js';

/** Generous, to allow for heavily loaded machines. */
const START_TIMEOUT_MS = 90_000;

export interface RedisServer {
  readonly port: number;
  /** `redis://127.0.0.1:PORT` */
  readonly url: string;
  readonly stop: () => Promise<void>;
}

/** Returns the path of a program of Redis 8.8, which it installs on first use. */
export async function redisProgram(
  name: 'redis-server' | 'redis-cli' | 'redis-benchmark',
): Promise<string> {
  return join(await condaTools('redis', ['redis-server=8.8.0']), name);
}

/** Starts an empty Redis without persistence on loopback, and waits until it is ready. */
export async function startRedis(flags: readonly string[] = []): Promise<RedisServer> {
  const program = await redisProgram('redis-server');
  const port = await freePort();
  const own = ['--port', `${port}`, '--bind', '127.0.0.1', '--save', ''];
  const server = new ServerProcess([program, ...own, ...flags], port);
  await server.waitUntil(async () => server.output.includes('Ready to accept'), START_TIMEOUT_MS);
  return { port, url: `redis://127.0.0.1:${port}`, stop: () => server.stop('SIGKILL') };
}
