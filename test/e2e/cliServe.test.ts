/** Starting, configuring and stopping a node from the command line. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { constants } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { tryParseJson } from '../../src/base/json.js';
import { packageFile } from '../../src/base/packageRoot.js';
import { tempDir } from '../support/tempDir.js';
import { type CliResult, orlop } from './support/cli.js';
import { NO_IO_THREADS } from './support/cluster.js';
import { freePort } from './support/ports.js';
import { RawSocket } from './support/rawSocket.js';
import { plainEnvironment, signalChildren, startServer } from './support/server.js';

const MAIN = packageFile('dist', 'src', 'main.js');
/** Command prefix that runs a program as PID 1. */
const CONTAINER = ['unshare', '--pid', '--fork', '--kill-child'];

const folder = tempDir();

describe('orlop serve', () => {
  it.each(['SIGTERM', 'SIGINT'] as const)('exits with 0 on %s', async (signal) => {
    // The test would time out before the drain does.
    const server = await startServer({ flags: ['--drain-timeout', '1h'] });
    expect(await server.stop(signal)).toEqual({ code: 0, signal: null });

    expect(server.output()).toContain(`${signal}: draining in-flight requests`);
  });

  it('announces its shutdown as a JSON line if the log is JSON', async () => {
    const server = await startServer({ flags: [...NO_IO_THREADS, '--name', 'a'] });
    await server.stop();
    const lines = server.output().trimEnd().split('\n');
    expect(lines.map((line) => tryParseJson(line) ?? line)).toContainEqual({
      level: 'info',
      time: expect.any(Number),
      node: 'a',
      cluster: 'orlop',
      msg: expect.stringContaining('SIGTERM: draining'),
    });
  });

  it('exits immediately on a second signal', async () => {
    const server = await startServer({ flags: ['--max-value', '1mb', '--drain-timeout', '60s'] });
    // Without a client to drain, the node could exit before the second signal.
    const stalled = await RawSocket.connectStalled(server.url);
    server.process.kill('SIGTERM');
    const limit = { timeout: 60_000, interval: 1 };
    await expect.poll(server.output, limit).toContain('signal again to exit immediately');
    expect(await server.stop('SIGINT')).toEqual({ code: null, signal: 'SIGINT' });
    stalled.socket.terminate();
  });

  it('keeps draining on SIGHUP', async () => {
    const server = await startServer({ flags: ['--max-value', '1mb', '--drain-timeout', '1s'] });
    const stalled = await RawSocket.connectStalled(server.url);
    server.process.kill('SIGTERM');
    await expect.poll(server.output, { timeout: 60_000, interval: 1 }).toContain('SIGTERM: ');
    expect(await server.stop('SIGHUP')).toEqual({ code: 0, signal: null });
    stalled.socket.terminate();
  });

  it('exits with 0 when its terminal is closed', async () => {
    const port = await freePort();
    const outputFile = join(folder, 'closed.txt');
    const serve = `"${process.execPath}" "${MAIN}" serve --port ${port} --memory 64mb`;
    // The shell outlives the terminal and records the node's exit code.
    const forwarding = `${serve} 2> "${outputFile}" & trap "kill -HUP $!" HUP; wait; wait $!`;
    const line = `${forwarding}; echo "ended with $?" >> "${outputFile}"`;
    const terminal = spawn('script', ['-qc', line, '/dev/null'], { env: plainEnvironment() });
    const alive = (): Promise<boolean> =>
      fetch(`http://127.0.0.1:${port}/livez`).then(({ ok }) => ok);
    await expect.poll(() => alive().catch(() => false)).toBe(true);
    terminal.kill('SIGKILL');
    const end = { timeout: 30_000 };
    await expect
      .poll(() => readFileSync(outputFile, 'utf8'), end)
      .toMatch(/^SIGHUP: .*\nended with 0\n$/);
  });

  it('exits immediately on a second signal as PID 1', async () => {
    const flags = ['--max-value', '1mb', '--drain-timeout', '60s'];
    const server = await startServer({ flags, wrapper: CONTAINER });
    const stalled = await RawSocket.connectStalled(server.url);
    signalChildren(server.process, 'SIGTERM');
    await expect.poll(server.output).toContain('signal again to exit immediately');
    signalChildren(server.process, 'SIGTERM');
    // The node may abort. Had it ignored the signal, it would exit with 0 after a minute.
    expect((await server.exited).code).not.toBe(0);
    stalled.socket.terminate();
  });

  it('exits on SIGTERM during startup as PID 1', async () => {
    const [unshare = '', ...unshareFlags] = CONTAINER;
    // Where uWebSockets.js does not load, the automatic choice of a listener is logged at once.
    const flags = ['--port', '0', '--memory', '64mb', '--listener', 'portable'];
    const command = [process.execPath, MAIN, 'serve', ...flags];
    const container = spawn(unshare, [...unshareFlags, ...command], { env: plainEnvironment() });
    let stdout = '';
    container.stdout.on('data', (chunk: Buffer) => (stdout += chunk));
    const signalTimer = setInterval(() => signalChildren(container, 'SIGTERM'), 10);
    const [code] = await once(container, 'exit').finally(() => clearInterval(signalTimer));
    expect({ code, stdout }).toEqual({ code: 128 + constants.signals.SIGTERM, stdout: '' });
  });

  it.each(['auto', 'portable'])('serves on the main thread: %s', async (listener) => {
    const server = await startServer({ flags: ['--threads=0', '--listener', listener] });
    expect(server.output()).toMatch(/"threads":0,.*"msg":"listening"/);
    expect(await orlop(['set', 'a', 'b', '--url', server.url])).toMatchObject({ code: 0 });
    expect(await orlop(['get', 'a', '--url', server.url])).toMatchObject({ stdout: 'b\n' });
    expect(await server.stop()).toEqual({ code: 0, signal: null });
  });

  it.each(['json', 'text'])('keeps serving when stdout is closed: %s @nightly', async (format) => {
    const port = await freePort();
    const flags = ['--port', String(port), '--memory', '64mb', '--log-format', format];
    const node = spawn(process.execPath, [MAIN, 'serve', ...flags], { env: plainEnvironment() });
    node.stdout.destroy();
    let stderr = '';
    node.stderr.on('data', (chunk: Buffer) => (stderr += chunk));
    const ended = once(node, 'exit');
    const set = async (): Promise<CliResult> =>
      orlop(['set', 'a', 'b', '--url', `127.0.0.1:${port}`]);
    await expect.poll(set).toMatchObject({ code: 0 });
    node.kill();
    expect(await ended).toEqual([0, null]);
    expect(stderr).toContain('SIGTERM: draining in-flight requests');
  });

  it.each(['', '1'])('colours its log unless NO_COLOR is set: "%s"', (NO_COLOR) => {
    const sink = JSON.stringify(packageFile('dist', 'src', 'node', 'logging', 'stdoutSink.js'));
    const lines = JSON.stringify(['{"level":"info","msg":"x"}\n']);
    const code = `(await (await import(${sink})).openStdoutSink(true, true)).write(${lines})`;
    const env = { ...plainEnvironment(), NO_COLOR };
    const flags = ['--input-type=module', '--eval', code];
    const { stdout } = spawnSync(process.execPath, flags, { env, encoding: 'utf8' });
    expect(stdout).toContain('x');
    expect(stdout.includes('\u001b')).toBe(NO_COLOR === '');
  });

  it('reads settings from a file and the environment', async () => {
    const file = join(folder, 'node.yaml');
    writeFileSync(file, 'policy: fifo\nmax-value: 1mb\n');
    const server = await startServer({
      flags: [...NO_IO_THREADS, '--config', file],
      environment: { ORLOP_MAX_VALUE: '2mb' },
    });
    const { stdout } = await orlop(['stats', '--json', '--url', server.url]);
    expect(JSON.parse(stdout).settings).toMatchObject({ policy: 'fifo', max_value_bytes: 2 ** 21 });
    await server.stop();
  });

  it('does not start a local cluster if one of its ports is in use', async () => {
    const port = await freePort();
    const taken = createServer().listen(port + 10, '127.0.0.1');
    onTestFinished(() => void taken.close());
    await once(taken, 'listening');
    const overlapping = ['--nodes', '2', '--port', String(port), '--memory', '64mb'];
    const run = await orlop(['serve', ...overlapping]);
    expect(run).toMatchObject({ code: 2, stdout: '' });
    expect(run.stderr).toContain(`node-2 needs ports ${port + 10} and ${port + 11}`);
  });

  it('reports invalid settings and exits with 2', async () => {
    const open = await orlop(['serve', '--host', '0.0.0.0']);
    expect(open.code).toBe(2);
    expect(open.stderr).toMatch(/refusing to listen on 0\.0\.0\.0 without an auth token/);
    expect(open.stderr).toMatch(/^orlop: 2 problems:.*without TLS/s);
    const huge = await orlop(['serve', '--memory', '9999gb']);
    expect(huge).toMatchObject({ code: 2 });
    expect(huge.stderr).toContain('must be from 1mb to 512gb');
    const tiny = await orlop(['serve', '--port', '0', '--memory', '1mb']);
    expect(tiny).toMatchObject({ code: 2 });
    const absent = await orlop(['serve', '--config', join(folder, 'absent.yaml')]);
    expect(absent).toMatchObject({ code: 2 });
  });

  it('warns that --strategy is ignored for an existing cluster', async () => {
    const flags = [...NO_IO_THREADS, '--data-dir', join(folder, 'again')];
    await (await startServer({ flags })).stop();
    const again = await startServer({ flags: [...flags, '--strategy', 'chain'] });
    await again.stop();
    const warning = '--strategy chain is ignored after the bootstrap';
    expect(again.output().split(warning)).toHaveLength(2);
  });

  it('reports why it cannot listen', async () => {
    // A documentation address (RFC 5737), which no machine has.
    const exposed = ['--host', '192.0.2.1', '--auth-token', 'x', '--allow-plaintext'];
    const run = await orlop(['serve', ...exposed, '--port', '0']);
    expect(run).toMatchObject({ code: 2, stderr: expect.stringContaining('EADDRNOTAVAIL') });
  });

  it('keeps its token out of the process list', async () => {
    const server = await startServer({ flags: [...NO_IO_THREADS, '--auth-token', 'open-sesame'] });
    const title = readFileSync(`/proc/${server.pid}/cmdline`, 'utf8');
    expect(title).toContain('--auth-token ***');
    expect(title).not.toContain('sesame');
    await server.stop();
  });
});

describe('orlop config', () => {
  it('shows each value and its source', async () => {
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
