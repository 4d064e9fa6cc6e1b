/**
 * Settings at run time. Node `a` has two I/O threads, two arenas and all the data. Node `b` is a
 * standby. The tests run in order.
 */

import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { DYNAMIC_SETTINGS } from '../../src/config/runningSettings.js';
import type { SettingName } from '../../src/config/settings.js';
import { type RespArgument, RespClient } from '../support/respClient.js';
import { waitFor } from '../support/waitFor.js';
import { orlop } from './support/cli.js';
import { SHARDED } from './support/cluster.js';
import {
  auditLines,
  keyOf,
  request,
  SecretFolder,
  untilLogged,
  usersFile,
} from './support/security.js';
import type { TestServer } from './support/server.js';
import { TestCluster } from './support/testCluster.js';

const CLUSTER_KEY = 'ab'.repeat(32);
const TOKEN = keyOf('root');
const ORIGIN = 'https://app.example.com';

const folder = new SecretFolder();

function writeConfig(more: object = {}): string {
  const settings = { fsync: 'never', 'max-connections': 6, 'slowlog-threshold': '1h', ...more };
  return folder.write('orlop.yaml', JSON.stringify(settings));
}

const COMMON_FLAGS = [
  ...['--users-file', folder.write('users.yaml', usersFile({ root: ['admin'], eve: ['monitor'] }))],
  ...['--cluster-key', CLUSTER_KEY, '--replicas', '1', ...SHARDED],
];
const FLAGS_OF_A = [
  ...['--config', writeConfig(), '--data-dir', `${folder.path}/data`, '--resp-port', '0'],
  ...['--threads', '2', '--arenas', '2', '--memory', '128mb', '--max-value', '2mb'],
  ...['--backup-target', folder.path],
  ...['--firewall-file', folder.write('firewall.yaml', 'per-user: { connections: 1000 }')],
];

let cluster: TestCluster;
let a: TestServer;
/** Opened before any change, on both threads. */
const clients: RespClient[] = [];
let nextKey = 0;

async function logIn(user = 'root'): Promise<RespClient> {
  const client = await RespClient.connect(a.respPort);
  expect(await client.call('AUTH', user, keyOf(user))).toBe('OK');
  return client;
}

async function openClients(count: number): Promise<RespClient[]> {
  const opened: RespClient[] = [];
  while (opened.length < count) opened.push(await logIn());
  return opened;
}

beforeAll(async () => {
  const flagsOf = (name: string) => [
    ...COMMON_FLAGS,
    ...(name === 'a' ? FLAGS_OF_A : ['--weight', '0']),
  ];
  const environment = { ORLOP_FAULT_INJECTION: '1' };
  cluster = await TestCluster.prepare(flagsOf, 2, { token: TOKEN, environment });
  await cluster.launchAll();
  await cluster.waitForTopology();
  await cluster.waitUntilReady();
  a = cluster.at(0);
  clients.push(...(await openClients(4)));
  // Reading an element of this size exceeds the lowest budget of work.
  await waitFor(async () =>
    expect(await call('HSET', 'hash', 'long', 'x'.repeat(1_500_000))).toBe(1),
  );
});

afterAll(() => {
  for (const { socket } of clients) socket.destroy();
});

const call = (...args: RespArgument[]) => (clients[0] as RespClient).call(...args);
const getJson = async (path: string) => JSON.parse((await request(a, TOKEN, path)).text);
const cli = (...args: string[]) =>
  orlop(['config', ...args, '--url', a.url, '--auth-token', TOKEN, '--timeout', '60s']);

async function change(settings: object): Promise<void> {
  const headers = { 'content-type': 'application/json' };
  const body = JSON.stringify({ settings, node: 'a' });
  const { status, text } = await request(a, TOKEN, '/v1/settings', {
    method: 'POST',
    headers,
    body,
  });
  expect(status, text).toBe(200);
}

async function failOnEach(...args: RespArgument[]): Promise<boolean[]> {
  const replies = await Promise.all(clients.map((client) => client.raw(...args)));
  return replies.map((reply) => reply.startsWith('-'));
}

async function onEach(observe: (client: RespClient) => Promise<boolean>): Promise<boolean[]> {
  const results: boolean[] = [];
  for (const client of clients) results.push(await observe(client));
  return results;
}

const hangUp = (message: string) => untilLogged(a, message, () => a.process.kill('SIGHUP'));

async function countLines(message: string): Promise<number> {
  return (await request(a, TOKEN, '/v1/diagnostics/logs?scope=node')).text.split(message).length;
}

