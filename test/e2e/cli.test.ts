/** The CLI against a node process. */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { VERSION } from '../../src/base/version.js';
import { SETTING_TOPICS } from '../../src/config/settings.js';
import { openLoadingServer } from '../../src/server/listeners/loadingServer.js';
import { listenInTest } from '../support/listen.js';
import { tempDir } from '../support/tempDir.js';
import { type CliOptions, type CliResult, orlop } from './support/cli.js';
import { orlopInProcess } from './support/inProcessCli.js';
import { connect } from './support/patientClient.js';
import { PortForwarder } from './support/portForwarder.js';
import { startServer, type TestServer } from './support/server.js';

const TOKEN = 'open-sesame';
const COMMANDS = [
  ...['serve', 'config', 'get', 'set', 'del', 'incr', 'touch', 'ttl', 'scan', 'clear', 'ping'],
  ...['strong', 'lock', 'stats', 'bench'],
];
let server: TestServer;
const folder = tempDir();

beforeAll(async () => {
  server = await startServer({ environment: { ORLOP_AUTH_TOKEN: TOKEN } });
});

afterAll(async () => {
  await server.stop();
});

/** Runs a command with a long timeout, and with the node's URL and token in its environment. */
function run(
  args: readonly string[],
  options: CliOptions = {},
  start = orlopInProcess,
): Promise<CliResult> {
  const variables = { ORLOP_URL: server.url, ORLOP_AUTH_TOKEN: TOKEN, ...options.variables };
  const patient = args.toSpliced(args[0] === 'cluster' ? 2 : 1, 0, '--timeout', '60s');
  return start(patient, { ...options, variables });
}

/** For tests of the process itself: its pipes, its exit code and its end. */
const runProcess = (args: readonly string[], options?: CliOptions) => run(args, options, orlop);

async function json(args: readonly string[]): Promise<Record<string, unknown>> {
  return JSON.parse((await run([...args, '--json'])).stdout);
}

describe('set and get', () => {
  it('round-trip text', async () => {
    expect(await runProcess(['set', 'greeting', 'hello'])).toMatchObject({ code: 0, stdout: '' });
    expect(await runProcess(['get', 'greeting'])).toMatchObject({ code: 0, stdout: 'hello\n' });
  });

  it('exit with 1 on a miss', async () => {
    const miss = await runProcess(['get', 'absent']);
    expect(miss).toMatchObject({ code: 1, stdout: '' });
    expect(miss.stderr).toBe('orlop: key "absent" not found\n');
    expect(await json(['get', 'absent'])).toEqual({ key: 'absent', found: false });
  });

  it('pass bytes through pipes and files unchanged', async () => {
    const bytes = Uint8Array.from({ length: 70_000 }, (_, i) => (i * 7) & 0xff);
    await runProcess(['set', 'bytes', '-'], { stdin: bytes });
    expect((await runProcess(['get', 'bytes'])).bytes.equals(bytes)).toBe(true);
    const [from, to] = [join(folder, 'from'), join(folder, 'to')];
    writeFileSync(from, bytes);
    await run(['set', 'file', '--file', from]);
    expect(await run(['get', 'file', '--out', to])).toMatchObject({ code: 0, stdout: '' });
    expect(readFileSync(to).equals(bytes)).toBe(true);
  });

  it('never change an integer or a byte', async () => {
    const document = '{"id":9007199254740993}';
    expect(await run(['set', 'id', document, '--as', 'data'])).toMatchObject({ code: 2 });
    await run(['set', 'id', document, '--as', 'json']);
    expect((await run(['get', 'id', '--json'])).stdout).toContain(`"value":${document}`);
    await run(['set', 'id', '-'], { stdin: Uint8Array.of(0xff, 0x1b) });
    expect([...(await run(['call', 'GET', 'id'])).bytes]).toEqual([0xff, 0x1b]);
  });

  it('round-trip structured data and piped text with --as', async () => {
    await run(['set', 'data', '{"a":[1,null,"é"]}', '--as', 'data']);
    expect(JSON.parse((await run(['get', 'data'])).stdout)).toEqual({ a: [1, null, 'é'] });
    expect(await json(['get', 'data'])).toMatchObject({
      type: 'data',
      value: { a: [1, null, 'é'] },
    });
    await run(['set', 'piped', '-', '--as', 'text'], { stdin: 'é' });
    expect(await json(['get', 'piped'])).toMatchObject({ type: 'text', value: 'é' });
  });

  it('reject a missing value or one that does not match --as', async () => {
    expect(await run(['set', 'k', '{', '--as', 'data'])).toMatchObject({ code: 2 });
    expect(await run(['set', 'k', 'v', '--as', 'xml'])).toMatchObject({ code: 2 });
    const notText = await run(['set', 'k', '-', '--as', 'text'], { stdin: Buffer.from([0xff]) });
    expect(notText).toMatchObject({ code: 2 });
    expect(await run(['set', 'k'])).toMatchObject({ code: 2 });
    expect(await run(['set', 'k', '--file', join(folder, 'none')])).toMatchObject({ code: 2 });
  });

  it('report the version and TTL', async () => {
    const stored = await json(['set', 'timed', 'x', '--ttl', '1h']);
    expect(stored).toMatchObject({ key: 'timed', stored: true, ttl_ms: 3_600_000 });
    const got = await json(['get', 'timed']);
    expect(got).toMatchObject({ value: 'x', version: stored.version });
    expect((await run(['get', 'timed', '--meta'])).stderr).toContain(`version ${stored.version}`);
  });

  it('honour conditions', async () => {
    await run(['set', 'there', 'a']);
    const exists = await run(['set', 'there', 'b', '--if-absent']);
    expect(exists).toMatchObject({
      code: 1,
      stderr: 'orlop: not stored: the key already exists\n',
    });
    expect(await run(['set', 'not-there', 'b', '--if-present'])).toMatchObject({ code: 1 });
    const { version } = await json(['get', 'there']);
    const args = ['set', 'there', 'c', '--if-version', String(version)];
    expect(await run(args)).toMatchObject({ code: 0 });
    expect(await run(args)).toMatchObject({ code: 1 });
    expect(await run(['get', 'there'])).toMatchObject({ stdout: 'c\n' });
  });
});

