/** `orlop bench` against a real node, and the report of `npm run bench`. */
import { type ChildProcess, execFile } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { connect } from '../../src/client/index.js';
import { tempDir } from '../support/tempDir.js';
import { makeAuthority, makeCertificate, writeCertificate } from './support/certificates.js';
import { type CliResult, orlop } from './support/cli.js';
import { keyOf, SecretFolder, usersFile } from './support/security.js';
import { plainEnvironment, startServer, type TestServer } from './support/server.js';

const US_PER_UNIT: Readonly<Record<string, number>> = { µs: 1, ms: 1e3, s: 1e6 };

/** The figures in the table's row `name`, with latencies in microseconds. */
function rowOf(screen: string, name: string) {
  const line = screen.split('\n').find((one) => one.startsWith(`${name} `)) ?? '';
  const cells = line.split(/ {2,}/).slice(1);
  const [rate = 0, p50 = 0, p99 = 0, p999 = 0, max = 0, errors] = cells.map((cell) => {
    const [number = '', unit = ''] = cell.replaceAll(',', '').split(' ');
    return Number(number) * (US_PER_UNIT[unit] ?? 1);
  });
  return { rate, p50, p99, p999, max, errors };
}

describe('orlop bench', () => {
  const folder = new SecretFolder();
  const role = (allow: string[]) => [{ allow, prefixes: ['shop:'] }];
  const users = usersFile(
    { shop: ['shop'], blind: ['blind'], root: ['admin'] },
    { shop: role(['read', 'write']), blind: role(['write']) },
  );
  let node: TestServer;
  let ca: string;

  beforeAll(async () => {
    const authority = await makeAuthority();
    ca = authority.cert;
    const tls = writeCertificate(folder.path, 'node', await makeCertificate({ issuer: authority }));
    const file = folder.write('users.yaml', users);
    const flags = [...tls, '--users-file', file, '--quota', '4=1mb:noeviction'];
    node = await startServer({ flags, tls: { ca } });
  });
  afterAll(() => node.stop('SIGKILL'));

  /** Calls `onMeasuring` once the warm-up is over. */
  function bench(
    flags: string,
    onMeasuring?: (child: ChildProcess) => unknown,
  ): Promise<CliResult> {
    const target = ['--url', node.url, '--tls-ca', folder.write('ca.pem', ca), '--timeout', '60s'];
    const prefix = flags.includes('--prefix') ? [] : ['--prefix', 'shop:'];
    const common = [...prefix, '--keys', '200', '--out', tempDir()];
    return orlop(['bench', ...target, ...common, ...flags.split(' ')], {
      variables: { ORLOP_AUTH_TOKEN: keyOf('shop') },
      onStart: (child) =>
        child.stderr.on('data', (text) => `${text}`.includes('measuring') && onMeasuring?.(child)),
    });
  }

  it('writes only keys under a prefix of its own, all with a TTL', async () => {
    const flags = '--prefix shop:own: --duration 300ms --threads 2 --value-size 1kb --json';
    const { code, stdout, stderr } = await bench(`${flags} --database 3`);
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
    const { results, page } = JSON.parse(stdout);
    expect(results).toMatchObject([{ misses: 0, errors: [], p999Us: expect.any(Number) }]);
    expect(readFileSync(page, 'utf8') + stdout).not.toContain(keyOf('shop'));

    const client = connect<Uint8Array>(node.url, {
      token: keyOf('root'),
      tls: { ca },
      database: 3,
    });
    onTestFinished(() => client.close());
    let count = 0;
    for await (const key of client.scan()) {
      expect(key).toMatch(/^shop:own:[0-9a-f]{8}:\d+$/);
      expect(await client.ttl(key)).toBeLessThan(70_000);
      expect(await client.get(key)).toHaveLength(1024);
      count++;
    }
    expect(count).toBe(200);
  });

  // Only one request is in flight, so latencies that counted from the send would show one slow one.
  it('finds a stall of 200 ms in its p99.9 @nightly', async () => {
    const flags = '--rate 1000 --connections 1 --depth 1 --duration 1h';
    const { code, stdout } = await bench(flags, async (child) => {
      await sleep(100);
      await node.freeze();
      await sleep(200);
      node.process.kill('SIGCONT');
      await sleep(1500);
      child.kill('SIGINT');
    });
    expect(code).toBe(0);
    expect(stdout).toContain('(interrupted)');
    const { p99, p999 } = rowOf(stdout, 'fixed rate');
    expect(p999).toBeGreaterThan(180_000);
    expect(p99).toBeGreaterThan(100_000);
  });

  it('reports on Ctrl-C', async () => {
    const flags = '--rate 100 --connections 1 --depth 1 --duration 1h';
    const { code, stdout } = await bench(flags, (child) => child.kill('SIGINT'));
    expect([code, stdout]).toEqual([0, expect.stringContaining('(interrupted)')]);
  });

  it('reports failed requests, and does not count them as successes', async () => {
    const flags = '--writes 0 --rate 200 --duration 300ms --json';
    const { code, stdout } = await bench(`${flags} --auth-token ${keyOf('blind')}`);
    expect(code).toBe(4);
    expect(JSON.parse(stdout).results).toMatchObject([
      { requests: 0, requestsPerSecond: 0, errors: [{ code: 'FORBIDDEN' }] },
    ]);
  });

  it('fails at once if it may not store its keys', async () => {
    const { code, stdout, stderr } = await bench('--prefix other: --json');
    expect({ code, stdout }).toEqual({ code: 4, stdout: '' });
    expect(JSON.parse(stderr).error).toEqual({
      code: 'FORBIDDEN',
      message: expect.stringContaining('under "other:'),
    });
  });

  it('does not leave a quota full that its keys have filled', async () => {
    const { code, stderr } = await bench('--database 4 --value-size 10kb');
    expect({ code, stderr }).toEqual({ code: 4, stderr: expect.stringContaining('the quota') });
    const client = connect(node.url, { token: keyOf('shop'), tls: { ca }, database: 4 });
    onTestFinished(() => client.close());
    await client.set('shop:job', new Uint8Array(100_000));
    expect(await client.get('shop:job')).toHaveLength(100_000);
  });

  it.each(['--writes 101', '--duration 10', '--threads 9', '--value-size 0', '--out /dev/null/a'])(
    'refuses %s',
    async (flags) => expect(await bench(flags)).toMatchObject({ code: 2, stdout: '' }),
  );
});

