/** The diagnostic routes and commands, on three nodes with two copies of each key. */

import { createServer } from 'node:net';
import { setTimeout as wait } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { connect } from '../../src/client/index.js';
import type {
  ByNode,
  Diagnostics,
  KeyPage,
  PrefixPage,
} from '../../src/protocol/http/diagnostics.js';
import { apiKeyId, hashApiKey } from '../../src/security/credentialHashing.js';
import { listenInTest } from '../support/listen.js';
import { waitFor } from '../support/waitFor.js';
import { orlop } from './support/cli.js';
import { LATE_FAULTS } from './support/cluster.js';
import { fill } from './support/fill.js';
import { keyOf, request, SecretFolder, usersFile } from './support/security.js';
import type { TestServer } from './support/server.js';
import { startTemporaryServer } from './support/temporaryServer.js';
import { TestCluster } from './support/testCluster.js';

const CLUSTER_KEY = 'ab'.repeat(32);
const CLIENT_NAME = 'tester\u001b[2J\u2028\u3164';
const USERS = {
  admin: ['admin'],
  monitor: ['monitor'],
  shop: ['shop', 'monitor'],
  job: ['reader'],
};
const ROLES = { shop: [{ allow: ['read'], prefixes: ['shop:'] }] };
const LISTED = Array.from({ length: 300 }, (_, n) => `${n % 2 ? 'shop' : 'sales'}:${n}`).sort();

const folder = new SecretFolder();
const usersPath = folder.write('users.yaml', usersFile(USERS, ROLES));
const cluster = await TestCluster.prepare(
  (_, n) => [
    ...LATE_FAULTS,
    ...['--name', `n${n}`, '--zone', `z${n}`, '--users-file', usersPath],
    ...['--cluster-key', CLUSTER_KEY, '--replicas', '2', '--slowlog-threshold', '0ms'],
  ],
  3,
  { token: keyOf('admin') },
);
const { servers } = cluster;
let client: ReturnType<typeof connect>;

const call = (path: string, user = 'admin', init = {}, server = servers[0] as TestServer) =>
  request(server, keyOf(user), path, init);
const idOf = (user: string): string => apiKeyId(hashApiKey(keyOf(user)));
const json = async (...args: Parameters<typeof call>) => JSON.parse((await call(...args)).text);

function diagnose<Name extends keyof Diagnostics>(
  name: Name,
  user = 'admin',
  query = '',
): Promise<ByNode<Diagnostics[Name]>> {
  return json(`/v1/diagnostics/${name}${query}`, user);
}

/** Asks each of `nodes` in turn for the next page. */
async function listKeys(query: string, user = 'admin', nodes = servers): Promise<string[]> {
  const keys: string[] = [];
  let cursor: string | null = '';
  for (let n = 0; cursor !== null; n++) {
    const reply = await call(
      `/v1/keys?${query}&cursor=${cursor}`,
      user,
      {},
      nodes[n % nodes.length],
    );
    if (reply.status !== 200) throw new Error(`${reply.status} ${reply.text}`);
    const page: KeyPage = JSON.parse(reply.text);
    expect(page.keys.length).toBeLessThanOrEqual(Number(new URLSearchParams(query).get('limit')));
    keys.push(...page.keys.map(({ key }) => key));
    cursor = page.cursor;
  }
  return keys.sort();
}

beforeAll(async () => {
  await cluster.launchAll();
  await cluster.waitForTopology();
  for (const server of servers) {
    const stats = () => json('/v1/stats', 'admin', {}, server);
    await waitFor(async () => expect((await stats()).incomplete).toBeUndefined());
  }
  const urls = servers.map(({ url }) => url);
  client = connect(urls, {
    token: keyOf('admin'),
    name: CLIENT_NAME,
    level: 'all',
    timeoutMs: 30_000,
  });
  await fill(
    client,
    LISTED.map((key) => [key, 'a-stored-value']),
  );
});