describe('del', () => {
  it('removes keys and counts them', async () => {
    await run(['set', 'one', '1']);
    await run(['set', 'two', '2']);
    expect(await run(['del', 'one', 'two', 'three'])).toMatchObject({ code: 0, stdout: '2\n' });
    expect(await run(['del', 'one'])).toMatchObject({ code: 1 });
    expect(await json(['del', 'one'])).toEqual({ deleted: 0 });
  });
});

describe('incr', () => {
  it('increments and decrements beyond double precision', async () => {
    expect(await run(['incr', 'visits'])).toMatchObject({ code: 0, stdout: '1\n' });
    expect(await run(['incr', 'visits', '-11'])).toMatchObject({ code: 0, stdout: '-10\n' });
    const big = await run(['incr', 'big', '1', '--initial', '9007199254740992']);
    expect(big.stdout).toBe('9007199254740993\n');
    expect(await json(['incr', 'big'])).toEqual({ key: 'big', value: '9007199254740994' });
  });

  it('distinguishes a non-numeric value from a missing key', async () => {
    await run(['set', 'word', 'x']);
    const word = await run(['incr', 'word', '--json']);
    expect(word.code).toBe(4);
    expect(JSON.parse(word.stderr)).toMatchObject({ error: { code: 'NOT_A_NUMBER' } });
    expect(await run(['incr', 'no-counter', '--if-present'])).toMatchObject({ code: 1 });
    expect(await run(['incr', 'visits', 'lots'])).toMatchObject({ code: 2 });
  });
});

describe('touch and ttl', () => {
  it('update and report the TTL', async () => {
    await run(['set', 'brief', 'x']);
    expect(await run(['ttl', 'brief'])).toMatchObject({ code: 0, stdout: 'never\n' });
    expect(await run(['ttl', 'brief', '--ms'])).toMatchObject({ code: 0, stdout: '-1\n' });
    expect(await run(['touch', 'brief', '--ttl', '1h'])).toMatchObject({ code: 0 });
    const ttlMs = Number((await run(['ttl', 'brief', '--ms'])).stdout);
    expect(ttlMs).toBeGreaterThan(3_500_000);
    expect(ttlMs).toBeLessThanOrEqual(3_600_000);
    expect(await run(['touch', 'brief', '--persist'])).toMatchObject({ code: 0 });
    expect(await json(['ttl', 'brief'])).toEqual({ key: 'brief', found: true, ttl_ms: null });
  });

  it('exit with 1 on a miss and with 2 on invalid arguments', async () => {
    expect(await run(['touch', 'absent', '--ttl', '1h'])).toMatchObject({ code: 1 });
    expect(await run(['ttl', 'absent'])).toMatchObject({ code: 1 });
    expect(await run(['touch', 'brief'])).toMatchObject({ code: 2 });
    expect(await run(['touch', 'brief', '--ttl', 'soon'])).toMatchObject({ code: 2 });
  });

  it('expire a key after its TTL', async () => {
    await run(['set', 'gone', 'x', '--ttl', '1ms']);
    await expect.poll(() => run(['get', 'gone'])).toMatchObject({ code: 1 });
  });
});

