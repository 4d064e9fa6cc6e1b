/** A real rsyslog receives and parses the log of a node. Needs Debian's `rsyslog` package. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { tempDir } from '../support/tempDir.js';
import { loggedLines } from './support/logServers.js';
import { freePort } from './support/ports.js';
import { startServer } from './support/server.js';

const FIELDS = [
  ...['protocol-version', 'syslogfacility-text', 'syslogseverity-text', 'app-name', 'procid'],
  ...['timereported:::date-rfc3339', 'msg'],
];

/** Returns a function that reads the messages received so far. */
async function startRsyslog(protocol: string, port: number): Promise<() => string[]> {
  const folder = tempDir();
  const [config, output] = [join(folder, 'rsyslog.conf'), join(folder, 'output')];
  writeFileSync(output, '');
  writeFileSync(
    config,
    `module(load="im${protocol}")
    input(type="im${protocol}" address="127.0.0.1" port="${port}" ruleset="orlop")
    template(name="fields" type="string" string="%${FIELDS.join('% %')}%\\n")
    ruleset(name="orlop") { action(type="omfile" file="${output}" template="fields") }`,
  );
  const flags = ['-n', '-f', config, '-i', join(folder, 'pid')];
  const rsyslog = spawn('/usr/sbin/rsyslogd', flags, { stdio: ['ignore', 'ignore', 'inherit'] });
  await once(rsyslog, 'spawn');
  const exited = once(rsyslog, 'exit');
  onTestFinished(async () => {
    rsyslog.kill('SIGKILL');
    await exited;
  });
  // Probing the port by binding it could take it away from rsyslog.
  const address = `0100007F:${port.toString(16).toUpperCase().padStart(4, '0')} 00000000:0000`;
  await expect.poll(() => readFileSync(`/proc/net/${protocol}`, 'utf8')).toContain(address);
  return () => readFileSync(output, 'utf8').split('\n').filter(Boolean);
}

it.each(['udp', 'tcp'])('rsyslog receives every line over %s', async (protocol) => {
  const port = await freePort();
  const received = await startRsyslog(protocol, port);
  const server = await startServer({ flags: ['--log-syslog', `${protocol}://127.0.0.1:${port}`] });
  await server.stop();
  const lines = loggedLines(server.output());
  expect(lines.at(-1)).toContain('"msg":"stopped"');
  const expected = lines.map((line) => {
    const { level, time } = JSON.parse(line);
    const severity = level === 'warn' ? 'warning' : level;
    return `1 daemon ${severity} orlop ${server.pid} ${new Date(time).toISOString()} ${line}`;
  });
  await expect.poll(() => received().sort()).toEqual(expected.sort());
});