const nextBackup = async (): Promise<string> =>
  (await getJson('/cache/cluster/status')).backups.next;

/** A value, and observations that are all true with it and all false without. */
const EFFECTS: Partial<Record<SettingName, readonly [string, () => Promise<boolean[]>]>> = {
  'resp-cross-slot': ['refuse', () => failOnEach('MSET', 'a', 1, 'b', 2)],
  memory: [
    '96mb',
    async () => [(await getJson('/v1/stats')).settings.memory_bytes === 96 * 2 ** 20],
  ],
  quota: [
    '1=2kb:noeviction',
    () =>
      onEach(async () => {
        const init = { method: 'PUT', body: 'x'.repeat(2000) };
        return (await request(a, TOKEN, `/v1/keys/${nextKey++}?database=1`, init)).status === 507;
      }),
  ],
  fsync: [
    'always',
    () =>
      onEach(async (client) => {
        const before = (await getJson('/v1/stats')).log.syncs;
        await client.call('SET', 'key', nextKey++);
        return (await getJson('/v1/stats')).log.syncs > before;
      }),
  ],
  // With one copy, all levels behave alike. defaultLevel.test.ts shows the effect on requests.
  consistency: ['all', async () => [(await getJson('/cache/replication')).consistency === 'all']],
  'rebalance-threshold': [
    '25',
    async () => [(await getJson('/cache/partitioning')).rebalance.threshold === 25],
  ],
  'rebalance-rate': [
    '1mb',
    async () => [(await getJson('/cache/partitioning')).rebalance.rate === 2 ** 20],
  ],
  'max-connections': [
    '100',
    async () => {
      const attempts = await Promise.allSettled(Array.from({ length: 12 }, () => logIn()));
      for (const it of attempts) if (it.status === 'fulfilled') it.value.socket.destroy();
      return [attempts.every(({ status }) => status === 'fulfilled')];
    },
  ],
  'max-work': ['1000', () => failOnEach('HVALS', 'hash')],
  'slowlog-threshold': [
    '0',
    () =>
      onEach(async (client) => {
        const key = `slow:${nextKey++}`;
        await client.call('SET', key, 1);
        const isLogged = async () => (await client.raw('SLOWLOG', 'GET', -1)).includes(key);
        // A report omits a thread that is slow to respond.
        return (await isLogged()) || isLogged();
      }),
  ],
  'notify-keyspace-events': [
    'E$',
    () =>
      onEach(async (client) => {
        const countEvents = async () =>
          /^orlop_keyspace_events_total (\d+)/m.exec(
            (await request(a, TOKEN, '/metrics')).text,
          )?.[1];
        const before = await countEvents();
        await client.call('SET', 'key', nextKey++);
        return (await countEvents()) !== before;
      }),
  ],
  'backup-schedule': ['7 0 1 1 *', async () => [(await nextBackup()).includes('-01-01T00:07')]],
  'backup-time-zone': ['Asia/Kolkata', async () => [(await nextBackup()).includes(':30:00')]],
  'cors-origins': [
    ORIGIN,
    async () => {
      const { headers } = await request(a, TOKEN, '/v1/whoami', { headers: { origin: ORIGIN } });
      return [headers.get('access-control-allow-origin') === ORIGIN];
    },
  ],
  'log-level': [
    'silent',
    async () => {
      const before = await countLines('configuration reloaded');
      // The audit log stays on.
      await hangUp('"action":"reload_config"');
      return [(await countLines('configuration reloaded')) === before];
    },
  ],
};

/** These take effect with the next backup, as the unit test of its scheduler shows. */
const OF_NEXT_BACKUP: readonly SettingName[] = ['backup-keep', 'backup-timeout'];
const OBSERVED = DYNAMIC_SETTINGS.filter((name) => !OF_NEXT_BACKUP.includes(name));

it.each(OBSERVED)('%s is in effect once its change is acknowledged', async (name) => {
  const [value, observe] = EFFECTS[name] ?? expect.unreachable(`add ${name} to EFFECTS`);
  await expect.poll(observe).not.toContain(true);
  await change({ [name]: value });
  expect(await observe()).not.toContain(false);
  await change({ [name]: null });
  await expect.poll(observe).not.toContain(true);
});

it('acknowledges the writes that are in flight while fsync changes', async () => {
  for (const fsync of ['always', 'never', 'always', 'everysec', 'always', null]) {
    const writes = clients.map((client) => client.call('SET', 'key', nextKey++));
    await change({ fsync });
    expect(await Promise.all(writes)).toEqual(clients.map(() => 'OK'));
  }
});