describe('scan', () => {
  it('lists keys by prefix, pattern and count', async () => {
    const names = Array.from({ length: 30 }, (_, i) => `scan:${i}`);
    await Promise.all(names.slice(0, 3).map((name) => run(['set', name, 'x'])));
    const lines = (await run(['scan', '--prefix', 'scan:'])).stdout.trim().split('\n');
    expect(new Set(lines)).toEqual(new Set(['scan:0', 'scan:1', 'scan:2']));
    const matching = (await run(['scan', 's?an:[02]'])).stdout.trim().split('\n');
    expect(matching.sort()).toEqual(['scan:0', 'scan:2']);
    const two = (await run(['scan', '--prefix', 'scan:', '--count', '2'])).stdout.trim();
    expect(two.split('\n')).toHaveLength(2);
    const rows = (await run(['scan', '--prefix', 'scan:', '--json'])).stdout.trim().split('\n');
    expect(JSON.parse(rows[0] ?? '')).toEqual({ key: expect.stringMatching(/^scan:\d$/) });
    expect(await run(['scan', '--count', '0'])).toMatchObject({ code: 2 });
  });

  it('can be piped into del as shown in the help', async () => {
    const client = connect(server.url, { token: TOKEN });
    const gone = ['session:9 a', "session:it's", 'session:"'];
    await client.setMany(['a', 'session:\na', ...gone].map((name) => [name, 1] as const));
    const example =
      /orlop scan .*/.exec((await orlopInProcess(['del', '--help'])).stdout)?.[0] ?? '';
    symlinkSync(packageFile('dist', 'src', 'main.js'), join(folder, 'orlop'));
    const PATH = `${folder}:${dirname(process.execPath)}:${process.env.PATH}`;
    const env = { PATH, ORLOP_URL: server.url, ORLOP_AUTH_TOKEN: TOKEN };
    expect(String(spawnSync('sh', ['-c', example], { env }).stdout)).toBe('3\n');
    expect(await client.get('a')).toBe(1);
    await client.close();
  });

  it('matches and names a key that is not text', async () => {
    const client = connect(server.url, { token: TOKEN });
    await client.set(Buffer.from('bin:\xff', 'latin1'), 1);
    const { stdout } = await run(['scan', 'bin:?', '--json']);
    expect(JSON.parse(stdout)).toEqual({ key: 'bin:\ufffd', key_base64: 'YmluOv8=' });
    await client.close();
  });

  it('loses nothing when its output is read late', async () => {
    const client = connect(server.url, { token: TOKEN });
    const names = Array.from({ length: 20_000 }, (_, i) => `late:key:number:${i}`);
    await client.setMany(names.map((name) => [name, 1] as const));
    // The output exceeds the pipe buffer, so the scan finishes long before it is read.
    const late = await runProcess(['scan', '--prefix', 'late:'], { readAfterMs: 2_000 });
    expect(late.code).toBe(0);
    expect(new Set(late.stdout.trim().split('\n'))).toEqual(new Set(names));
    await client.delMany(names);
    await client.close();
  });
});

describe('cluster, with several addresses', () => {
  const firstNodeDown = (): CliOptions => ({
    variables: { ORLOP_URL: `127.0.0.1:1,${server.url}` },
  });

  it('reads from any reachable node', async () => {
    for (const view of ['status', 'nodes', 'slots']) {
      expect(await run(['cluster', view], firstNodeDown())).toMatchObject({ code: 0, stderr: '' });
    }
  });

  it('fails over for topology changes, but not for leave without a name', async () => {
    expect(await run(['cluster', 'leave'], firstNodeDown())).toMatchObject({ code: 2 });
    expect(await run(['cluster', 'rebalance'], firstNodeDown())).toMatchObject({ code: 0 });
  });
});

