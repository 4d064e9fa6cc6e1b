/** The log outputs against real sockets, pipes and files that are down, slow or full. */
import { spawn } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as tick } from 'node:timers/promises';
import { describe, expect, it, onTestFinished } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import type { Flags } from '../../src/config/layers.js';
import { configFromFlags } from '../../src/config/load.js';
import { openFileSink } from '../../src/node/logging/fileSink.js';
import { RETRY_MS } from '../../src/node/logging/logOutput.js';
import { REQUEST_TIMEOUT_MS } from '../../src/node/logging/lokiSink.js';
import { NodeLogging } from '../../src/node/logging/nodeLogging.js';
import { ManualTimers } from '../support/manualTimers.js';
import { tempDir } from '../support/tempDir.js';
import { LokiServer, SyslogServer } from './support/logServers.js';
import { hasMountNamespaces } from './support/mountNamespace.js';
import { freePort } from './support/ports.js';

const PADDING = 'é'.repeat(5000);
const root = tempDir();

const indexesIn = (lines: readonly string[]): number[] =>
  lines.filter(Boolean).flatMap((line) => JSON.parse(line).index ?? []);

/** A logger with one output, whose retries and timeouts follow manual timers. */
async function openLogging(flags: Flags) {
  const timers = new ManualTimers();
  const config = configFromFlags({ logStdout: false, ...flags });
  const logging = await NodeLogging.open(config, 'a', timers);
  onTestFinished(() => void logging.close());
  const dropped = (): number => logging.droppedLines()[0]?.[1] ?? 0;
  let written = 0;
  return {
    log: logging.log,
    timers,
    dropped,
    reasons: () => logging.recent.lines().flatMap(({ fields }) => fields.reason ?? []),
    /** Logs until lines are dropped, and returns how many it has logged. */
    overflow: async (): Promise<number> => {
      while (dropped() < 10) {
        logging.log.info({ index: written++, PADDING }, 'filler');
        expect(written).toBeLessThan(20_000);
        await tick();
      }
      return written;
    },
    /** Lets retries happen until `isDone`. The output's own reports are not logged. */
    retryUntil: (isDone: () => boolean) =>
      expect
        .poll(() => {
          if (!isDone()) timers.advance(RETRY_MS);
          return isDone();
        })
        .toBe(true),
  };
}

