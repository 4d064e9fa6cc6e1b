/** The log of a real node: its fields, its outputs, and its last lines. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { tempDir } from '../support/tempDir.js';
import { LokiServer, loggedLines, SyslogServer } from './support/logServers.js';
import { startServer } from './support/server.js';

const SOURCE = ['"node":"a"', '"cluster":"shop"'];
const root = tempDir();

const jsonLines = (text: string): string[] => text.split('\n').filter((line) => line[0] === '{');
const nodesIn = (text: string): Set<string> =>
  new Set(jsonLines(text).map((line) => JSON.parse(line).node));

/** Makes a node run `code` on its main thread when it gets SIGWINCH. */
function onSignal(code: string): Record<string, string> {
  const path = join(tempDir(), 'preload.cjs');
  writeFileSync(path, `process.on('SIGWINCH', () => { ${code} });`);
  return { NODE_OPTIONS: `--require ${path}` };
}

describe('the log of a node', () => {
  it.each([
    ['SIGTERM', 'stopped', true],
    ['SIGUSR2', 'node failed', false],
    ['SIGWINCH', 'uncaught exception; exiting', false],
  ] as const)('reaches all outputs before an exit by %s', async (signal, message, isClean) => {
    const [syslog, loki] = [await new SyslogServer().start(), await new LokiServer().start()];
    const [file, tokenFile] = [join(root, `${signal}.log`), join(root, 'token')];
    writeFileSync(tokenFile, 'hunter2\n');
    const server = await startServer({
      flags: [
        ...['--name', 'a', '--cluster', 'shop', '--threads', '0', '--log-file', file],
        ...['--log-syslog', `tcp://127.0.0.1:${syslog.port}`],
        ...['--log-loki', `http://127.0.0.1:${loki.port}`, '--log-loki-token-file', tokenFile],
      ],
      environment: { ORLOP_FAULT_INJECTION: '1', ...onSignal("throw new Error('a bug')") },
    });
    expect((await server.stop(signal)).code === 0).toBe(isClean);
    const printed = jsonLines(server.output());
    for (const line of printed) expect(line.match(/"(node|cluster)":"\w*"/g)).toEqual(SOURCE);
    const lines = loggedLines(server.output());
    expect(lines.join()).toContain(`"msg":"${message}"`);
    expect(jsonLines(readFileSync(file, 'utf8'))).toEqual(lines);
    await expect.poll(() => loki.lines.toSorted()).toEqual(lines.toSorted());
    await expect.poll(() => syslog.lines).toEqual(lines);
    expect(loki.requests[0]?.authorization).toBe('Bearer hunter2');
    expect(server.output()).not.toContain('hunter2');
  });

  it('does not keep the node from serving or exiting if stdout and Loki are stalled', async () => {
    const loki = await new LokiServer().start();
    loki.status = 0;
    const flags = ['--log-loki', `http://127.0.0.1:${loki.port}`];
    const environment = onSignal("process.stdout.write('x'.repeat(8e6)); console.error('full')");
    const server = await startServer({ flags, environment });
    server.process.stdout?.pause();
    server.process.kill('SIGWINCH');
    await expect.poll(() => server.output().includes('full')).toBe(true);
    const metrics = await (await fetch(`${server.httpUrl}/metrics`)).text();
    expect(metrics.match(/(?<=^orlop_log_output_dropped_lines_total).*/gm)).toEqual([
      '{output="stdout"} 0',
      '{output="loki"} 0',
    ]);
    expect(await server.stop()).toEqual({ code: 0, signal: null });
  });

  it('has the default name once the port is known, and a saved name from the start', async () => {
    const flags = ['--threads', '0', '--data-dir', join(root, 'data')];
    const first = await startServer({ flags });
    await first.stop();
    const name = [...nodesIn(first.output())].at(-1) ?? '';
    expect(name).toMatch(new RegExp(`-${first.port}$`));
    expect(first.output()).toContain(`"members":["${name}"]`);
    const second = await startServer({ flags });
    await second.stop();
    expect(nodesIn(second.output())).toEqual(new Set([name]));
  });
});