it('npm run bench reports the core, a node, HTTP and a cluster @nightly', async () => {
  const out = tempDir();
  const args = [packageFile('dist', 'bench', 'main.js'), 'overview', '--seconds', '0.3'];
  const options = { env: plainEnvironment() };
  const { stdout } = await promisify(execFile)(process.execPath, [...args, '--out', out], options);
  const page = readFileSync(join(out, 'report.html'), 'utf8');
  const names = [
    'core, 1 thread',
    ...['raw frames', 'HTTP GET', 'client', 'fixed rate'].map((row) => `1 node, ${row}`),
    ...['client', 'fixed rate'].map((row) => `3 nodes, ${row}`),
  ];
  for (const name of names) {
    const { rate, p50, p99, p999, max, errors } = rowOf(stdout, name);
    expect(Math.min(rate, p50), name).toBeGreaterThan(0);
    expect([p50, p99, p999, max], name).toEqual([p50, p99, p999, max].sort((a, b) => a - b));
    expect(errors, name).toBe(0);
    expect(stdout).toMatch(new RegExp(`^${name} [ ▁-▇]*█`, 'm'));
    expect(page).toContain(`<title>${name}</title></polyline>`);
  }
  expect(stdout).toContain(join(out, 'report.html'));
  expect(page).not.toMatch(/NaN|Infinity|undefined|src=|href=/);
  const files = readdirSync(out).filter((file) => file.endsWith('.hgrm'));
  expect(files).toHaveLength(page.split('<polyline').length - 1);
  for (const file of files)
    expect(readFileSync(join(out, file), 'utf8')).toMatch(/Total count += +[1-9]/);
});