describe('the syslog output', () => {
  it.each(['down', 'not reading'])('delivers or counts each line if TCP is %s', async (state) => {
    const [server, port] = [new SyslogServer(), await freePort()];
    server.isStalled = true;
    if (state !== 'down') await server.start(port);
    const rig = await openLogging({ logSyslog: `tcp://127.0.0.1:${port}` });
    const written = await rig.overflow();
    server.resume();
    if (state === 'down') await server.start(port);
    await rig.retryUntil(() => server.lines.at(-1)?.includes(`"index":${written - 1},`) === true);
    const indexes = indexesIn(server.lines);
    expect(indexes).toEqual([...new Set(indexes)].sort((a, b) => a - b));
    expect(indexes.length + rig.dropped()).toBe(written);
  });

  it('reports why it cannot connect, and reconnects after a restart of the server', async () => {
    const [server, port] = [new SyslogServer(), await freePort()];
    const rig = await openLogging({ logSyslog: `tcp://127.0.0.1:${port}` });
    rig.log.info({}, 'first');
    const reasons = (): unknown[] => {
      rig.timers.tick();
      return rig.reasons();
    };
    await expect.poll(reasons).toEqual([expect.stringContaining('ECONNREFUSED')]);
    for (const message of ['second', 'third']) {
      await server.start(port);
      await rig.retryUntil(() => {
        rig.log.info({}, message);
        return server.lines.join().includes(message);
      });
      await server.stop();
    }
  });

  it('cuts a datagram between two characters', async () => {
    const socket = createSocket('udp4').bind(0, '127.0.0.1');
    onTestFinished(() => void socket.close());
    await once(socket, 'listening');
    const rig = await openLogging({ logSyslog: `udp://127.0.0.1:${socket.address().port}` });
    for (const prefix of ['', 'x']) {
      rig.log.warn({}, prefix + 'é'.repeat(50_000));
      const [datagram] = await once(socket, 'message');
      expect([7999, 8000]).toContain(datagram.length);
      expect(String(datagram)).toMatch(/^<28>1 \S+Z \S+ orlop \d+ - - \{"level":"warn".*é$/);
    }
  });
});

describe('the Loki output', () => {
  it.each([503, 429, 0])('delivers or counts each line after status %i', async (status) => {
    const server = await new LokiServer().start();
    server.status = status;
    const rig = await openLogging({ logLoki: `http://127.0.0.1:${server.port}` });
    const written = await rig.overflow();
    await expect.poll(() => server.requests.length).toBe(1);
    server.status = 204;
    if (status === 0) rig.timers.advance(REQUEST_TIMEOUT_MS);
    await rig.retryUntil(() => server.lines.length > 0);
    const accounted = (): number => new Set(indexesIn(server.lines)).size + rig.dropped();
    await rig.retryUntil(() => accounted() === written);
    expect(indexesIn(server.lines)).toContain(written - 1);
  });

  it('counts the lines that are refused, and reports only the status', async () => {
    const server = await new LokiServer().start();
    server.status = 401;
    const credentials = { logLokiUser: 'orlop', logLokiToken: 'hunter2', logLokiTenant: 'shop' };
    const rig = await openLogging({ logLoki: `http://127.0.0.1:${server.port}`, ...credentials });
    rig.log.info({}, 'refused');
    await expect.poll(rig.dropped).toBe(1);
    rig.timers.tick();
    expect(rig.reasons()).toEqual(['HTTP status 401']);
    const authorization = `Basic ${btoa('orlop:hunter2')}`;
    expect(server.requests).toMatchObject([{ authorization, 'x-scope-orgid': 'shop' }]);
  });
});

describe('the file output', () => {
  it('rotates before the limit, also after a restart, and keeps the newest files', async () => {
    const folder = tempDir();
    const config = { path: join(folder, 'log'), maxBytes: 4, keep: 2 };
    for (const letter of 'abcdefg') await (await openFileSink(config)).write([`${letter}\n`]);
    const read = (name: string): string[] => [name, readFileSync(join(folder, name), 'utf8')];
    const files = Object.fromEntries(readdirSync(folder).map(read));
    expect(files).toEqual({ log: 'g\n', 'log.1': 'e\nf\n', 'log.2': 'c\nd\n' });
  });

  it.each(['absent/log', '.'])('refuses to start with %s', async (name) => {
    await expect(openLogging({ logFile: join(root, name) })).rejects.toThrow('log-file: cannot');
  });
});

/** Logs 300 lines of 10 kB, prints the dropped count to stderr, and again for each input. */
const FLOOD = `
  const load = (path) => import(${JSON.stringify(packageFile('dist', 'src'))} + path);
  const { systemTimers, sleep } = await load('/base/timers.js');
  const config = (await load('/config/load.js')).configFromFlags(JSON.parse(process.argv[1]));
  const { NodeLogging } = await load('/node/logging/nodeLogging.js');
  const logging = await NodeLogging.open(config, 'a', systemTimers);
  for (let index = 0; index < 300; index++) logging.log.info({ index }, 'x'.repeat(10_000));
  await sleep(systemTimers, 200);
  const dropped = () => logging.droppedLines()[0][1];
  while (dropped() === 0) await sleep(systemTimers, 50);
  console.error(dropped());
  process.stdin.on('data', () => console.error(dropped()));`;

async function flood(flags: Flags, wrapper: readonly string[] = []) {
  const node = [process.execPath, '--input-type=module', '--eval', FLOOD, JSON.stringify(flags)];
  const [file = '', ...args] = [...wrapper, ...node];
  const child = spawn(file, args);
  onTestFinished(() => void child.kill('SIGKILL'));
  await once(child.stderr, 'data');
  const expectRest = async (read: () => string): Promise<void> => {
    await expect.poll(() => read().endsWith('"log output recovered"}\n')).toBe(true);
    child.stdin.write('\n');
    const dropped = Number(String(await once(child.stderr, 'data')));
    expect(indexesIn(read().split('\n'))).toHaveLength(300 - dropped);
  };
  return { child, expectRest };
}

describe('a process', () => {
  it('keeps running while its stdout is not read, and then catches up', async () => {
    const { child, expectRest } = await flood({});
    let output = '';
    child.stdout.on('data', (chunk: Buffer) => (output += chunk));
    await expectRest(() => output);
  });

  it.runIf(hasMountNamespaces).each(['file', 'stdout'])(
    'keeps running while the disk of its %s is full, and leaves no partial line',
    async (output) => {
      const folder = tempDir();
      const fill = `cd ${folder} && head -c 2040k /dev/zero >fill`;
      const mount = `mount -t tmpfs -o size=2m none ${folder}`;
      const script = `${mount} && ${fill} && exec "$@" ${output === 'file' ? '' : '>log'}`;
      const flags = output === 'file' ? { logStdout: false, logFile: 'log' } : {};
      const wrapper = ['unshare', '-rm', 'sh', '-c', script, '-'];
      const { child, expectRest } = await flood(flags, wrapper);
      writeFileSync(`/proc/${child.pid}/cwd/fill`, '');
      await expectRest(() => readFileSync(`/proc/${child.pid}/cwd/log`, 'utf8'));
    },
  );
});
