/** Starting, configuring and stopping a node from the command line. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { constants, tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { orlop, type Run } from './support/command.js';
import { freePort } from './support/ports.js';
import { RawSocket } from './support/rawSocket.js';
import { plainEnvironment, signalBelow, startServer } from './support/server.js';

const MAIN = packageFile('dist', 'src', 'main.js');
/** Runs a program as process 1. */
const CONTAINER = ['unshare', '--pid', '--fork', '--kill-child'];

let folder = '';

beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), 'orlop-serve-'));
});
afterAll(() => rmSync(folder, { recursive: true, force: true }));

describe('orlop serve', () => {
  it.each(['SIGTERM', 'SIGINT', 'SIGHUP'] as const)('ends with 0 on %s', async (signal) => {
    const server = await startServer();
    const startMs = performance.now();
    expect(await server.stop(signal)).toEqual({ code: 0, signal: null });
    expect(performance.now() - startMs).toBeLessThan(10_000);
    expect(server.output()).toContain(`${signal}: finishing requests in work`);
  });

  it('stops at once on a second signal', async () => {
    const server = await startServer({ flags: ['--max-value', '1mb', '--drain-timeout', '60s'] });
    // Without somebody to wait for it might have ended before the second one came.
    const deaf = await RawSocket.deaf(server.url);
    server.process.kill('SIGTERM');
    const said = { timeout: 60_000, interval: 1 };
    await expect.poll(server.output, said).toContain('once more to stop at once');
    expect(await server.stop('SIGINT')).toEqual({ code: null, signal: 'SIGINT' });
    deaf.socket.terminate();
  });

  it('takes its time when a closed terminal says so twice', async () => {
    const server = await startServer({ flags: ['--max-value', '1mb', '--drain-timeout', '1s'] });
    const deaf = await RawSocket.deaf(server.url);
    server.process.kill('SIGHUP');
    await expect.poll(server.output, { timeout: 60_000, interval: 1 }).toContain('SIGHUP: ');
    expect(await server.stop('SIGHUP')).toEqual({ code: 0, signal: null });
    deaf.socket.terminate();
  });

  it('ends with 0 when its terminal is closed', async () => {
    const port = await freePort();
    const said = join(folder, 'closed.txt');
    const serve = `"${process.execPath}" "${MAIN}" serve --port ${port} --memory 64mb`;
    // The shell outlives the terminal, to tell how the node ended.
    const passing = `${serve} 2> "${said}" & trap "kill -HUP $!" HUP; wait; wait $!`;
    const line = `${passing}; echo "ended with $?" >> "${said}"`;
    const terminal = spawn('script', ['-qc', line, '/dev/null'], { env: plainEnvironment() });
    const alive = (): Promise<boolean> =>
      fetch(`http://127.0.0.1:${port}/livez`).then(({ ok }) => ok);
    await expect.poll(() => alive().catch(() => false), { timeout: 60_000 }).toBe(true);
    terminal.kill('SIGKILL');
    const end = { timeout: 30_000 };
    await expect
      .poll(() => readFileSync(said, 'utf8'), end)
      .toMatch(/^SIGHUP: .*\nended with 0\n$/);
  });

  it('stops at once on a second signal as the first process of a container', async () => {
    const flags = ['--max-value', '1mb', '--drain-timeout', '60s'];
    const server = await startServer({ flags, under: CONTAINER });
    const deaf = await RawSocket.deaf(server.url);
    signalBelow(server.process, 'SIGTERM');
    await expect.poll(server.output, { timeout: 60_000 }).toContain('once more to stop at once');
    signalBelow(server.process, 'SIGTERM');
    // It may abort, but would have gone on for a minute, and then have ended with 0.
    expect((await server.exited).code).not.toBe(0);
    deaf.socket.terminate();
  });

  it('ends as the first process of a container while it starts', async () => {
    const [unshare = '', ...apart] = CONTAINER;
    const command = [process.execPath, MAIN, 'serve', '--port', '0', '--memory', '64mb'];
    const container = spawn(unshare, [...apart, ...command], { env: plainEnvironment() });
    let said = '';
    container.stdout.on('data', (chunk: Buffer) => (said += chunk));
    const insisting = setInterval(() => signalBelow(container, 'SIGTERM'), 10);
    const [code] = await once(container, 'exit').finally(() => clearInterval(insisting));
    expect({ code, said }).toEqual({ code: 128 + constants.signals.SIGTERM, said: '' });
  });

  it.each(['--threads=0', '--listener=portable'])('serves on the main thread: %s', async (flag) => {
    const server = await startServer({ flags: [flag] });
    expect(server.output()).toMatch(/"threads":0,.*"msg":"listening"/);
    const variables = { ORLOP_URL: server.url };
    expect(await orlop(['set', 'a', 'b'], { variables })).toMatchObject({ code: 0 });
    expect(await orlop(['get', 'a'], { variables })).toMatchObject({ stdout: 'b\n' });
    expect(await server.stop()).toEqual({ code: 0, signal: null });
  });

  it.each(['json', 'text'])('serves on when nobody reads its output: %s', async (format) => {
    const port = await freePort();
    const flags = ['--port', String(port), '--memory', '64mb', '--log-format', format];
    const node = spawn(process.execPath, [MAIN, 'serve', ...flags], { env: plainEnvironment() });
    node.stdout.destroy();
    let said = '';
    node.stderr.on('data', (chunk: Buffer) => (said += chunk));
    const ended = once(node, 'exit');
    const set = async (): Promise<Run> => orlop(['set', 'a', 'b', '--url', `127.0.0.1:${port}`]);
    await expect.poll(set, { timeout: 60_000 }).toMatchObject({ code: 0 });
    node.kill();
    expect(await ended).toEqual([0, null]);
    expect(said).toContain('SIGTERM: finishing requests in work');
  });

  it.each(['', '1'])('colours its log unless NO_COLOR is set: "%s"', (NO_COLOR) => {
    const logger = JSON.stringify(packageFile('dist', 'src', 'node', 'logger.js'));
    const options = "{ level: 'info', format: 'text', terminal: true }";
    const code = `(await (await import(${logger})).createLogger(${options})).info('x')`;
    const env = { ...plainEnvironment(), NO_COLOR };
    const flags = ['--input-type=module', '--eval', code];
    const { stdout } = spawnSync(process.execPath, flags, { env, encoding: 'utf8' });
    expect(stdout).toContain('x');
    expect(stdout.includes('\u001b')).toBe(NO_COLOR === '');
  });

  it('takes its settings from a file and a variable', async () => {
    const file = join(folder, 'node.yaml');
    writeFileSync(file, 'policy: fifo\nmax-value: 1mb\n');
    const server = await startServer({
      flags: ['--config', file],
      environment: { ORLOP_MAX_VALUE: '2mb' },
    });
    const variables = { ORLOP_URL: server.url };
    const { stdout } = await orlop(['stats', '--json'], { variables });
    expect(JSON.parse(stdout).settings).toMatchObject({ policy: 'fifo', maxValueBytes: 2 ** 21 });
    await server.stop();
  });

  it('starts no local cluster around a node that runs there already', async () => {
    const server = await startServer();
    const around = ['--nodes', '2', '--port', String(server.port - 10), '--memory', '64mb'];
    const run = await orlop(['serve', ...around]);
    expect(run).toMatchObject({ code: 2, stdout: '' });
    expect(run.stderr).toContain(`node-2 needs the ports ${server.port} and ${server.port + 1}`);
    await server.stop();
  });

  it('says what is wrong and ends with 2', async () => {
    const open = await orlop(['serve', '--host', '0.0.0.0']);
    expect(open.code).toBe(2);
    expect(open.stderr).toMatch(/^orlop: refusing to listen on 0\.0\.0\.0 without a token/);
    const huge = await orlop(['serve', '--memory', '9999gb']);
    expect(huge).toMatchObject({ code: 2 });
    expect(huge.stderr).toContain('must be from 1mb to 512gb');
    const tiny = await orlop(['serve', '--port', '0', '--memory', '1mb']);
    expect(tiny).toMatchObject({ code: 2 });
    const absent = await orlop(['serve', '--config', join(folder, 'absent.yaml')]);
    expect(absent).toMatchObject({ code: 2 });
  });

  it('says that a strategy has no effect on a cluster that is there', async () => {
    const flags = ['--data-dir', join(folder, 'again')];
    await (await startServer({ flags })).stop();
    const again = await startServer({ flags: [...flags, '--strategy', 'chain'] });
    await again.stop();
    const why = 'the cluster was created with strategy multi-master: chain has no effect';
    expect(again.output().split(why)).toHaveLength(2);
  });

  it('says why it cannot listen', async () => {
    // An address for documentation: no machine has it.
    const run = await orlop(['serve', '--host', '192.0.2.1', '--auth-token', 'x', '--port', '0']);
    expect(run).toMatchObject({ code: 2, stderr: expect.stringContaining('EADDRNOTAVAIL') });
  });

  it('says that the port is taken', async () => {
    const server = await startServer();
    const second = await orlop(['serve', '--port', String(server.port)]);
    expect(second.code).not.toBe(0);
    expect(second.stderr).toContain(String(server.port));
    await server.stop();
  });
});

describe('orlop config', () => {
  it('shows each value and where it comes from', async () => {
    const file = join(folder, 'config.yaml');
    writeFileSync(file, 'policy: fifo\n');
    const variables = { ORLOP_MEMORY: '64mb', ORLOP_AUTH_TOKEN: 'open-sesame' };
    const text = await orlop(['config', '--config', file, '--port', '7'], { variables });
    expect(text.code).toBe(0);
    expect(text.stdout).toMatch(/^port +7 +flag --port$/m);
    expect(text.stdout).toMatch(/^memory +64mb +environment ORLOP_MEMORY$/m);
    expect(text.stdout).toMatch(/^policy +fifo +file .*config\.yaml$/m);
    expect(text.stdout).toMatch(/^host +127\.0\.0\.1 +default$/m);
    expect(text.stdout).not.toContain('open-sesame');
    const { stdout } = await orlop(['config', '--json'], { variables });
    const origin = 'environment ORLOP_MEMORY';
    expect(JSON.parse(stdout)).toContainEqual({ name: 'memory', value: '64mb', origin });
  });
});