afterAll(() => client?.close());

it('whoami names the user and what it may do', async () => {
  const { operations, ...rest } = await json('/v1/whoami', 'shop');
  expect(rest).toMatchObject({ user: 'shop', roles: USERS.shop, node: 'n0', cluster: 'orlop' });
  expect(rest.key_id).toBe(idOf('shop'));
  expect(operations).toEqual(expect.arrayContaining(['get', 'scan', 'hotkeys']));
  expect(operations.filter((it: string) => ['set', 'touch', 'backup'].includes(it))).toEqual([]);
});

it('the status has the zone and the weight of each node', async () => {
  const { nodes } = await json('/cache/cluster/status');
  expect(nodes).toMatchObject([0, 1, 2].map((n) => ({ zone: `z${n}`, weight: 1 })));
});

/** Runs `orlop monitor` as the user `shop`, and reads two keys until it has ended. */
async function monitorReads(urls: string, ...flags: string[]) {
  const login = ['--url', urls, '--auth-token', keyOf('shop'), '--timeout', '1m'];
  let isRunning = true;
  const result = orlop(['monitor', ...login, ...flags]).finally(() => {
    isRunning = false;
  });
  while (isRunning)
    await Promise.allSettled([client.get('sales:0'), client.get('shop:1'), wait(200)]);
  return result;
}

it('orlop monitor prints the matching requests that its user may read', async () => {
  const filter = ['--prefix', 's', '--client', 'tester', '--database', '0'];
  const { code, stdout } = await monitorReads(cluster.at(0).url, ...filter, '--count', '4');
  const line = /^\S+Z n\d websocket \[0 tester[ -~]+ 127.0.0.1\] "get" "shop:1"$/;
  expect(stdout.trim().split('\n')).toEqual(Array(4).fill(expect.stringMatching(line)));
  expect(code).toBe(0);
});

it('orlop monitor stays with the address that has answered', async () => {
  let attempts = 0;
  const broken = createServer((socket) => {
    attempts++;
    socket.resetAndDestroy();
  });
  const urls = `ws://127.0.0.1:${await listenInTest(broken)},${cluster.at(0).url}`;
  // The first poll only subscribes, so a request takes at least two.
  const { code } = await monitorReads(urls, '--count', '1');
  expect({ code, attempts }).toEqual({ code: 0, attempts: 1 });
});

describe('the key list', () => {
  it('has each key of the cluster once', async () => {
    // On a busy machine a node can time out, and the list then starts again.
    await expect.poll(() => listKeys('prefix=s&limit=40')).toEqual(LISTED);
  });

  it('has only readable keys', async () => {
    const own = LISTED.filter((key) => key.startsWith('shop:'));
    await expect.poll(() => listKeys('limit=1000', 'shop')).toEqual(own);
    expect((await call('/v1/keys?prefix=sales', 'shop')).status).toBe(403);
  });

  it('matches a pattern on each node, among the readable keys', async () => {
    const listed = (pattern: RegExp) => LISTED.filter((key) => pattern.test(key));
    await expect.poll(() => listKeys('match=s*:*[67]&limit=7')).toEqual(listed(/[67]$/));
    await expect.poll(() => listKeys('match=*:?[67]&limit=7', 'shop')).toEqual(listed(/^shop:.7$/));
    expect((await call('/v1/keys?match=sales*', 'shop')).status).toBe(403);
  });

  it.each(['sample=true', 'cursor='])('counts each readable key once with %s', async (query) => {
    const counts = async (user: string): Promise<unknown> => {
      const page: PrefixPage = await json(`/v1/prefixes?match=s*&${query}`, user);
      const prefixes = page.prefixes.map(({ prefix, count }) => `${prefix}${count}`);
      return [page.cursor, page.counted, ...prefixes.sort()];
    };
    await expect.poll(() => counts('admin')).toEqual([null, 300, 'sales:150', 'shop:150']);
    await expect.poll(() => counts('shop')).toEqual([null, 150, 'shop:150']);
    expect((await call('/v1/prefixes?prefix=sales:', 'shop')).status).toBe(403);
  });

  it('carries the longest keys between nodes', async () => {
    const keys = Array.from({ length: 12 }, (_, n) => `long${n}:`.padEnd(65_535, 'x')).sort();
    for (const key of keys) await client.set(key, '');
    await expect.poll(() => listKeys('prefix=long&limit=1000')).toEqual(keys);
    for (const key of keys) await client.del(key);
  });

  it('gives the bytes of a key that is not UTF-8', async () => {
    await client.set(Uint8Array.of(0x62, 0x3a, 0xff), '');
    const { keys } = await json('/v1/keys?prefix=b:');
    expect(keys).toEqual([{ key: 'b:\ufffd', key_base64: 'Yjr/' }]);
  });

  it('rejects forged cursors', async () => {
    const { cursor } = await json('/v1/keys?limit=1');
    const [version, node, run] = JSON.parse(Buffer.from(cursor, 'base64url').toString());
    for (const fields of [
      [version, '@127.0.0.1:9', run, '1'],
      [version, node, run, String(2n ** 63n)],
      [version, node, run, String(2n ** 64n)],
      [version, node, run, 1],
      {},
    ]) {
      const forged = Buffer.from(JSON.stringify(fields)).toString('base64url');
      expect((await call(`/v1/keys?cursor=${forged}`)).status, String(fields)).toBe(400);
    }
  });
});

