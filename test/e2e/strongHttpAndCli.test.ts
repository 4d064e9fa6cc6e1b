/** `/v1/strong/…`, `orlop strong`, `orlop lock` and the shard metrics, on one node. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { type Client, connect } from '../../src/client/index.js';
import { tempDir } from '../support/tempDir.js';
import { orlop } from './support/cli.js';
import { NO_IO_THREADS } from './support/cluster.js';
import { freePorts } from './support/ports.js';
import { request } from './support/security.js';
import { plainEnvironment, startServer, type TestServer } from './support/server.js';

const JSON_TYPE = { 'content-type': 'application/json' };
const TEXT_TYPE = { 'content-type': 'text/plain' };
const VERSION = expect.stringMatching(/^\d+$/);

let server: TestServer;
let client: Client;

beforeAll(async () => {
  server = await startServer({ flags: ['--strong-memory', '1mb'] });
  client = connect(server.url, { timeoutMs: 30_000 });
});

afterAll(async () => {
  await client.close();
  await server.stop('SIGKILL');
});

const key = (path: string, init: Parameters<typeof request>[3] = {}) =>
  request(server, '', `/v1/strong/keys/${path}`, init);
const put = (path: string, body: string, headers: Record<string, string> = TEXT_TYPE) =>
  key(path, { method: 'PUT', body, headers });

async function txn(json: unknown, headers = JSON_TYPE) {
  const body = typeof json === 'string' ? json : JSON.stringify(json);
  const init = { method: 'POST', body, headers };
  const { status, text } = await request(server, '', '/v1/strong/txn', init);
  return { status, text, body: JSON.parse(text) };
}

describe('/v1/strong/keys', () => {
  it('is the keyspace of client.strong, and not the cache', async () => {
    const written = await put('a%2Fb?ttl=1h', '{"n": 1}', JSON_TYPE);
    const item = await client.strong.getWithMeta('a/b');
    expect(item).toMatchObject({ value: { n: 1 }, ttlMs: expect.any(Number) });
    expect([written.status, written.headers.get('etag')]).toEqual([204, `"${item?.version}"`]);
    expect(await client.get('a/b')).toBeUndefined();
    const read = await key('a/b', { headers: { 'orlop-level': 'all', 'orlop-session': 'new' } });
    expect([read.text, read.headers.get('content-type')]).toEqual(['{"n": 1}', 'application/json']);
    expect(read.headers.has('orlop-ttl-ms')).toBe(true);
    expect(read.headers.has('orlop-session')).toBe(false);
  });

  it('evaluates conditions', async () => {
    const created = await put('c', '1', { 'if-none-match': '*' });
    const etag = created.headers.get('etag') ?? '';
    const statuses = [
      await put('c', '2', { 'if-none-match': '*' }),
      await key('c', { headers: { 'if-none-match': etag } }),
      await put('c', '3', { 'if-match': etag }),
      await put('c', '4', { 'if-match': etag }),
      await key('c', { method: 'DELETE', headers: { 'if-match': etag } }),
      await key('c', { method: 'DELETE', headers: { 'if-match': '*' } }),
      await key('c', { method: 'HEAD' }),
    ].map(({ status }) => status);
    expect(statuses).toEqual([412, 304, 204, 412, 412, 204, 404]);
  });

  it('rejects bad requests, large values and writes beyond the quota', async () => {
    const replies = [
      await put('', 'x'),
      await put('k?expiresAt=1', 'x'),
      await put('k', 'x'.repeat(300_000)),
      await put('k', 'x'.repeat(200_000)),
    ];
    const errors = replies.map(({ text }) => JSON.parse(text).code);
    expect(errors).toEqual(['BAD_REQUEST', 'BAD_REQUEST', 'TOO_LARGE', 'NO_SPACE']);
  });
});

describe('the lists of strong keys and locks', () => {
  it('have the keys in one page, and in `orlop strong scan`', async () => {
    await put('list:1?ttl=1h', 'abc');
    await put('list:22', '{}', JSON_TYPE);
    const page = JSON.parse((await request(server, '', '/v1/strong/keys?match=list:?')).text);
    const entry = { key: 'list:1', type: 'text', bytes: 3, ttl_ms: expect.any(Number) };
    expect(page).toEqual({ keys: [{ ...entry, version: VERSION }], cursor: null });
    const { stdout } = await orlop([
      'strong',
      'scan',
      '--url',
      server.url,
      '--timeout',
      '60s',
      '--prefix',
      'list:2',
    ]);
    expect(stdout).toBe('list:22\n');
  });

  it.each(['limit=0', 'limit=1001', 'cursor=x', 'cursor=999', 'database=1'])(
    'refuse %s',
    async (query) => {
      expect((await request(server, '', `/v1/strong/locks?${query}`)).status).toBe(400);
    },
  );

  it('have a lock with its waiter in `orlop strong locks`', async () => {
    const lock = await client.lock('list:\x1b', { ttl: '1h' });
    const waiter = client.lock('list:\x1b', { ttl: '1h' });
    const line = `^list:.u\\{1b} +orlop-js/\\w{16} +${lock.token} .* orlop-js/\\w{16}$`;
    await expect
      .poll(async () => (await orlop(['strong', 'locks', '--url', server.url])).stdout)
      .toMatch(new RegExp(line, 'm'));
    await lock.release();
    await (await waiter).release();
  });
});

describe('/v1/strong/txn', () => {
  it('runs the branch that its comparisons select', async () => {
    const version = (await put('{t}a', 'old')).headers.get('etag')?.slice(1, -1);
    const transaction = {
      compare: [
        { key: '{t}a', version },
        { key: '{t}a', value: 'old' },
        { key: '{t}n', absent: true },
      ],
      on_success: [
        { op: 'set', key: '{t}a', value: 'new', ttl: '1h' },
        { op: 'incr', key: '{t}n', initial: 2 },
        { op: 'incr', key: '{t}n', by: '9007199254740992' },
        { op: 'del', key: '{t}none' },
      ],
      on_failure: [{ op: 'get', key: '{t}a' }],
    };
    expect((await txn(transaction)).body).toEqual({
      succeeded: true,
      results: [
        { ok: true, version: VERSION, ttl_ms: 3_600_000 },
        { ok: true, value: 3, version: VERSION },
        { ok: true, value: '9007199254740995', version: VERSION },
        { ok: false },
      ],
    });
    expect(await txn(transaction)).toMatchObject({
      status: 200,
      body: { succeeded: false, results: [{ ok: true, value: 'new' }] },
    });
  });

  it('stores and returns values as PUT and GET do', async () => {
    const values = [{ value: '' }, { value: { a: [1] } }, { value: null }, { base64: 'AP8=' }];
    const steps = values.map((value, n) => ({ key: `{v}${n}`, ...value }));
    await txn({ on_success: steps.map((step) => ({ op: 'set', ...step })) });
    const types = await Promise.all(steps.map((step) => key(step.key)));
    expect(types.map(({ headers }) => headers.get('content-type'))).toEqual([
      'text/plain; charset=utf-8',
      'application/json',
      'application/json',
      'application/octet-stream',
    ]);
    await put('{v}1', '{"a":[1]}', JSON_TYPE);
    await put('{v}4', '[12345678901234567890]', JSON_TYPE);
    await client.strong.set('{v}5', { tags: new Set(['x']) });
    const on_success = [0, 1, 2, 3, 4, 5].map((n) => ({ op: 'get', key: `{v}${n}` }));
    const { body, text } = await txn({ compare: steps, on_success });
    expect(body.results).toMatchObject([...values, {}, { value: { tags: ['x'] } }]);
    expect(text).toContain('[12345678901234567890]');
  });

  it('returns a malformed document as bytes, so that it cannot forge results', async () => {
    const data = Buffer.from('1},{"ok":false');
    await client.withSerializer('raw').strong.set('forged', { encoding: 'json', data });
    const { body } = await txn({ on_success: [{ op: 'get', key: 'forged' }] });
    const base64 = data.toString('base64');
    expect(body.results).toEqual([{ ok: true, base64, encoding: 'json', version: VERSION }]);
  });

  const write = { op: 'set', key: '{bad}', value: 'x' };
  const withStep = (step: unknown) => ({ on_success: [write, step] });
  const nested = (depth: number) =>
    `{"on_success":[{"op":"set","key":"{bad}","value":${'['.repeat(depth)}${']'.repeat(depth)}}]}`;
  it.each([
    ['is not JSON', '{'],
    ['the body: Invalid input: expected object', '[]'],
    ['1 to 128', {}],
    ['at most 128', { on_success: Array(129).fill(write) }],
    ['Unrecognized key: "onSuccess"', { onSuccess: [write] }],
    ['Unrecognized key: "else"', { on_success: [write], else: [] }],
    ['compare: Invalid input: expected array', { compare: null, on_success: [write] }],
    ['compare[0].version', { compare: [{ key: '{bad}', version: 1 }], on_success: [write] }],
    ['exactly one of', { compare: [{ key: '{bad}' }], on_success: [write] }],
    ['on_success[1]: Invalid input: expected object', withStep(null)],
    ['on_success[1].op', withStep({ op: 'put', key: '{bad}' })],
    ['either value or base64', withStep({ op: 'set', key: '{bad}' })],
    ['either value or base64', withStep({ ...write, base64: '' })],
    ['both ttl and keep_ttl', withStep({ ...write, ttl: 1000, keep_ttl: true })],
    ['padded base64', withStep({ op: 'set', key: '{bad}', base64: 'a b' })],
    ['beyond 2^53', withStep({ ...write, value: [2 ** 53] })],
    ['on_success[1].ttl', withStep({ ...write, ttl: true })],
    ['Unrecognized key: "expiresAt"', withStep({ ...write, expiresAt: 1 })],
    ['on_success[1].by', withStep({ op: 'incr', key: '{bad}', by: 1.5 })],
    ['surrogate', withStep({ ...write, key: '{bad}\ud800' })],
    ['200 levels deep', nested(201)],
    ['nested too deeply', nested(100_000)],
    ['one slot', withStep({ ...write, key: 'elsewhere' })],
  ])('responds with 400 "%s", and changes nothing (%#)', async (message, json) => {
    const { status, body } = await txn(json);
    expect([status, body.detail]).toEqual([400, expect.stringContaining(message)]);
    expect(await client.strong.get('{bad}')).toBeUndefined();
  });

  it('needs a content type that a web page cannot send without asking', async () => {
    expect((await txn({ on_success: [write] }, TEXT_TYPE)).status).toBe(400);
  });
});

it('the metrics and the status describe each shard', async () => {
  await client.strong.set('foo', 'x');
  // The slot of foo is 12182, which is in shard 6 of 8.
  const { text } = await request(server, '', '/metrics');
  expect(text).toMatch(/^orlop_strong_leader\{shard="6",leader=".+"\} 1$/m);
  for (const name of ['has_leader', 'term', 'commit_index', 'voters', 'keys', 'bytes'])
    expect(text).toMatch(new RegExp(`^orlop_strong_${name}\\{shard="6"\\} [1-9]`, 'm'));
  const { stdout } = await orlop(['cluster', 'status', '--url', server.url, '--timeout', '30s']);
  expect(stdout).toMatch(/: healthy\n.*^shard +leader +term +commit +voters +keys +size$/ms);
  expect(stdout).toMatch(/^6 +(\S+) +1 +\d+ +\1 +[1-9]/m);
});

const variables = () => ({ ORLOP_URL: server.url });
const run = (args: readonly string[], stdin = '') => orlop(args, { variables: variables(), stdin });

describe('orlop strong', () => {
  const strong = (...args: string[]) => run(['strong', ...args, '--timeout', '30s']);

  it('has the key commands', async () => {
    expect(await strong('set', 'cli', '41', '--if-absent')).toMatchObject({ code: 0 });
    expect(await strong('incr', 'cli')).toMatchObject({ code: 0, stdout: '42\n' });
    expect(await strong('touch', 'cli', '--ttl', '1h')).toMatchObject({ code: 0 });
    const shown = JSON.parse((await strong('get', 'cli', '--json')).stdout);
    expect(shown).toMatchObject({ value: '42', ttl_ms: expect.any(Number) });
    expect([await client.strong.get('cli'), await client.get('cli')]).toEqual(['42', undefined]);
    expect(await strong('del', 'cli', '--if-version', shown.version)).toMatchObject({ code: 0 });
    expect(await client.strong.get('cli')).toBeUndefined();
  });

  it('runs a transaction, and exits with 1 if a comparison fails', async () => {
    const json = JSON.stringify({
      compare: [{ key: 'once', absent: true }],
      on_success: [{ op: 'set', key: 'once', base64: 'AP8=' }],
      on_failure: [{ op: 'get', key: 'once' }],
    });
    expect(await strong('txn', json)).toMatchObject({ code: 0 });
    const { code, stdout } = await run(['strong', 'txn', '-', '--timeout', '30s'], json);
    expect([code, JSON.parse(stdout)]).toEqual([1, (await txn(json)).body]);
  });

  it('rejects a level and a malformed transaction as usage errors', async () => {
    expect(await strong('get', 'k', '--level', 'all')).toMatchObject({ code: 2 });
    expect(await strong('txn', '{"compare": 1}')).toMatchObject({ code: 2 });
  });
});

describe('orlop lock', () => {
  const lock = (name: string, ...rest: string[]) => {
    const ttl = rest.includes('--ttl') ? [] : ['--ttl', '2m'];
    return ['lock', name, '--timeout', '30s', ...ttl, ...rest];
  };

  /** Resolves once the script has printed something. `closed` also waits for its descendants. */
  async function hold(args: readonly string[], script: string, url = server.url) {
    const main = packageFile('dist', 'src', 'main.js');
    const env = { ...plainEnvironment(), ORLOP_URL: url };
    const child = spawn(process.execPath, [main, ...args, '--', 'sh', '-c', script], { env });
    let output = '';
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (data) => (output += data));
    const closed = once(child, 'close').then(([code]) => ({ code, output }));
    await expect.poll(() => output).not.toBe('');
    return { child, closed };
  }

  it("passes on the token and the program's input and exit code, and releases", async () => {
    const earlier = await client.lock('job', { ttl: '2m' });
    const refused = await run(lock('job', '--wait', '0', '--', 'echo', '--json'));
    expect(refused).toMatchObject({
      code: 75,
      stdout: '',
      stderr: expect.stringMatching(/^orlop/),
    });
    const waiting = run(lock('job', '--', 'sh', '-c', 'cat; echo $ORLOP_LOCK_TOKEN; exit 9'), '+');
    await earlier.release();
    const { code, stdout } = await waiting;
    expect([code, stdout[0], BigInt(stdout) > earlier.token]).toEqual([9, '+', true]);
    expect(await client.strong.get('job')).toBeUndefined();
  });

  it('passes on a signal', async () => {
    const { child, closed } = await hold(lock('signalled'), 'echo started; exec sleep 600');
    child.kill('SIGTERM');
    expect(await closed).toMatchObject({ code: 143 });
    expect(await client.strong.get('signalled')).toBeUndefined();
  });

  it('kills the program and its descendants when the lock is lost', async () => {
    const script = 'trap "" TERM; sleep 600 & echo started; wait';
    const { closed } = await hold(lock('lost', '--ttl', '15s'), script);
    await client.strong.del('lost');
    expect(await closed).toMatchObject({ code: 76 });
  });

  it('ends the program and its descendants when it is killed itself', async () => {
    // `timeout` moves to a process group of its own, and `setsid` to a session.
    const children = process.platform === 'linux' ? '(timeout 600 sleep 600 &); setsid' : '';
    const script = `trap "" TERM; sleep 600 & ${children} sleep 600 & sleep 0.2; echo up; wait`;
    const { child, closed } = await hold(lock('killed', '--ttl', '15s'), script);
    child.kill('SIGKILL');
    expect(await closed).toEqual({ code: null, output: 'up\n' });
  });

  it('has the program killed when it is paused for longer than the lease', async () => {
    const fifo = join(tempDir(), 'fifo');
    const script = `mkfifo '${fifo}'; echo up; exec sleep 600 > '${fifo}'`;
    const { child, closed } = await hold(lock('paused', '--ttl', '12s'), script);
    const output = await open(fifo);
    child.kill('SIGSTOP');
    // The pipe ends with the program.
    await output.readFile().finally(() => output.close());
    child.kill('SIGCONT');
    expect(await closed).toMatchObject({ code: 76 });
  });

  it('ends the program with SIGTERM when the only node is gone', async () => {
    const other = await startServer({ flags: NO_IO_THREADS });
    const script = 'trap "echo terminated; exit 0" TERM; echo started; sleep 600 & wait';
    const { closed } = await hold(lock('job', '--ttl', '20s'), script, other.url);
    await other.stop('SIGKILL');
    const output = expect.stringMatching(/terminated\n.*not renewed/);
    expect(await closed).toEqual({ code: 76, output });
  });

  it('reports a program that cannot be started, and releases', async () => {
    expect(await run(lock('job', '--', 'no-such-program'))).toMatchObject({ code: 127 });
    for (const path of ['/dev/null', '/dev/null/program'])
      expect(await run(lock('job', '--', path))).toMatchObject({ code: 126 });
    expect(await client.strong.get('job')).toBeUndefined();
  });
});

it('a node without a data directory grants no lock that its last process has granted', async () => {
  const [port] = await freePorts(1);
  const options = {
    flags: ['--port', `${port}`, '--gossip-port', '0'],
    environment: { XDG_STATE_HOME: tempDir() },
  };
  const first = await startServer(options);
  const own = connect(first.url, { timeoutMs: 30_000 });
  const terms = { ttl: '1h', wait: 0 };
  const held = await own.lock('held', terms);
  await own.lock('broken', terms);
  await (await own.lock('released', terms)).release();
  await first.stop('SIGKILL');
  const second = await startServer(options);
  const other = connect(second.url, { timeoutMs: 30_000 });
  onTestFinished(async () => {
    await Promise.all([own.close(), other.close()]);
    await second.stop('SIGKILL');
  });
  for (const wait of [0, 100])
    await expect(other.lock('held', { wait })).rejects.toMatchObject({ code: 'LOCK_TIMEOUT' });
  await other.lock('released', terms);
  await other.strong.del('broken');
  await other.lock('broken', terms);
  await held.release();
  expect((await other.lock('held', { wait: '30s' })).token).toBeGreaterThan(held.token);
});
