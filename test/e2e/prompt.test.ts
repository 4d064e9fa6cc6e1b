/** `POST /v1/commands` and `orlop shell`, on a node without a Redis port. */
import { PassThrough } from 'node:stream';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { Context } from '../../src/cli/context.js';
import { run } from '../../src/cli/run.js';
import { RESP_MEDIA_TYPE } from '../../src/protocol/http/httpRoutes.js';
import { request } from './support/security.js';
import { startServer, type TestServer } from './support/server.js';

let server: TestServer;

beforeAll(async () => {
  server = await startServer({ flags: ['--max-work', '20000'] });
});

afterAll(() => server?.stop('SIGKILL'));

function post(body: string, headers: Record<string, string> = {}) {
  const init = { method: 'POST', body, headers: { 'content-type': RESP_MEDIA_TYPE, ...headers } };
  return request(server, '', '/v1/commands', init);
}

describe('POST /v1/commands', () => {
  it('runs a pipeline in order, on a connection of its own', async () => {
    const { status, text } = await post('SELECT 2\nSET k 1\nMULTI\nINCR k\nEXEC\nDBSIZE\nNOPE\n');
    const replies = "+OK +OK +OK +QUEUED *1 :2 :1 -ERR unknown command 'NOPE' ";
    expect([status, text.replaceAll('\r\n', ' ')]).toEqual([200, replies]);
    expect((await post('GET k\n')).text).toBe('$-1\r\n');
    expect((await post('CLIENT LIST\n')).text.match(/id=\d+ addr=127/g)).toHaveLength(1);
  });

  it('counts each command once, under its own name', async () => {
    await post('STRLEN absent\nSTRLEN absent\n');
    const { text } = await request(server, '', '/metrics');
    expect(text.match(/^orlop_requests_total.*"strlen".*$/gm)).toEqual([
      expect.stringMatching(/protocol="resp".*"miss".* 2$/),
    ]);
  });

  it('runs more commands than a connection may have unanswered', async () => {
    const { text } = await post('INCR many\n'.repeat(5000));
    expect(text.endsWith(':4999\r\n:5000\r\n')).toBe(true);
  });

  it('applies the budget of work', async () => {
    const { text } = await post('SADD members a\nSRANDMEMBER members -1000000\n');
    expect(text).toMatch(/^:1\r\n-.*budget/);
  });

  it.each([
    'SUBSCRIBE news',
    'AUTH x',
    'HELLO 3',
    'WATCH k',
    'WAIT 1 1',
    'CLUSTER INFO',
    'CLIENT TRACKING on',
  ])('explains that %s cannot work', async (line) =>
    expect((await post(`${line}\n`)).text).toContain('needs a connection'),
  );

  it('refuses what a page of another site can send, and a body that is cut off', async () => {
    const replies = [
      await post('SET forged 1\n', { 'content-type': 'text/plain' }),
      await post('SET forged 1\n', { origin: 'https://example.com' }),
      await post('SET forged 1'),
    ];
    expect(replies.map(({ status }) => status)).toEqual([400, 403, 400]);
    expect((await post('EXISTS forged\n')).text).toBe(':0\r\n');
  });
});

/** Runs the command in this process, where its streams can claim to be terminals. */
function start(args: readonly string[], isTTY = false) {
  const stream = () => Object.assign(new PassThrough(), { isTTY });
  const streams = { stdin: stream(), stdout: stream(), stderr: stream() };
  const output = { stdout: '', stderr: '' };
  for (const name of ['stdout', 'stderr'] as const) {
    streams[name].on('data', (chunk: Buffer) => {
      output[name] += chunk.toString('latin1');
    });
  }
  const context = { ...streams, environment: { ORLOP_URL: server.url } } as unknown as Context;
  const code = run(['shell', '--timeout', '60s', ...args], context);
  return { stdin: streams.stdin, output, code };
}

async function shell(args: readonly string[], input = '') {
  const { stdin, output, code } = start(args);
  stdin.end(input, 'latin1');
  return { code: await code, ...output };
}

describe('orlop shell', () => {
  it('runs its arguments, and exits by the reply', async () => {
    expect(await shell(['RPUSH', 'list', 'a b', 'é'])).toEqual({
      code: 0,
      stdout: '2\n',
      stderr: '',
    });
    const range = ['LRANGE', 'list', '0', '-1'];
    expect((await shell(['--no-raw', ...range])).stdout).toBe('1) "a b"\n2) "\\xc3\\xa9"\n');
    expect((await shell(['--json', 'LLEN', 'list'])).stdout).toBe('2\n');
    expect(await shell(['GET', 'absent'])).toMatchObject({ code: 1 });
    const stderr = expect.stringContaining('WRONGTYPE');
    expect(await shell(['GET', 'list'])).toEqual({ code: 4, stdout: '', stderr });
    expect((await shell(['HELP', '@hash'])).stdout).toMatch(/^HSET +\w/m);
  });

  it('keeps the database and the transaction from line to line', async () => {
    const script =
      'select 5\n\nset k "\\x00\xff"\nmulti\nget k\ndel k\nexec\nmulti\nset k 1\ndiscard\n';
    const stdout = 'OK\nOK\nOK\nQUEUED\nQUEUED\n\x00\xff\n1\nOK\nQUEUED\nOK\n';
    expect(await shell([], script)).toEqual({ code: 0, stdout, stderr: '' });
    expect((await shell(['--database', '5', 'DBSIZE'])).stdout).toBe('0\n');
  });

  it.each([
    ['SELECT 99\nSET late 1\n', 4],
    ['SET "open\nSET late 1\n', 2],
    ['MULTI\nSET late 1\n', 2],
    ...['SELECT 1', 'WATCH k', 'RESET', 'DISCARD x', 'EXEC x'].map((line): [string, number] => [
      `MULTI\n${line}\nSET late 1\nEXEC\n`,
      4,
    ]),
    ['MULTI\nLLEN many\nEXEC\nSET late 1\n', 4],
  ])('stops %j with the code %i', async (script, code) => {
    expect(await shell([], `SET many 1\n${script}`)).toMatchObject({ code });
    expect((await post('EXISTS late\n')).text).toBe(':0\r\n');
  });

  it('completes, recalls and escapes on a terminal, and goes on after an error', async () => {
    const { stdin, output, code } = start([], true);
    const type = async (keys: string, expected: string): Promise<void> => {
      output.stdout = '';
      stdin.write(keys);
      await expect.poll(() => output.stdout).toContain(expected);
    };
    await type('select 3\r', '[3]> ');
    await type('set k "\\x1b]0;x"\r', 'OK');
    await type('get k\r', '"\\x1b]0;x"\n');
    await type('\x1b[A\r', '"\\x1b]0;x"\n');
    await type('dbsi', 'dbsi');
    await type('\t', 'ze');
    await type('\r', '(integer) 1');
    await type('multi\r', '[3](TX)> ');
    await type('get\r', 'QUEUED');
    await type('exec\r', 'EXECABORT Transaction discarded because of command 1: ERR wrong number');
    stdin.write('quit\r');
    expect(await code).toBe(0);
  });
});