it.each([
  '/v1/keys?limit=0',
  '/v1/keys?limit=1001',
  '/v1/keys?cursor=x',
  '/v1/keys?pattern=a',
  '/v1/keys?type=text',
  '/v1/keys?details=1',
  `/v1/keys?match=${'a'.repeat(1025)}`,
  '/v1/keys/a?inspect=1',
  '/v1/prefixes?separator=::',
  '/v1/prefixes?sample=true&cursor=x',
  '/v1/diagnostics/history?since=-1',
  '/v1/diagnostics/hotkeys?since=1',
  '/v1/diagnostics/logs?scope=all',
])('%s is a bad request', async (path) => {
  expect((await call(path)).status).toBe(400);
});

it('meta describes each type of item on any node', async () => {
  await client.set('m:bytes', new Uint8Array(70_000), { ttl: '1h' });
  await client.set('m:text', 'four');
  await client.set('m:msgpack', { a: 1 });
  await client.putSibling('m:siblings', 'one', '');
  for (const server of servers) {
    const meta = (key: string) => json(`/v1/meta/m:${key}`, 'admin', {}, server);
    for (const type of ['bytes', 'text', 'msgpack', 'siblings'])
      expect(await meta(type)).toMatchObject({ type, owners: { length: 2 } });
    expect(await meta('bytes')).toMatchObject({ bytes: 70_000, ttl_ms: expect.any(Number) });
    expect(await meta('text')).toMatchObject({ bytes: 4, ttl_ms: null });
    expect(await meta('absent')).toMatchObject({ code: 'NOT_FOUND' });
  }
});

it('meta checks the tags that the user may read', async () => {
  await client.set('shop:tagged', 'inner', { tags: ['kept', 'dropped'] });
  await client.invalidateTags(['dropped']);
  for (const server of servers) {
    const meta = (user: string) => json('/v1/meta/shop:tagged', user, {}, server);
    expect(await meta('admin')).toMatchObject({
      invalidated_tags: ['dropped'],
      unchecked_tags: [],
    });
    expect(await meta('shop')).toMatchObject({
      invalidated_tags: [],
      unchecked_tags: { length: 2 },
    });
    expect((await call('/v1/keys/shop:tagged?inspect=true', 'shop', {}, server)).text).toBe(
      'inner',
    );
  }
  await client.del('shop:tagged');
});

