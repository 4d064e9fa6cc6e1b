/** The real Redis that the Redis port is compared with. Needs micromamba: not for `npm test`. */
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { condaTools } from '../../bench/lib/condaTools.js';
import { freePort } from '../e2e/support/ports.js';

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
  const child = spawn(program, [
    '--port',
    `${port}`,
    '--bind',
    '127.0.0.1',
    '--save',
    '',
    ...flags,
  ]);
  const kill = (): boolean => child.kill('SIGKILL');
  process.once('exit', kill);
  const exited = new Promise((resolve) => child.once('close', resolve));
  await new Promise<void>((resolve, reject) => {
    let output = '';
    const onOutput = (chunk: Buffer): void => {
      output += chunk;
      if (output.includes('Ready to accept connections')) resolve();
    };
    child.stdout.on('data', onOutput);
    child.stderr.on('data', onOutput);
    child.once('error', reject);
    child.once('close', () => reject(new Error(`redis-server exited:\n${output}`)));
  });
  const stop = async (): Promise<void> => {
    process.off('exit', kill);
    kill();
    await exited;
  };
  return { port, url: `redis://127.0.0.1:${port}`, stop };
}