describe('ping, stats and clear', () => {
  it('ping', async () => {
    expect(await run(['ping'])).toMatchObject({ code: 0 });
    expect((await run(['ping', '--count', '3'])).stdout.trim().split('\n')).toHaveLength(3);
    expect(await json(['ping'])).toEqual({ round_trip_ms: expect.any(Number) });
  });

  it('stats', async () => {
    await run(['set', 'counted', 'x']);
    await run(['get', 'counted']);
    await run(['del', 'counted']);
    expect((await run(['stats'])).stdout).toMatch(/^hit ratio +[\d.]+%: [1-9]/m);
    const text = await run(['stats', '--all']);
    expect(text.code).toBe(0);
    expect(text.stdout).toMatch(new RegExp(`^server\\.version +${VERSION}$`, 'm'));
    expect(Number(/^reads\.hits +(\d+)$/m.exec(text.stdout)?.[1])).toBeGreaterThan(0);
    expect(text.stdout).toMatch(/^Would more memory help this node\? (No|Not known yet)\. /m);
    expect(await json(['stats'])).toMatchObject({ server: { version: VERSION, pid: server.pid } });
  });

  it('clear requires --yes', async () => {
    await run(['set', 'kept', 'x']);
    const unconfirmed = await run(['clear']);
    expect(unconfirmed).toMatchObject({ code: 2 });
    expect(unconfirmed.stderr).toContain('--yes');
    expect(await run(['get', 'kept'])).toMatchObject({ code: 0 });
    expect(await run(['clear', '--yes'])).toMatchObject({ code: 0 });
    expect(await run(['get', 'kept'])).toMatchObject({ code: 1 });
    expect(await run(['scan'])).toMatchObject({ code: 0, stdout: '' });
  });
});

describe('connecting to a node', () => {
  it('reads the token from a flag, a file or the environment', async () => {
    const path = join(folder, 'token');
    writeFileSync(path, `${TOKEN}\n`);
    const bare = (args: readonly string[]) => orlopInProcess([...args, '--url', server.url]);
    const denied = await bare(['ping', '--count', '1', '--json']);
    const refused = await bare(['get', 'x', '--json']);
    expect(denied.code === 0 || denied.code === 4).toBe(true);
    expect(refused.code).toBe(4);
    expect(JSON.parse(refused.stderr).error.code).toBe('UNAUTHENTICATED');
    expect(await bare(['stats'])).toMatchObject({ code: 4 });
    expect(await bare(['set', 'x', 'y', '--auth-token-file', path])).toMatchObject({
      code: 0,
    });
    expect(await bare(['get', 'x', '--auth-token', TOKEN])).toMatchObject({ code: 0 });
    const both = ['get', 'x', '--auth-token', TOKEN, '--auth-token-file', path];
    expect(await bare(both)).toMatchObject({ code: 2 });
  });

  it('accepts host:port', async () => {
    const short = ['get', 'x', '--url', `127.0.0.1:${server.port}`];
    expect(await run(short)).toMatchObject({ code: 0, stdout: 'y\n' });
    expect(await run(['ping', '--url', 'ftp://127.0.0.1'])).toMatchObject({ code: 2 });
  });

  it('exits with 3 immediately if the connection is refused', async () => {
    // The test would time out before the command does.
    const unreachable = await runProcess([
      'get',
      'x',
      '--url',
      'ws://127.0.0.1:1',
      '--timeout',
      '1h',
    ]);
    expect(unreachable.code).toBe(3);
    expect(unreachable.stderr).toContain('127.0.0.1:1');

    expect(await run(['stats', '--url', 'ws://127.0.0.1:1'])).toMatchObject({ code: 3 });
  });

  it('exits with 3 after the timeout if the server never responds', async () => {
    const port = await listenInTest(createServer(() => undefined));
    const silent = await run(['get', 'x', '--url', `ws://127.0.0.1:${port}`, '--timeout', '300ms']);
    expect(silent.code).toBe(3);
  });

  it('waits for a slow node among several addresses', async () => {
    const forwarder = new PortForwarder();
    onTestFinished(() => forwarder.close());
    const host = '127.0.0.1';
    const port = await forwarder.forwardTcp({ host, port: 0 }, { host, port: server.port }, 150);
    const args = ['ping', '--url', `${host}:1,${host}:${port}`, '--timeout', '60s'];
    expect(await run(args)).toMatchObject({ code: 0, stderr: '' });
  });

  it('says why a starting node refuses the connection', async () => {
    const loading = await openLoadingServer('127.0.0.1', 0, () => ({ pass: 2, share: 0.4 }));
    onTestFinished(() => loading.close());
    const args = ['get', 'x', '--url', `127.0.0.1:${loading.port}`, '--timeout', '60s'];
    const stderr = expect.stringMatching(/: the node is loading its data log: 40 % of pass 2\n$/);
    expect(await run(args)).toMatchObject({ code: 3, stderr });
  });
});

