/** Backups that the nodes take themselves, and the commands on S3, against a real server. */
import { randomBytes } from 'node:crypto';
import { readdirSync } from 'node:fs';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import type { StatusDocument } from '../../../src/protocol/http/clusterDocuments.js';
import { tempDir } from '../../support/tempDir.js';
import { waitFor } from '../../support/waitFor.js';
import { orlop } from '../support/cli.js';
import { NO_IO_THREADS } from '../support/cluster.js';
import { httpRequest } from '../support/httpRequest.js';
import { keyFlags } from '../support/keyFile.js';
import { hasMountNamespaces, withSmallDisk } from '../support/mountNamespace.js';
import { PortForwarder } from '../support/portForwarder.js';
import { BUCKET, S3_ENVIRONMENT, type S3Server, startS3Server } from '../support/s3Server.js';
import type { TestServer } from '../support/server.js';
import { startTemporaryServer } from '../support/temporaryServer.js';
import { TestCluster } from '../support/testCluster.js';
import { withClient } from '../support/withClient.js';

const HOST = '127.0.0.1';
const ITEMS = Array.from({ length: 100 }, (_, n) => [`key-${n}`, `value-${n}`] as const);
const OFTEN = ['--backup-schedule', '*/2 * * * * *', '--backup-keep', '2'];

let s3: S3Server;
beforeAll(async () => {
  s3 = await startS3Server();
}, 600_000);
afterAll(() => s3?.stop());

const urlOf = (key: string, port = s3.port): string =>
  `s3://${BUCKET}/${key}?endpoint=http://${HOST}:${port}`;
const run = (...args: string[]) => orlop(args, { variables: S3_ENVIRONMENT });
const get = async ({ httpUrl }: TestServer, path: string): Promise<string> =>
  `${(await httpRequest(httpUrl + path)).bytes}`;
const statusOf = async (server: TestServer): Promise<StatusDocument> =>
  JSON.parse(await get(server, '/cache/cluster/status'));

/** Waits for a backup that starts after this call. */
async function nextBackup(server: TestServer): Promise<void> {
  const now = new Date().toISOString();
  await waitFor(async () => {
    const { backups, health } = await statusOf(server);
    expect((backups?.last_success ?? '') > now, JSON.stringify(health)).toBe(true);
  });
}

async function expectAlert(server: TestServer, reason: RegExp): Promise<void> {
  await waitFor(async () => {
    expect((await statusOf(server)).health.warnings?.join()).toMatch(reason);
    expect(await get(server, '/metrics')).toContain('\norlop_backup_failing 1\n');
  });
}

it('goes on through a kill and an unreachable target, and restores elsewhere', async () => {
  const link = new PortForwarder();
  onTestFinished(() => link.close());
  const port = await link.forwardTcp({ host: HOST, port: 0 }, { host: HOST, port: s3.port });
  const flags = ['--backup-target', urlOf('shop', port), ...OFTEN];
  const cluster = await TestCluster.start(flags, 3, { environment: S3_ENVIRONMENT });
  await cluster.waitUntilRecovered();
  const [a, b] = cluster.abc;
  await withClient(a, (client) => client.setMany(ITEMS, { level: 'all' }));
  await nextBackup(b);

  await a.stop('SIGKILL');
  await nextBackup(b);

  link.cut();
  await expectAlert(b, /b cannot take the scheduled backup: .*the request to S3 failed/);
  const names = await s3.list('shop');
  // The cut may have come between a backup and the removal of an old one.
  expect(names.length).toBeGreaterThanOrEqual(2);
  link.heal();
  await nextBackup(b);
  await waitFor(async () => expect((await statusOf(b)).backups?.failing).toBe(false));
  await waitFor(async () => expect(await s3.list('shop')).not.toContain(names[0]));
  await cluster.stop();

  const successor = await startTemporaryServer({ flags: NO_IO_THREADS });
  const newest = urlOf(`shop/${(await s3.list('shop')).at(-1)}`);
  const restored = await run('restore', newest, '--url', successor.url, '--timeout', '60s');
  expect(restored).toMatchObject({ code: 0, stderr: '' });
  await withClient(successor, async (client) => {
    for (const [key, value] of ITEMS) expect(await client.get(key)).toBe(value);
  });
});

it.runIf(hasMountNamespaces)('keeps its backups while their disk is full @nightly', async () => {
  const [folder, data] = [tempDir(), tempDir()];
  const keys = keyFlags(tempDir());
  const server = await startTemporaryServer({
    flags: [...NO_IO_THREADS, '--backup-target', folder, ...OFTEN, '--data-dir', data, ...keys],
    wrapper: withSmallDisk(folder, 256 * 1024),
  });
  const seen = `/proc/${server.pid}/root${folder}`;
  const backups = (): string[] => readdirSync(seen).filter((name) => name.endsWith('.orlop'));
  await waitFor(() => expect(backups()).toHaveLength(2));
  await withClient(server, (client) => client.set('large', randomBytes(512 * 1024)));
  await expectAlert(server, /ENOSPC/);
  expect(backups()).toHaveLength(2);
  const file = `${seen}/${backups()[0]}`;
  expect((await run('restore', file, '--check', ...keys)).code).toBe(0);
  expect((await run('restore', file, '--check')).stderr).toContain('encrypted');

  await withClient(server, (client) => client.del('large'));
  await nextBackup(server);
  expect(await get(server, '/metrics')).toContain('\norlop_backup_failing 0\n');
});

it('takes an S3 URL in backup, restore and warm, and uploads in parts @nightly', async () => {
  const start = () => startTemporaryServer({ flags: ['--memory', '128mb'] });
  const [source, target] = await Promise.all([start(), start()]);
  const items = Array.from({ length: 40 }, (_, n) => [`${n}`, randomBytes(500_000)] as const);
  await withClient(source, (client) => client.setMany(items));
  const url = urlOf('by hand/cache.orlop.gz');
  expect(await run('backup', url, '--url', source.url)).toMatchObject({ code: 0, stderr: '' });
  expect((await run('restore', url, '--check')).stdout).toContain('is valid: 40 items');
  expect((await run('warm', '--from', url, '--url', target.url)).code).toBe(0);
  await withClient(target, async (client) => {
    for (const [key, value] of items)
      expect(value.equals((await client.get(key)) as Uint8Array)).toBe(true);
  });

  expect((await run('restore', urlOf('by hand/'))).stderr).toContain('such as cache.orlop.gz');
  const missing = await run('restore', urlOf('missing'), '--check');
  expect(missing).toMatchObject({ code: 2, stderr: expect.stringContaining('404 NoSuchKey') });
  const variables = { ...S3_ENVIRONMENT, AWS_SECRET_ACCESS_KEY: 'wrong' };
  const refused = await orlop(['backup', url, '--url', source.url], { variables });
  expect(refused).toMatchObject({ code: 2, stderr: expect.stringContaining('403') });
});
