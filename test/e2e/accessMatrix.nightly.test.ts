/**
 * Every command and route for every role, on three nodes with two copies of each key. Each request
 * goes to all three, so its key is local on two of them and forwarded by the third.
 */

import { beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../src/client/index.js';
import { COMMANDS, commandOf, isCall } from '../../src/protocol/commands.js';
import { encodeHello } from '../../src/protocol/hello.js';
import { HTTP_ROUTES, RESP_MEDIA_TYPE } from '../../src/protocol/http/httpRoutes.js';
import type { Request } from '../../src/protocol/request.js';
import { STATUS, statusName } from '../../src/protocol/status.js';
import { type Transaction, transactionRequest } from '../../src/protocol/transactionBuilder.js';
import * as wire from '../../src/protocol/wire.js';
import { SERVER_COMMANDS } from '../../src/redis/port/serverCommandTable.js';
import { callRequest, outcomeOf } from '../support/calls.js';
import { openClient } from '../support/openClient.js';
import type { RespClient } from '../support/respClient.js';
import { bySet } from '../support/sets.js';
import { waitFor } from '../support/waitFor.js';
import { NO_FAULTS, SHARDED } from './support/cluster.js';
import { RawSocket } from './support/rawSocket.js';
import { auditLines, keyOf, request, SecretFolder, usersFile } from './support/security.js';
import { TestCluster } from './support/testCluster.js';

const ROLES = {
  shop: [{ allow: ['read', 'write'], prefixes: ['shop:'] }],
  feeder: [
    { allow: ['write'], prefixes: ['shop:', 'other:'] },
    { allow: ['read'], prefixes: ['other:'] },
  ],
  empty: [],
};
const KEYS = ['shop:1', 'other:1'] as const;
const SIBLING_KEYS = ['shop:2', 'other:2'] as const;

/** Each role's permissions for each of `KEYS`. The server's tables are deliberately not used. */
const GRANTED: Readonly<Record<string, readonly [string, string]>> = {
  reader: ['read', 'read'],
  writer: ['read write', 'read write'],
  monitor: ['monitor', 'monitor'],
  admin: ['read write admin monitor', 'read write admin monitor'],
  shop: ['read write', ''],
  feeder: ['write', 'read write'],
  empty: ['', ''],
};

interface Case {
  /** `node` is a permission that no role has. */
  readonly needs: string;
  readonly request?: Partial<Request>;
  readonly transaction?: (key: string) => Transaction;
  /** The Redis command of a CALL. */
  readonly call?: (key: string) => string;
}

const READ_ANY_KEY = 'read for any key';

/** Also a register without siblings. */
const NO_CONTEXT = Uint8Array.of(0, 0);

/** It leaves no key behind. */
const RENEWAL = { flags: wire.FLAG_TTL | wire.FLAG_IF_PRESENT, ttlMs: 1, value: 'owner' };

const COMMAND_CASES: Readonly<Record<string, readonly Case[]>> = {
  hello: [{ needs: '' }],
  ping: [{ needs: '' }],
  identify: [{ needs: '' }],
  get: [
    { needs: 'read' },
    { needs: 'read', request: { encoding: wire.TYPE_SIBLINGS } },
    { needs: 'node', request: { flags: wire.FLAG_PEEK } },
  ],
  set: [
    { needs: 'write', request: { value: '1' } },
    { needs: 'write', request: { value: '1', flags: wire.FLAG_TTL, ttlMs: 60_000 } },
    { needs: 'read write', request: { value: '1', flags: wire.FLAG_RETURN_OLD } },
  ],
  delete: [{ needs: 'write' }, { needs: 'read write', request: { flags: wire.FLAG_RETURN_OLD } }],
  touch: [{ needs: 'write' }],
  incr: [{ needs: 'read write' }],
  merge: [
    { needs: 'node', request: { flags: wire.FLAG_VERSION, version: 1n } },
    {
      needs: 'node',
      request: { flags: wire.FLAG_VERSION, encoding: wire.TYPE_SIBLINGS, value: NO_CONTEXT },
    },
  ],
  scan: [
    { needs: 'read' },
    { needs: 'node', request: { flags: wire.FLAG_PEEK } },
    { needs: 'node', request: { flags: wire.FLAG_PEEK | wire.FLAG_WITH_META } },
  ],
  clear: [
    { needs: 'admin' },
    { needs: 'node', request: { flags: wire.FLAG_VERSION, version: 1n } },
  ],
  call: [
    { needs: 'read', call: (key) => `strlen ${key}` },
    { needs: 'write', call: (key) => `set ${key} 1` },
    { needs: 'read write', call: (key) => `set ${key} 1 get` },
    { needs: 'read write', call: (key) => `getdel ${key}` },
  ],
  put_sibling: [{ needs: 'write', request: { value: NO_CONTEXT } }],
  join_siblings: [{ needs: 'admin', request: { value: NO_CONTEXT } }],
  lease: [{ needs: 'read write', request: { flags: wire.FLAG_TTL, ttlMs: 1 } }],
  fill: [{ needs: 'write', request: { flags: wire.FLAG_VERSION, version: 1n, value: '1' } }],
  purge: [{ needs: 'node', request: { flags: wire.FLAG_VERSION, version: 1n } }],
  read_call: [{ needs: 'read', call: (key) => `strlen ${key}` }],
  slot_table: [{ needs: '' }],
  topology: [{ needs: '' }],
  watch_topology: [{ needs: '' }],
  session: [{ needs: '' }],
  publish: [{ needs: 'write', request: { value: '1' } }],
  subscribe: [{ needs: 'read', request: { flags: wire.FLAG_SHARDED } }],
  unsubscribe: [{ needs: '' }],
  watch: [{ needs: 'read' }, { needs: 'read', request: { flags: wire.FLAG_EXACT } }],
  unwatch: [{ needs: '' }],
  // It has no key and several responses, and so a test of its own.
  changes: [],
  sync_changes: [{ needs: '' }],
  sync_evictions: [{ needs: READ_ANY_KEY }],
  txn: [
    { needs: 'write', transaction: (key) => ({ onSuccess: [{ op: 'set', key, value: '1' }] }) },
    { needs: 'read write', transaction: (key) => ({ onFailure: [{ op: 'incr', key }] }) },
    {
      needs: 'read write',
      transaction: (key) => ({ compare: [{ key, value: '1' }], onFailure: [{ op: 'del', key }] }),
    },
    {
      needs: 'read write',
      transaction: (key) => ({ onSuccess: [{ op: 'del', key }], onFailure: [{ op: 'get', key }] }),
    },
  ],
  lock: [{ needs: 'read write', request: RENEWAL }],
  unlock: [{ needs: 'write', request: { value: 'owner' } }],
};

const STRONG_COMMANDS = ['get', 'set', 'delete', 'touch', 'incr', 'scan', 'lock', 'unlock'];

/** The commands are tried at both levels in every tier. */
const HTTP_LEVELS = bySet({ ci: ['one'], nightly: ['one', 'quorum'] });

const ROUTE_NEEDS: Readonly<Record<string, string>> = {
  'GET /v1/keys/{key}': 'read',
  'PUT /v1/keys/{key}': 'write',
  'DELETE /v1/keys/{key}': 'write',
  'PATCH /v1/keys/{key}': 'write',
  'GET /v1/meta/{key}': 'read',
  'GET /v1/collections/{key}': 'read',
  'POST /v1/collections/{key}': 'write',
  'GET /v1/streams/groups/{key}': 'read',
  'GET /v1/streams/pending/{key}': 'read',
  'GET /v1/keys': 'read',
  'GET /v1/prefixes': 'read',
  'POST /v1/counters/{key}': 'read write',
  'POST /v1/leases/{key}': 'read write',
  'PUT /v1/leases/{key}': 'write',
  'PATCH /v1/leases/{key}': 'write',
  'DELETE /v1/leases/{key}': 'write',
  'POST /v1/batch/get': 'read',
  'POST /v1/batch/set': 'write',
  'POST /v1/batch/delete': 'write',
  'POST /v1/clear': 'admin',
  'GET /v1/siblings/{key}': 'read',
  'PUT /v1/siblings/{key}': 'write',
  'DELETE /v1/siblings/{key}': 'write',
  'GET /v1/strong/keys/{key}': 'read',
  'PUT /v1/strong/keys/{key}': 'write',
  'DELETE /v1/strong/keys/{key}': 'write',
  'GET /v1/strong/keys': 'read',
  'GET /v1/strong/locks': 'read',
  'POST /v1/strong/locks/acquire/{key}': 'read write',
  'POST /v1/strong/locks/renew/{key}': 'read write',
  'POST /v1/strong/locks/release/{key}': 'write',
  'POST /v1/strong/txn': 'write',
  'POST /v1/commands': '',
  'GET /livez': '',
  'GET /readyz': '',
  'GET /metrics': 'monitor',
  'GET /v1/stats': 'monitor',
  'GET /v1/whoami': '',
  'GET /v1/diagnostics/history': 'monitor',
  'GET /v1/diagnostics/hotkeys': 'monitor',
  'GET /v1/diagnostics/bigkeys': 'monitor',
  'GET /v1/diagnostics/prefixes': 'monitor',
  'GET /v1/diagnostics/slowlog': 'monitor',
  'GET /v1/diagnostics/databases': 'monitor',
  'GET /v1/diagnostics/apikeys': 'monitor',
  'GET /v1/diagnostics/requests': 'monitor',
  'GET /v1/diagnostics/clients': 'monitor',
  'GET /v1/diagnostics/logs': 'monitor',
  'GET /v1/diagnostics/config': 'monitor',
  'POST /v1/settings': 'admin',
  'POST /cache/backup': 'admin',
  'POST /cache/restore': 'admin',
  'GET /cache/cluster/status': 'monitor',
  'GET /cache/cluster/nodes': 'monitor',
  'POST /cache/cluster/nodes': 'admin',
  'DELETE /cache/cluster/nodes/{id}': 'admin',
  'POST /cache/cluster/rebalance': 'admin',
  'POST /cache/cluster/recover': 'admin',
  'POST /cache/cluster/reset-shard': 'admin',
  'POST /cache/cluster/raise-version': 'admin',
  'POST /cache/cluster/replicas': 'admin',
  'POST /cache/cluster/lease': 'admin',
  'POST /cache/cluster/follow': 'admin',
  'POST /cache/cluster/promote': 'admin',
  'POST /cache/cluster/unshard': 'admin',
  'POST /cache/cluster/shard': 'admin',
  'GET /cache/partitioning': 'monitor',
  'POST /cache/partitioning': 'admin',
  'GET /cache/replication': 'monitor',
  'GET /openapi.json': '',
  'GET /': '',
  'GET /console': '',
  'GET /console/{file}': '',
};

const jsonBodies = (key: string): Record<string, object> => ({
  '/v1/strong/locks/acquire/{key}': { owner: 'o'.repeat(16), ttl_ms: 1000 },
  '/v1/strong/locks/renew/{key}': { owner: 'o'.repeat(16), ttl_ms: 1000 },
  '/v1/strong/locks/release/{key}': { owner: 'o'.repeat(16) },
  '/v1/strong/txn': { on_success: [{ op: 'del', key }] },
  '/v1/counters/{key}': {},
  '/v1/leases/{key}': {},
  '/v1/collections/{key}': { type: 'set', put: { value: 'member' } },
  '/v1/clear': { all: true },
  '/v1/batch/get': { items: [{ key }] },
  '/v1/batch/set': { items: [{ key, value: { encoding: 'text', data: '1' } }] },
  '/v1/batch/delete': { items: [{ key }] },
});

function isGranted(role: string, key: number, needs: string): boolean {
  const granted = GRANTED[role] ?? [];
  if (needs === READ_ANY_KEY) return granted.some((it) => it.includes('read'));
  return needs.split(' ').every((category) => granted[key]?.includes(category));
}

const folder = new SecretFolder();

/** Each role has a user of its name, and a user `future-ROLE` that gets it by a reload. */
function writeUsers(isChanged: boolean): string {
  const users = Object.keys(GRANTED).flatMap((role) => [
    [role, [role]],
    [`future-${role}`, [isChanged ? role : 'admin']],
  ]);
  return folder.write('users.yaml', usersFile(Object.fromEntries(users), ROLES));
}

const cluster = TestCluster.shared(
  [
    ...NO_FAULTS,
    ...['--users-file', writeUsers(false), '--resp-port', '0', ...SHARDED],
    ...['--cluster-key', 'ab'.repeat(32), '--replicas', '2'],
  ],
  3,
  { token: keyOf('admin') },
);
const { servers } = cluster;

beforeAll(() => cluster.waitUntilReady());

it('has an entry for every command and route', () => {
  expect(Object.keys(COMMAND_CASES)).toEqual(COMMANDS.map(({ name }) => name));
  expect(Object.keys(ROUTE_NEEDS)).toEqual(HTTP_ROUTES.map((one) => `${one.method} ${one.path}`));
});

function* commandCases(role: string): Generator<[string, Request, boolean]> {
  let id = 1;
  for (const { opcode, name, handler, key: keyRule } of COMMANDS) {
    for (const { needs, request, transaction, call } of COMMAND_CASES[name] ?? []) {
      const hasSiblings = handler === 'siblings' || request?.encoding === wire.TYPE_SIBLINGS;
      for (const [n, key] of (hasSiblings ? SIBLING_KEYS : KEYS).entries()) {
        const levels = handler === 'strong' ? [] : [wire.LEVEL_ONE, wire.LEVEL_QUORUM];
        const cache = levels.map((level) => ({ level }));
        const isStrongToo = STRONG_COMMANDS.includes(name) && needs !== 'node' && !hasSiblings;
        const variants = transaction
          ? [transactionRequest(transaction(key))]
          : [...cache, ...(isStrongToo ? [{ namespace: wire.NAMESPACE_STRONG }] : [])];
        for (const [at, variant] of variants.entries()) {
          const base = { opcode, ...(keyRule !== 'none' && { key }), ...request };
          // It renews the connection's login.
          if (name === 'hello') Object.assign(base, { value: encodeHello(keyOf(role)) });
          if (call) Object.assign(base, callRequest(id, [call(key)]), { opcode });
          const label = `${name} ${key} variant ${at} needs ${needs}`;
          yield [label, { ...base, ...variant, id: id++ }, isGranted(role, n, needs)];
        }
      }
    }
  }
}

/** A command of a CALL fails with an error reply, under the status OK. */
function statusNameOf({ opcode }: Request, response: { status: number; body: Uint8Array }): string {
  const outcome = isCall(opcode) ? outcomeOf(response) : '';
  if (outcome.startsWith('-')) return outcome;
  return statusName(response.status);
}

describe.each(Object.keys(GRANTED))('the role %s', (role) => {
  it('may send exactly its commands', async () => {
    for (const server of servers) {
      const socket = await RawSocket.connect(server.url, keyOf(role));
      for (const [label, request, isAllowed] of commandCases(role)) {
        const status = statusNameOf(request, await socket.request(request));
        const cacheRuns = commandOf(request.opcode)?.routed
          ? /^(OK|NOT_FOUND|EXISTS|TOO_MANY_SIBLINGS)$/
          : /^(?!FORB|UNAUTH)/;
        // On a busy machine, an election can interrupt a strong request that was permitted.
        const runs = request.namespace ? /^(OK|NOT_FOUND|UNAVAILABLE|OUTCOME_UNKNOWN)$/ : cacheRuns;
        // The cases share their keys, so a request on a list may find a plain value.
        if (isAllowed && request.encoding === wire.TYPE_LIST && status === 'WRONG_TYPE') continue;
        expect(status, label).toMatch(isAllowed ? runs : /^FORBIDDEN$/);
      }
      await socket.close();
    }
  });

  it('may open a change stream only if it may read some keys', async () => {
    const socket = await RawSocket.connect(cluster.at(0).url, keyOf(role));
    const { status } = await socket.request({ id: 1, opcode: wire.OP_CHANGES });
    const mayRead = KEYS.some((_, n) => isGranted(role, n, 'read'));
    expect(statusName(status)).toBe(mayRead ? 'OK' : 'FORBIDDEN');
    await socket.close();
  });

  it('may not send the commands of nodes', async () => {
    const socket = await RawSocket.connect(cluster.at(0).url, keyOf(role));
    const opcodes = Array.from({ length: 256 }, (_, n) => n).filter((n) => !commandOf(n));
    socket.send(...opcodes.map((opcode) => ({ id: opcode, opcode, key: KEYS[0] })));
    const statuses = (await socket.take(opcodes.length)).map(({ status }) => status);
    expect(new Set(statuses)).toEqual(new Set([STATUS.UNSUPPORTED]));
    await socket.close();
  });

  it.each(HTTP_ROUTES)('is decided on $method $path', async ({ method, path, access }) => {
    const needs = ROUTE_NEEDS[`${method} ${path}`] ?? 'node';
    const isScan = /^\/v1\/(keys|prefixes|strong\/(keys|locks))$/.test(path);
    const isKeyed = access === 'keys' || isScan;
    // The writes of all roles together leave too many siblings.
    const isLease = path.includes('leases');
    const further = isLease ? [201, 412] : path.includes('siblings') ? [409] : [];
    const allowed = [200, 204, 400, 404, ...further];
    const lease = isLease && method !== 'POST' && { 'if-match': '"1"' };
    const ttl = isLease ? '?ttl=1s' : '?ttl=never';
    const query = method === 'DELETE' ? '?context=' : '';
    const isStrong = path.startsWith('/v1/strong/');
    const group = path.includes('pending') ? '?group=g' : '';
    const stream = path.includes('streams') ? `-stream${group}` : '';
    for (const server of servers) {
      for (const [n, key] of isKeyed ? KEYS.entries() : [[0, ''] as const]) {
        for (const level of isKeyed && !isStrong ? HTTP_LEVELS : ['one']) {
          const plainName = path.includes('collections') ? `${key}-set` : key;
          const name = path.includes('siblings') ? `${key}-http${query}` : plainName;
          const search = method === 'PATCH' ? ttl : isScan ? `?prefix=${key}` : '';
          const target = path.replace('{key}', name + stream).replace('{id}', 'absent') + search;
          const json = jsonBodies(key)[path];
          // No other POST is valid, so an allowed one changes nothing.
          const text = json ? JSON.stringify(json) : '1';
          const body = method === 'GET' || method === 'DELETE' ? {} : { body: text };
          const type = json && { 'content-type': 'application/json' };
          const init = { method, headers: { 'orlop-level': level, ...type, ...lease }, ...body };
          const reply = await request(server, keyOf(role), target, init);
          const status = reply.text.includes('[{"code":"FORBIDDEN"') ? 403 : reply.status;
          const permitted = isStrong ? [200, 204, 404, 412, 503, 504] : allowed;
          const expected = isGranted(role, n, needs) ? permitted : [403];
          expect(expected, `${key} ${level}`).toContain(status);
        }
      }
    }
  });
});

it.each(HTTP_ROUTES)('$method $path needs credentials unless it is public', async (route) => {
  const { method, path } = route;
  const target = path.replace('{file}', 'index.html').replace(/\{.*/, 'x');
  const { status } = await request(cluster.at(0), '', target, { method });
  const publicPaths = ['/livez', '/readyz', '/openapi.json', '/', '/console', '/console/{file}'];
  expect(status).toBe(publicPaths.includes(path) ? 200 : 401);
});

it('a transaction is refused as a whole if any of its keys is not permitted', async () => {
  const shop = connect(cluster.at(0).url, { token: keyOf('shop') });
  const [own, other] = ['shop:{slot}', 'other:{slot}'];
  const compare = [{ key: own, absent: true }];
  const onSuccess = [{ op: 'set', key: own, value: '1' }] as const;
  const transactions: Transaction[] = [
    { compare: [...compare, { key: other, absent: true }], onSuccess },
    { compare, onSuccess: [...onSuccess, { op: 'get', key: other }] },
    { compare, onSuccess, onFailure: [{ op: 'del', key: other }] },
  ];
  for (const transaction of transactions)
    await expect(shop.strong.txn(transaction)).rejects.toMatchObject({ code: 'FORBIDDEN' });
  await expect.poll(() => shop.strong.get(own)).toBeUndefined();
  await shop.close();
});

it('a refused write changes nothing, and a scan lists only readable keys', async () => {
  const urls = servers.map(({ url }) => url);
  const clientOf = (role: string) => connect(urls, { token: keyOf(role), level: 'all' });
  const [admin, shop] = [clientOf('admin'), clientOf('shop')];
  const keys = ['shop', 'shop:', 'shoq:', 'x:shop:'].flatMap((prefix) =>
    Array.from({ length: 60 }, (_, n) => `${prefix}scan${n}`),
  );
  await Promise.all(keys.map((key) => admin.set(key, 'kept')));
  const writes = await Promise.allSettled(keys.map((key) => shop.set(key, 'changed')));
  const isOwn = (key: string): boolean => key.startsWith('shop:');
  expect(writes.map(({ status }) => status === 'fulfilled')).toEqual(keys.map(isOwn));
  const values = await Promise.all(keys.map((key) => admin.get(key)));
  expect(values).toEqual(keys.map((key) => (isOwn(key) ? 'changed' : 'kept')));
  const listed = new Set<string>();
  for await (const key of shop.scan()) listed.add(key);
  for (const key of [KEYS[0], SIBLING_KEYS[0], `${KEYS[0]}-http`, `${KEYS[0]}-set`])
    listed.delete(key);
  expect(listed).toEqual(new Set(keys.filter(isOwn)));
  await Promise.all([admin.close(), shop.close()]);
});

it('every node lists only the readable strong keys and locks, of all shards', async () => {
  const admin = connect(cluster.at(0).url, { token: keyOf('admin'), name: 'cron' });
  onTestFinished(() => admin.close());
  const own = Array.from({ length: 30 }, (_, n) => `shop:listed${n}`);
  for (const key of [...own, 'other:listed']) await waitFor(() => admin.strong.set(key, ''));
  const { token } = await admin.lock('shop:listed-lock', { ttl: '1h' });
  await admin.lock('other:listed-lock', { ttl: '1h' });
  for (const server of servers) {
    const list = async (name: string): Promise<{ key: string }[]> => {
      const entries = [];
      for (let cursor = ''; cursor !== null; ) {
        const path = `/v1/strong/${name}?match=*:listed*&limit=7&cursor=${cursor}`;
        const page = JSON.parse((await request(server, keyOf('shop'), path)).text);
        entries.push(...page[name]);
        cursor = page.cursor;
      }
      return entries;
    };
    // On a busy machine, an election can interrupt a scan.
    await expect
      .poll(async () => (await list('keys')).map(({ key }) => key).sort())
      .toEqual(own.sort());
    const lock = { holder: expect.stringMatching(/^cron\//), token: `${token}`, waiters: [] };
    await expect.poll(() => list('locks')).toMatchObject([lock]);
  }
});

async function overHttp(user: string, line: string, server = cluster.at(0)): Promise<string> {
  const init = { method: 'POST', headers: { 'content-type': RESP_MEDIA_TYPE }, body: `${line}\n` };
  const { status, text } = await request(server, keyOf(user), '/v1/commands', init);
  expect(status, text).toBe(200);
  return text;
}

it.each(Object.keys(GRANTED))(
  'Redis commands on keys are decided for %s over HTTP',
  async (role) => {
    for (const server of servers) {
      for (const [n, key] of KEYS.entries()) {
        for (const { needs, call } of COMMAND_CASES.call ?? []) {
          const line = call?.(key) ?? '';
          const isRefused = (await overHttp(role, line, server)).startsWith('-NOPERM');
          expect(isRefused, line).toBe(!isGranted(role, n, needs));
        }
      }
    }
  },
);

describe('the server commands of the Redis port', () => {
  type Row = (typeof SERVER_COMMANDS)[number];
  const isQueued = (row: Row): boolean => 'keys' in row || row.inTransaction === undefined;

  async function openAs(user: string, server = cluster.at(0)): Promise<RespClient> {
    const client = await openClient(server.respPort);
    expect(await client.raw('HELLO', 3, 'AUTH', 'default', keyOf(user))).toMatch(/^%/);
    return client;
  }

  /** Every argument is a key of the role. That need not be valid: a refusal comes first. */
  function caseOf(role: string, row: Row) {
    const { name, arity, category = '' } = row;
    const n = role === 'shop' ? 0 : 1;
    const words = name.split('|');
    while (words.length < Math.abs(arity)) words.push(KEYS[n]);
    const isPartial = 'writesDatabase' in row && !['writer', 'admin'].includes(role);
    return { words, isAllowed: !isPartial && isGranted(role, n, category) };
  }

  it.each(Object.keys(GRANTED))(
    'are decided for %s, directly, in MULTI and over HTTP',
    async (role) => {
      for (const row of SERVER_COMMANDS) {
        const { words, isAllowed } = caseOf(role, row);
        const client = await openAs(role);
        if (isQueued(row)) {
          const [, queued, executed] = await client.pipeline([['MULTI'], words, ['EXEC']]);
          expect(queued?.raw, row.name).toMatch(isAllowed ? /^\+QUEUED/ : /^-NOPERM/);
          expect(executed?.raw, row.name).toMatch(
            isAllowed ? /^\*1\r\n(?!-NOPERM)/ : /^-EXECABORT/,
          );
        }
        expect((await client.raw(...words)).startsWith('-NOPERM'), row.name).toBe(!isAllowed);
        await client.close();
        const outcome = isAllowed ? /^(?!-NOPERM)/ : /^-NOPERM|needs a connection/;
        expect(await overHttp(role, words.join(' ')), row.name).toMatch(outcome);
      }
    },
  );

  it('are decided by the new role on connections that were open, waiting or in MULTI', async () => {
    const cases = [];
    for (const role of Object.keys(GRANTED)) {
      for (const row of SERVER_COMMANDS.filter(({ category }) => category !== undefined)) {
        const { words, isAllowed } = caseOf(role, row);
        const client = await openAs(`future-${role}`);
        if (isQueued(row)) await client.pipeline([['MULTI'], words]);
        cases.push({ client, row, words, isAllowed, label: `${role} ${row.name}` });
      }
    }
    // Connections are spread over the threads, each of which reloads on its own.
    for (let n = 0; n < 4; n++) {
      const waiting = await openAs('future-empty');
      await waiting.call('SUBSCRIBE', 'news');
      waiting.socket.write('WAIT 9 0\r\n');
    }
    const publisher = await openAs('admin');
    await expect.poll(() => publisher.call('PUBLISH', 'news', 'before')).toBe(4);
    writeUsers(true);
    await expect.poll(() => publisher.call('PUBLISH', 'news', 'after')).toBe(0);
    for (const { client, row, words, isAllowed, label } of cases) {
      const executed = isAllowed ? /^\*1\r\n(?!-NOPERM)/ : /^-EXECABORT.*NOPERM/;
      if (isQueued(row)) expect(await client.raw('EXEC'), label).toMatch(executed);
      expect((await client.raw(...words)).startsWith('-NOPERM'), label).toBe(!isAllowed);
    }
  });

  it('audit a refusal within a script, also if it was forwarded', async () => {
    const script = "redis.pcall('hvals', 'other:{1}') return 1";
    // The audit log omits a flood of refusals, so each node is asked until its line appears.
    const count = (): number =>
      servers.flatMap(auditLines).filter((line) => line.action === 'hvals' && line.user === 'shop')
        .length;
    for (const server of servers) {
      const client = await openAs('shop', server);
      const before = count();
      const run = async (): Promise<number> => {
        await client.call('EVAL', script, 1, 'shop:{1}');
        return count();
      };
      await expect.poll(run, { interval: 250 }).toBeGreaterThan(before);
    }
  });
});