it('edits a collection through any node, on a condition', async () => {
  let requests = 0;
  const edit = async (key: string, body: object, condition = {}): Promise<number> => {
    const headers = { 'content-type': 'application/json', 'orlop-level': 'all', ...condition };
    const init = { method: 'POST', headers, body: JSON.stringify(body) };
    return (await call(`/v1/collections/${key}`, 'admin', init, servers[requests++ % 3])).status;
  };
  const list = (change: object, condition = {}) =>
    edit('c:list', { type: 'list', ...change }, condition);
  const create = () => list({ put: { value: 'a' }, ttl_ms: 3_600_000 }, { 'if-none-match': '*' });
  const statuses = [
    [await create(), 204],
    [await create(), 412],
    [await list({ put: { value: { base64: '/w==' } } }), 204],
    [await list({ put: { value: 'a' } }), 204],
    [await list({ put: { value: 'first', index: 'head' } }), 204],
    [await list({ remove: 3 }), 204],
    [await list({ remove: 0 }, { 'if-match': '"1"' }), 412],
    [await list({ remove: 9 }), 400],
    [await list({ put: { value: '' }, ttl_ms: 1 }), 400],
    [await edit('c:list', { type: 'set', put: { value: 'a' } }), 409],
    [await edit('c:zset', { type: 'zset', put: { value: 'a', score: '-inf' } }), 204],
    [await edit('c:zset', { type: 'zset', put: { value: 'b', score: 'x' }, remove: 'a' }), 400],
  ];
  expect(statuses.map(([actual]) => actual)).toEqual(statuses.map(([, expected]) => expected));
  const values = [{ value: 'first' }, { value: 'a' }, { value: { base64: '/w==' } }];
  expect((await json('/v1/collections/c:list')).elements).toEqual(values);
  expect(await json('/v1/meta/c:list')).toMatchObject({ length: 3, ttl_ms: expect.any(Number) });
  expect((await json('/v1/collections/c:zset?member=a')).elements).toEqual([
    { value: 'a', score: '-inf' },
  ]);
  expect((await call('/v1/collections/c:list?member=a')).status).toBe(400);
});

it('an edit with expect compares only its element, and replaces no other', async () => {
  await client.call('ZADD', 'e:zset', 1e21, 'a', '-inf', 'b', 0.1, 'c');
  await client.call('SADD', 'e:set', 'a', 'b');
  await client.call('RPUSH', 'e:list', '', Uint8Array.of(0xff, 0));
  const [a, b, c] = [{ value: 'a' }, { value: 'b' }, { value: 'c' }];
  const edits = [
    ['zset', { put: { ...b, score: '1' }, remove: 'a', expect: { ...a, score: '1e21' } }, 'EXISTS'],
    ['zset', { put: { ...c, score: '1' }, expect: { ...c, score: '0.2' } }, 'VERSION_MISMATCH'],
    ['zset', { put: { ...c, score: '1' }, expect: null }, 'EXISTS'],
    ['zset', { put: { ...c, score: '1' }, expect: c }, 'BAD_REQUEST'],
    ['zset', { remove: 'b', expect: { ...b, score: '-inf' } }, ''],
    ['zset', { put: { ...b, score: '1' }, expect: null }, ''],
    ['set', { put: b, remove: 'a', expect: a }, 'EXISTS'],
    ['set', { put: c, remove: 'a', expect: a }, ''],
    ['set', { remove: 'a', expect: a }, 'VERSION_MISMATCH'],
    ['list', { remove: 1, expect: { value: '' } }, 'VERSION_MISMATCH'],
    ['list', { remove: 1, expect: { value: { base64: '/wA=' } } }, ''],
    ['list', { put: { ...a, index: 0 }, expect: { value: '' } }, ''],
    ['list', { put: a, expect: null }, 'BAD_REQUEST'],
    ['list', { put: { ...b, index: 'head' } }, ''],
    ['list', { put: { ...c, index: 0 }, expect: { ...a, unique: true } }, ''],
    ['list', { remove: 0, expect: { ...a, unique: true } }, 'VERSION_MISMATCH'],
    ['list', { put: { ...a, index: 9 }, expect: { ...b, unique: true } }, ''],
    ['list', { remove: 0, expect: { ...c, unique: true } }, ''],
    ['list', { put: a }, ''],
    ['list', { remove: 0, expect: { ...a, unique: true } }, 'EXISTS'],
    ['set', { remove: 'b', expect: { ...b, unique: true } }, 'BAD_REQUEST'],
  ] as const;
  for (const [n, [type, edit, code]] of edits.entries()) {
    const headers = { 'content-type': 'application/json', 'orlop-level': 'all' };
    const init = { method: 'POST', headers, body: JSON.stringify({ type, ...edit }) };
    const { text } = await call(`/v1/collections/e:${type}`, 'admin', init, servers[n % 3]);
    expect(text && JSON.parse(text).code, init.body).toBe(code);
  }
  expect(await client.call('ZRANGE', 'e:zset', 0, -1)).toEqual(['c', 'b', 'a']);
  expect((await json('/v1/collections/e:set')).elements).toEqual([b, c]);
  expect((await json('/v1/collections/e:list')).elements).toEqual([a, a]);
});