it("takes Redis' names in CONFIG SET, for an administrator, all or none", async () => {
  const redis = [
    'appendfsync',
    'everysec',
    'loglevel',
    'verbose',
    'maxclients',
    '100',
    'slowlog-log-slower-than',
    '5000',
  ];
  expect(await call('CONFIG', 'SET', ...redis)).toBe('OK');
  expect(await call('CONFIG', 'GET', ...redis.filter((_, at) => at % 2 === 0))).toEqual(redis);
  const own = {
    fsync: 'everysec',
    'max-connections': '100',
    'slowlog-threshold': '5ms',
    'log-level': 'debug',
  };
  expect(await call('CONFIG', 'GET', ...Object.keys(own))).toEqual(Object.entries(own).flat());
  const audited = expect.objectContaining({ user: 'root', action: 'apply_config', settings: own });
  await expect.poll(() => auditLines(a)).toContainEqual(audited);
  for (const [name, value, reason] of [
    ['maxmemory', '200gb', 'memory'],
    ['policy', 'lru', 'policy cannot change without a restart'],
    ['databases', '4', 'cannot be changed'],
    ['notify-keyspace-events', 'Em', 'must consist of the letters'],
    ['nosuch', '1', 'Unknown option'],
    ['quota', '1=1gb', '60 % of memory'],
    ['fsync', 'never', 'duplicate'],
  ] as const) {
    const reply = await clients[0]?.raw('CONFIG', 'SET', 'appendfsync', 'no', name, value);
    expect(reply).toMatch(new RegExp(`^-ERR .*${reason}`));
  }
  const monitor = await logIn('eve');
  expect(await monitor.raw('CONFIG', 'SET', 'appendfsync', 'no')).toMatch(/^-NOPERM/);
  expect(await monitor.call('CONFIG', 'GET', 'appendfsync')).toEqual(['appendfsync', 'everysec']);
  expect(await monitor.raw('CONFIG', 'GET', '*')).not.toContain(CLUSTER_KEY);
  monitor.socket.destroy();
});

it('reloads its file on SIGHUP, unless that is invalid', async () => {
  const current = () => call('CONFIG', 'GET', 'policy', 'max-work');
  writeConfig({ 'max-work': 1000, policy: 'none' });
  await hangUp('configuration not reloaded');
  expect(await current()).toEqual(['policy', 's3fifo', 'max-work', '1000000']);
  writeConfig({ 'max-work': 1000, policy: 'lru' });
  await hangUp('"settings":["policy"],"msg":"changed settings need a restart"');
  expect(await current()).toEqual(['policy', 's3fifo', 'max-work', '1000']);
});

it('gives a restarted I/O thread the current settings', async () => {
  await change({ 'log-level': 'debug', 'max-connections': 100, 'max-work': 1001 });
  await untilLogged(a, 'I/O thread ready', () => a.process.kill('SIGUSR2'));
  for (const { socket } of clients.splice(0)) socket.destroy();
  clients.push(...(await openClients(8)));
  expect(await failOnEach('HVALS', 'hash')).not.toContain(false);
});

it('changes all nodes, names one that lacks the change, and saves it on disk', async () => {
  await expect
    .poll(() => cli('set', 'max-work', '7000'))
    .toMatchObject({
      code: 0,
      stdout: 'a  changed\nb  changed\n',
      stderr: expect.stringContaining('a restart undoes this on b:'),
    });
  const audited = expect.objectContaining({ user: 'root', settings: { 'max-work': '7000' } });
  await expect.poll(() => auditLines(cluster.at(1))).toContainEqual(audited);
  await cluster.at(1).stop('SIGKILL');
  const { code, stdout } = await cli('set', 'max-work', '8000');
  expect([code, stdout]).toEqual([4, expect.stringMatching(/^a +changed\nb +(down|unknown) /)]);
  await a.stop('SIGKILL');
  await cluster.launchAll();
  a = cluster.at(0);
  await expect
    .poll(async () => (await cli('get', 'max-work')).stdout)
    .toMatch(/\nmax-work +8000 +run time +a +at run time +1000\nmax-work +1000000 +default +b /);
  const reset = await cli('reset', 'max-work', '--node', 'a', '--json');
  expect(JSON.parse(reset.stdout)).toEqual({
    nodes: [{ node: 'a', outcome: 'changed', saved: true }],
  });
  expect((await cli('get', 'max-work')).stdout).toMatch(/\nmax-work +1000 +file /);
  expect(readFileSync(`${folder.path}/data/settings.json`, 'utf8')).not.toContain('max-work');
});
