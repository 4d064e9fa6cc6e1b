/** `orlop warm` from a cluster and from its backup, into a node with another token. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import type { Client } from '../../src/client/index.js';
import { type CliResult, orlop } from './support/cli.js';
import { NO_FAULTS } from './support/cluster.js';
import { fill } from './support/fill.js';
import { connect } from './support/patientClient.js';
import { keyOf, SecretFolder } from './support/security.js';
import { startServer, type TestServer } from './support/server.js';
import { TestCluster } from './support/testCluster.js';

const folder = new SecretFolder();
const backup = join(folder.path, 'cache.orlop.gz');
const TOKEN = keyOf('target');
const BINARY_KEY = Uint8Array.of(0xff, 0);
const KEYS = Array.from({ length: 600 }, (_, n) => `a:${n}`);
let cluster: TestCluster;
let server: TestServer;
let target: Client;

beforeAll(async () => {
  [cluster, server] = await Promise.all([
    TestCluster.start([...NO_FAULTS, '--replicas', '2']),
    startServer({ flags: ['--max-value', '64kb'], environment: { ORLOP_AUTH_TOKEN: TOKEN } }),
  ]);
  target = connect(server.url, { token: TOKEN });
  await using source = connect(cluster.at(0).url, { level: 'all', timeoutMs: 60_000 });
  await source.clear();
  await fill(
    source,
    KEYS.map((key) => [key, { key }]),
  );
  await source.set(BINARY_KEY, 'binary');
  await source.set('b:page', 'html', { tags: ['t'], ttl: '1h' });
  await source.call('HSET', 'b:hash', 'field', 'old');
  await source.call('RPUSH', 'b:list', 'x', 'y');
  await source.touch('b:list', '1h');
  await source.set('c:large', 'x'.repeat(100_000));
  await source.putSibling('c:siblings', 1, '');
  await source.strong.set('a:strong', 1);
  const { code } = await orlop(['backup', '--cluster', backup, '--url', cluster.at(0).url]);
  expect(code).toBe(0);
});

beforeEach(() => target.clear());

afterAll(async () => {
  await target?.close();
  await server?.stop('SIGKILL');
});

function warm(from: string, ...flags: string[]): Promise<CliResult> {
  const variables = { ORLOP_AUTH_TOKEN: TOKEN, ORLOP_URL: server.url };
  return orlop(['warm', '--timeout', '60s', '--from', from, ...flags], { variables });
}

describe.each([
  ['a cluster', () => cluster.at(1).url],
  ['a backup', () => backup],
])('from %s', (_, from) => {
  it('copies what the target lacks, overwrites nothing, and reports the rest', async () => {
    await target.set('a:0', 'newer');
    await target.call('HSET', 'b:hash', 'field', 'newer');
    const { code, stdout } = await warm(from(), '--json');
    expect(JSON.parse(stdout)).toEqual({
      copied: KEYS.length + 3,
      skipped: {
        'already present': 2,
        'too large': 1,
        'with siblings, which only orlop restore copies': 1,
      },
    });
    expect(code).toBe(1);
    expect(await target.getMany(KEYS)).toEqual(['newer', ...KEYS.slice(1).map((key) => ({ key }))]);
    expect(await target.getMany([BINARY_KEY, 'a:strong'])).toEqual(['binary', undefined]);
    expect(await target.call('HGET', 'b:hash', 'field')).toBe('newer');
  });

  it('says that it has left out strong keys, unless the flags do', async () => {
    const stderr = expect.stringContaining('incomplete: strong keys are not copied');
    expect(await warm(from(), '--prefix', 'a:s')).toMatchObject({ code: 1, stderr });
    for (const flags of [['--skip-strong'], ['--database', '0']])
      expect(await warm(from(), '--prefix', 'a:s', ...flags)).toMatchObject({ code: 0 });
  });

  it('copies a prefix with its tags and TTLs', async () => {
    const result = await warm(from(), '--prefix', 'b:', '--rate', '100');
    expect(result).toMatchObject({ code: 0, stdout: 'copied 4 keys\n' });
    expect(await target.getMany(['b:page', 'a:1'])).toEqual(['html', undefined]);
    expect(await target.call('LRANGE', 'b:list', 0, -1)).toEqual(['x', 'y']);
    for (const key of ['b:page', 'b:list'])
      expect(Math.ceil(((await target.ttl(key)) ?? 0) / 3_600_000)).toBe(1);
  });
});

it('copies nothing from a damaged backup or a missing file', async () => {
  const damaged = join(folder.path, 'damaged.orlop.gz');
  writeFileSync(damaged, readFileSync(backup).subarray(0, -20));
  expect(await warm(damaged)).toMatchObject({ code: 2, stderr: expect.stringContaining(damaged) });
  expect((await warm('old-cache:7700')).stderr).toContain('--from must be a backup file, or a URL');
  expect(await target.has('a:1')).toBe(false);
});

it('exits with 3 if the source is unreachable', async () => {
  const { code, stderr } = await warm('orlop://127.0.0.1:1', '--timeout', '2s');
  expect([code, stderr]).toEqual([3, expect.stringContaining('cannot read the source')]);
});

it("does not give the target's token to the source", async () => {
  expect((await warm(server.url)).stderr).toContain('cannot read the source');
  const tokenFile = folder.write('token', TOKEN);
  expect(await warm(server.url, '--from-token-file', tokenFile)).toMatchObject({ code: 0 });
});