it('PATCH changes only the TTL, on a condition', async () => {
  await client.set('p', 'kept');
  const patch = (target: string, headers = {}) =>
    call(`/v1/keys/${target}`, 'admin', {
      method: 'PATCH',
      headers: { 'orlop-level': 'all', ...headers },
    });
  const first = { 'if-match': `"${(await json('/v1/meta/p')).version}"` };
  expect((await patch('p?ttl=1h', first)).status).toBe(204);
  expect((await patch('p?ttl=never', first)).status).toBe(412);
  expect((await json('/v1/meta/p')).ttl_ms).toBeGreaterThan(0);
  expect((await patch('p?ttl=never', { 'if-match': '*' })).status).toBe(204);
  expect((await json('/v1/meta/p')).ttl_ms).toBeNull();
  expect(await client.get('p')).toBe('kept');
  const refused = [
    patch('p'),
    patch('p?ttl=0'),
    patch('p?ttl=1h', { 'if-none-match': '*' }),
    patch('absent?ttl=1h'),
    patch('absent?ttl=1h', { 'if-match': '*' }),
  ];
  expect((await Promise.all(refused)).map((it) => it.status)).toEqual([400, 400, 400, 404, 412]);
});

it('hot, big and slow keys are shown only to those who may read them', async () => {
  await client.set('shop:big', 'a-stored-value'.padEnd(100_000));
  await client.set('sales:big', 'a-stored-value'.padEnd(200_000));
  const shown = async (name: 'hotkeys' | 'bigkeys' | 'slowlog', user: string) => {
    const text = JSON.stringify(await diagnose(name, user));
    expect(text).not.toContain('a-stored-value');
    return ['"sales:', '"shop:'].filter((prefix) => text.includes(prefix)).join('');
  };
  const afterLoad = async (): Promise<string> => {
    for (let n = 0; n < 100; n++) {
      for (const key of ['shop:1', 'sales:0']) await client.get(key, { level: 'one' });
    }
    return shown('hotkeys', 'admin');
  };
  await expect.poll(afterLoad).toBe('"sales:"shop:');
  for (const key of ['shop:1', 'sales:0']) await client.get(key, { level: 'one' });
  for (const name of ['slowlog', 'hotkeys', 'bigkeys'] as const) {
    const views = await Promise.all(['admin', 'shop', 'monitor'].map((it) => shown(name, it)));
    expect(views, name).toEqual(['"sales:"shop:', '"shop:', '']);
  }
  const largest = (await diagnose('bigkeys')).nodes.map(({ keys }) => keys[0]);
  expect(largest.filter((it) => it?.key === 'sales:big' && it.bytes === 200_000)).toHaveLength(2);
});

