/** redis-cli, redis-benchmark and the Prometheus exporter. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { promisify } from 'node:util';
import { expect, it, onTestFinished } from 'vitest';
import { freePort } from '../../e2e/support/ports.js';
import { redisProgram } from '../../support/redisServer.js';
import { type Deployment, HOST, keysNamed, portAt, urlOf } from './deployment.js';

/** All tests of redis-benchmark. */
const BENCHMARKS =
  'ping,set,get,incr,lpush,rpush,lpop,rpop,sadd,hset,spop,zadd,zpopmin,lrange,mset,xadd';

/** Resolves to the output of both streams. Rejects unless the exit code is 0. */
export async function run(
  program: 'redis-cli' | 'redis-benchmark',
  port: number,
  args: readonly string[],
  input = '',
): Promise<string> {
  const running = promisify(execFile)(await redisProgram(program), ['-p', `${port}`, ...args]);
  // A program that reads no input may have ended already.
  running.child.stdin?.on('error', () => {}).end(input);
  const { stdout, stderr } = await running;
  return (stdout + stderr).trim();
}

export function describeTools(deployment: Deployment): void {
  const cli = (args: readonly string[], input?: string): Promise<string> =>
    run('redis-cli', portAt(deployment), args, input);

  it('redis-cli loads keys with --pipe, lists them and finds the biggest', async () => {
    const keys = keysNamed('piped');
    const input = `${keys.map((key) => `SET ${key} 1\r\n`).join('')}HSET hash a 1 b 2\r\n`;
    expect(await cli(['--pipe'], input)).toContain(`errors: 0, replies: ${keys.length + 1}`);
    expect((await cli(['--scan', '--pattern', 'piped:*'])).split('\n').sort()).toEqual(keys);
    expect(JSON.parse(await cli(['--json', 'hgetall', 'hash']))).toEqual({ a: '1', b: '2' });
    expect(await cli(['--bigkeys'])).toMatch(/Biggest +hash found "hash" has 2 fields/);
    expect(await cli(['--memkeys'])).toContain(`Sampled ${keys.length + 1} keys`);
  });

  it('redis-cli --stat shows a figure in each column', async () => {
    const args = ['-p', `${portAt(deployment)}`, '--stat', '-i', '0.01'];
    const child = spawn(await redisProgram('redis-cli'), args);
    onTestFinished(() => void child.kill());
    const [output] = await once(child.stdout, 'data');
    expect(String(output)).toMatch(/^\d+ +[\d.]+[BKMG] +\d+ +\d+ +\d+ \(\+\d+\) +\d+ *$/m);
  });

  it('redis-cli builds its help from COMMAND DOCS', async () => {
    expect(await cli([], 'help hset\n')).toMatch(/HSET[\s\S]*summary[\s\S]*group.* hash/);
  });

  it('redis-benchmark runs without a warning', async () => {
    const args = ['-t', BENCHMARKS, '-n', '200', '-c', '4', '-P', '4', '--csv'];
    const output = await run('redis-benchmark', portAt(deployment), args);
    expect(output).not.toMatch(/warning|error/i);
    expect(output).toMatch(/"PING_INLINE"[\s\S]*"ZPOPMIN"[\s\S]*"LRANGE_600[\s\S]*"MSET/);
  });

  it('the Prometheus exporter reports the node', async () => {
    await cli(
      [],
      keysNamed('key')
        .map((key) => `SET ${key} 1 EX 3600\n`)
        .join(''),
    );
    const address = `${HOST}:${await freePort()}`;
    const flags = ['-redis.addr', urlOf(portAt(deployment)), '-web.listen-address', address];
    const exporter = spawn('prometheus-redis-exporter', [...flags, '-export-client-list'], {
      stdio: 'ignore',
    });
    onTestFinished(() => void exporter.kill());
    const scrape = async (): Promise<string> => (await fetch(`http://${address}/metrics`)).text();
    await expect.poll(scrape).toMatch(/^redis_up 1$/m);
    const metrics = await scrape();
    expect(metrics).toMatch(/^redis_exporter_last_scrape_error\{err=""\} 0$/m);
    for (const name of ['connected_clients', 'commands_processed_total', 'config_maxclients'])
      expect(metrics).toMatch(new RegExp(`^redis_${name} [1-9]`, 'm'));
    expect(metrics).toMatch(/^redis_db_keys\{db="db0"\} [1-9]/m);
    expect(metrics).toMatch(/^redis_db_keys_expiring\{db="db0"\} [1-9]/m);
    expect(metrics).toMatch(/^redis_slowlog_length \d/m);
    expect(metrics).toMatch(/^redis_connected_clients_details\{/m);
  });
}
