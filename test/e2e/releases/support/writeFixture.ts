/**
 * Writes the fixture of a release (`fixture.ts`) with that release's own build.
 *
 *   node dist/test/e2e/releases/support/writeFixture.js CHECKOUT ARCHIVE [SCALE]
 */
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { cpSync, existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { fetchNodes, waitForView } from '../../support/cluster.js';
import { freePorts } from '../../support/ports.js';
import { usersFile } from '../../support/security.js';
import { startServer, type TestServer } from '../../support/server.js';
import {
  type Access,
  changeDurableKeys,
  DURABLE_DATABASE,
  readContents,
  writeContents,
  writeRedisKeys,
} from './contents.js';
import { type Expected, flagsOf, MEMBERS, TOKEN } from './fixture.js';

const [checkout = '', archive = '', scaleText = '1'] = process.argv.slice(2);
if (existsSync(archive)) throw new Error(`${archive} exists, and a fixture is never written again`);
const scale = Number(scaleText);
/** Long enough for the log's sync of each second, and for replication. */
const SETTLE_MS = 2_500;
const main = resolve(checkout, 'dist/src/main.js');
const { connect } = await import(pathToFileURL(resolve(checkout, 'dist/src/client/index.js')).href);
const folder = mkdtempSync(join(tmpdir(), 'orlop-fixture-'));
const keyFile = join(folder, 'data.key');

const orlop = (...args: string[]): string => `${execFileSync(process.execPath, [main, ...args])}`;
const hasQuotas = orlop('serve', '--help').includes('--quota');
/** A release with positions relies on its log, and a test of that belongs to its own code. */
const hasPositions = existsSync(join(checkout, 'src/persistence/wal/positionLog.ts'));

async function start(name: string, ...more: string[]): Promise<Access> {
  const server = await startServer({ main, flags: [...flagsOf(folder, name, hasQuotas), ...more] });
  return { server, connect, token: name === 'standalone' ? TOKEN : undefined };
}

async function backUp(access: Access, name: string) {
  const login = access.token === undefined ? [] : ['--auth-token', access.token];
  orlop('backup', join(folder, name), '--url', access.server.url, ...login);
  return readContents(access, false);
}

async function writeNode(): Promise<Pick<Expected, 'node' | 'plain.orlop'>> {
  const first = await start('node');
  await writeContents(first, scale);
  await first.server.stop('SIGTERM');
  const second = await start('node');
  await writeRedisKeys(second, 'second', scale);
  const backup = await backUp(second, 'plain.orlop');
  const node = await readContents(second);
  await second.server.stop('SIGTERM');
  return { node, 'plain.orlop': backup };
}

async function writeStandalone(): Promise<Pick<Expected, 'standalone' | 'encrypted.orlop'>> {
  const first = await start('standalone');
  await writeContents(first, scale, false);
  await first.server.stop('SIGTERM');
  // With a key, the node compacts its unencrypted files.
  writeFileSync(keyFile, `${randomBytes(32).toString('base64')}\n`, { mode: 0o600 });
  const second = await start('standalone', '--data-key-file', keyFile);
  while (existsSync(join(folder, 'standalone', '0000000001.orlop'))) await wait(100);
  await writeRedisKeys(second, 'second', scale, [0]);
  const backup = await backUp(second, 'encrypted.orlop');
  const standalone = await readContents(second);
  await wait(SETTLE_MS);
  await second.server.stop('SIGKILL');
  return { standalone, 'encrypted.orlop': backup };
}

async function waitUntilSettled(servers: readonly TestServer[]): Promise<void> {
  for (const server of servers) {
    const isSettled = async (): Promise<boolean> => {
      const { topology } = await fetchNodes(server);
      return topology?.members.length === MEMBERS.length && !topology.migrating;
    };
    while (!(await isSettled())) await wait(100);
  }
  await wait(2 * SETTLE_MS);
}

async function writeCluster(): Promise<Pick<Expected, 'cluster'>> {
  const ports = await freePorts(MEMBERS.length);
  const seeds = ['--join', ports.map((port) => `127.0.0.1:${port}`).join(',')];
  const starts = MEMBERS.map((name, n) => start(name, '--gossip-port', `${ports[n]}`, ...seeds));
  const [a, b, c] = (await Promise.all(starts)) as [Access, Access, Access];
  await waitUntilSettled([a.server, b.server, c.server]);
  await writeContents(a, scale);
  await wait(SETTLE_MS);
  await c.server.stop('SIGKILL');
  await waitForView(a.server, 'a alive, b alive, c dead');
  await wait(4 * SETTLE_MS);
  await writeRedisKeys(b, 'second', scale);
  await wait(SETTLE_MS);
  const earlierLog = saveLog('a');
  await changeDurableKeys(b, 'first');
  await writeRedisKeys(b, 'third', scale, [DURABLE_DATABASE]);
  await wait(SETTLE_MS);
  const cluster = await readContents(b);
  await Promise.all([a.server.stop('SIGKILL'), b.server.stop('SIGKILL')]);
  // A power failure takes the end of a's log, so that the durable copies of all three differ.
  if (!hasPositions) earlierLog.restore();
  return { cluster };
}

function saveLog(name: string): { restore(): void } {
  const directory = join(folder, name);
  const saved = mkdtempSync(join(tmpdir(), 'orlop-log-'));
  process.once('exit', () => rmSync(saved, { recursive: true }));
  const copy = (from: string, to: string): void => {
    for (const file of readdirSync(from).filter((it) => /^(\d+\.orlop|MANIFEST)$/.test(it)))
      cpSync(join(from, file), join(to, file));
  };
  copy(directory, saved);
  return { restore: () => copy(saved, directory) };
}

writeFileSync(join(folder, 'users.yaml'), usersFile({ ada: ['admin'] }), { mode: 0o600 });
const expected: Expected = {
  hasQuotas,
  ...(await writeNode()),
  ...(await writeStandalone()),
  ...(await writeCluster()),
};
writeFileSync(join(folder, 'expected.json'), JSON.stringify(expected, undefined, 1));
const anonymous = ['--owner=0', '--group=0', '--numeric-owner'];
execFileSync('tar', ['-czf', resolve(archive), ...anonymous, '-C', folder, '.']);
rmSync(folder, { recursive: true });