it('the slow log has the wait for replicas', async () => {
  const entries = async (): Promise<string[]> => {
    await client.set('waits', '');
    const requests = (await diagnose('slowlog')).nodes.flatMap((node) => node.requests);
    return requests.map((it) => `${it.command} ${it.key} ${it.client} ${it.waited_for}`);
  };
  await expect.poll(entries).toContain(`set waits ${CLIENT_NAME} 127.0.0.1 peer`);
});

it('the slow log names quorum reads, strong keys and HTTP requests where they arrive', async () => {
  const entries = async (): Promise<string[]> => {
    await client.get('compared', { level: 'quorum' });
    await client.strong.get('agreed');
    await call('/v1/keys/posted?database=3');
    const requests = (await diagnose('slowlog')).nodes.flatMap((node) => node.requests);
    return requests.map((it) => [it.protocol, it.command, it.key, it.database ?? it.strong].join());
  };
  await expect
    .poll(entries)
    .toEqual(
      expect.arrayContaining([
        'websocket,get,compared,',
        'websocket,strong_get,agreed,true',
        'http,get,posted,3',
      ]),
    );
});

it('the history has the requests, and can be read incrementally', async () => {
  const reads = async (): Promise<boolean[]> => {
    const { nodes } = await diagnose('history');
    return nodes.map(({ samples }) => samples.some((it) => it.writes > 0 && it.items_bytes > 0));
  };
  await expect.poll(reads).toEqual([true, true, true]);
  const since = (await diagnose('history')).nodes[0]?.samples.at(-1)?.time_ms ?? 0;
  const { nodes } = await diagnose('history', 'admin', `?since=${since}`);
  expect(nodes.flatMap(({ samples }) => samples).filter((it) => it.time_ms <= since)).toEqual([]);
});

it('lists clients, log lines and settings, without secrets', async () => {
  const clients = (await diagnose('clients')).nodes.flatMap((node) => node.clients);
  expect(clients).toContainEqual(expect.objectContaining({ kind: 'peer', user: null }));
  expect(clients).toContainEqual(
    expect.objectContaining({ user: 'admin', key_id: idOf('admin'), address: '127.0.0.1' }),
  );
  const logs = await diagnose('logs');
  expect(logs.nodes.map(({ lines }) => lines.some((it) => it.message === 'ready'))).toEqual([
    true,
    true,
    true,
  ]);
  const config = await diagnose('config', 'monitor', '?scope=node');
  expect(config.nodes.map(({ node }) => node)).toEqual(['n0']);
  expect(config.nodes[0]?.settings).toContainEqual(
    expect.objectContaining({ name: 'zone', value: 'z0' }),
  );
  expect(JSON.stringify([logs, config])).not.toContain(CLUSTER_KEY);
});

it('user list has the use of each key on any node, and an unused key can be retired', async () => {
  // In this copy of the file, the key of `job` has a successor.
  const file = JSON.parse(usersFile(USERS, ROLES));
  file.users.job.keys.unshift(hashApiKey('new'));
  const path = folder.write('rotated.yaml', JSON.stringify(file));
  const login = ['--url', cluster.at(0).url, '--auth-token', keyOf('monitor'), '--timeout', '1m'];
  const run = (...args: string[]) => orlop(['user', ...args, '--users-file', path, ...login]);
  await call('/v1/keys/nightly', 'job', {}, cluster.at(2));
  const listed = async (): Promise<string> => (await run('list')).stdout;
  const uses = `${idOf('admin')} has \\d+ open conn.* of any node, ${idOf('job')} was used .* ago`;
  await expect.poll(listed).toMatch(new RegExp(uses, 's'));
  const retire = async () =>
    (await run('rotate', 'job', '--retire-old', '--unused-for', '0')).stderr;
  await expect.poll(retire).toContain(`${idOf('job')} of job is revoked`);
});

