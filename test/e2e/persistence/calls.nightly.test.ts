/** CALL requests with the data log, the disk tier, replication and access control. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { RESIDENT_SET } from '../../../src/persistence/disk/fileNames.js';
import { LEVEL_QUORUM } from '../../../src/protocol/wire.js';
import { callRequest, outcomeOf, sendCall } from '../../support/calls.js';
import { bySet } from '../../support/sets.js';
import { useTempDir } from '../../support/tempDir.js';
import { waitFor } from '../../support/waitFor.js';
import { get, RawSocket, set } from '../support/rawSocket.js';
import { keyOf, request, SecretFolder, usersFile } from '../support/security.js';
import type { TestServer } from '../support/server.js';
import { startTemporaryServer } from '../support/temporaryServer.js';
import { TestCluster } from '../support/testCluster.js';

const temp = useTempDir();

async function startDurable(...flags: string[]): Promise<[TestServer, RawSocket]> {
  const server = await startTemporaryServer({
    flags: ['--data-dir', temp.dataDir, '--fsync', 'always', ...flags],
  });
  return [server, await RawSocket.connect(server.url)];
}

it('acknowledged calls survive a kill', async () => {
  const [server, before] = await startDurable();
  await sendCall(before, 'hset h f v', 'rpush old a b', 'sadd s x', 'zadd z 1.5 m');
  await sendCall(before, 'rename old new', 'pexpireat h 4000000000000', 'srem s x');
  const reads = ['hget h f', 'pexpiretime h', 'lindex new 1', 'zscore z m', 'exists old s'];
  const expected = await sendCall(before, ...reads);
  expect(expected).toMatch(/^\$1 v :\d{13} \$1 b \$3 1.5 :0$/);
  await server.stop('SIGKILL');
  const [, after] = await startDurable();
  expect(await sendCall(after, ...reads)).toBe(expected);
});

it('calls read and change collections that are only on disk', async () => {
  const memory = ['--memory', '32mb', '--max-value', '1mb', '--data-file-size', '4mb'];
  const [server, socket] = await startDurable('--tier', 'ssd:256mb', ...memory);
  const padding = 'x'.repeat(3000);
  for (const key of ['a', 'b', 'c', 'd']) await sendCall(socket, `rpush ${key} ${padding} ${key}`);
  for (let from = 0; from < 24_000; from += 250) {
    socket.send(...Array.from({ length: 250 }, (_, n) => set(n, `filler ${from + n}`, padding)));
    await socket.take(250);
  }
  expect(await sendCall(socket, 'rpush a more')).toBe(':3');
  expect(await sendCall(socket, 'lmove b c right right', 'llen c')).toBe('$1 b :3');
  expect(await sendCall(socket, 'lindex d 1')).toBe('$1 d');
  const stats = JSON.parse((await request(server, '', '/v1/stats')).text);
  expect(stats.tier.hits).toBeGreaterThanOrEqual(4);
});

it('what a command found evicted does not return with more memory', async () => {
  const [server, socket] = await startDurable('--memory', '16mb', '--max-value', '64kb');
  const cases = [
    ['set a 1', 'getdel a'],
    ['set b 1', 'expire b 1'],
    ['hset c f v', 'hdel c f'],
    ['sadd d m', 'srem d m'],
    ['zadd e 1 m', 'zrem e m'],
    ['rpush f x', 'lrem f 0 x'],
    ['set g old', 'set g new xx'],
  ] as const;
  for (const [write] of [...cases, ['set untouched 1']]) await sendCall(socket, write);
  const padding = 'x'.repeat(8000);
  for (let from = 0; from < 4000; from += 100) {
    socket.send(...Array.from({ length: 100 }, (_, n) => set(n, `filler ${from + n}`, padding)));
    await socket.take(100);
  }
  for (const [, removal] of cases) expect(await sendCall(socket, removal)).toMatch(/^(:0|\$-1)$/);
  await server.stop('SIGKILL');
  // A resident set would keep all evicted keys out, whatever the log says.
  rmSync(join(temp.dataDir, RESIDENT_SET), { force: true });
  const [, after] = await startDurable('--memory', '128mb', '--max-value', '64kb');
  expect(await sendCall(after, 'exists a b c d e f g', 'exists untouched')).toBe(':0 :1');
});

it.each(bySet({ ci: ['multi-master'], nightly: ['multi-master', 'primary-replica', 'chain'] }))(
  'with %s, calls through all nodes lose no update, and are replicated',
  async (strategy) => {
    const cluster = await TestCluster.start(['--strategy', strategy, '--replicas', '3']);
    const sockets = await Promise.all(cluster.servers.map(({ url }) => RawSocket.connect(url)));
    const [first] = sockets as [RawSocket];
    await Promise.all(
      sockets.map(async (socket) => {
        for (let n = 0; n < 50; n++)
          expect(await sendCall(socket, 'rpush {t}list x', 'incr {t}n')).toMatch(/^(:\d+) \1$/);
      }),
    );
    for (const socket of sockets) {
      expect(await sendCall(socket, 'llen {t}list')).toBe(':150');
      const count = async (): Promise<string> => outcomeOf(await socket.request(get(1, '{t}n')));
      await expect.poll(count).toBe('150');
    }
    expect(await sendCall(first, 'mset a 1 b 2')).toBe('CROSS_SLOT');
    const atQuorum = { ...callRequest(1, ['rpush {t}list y']), level: LEVEL_QUORUM };
    expect(outcomeOf(await first.request(atQuorum))).toBe(':151');
  },
);

it('a failover runs no call twice, and loses none that a quorum acknowledged', async () => {
  const cluster = await TestCluster.start(['--replicas', '3']);
  await cluster.waitUntilRecovered();
  await sendCall(await RawSocket.connect(cluster.at(0).url), 'rpush list first');
  const meta = async () => JSON.parse((await request(cluster.at(0), '', '/v1/meta/list')).text);
  await expect.poll(meta).toHaveProperty('owners');
  const leader = 'abc'.indexOf((await meta()).owners[0]);
  const acknowledged: string[] = [];
  // A call gets NO_MASTER if the failover outlasts its wait, and must then have written nothing.
  const refused: string[] = [];
  let target = Number.POSITIVE_INFINITY;
  const atQuorum = async (socket: RawSocket, command: string): Promise<string> =>
    outcomeOf(await socket.request({ ...callRequest(1, [command]), level: LEVEL_QUORUM }));
  const survivor = (n: number) => RawSocket.connect(cluster.at((leader + 1 + (n % 2)) % 3).url);
  const writers = Array.from({ length: 4 }, async (_, writer) => {
    const socket = await survivor(writer);
    for (let n = 0; acknowledged.length < target; n++) {
      const outcome = await atQuorum(socket, `rpush list e${writer}.${n}`);
      expect(outcome).toMatch(/^(:\d+|OUTCOME_UNKNOWN|UNAVAILABLE|NO_MASTER|TIMEOUT|BUSY)$/);
      if (outcome.startsWith(':')) acknowledged.push(`e${writer}.${n}`);
      if (outcome === 'NO_MASTER') refused.push(`e${writer}.${n}`);
    }
  });
  await expect.poll(() => acknowledged.length).toBeGreaterThan(100);
  await cluster.at(leader).stop('SIGKILL');
  target = acknowledged.length + 100;
  await Promise.all(writers);
  // This survivor may still take the dead node for the master.
  const reader = await survivor(0);
  const stored = await waitFor(async () => {
    const list = await atQuorum(reader, 'lrange list 0 -1');
    expect(list).not.toMatch(/^(OUTCOME_UNKNOWN|UNAVAILABLE|NO_MASTER|TIMEOUT|BUSY)$/);
    return list.match(/e\d\.\d+/g) ?? [];
  });
  const distinct = new Set(stored);
  expect(distinct.size).toBe(stored.length);
  expect(acknowledged.filter((element) => !distinct.has(element))).toEqual([]);
  expect(refused.filter((element) => distinct.has(element))).toEqual([]);
});

it('a forwarded call has the privileges of its user', async () => {
  const folder = new SecretFolder();
  const shop = [
    { allow: ['read', 'write'], prefixes: ['cart:'] },
    { allow: ['read'], prefixes: ['product:'] },
  ];
  const users = folder.write(
    'users.yaml',
    usersFile({ shop: ['shop'], root: ['admin'] }, { shop }),
  );
  const flags = ['--users-file', users, '--cluster-key', 'ab'.repeat(32)];
  const cluster = await TestCluster.prepare(flags, 2);
  await cluster.launchAll();
  // One of the two nodes is not the leader of the slot, and forwards.
  for (const server of cluster.servers) {
    const root = await RawSocket.connect(server.url, keyOf('root'));
    await expect.poll(() => sendCall(root, 'mset a 1 b 2')).toBe('CROSS_SLOT');
    await expect.poll(() => sendCall(root, 'mset product:{t} p secret:{t} s')).toBe('+OK');
    const socket = await RawSocket.connect(server.url, keyOf('shop'));
    const commands = [
      'copy product:{t} cart:{t} replace',
      'copy secret:{t} cart:{t} replace',
      'del product:{t}',
      'get secret:{t}',
      'get cart:{t}',
    ];
    const outcomes: string[] = [];
    for (const command of commands) outcomes.push(await sendCall(socket, command));
    expect(outcomes).toEqual([':1', 'FORBIDDEN', 'FORBIDDEN', 'FORBIDDEN', '$1 p']);
    const watch = callRequest(
      1,
      ['get cart:{t}'],
      [{ key: Buffer.from('secret:{t}'), version: 0n }],
    );
    expect(outcomeOf(await socket.request(watch))).toBe('FORBIDDEN');
  }
});