describe('help', () => {
  it('shows examples for every command @nightly', async () => {
    const main = await orlopInProcess(['--help']);
    for (const name of COMMANDS) expect(main.stdout).toMatch(new RegExp(`^  ${name} `, 'm'));
    expect(main.stdout).toContain('Exit codes:');
    for (const name of COMMANDS) {
      const help = await orlopInProcess([name, '--help']);
      expect(help).toMatchObject({ code: 0, stderr: '' });
      expect(help.stdout).toMatch(/Examples:\n {2}\S*.*orlop/);
    }
  });

  it('groups the commands', async () => {
    const { stdout } = await orlopInProcess(['--help']);
    expect(stdout).toMatch(/^Run nodes:\n {2}serve /m);
    expect(stdout).toMatch(/^Read and write keys:\n {2}get /m);
    expect(stdout).not.toContain('Commands:');
  });

  it('groups the settings by topic, and shows a default once', async () => {
    const { stdout } = await orlopInProcess(['serve', '--help']);
    const topics = SETTING_TOPICS.map(({ title }) => `${title}:`);
    expect(stdout.match(/^\w[\w ]+:$/gm)).toEqual(['Examples:', 'Options:', ...topics]);
    expect(stdout).toMatch(/^Examples:\n/);
    expect(stdout).toMatch(/^Persistence:\n {2}--data-dir /m);
    const help = stdout.replace(/\s+/g, ' ');
    expect(help).toContain('0 picks a free one (default: 7700) [ORLOP_PORT]');
    expect(help).toContain('by default a quarter of memory-limit, at most 1gb [ORLOP_MEMORY]');
  });

  it('suggests corrections for typos', async () => {
    const command = await orlopInProcess(['stast']);
    expect(command).toMatchObject({ code: 2 });
    expect(command.stderr).toContain('Did you mean stats?');
    const flag = await orlopInProcess(['serve', '--memroy', '1gb']);
    expect(flag).toMatchObject({ code: 2 });
    expect(flag.stderr).toContain('Did you mean --memory?');
    expect(await orlopInProcess([])).toMatchObject({ code: 2 });
    expect(await orlopInProcess(['--version'])).toMatchObject({ code: 0, stdout: `${VERSION}\n` });
  });

  it.each([
    ['set', 'unitless', 'x', '--ttl', '10'],
    ['incr', 'unitless', '--ttl', '10'],
    ['touch', 'unitless', '--ttl', '10'],
    ['get', 'unitless', '--timeout', '10'],
  ])('%s rejects a duration without a unit', async (...args) => {
    const { code, stderr } = await run(args);
    expect(code).toBe(2);
    expect(stderr).toContain('needs a unit, such as 10s');
  });

  it('reports usage errors as JSON with --json', async () => {
    const wrong = [['get', 'x', '--tttl', '5'], ['get'], ['gett', 'x'], ['clear'], ['cluster']];
    for (const args of wrong) {
      const { code, stdout, stderr } = await orlopInProcess([...args, '--json']);
      expect({ code, stdout }).toEqual({ code: 2, stdout: '' });
      expect(JSON.parse(stderr)).toEqual({ error: { code: 'USAGE', message: expect.any(String) } });
    }
  });
});

it.runIf(existsSync('/dev/full'))('fails if stdout cannot be written (ENOSPC)', async () => {
  const { url } = server;
  const main = packageFile('dist', 'src', 'main.js');
  const command = `"${process.execPath}" "${main}" scan --url ${url} --timeout 60s >/dev/full`;
  await run(['set', 'something', 'x']);
  const env = { ...process.env, ORLOP_AUTH_TOKEN: TOKEN };
  const { status, stderr } = spawnSync('sh', ['-c', command], { env, encoding: 'utf8' });
  expect({ status, stderr }).toMatchObject({ status: 2, stderr: expect.stringMatching(/ENOSPC/) });
});