it('the commands print tables without control characters, or JSON', async () => {
  const run = async (...args: string[]): Promise<string> => {
    const flags = ['--url', servers[0]?.url ?? '', '--auth-token', keyOf('admin')];
    return (await orlop([...args, ...flags])).stdout;
  };
  const [hot, big, slow, clients, asJson] = await Promise.all([
    run('hotkeys'),
    run('bigkeys'),
    run('slowlog'),
    run('clients'),
    run('clients', '--json', '--scope', 'node'),
  ]);
  expect(hot).toMatch(/^NODE +REQUESTS\/S +WRITES +KEY/);
  expect(big).toMatch(/^NODE +BYTES +KEY\nn\d, n\d +200000 +sales:big\n.* shop:big\n/);
  expect(slow).toMatch(/^NODE +TIME.*\nn\d +20\d\d-/);
  expect(clients).toMatch(/ client +127.0.0.1 +admin .* tester\\u\{1b\}\[2J\\u\{2028\}\\u\{3164\}/);
  expect(JSON.parse(asJson)).toMatchObject({ nodes: [{ node: 'n0' }], unreachable: [] });
});

it('stats --prefixes names the keys that miss, and a role learns why it sees none', async () => {
  const run = (user: string, ...args: string[]) =>
    orlop([
      ...args,
      '--url',
      servers[0]?.url ?? '',
      '--auth-token',
      keyOf(user),
      '--timeout',
      '1m',
    ]);
  const keys = Array.from({ length: 3000 }, (_, n) => [`search:${n}`, `shop:${1 + 2 * (n % 50)}`]);
  await client.getMany(keys.flat(), { level: 'one' });
  const [all, ofShop, ofMonitor] = await Promise.all([
    run('admin', 'stats', '--prefixes'),
    run('shop', 'stats', '--prefixes'),
    run('monitor', 'bigkeys'),
  ]);
  expect(all).toMatchObject({ code: 0, stdout: expect.stringMatching(/"search:" cause \d+%/) });
  expect(ofShop).toMatchObject({ code: 1, stdout: expect.stringMatching(/^shop: /m) });
  expect(ofShop.stdout).not.toContain('search:');
  expect(ofMonitor).toMatchObject({ code: 1, stderr: expect.stringContaining('may not read') });
});

it('a dead node is reported, and its keys are listed until their last owner dies', async () => {
  const [first, second, third] = servers as [TestServer, TestServer, TestServer];
  await third.stop('SIGKILL');
  const [{ unreachable }, keys] = await Promise.all([
    diagnose('clients'),
    listKeys('prefix=s&limit=1000', 'admin', [first, second]),
  ]);
  expect(unreachable).toEqual(['n2']);
  expect(new Set(keys)).toEqual(new Set([...LISTED, 'shop:big', 'sales:big']));
  await second.stop('SIGKILL');
  await expect(listKeys('limit=1000', 'admin', [first])).rejects.toThrow(/503.*cannot be complete/);
});

it('a standalone node without I/O threads serves all routes', async () => {
  const flags = ['--users-file', usersPath, '--threads', '0', '--memory', '16mb'];
  const server = await startTemporaryServer({ flags });
  const get = (path: string) => json(path, 'admin', {}, server);
  await call('/v1/keys/only', 'admin', { method: 'PUT', body: 'x' }, server);
  expect(await get('/v1/whoami')).toMatchObject({ node: 'standalone', cluster: null });
  expect(await listKeys('limit=10', 'admin', [server])).toEqual(['only']);
  expect(await get('/v1/meta/only')).toMatchObject({ bytes: 1, owners: ['standalone'] });
  for (const name of ['history', 'hotkeys', 'bigkeys', 'slowlog', 'clients', 'logs', 'config']) {
    const body = await get(`/v1/diagnostics/${name}`);
    expect(body).toMatchObject({ nodes: [{ node: 'standalone' }], unreachable: [] });
  }
});
