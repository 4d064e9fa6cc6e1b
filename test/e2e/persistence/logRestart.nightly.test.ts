import { existsSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { codeOf } from '../../../src/base/errors.js';
import type { Client } from '../../../src/client/index.js';
import { useTempDir } from '../../support/tempDir.js';
import { orlop } from '../support/cli.js';
import { SLOW_SUITE_LISTENERS } from '../support/listeners.js';
import { RawSocket, set } from '../support/rawSocket.js';
import { startServer, type TestServer } from '../support/server.js';
import { withClient } from '../support/withClient.js';

const temp = useTempDir();

const start = (...flags: string[]): Promise<TestServer> =>
  startServer({ flags: ['--data-dir', temp.dataDir, ...flags] });

async function fill(client: Client): Promise<void> {
  await client.setMany(Array.from({ length: 500 }, (_, n) => [`key ${n}`, `value ${n}`]));
  await client.set('object', { a: [1, 2, 3] });
  await client.set('bytes', Uint8Array.of(1, 2, 3));
  await client.set('short', 'lived', { ttl: '1s' });
  await client.set('long', 'lived', { ttl: '1h' });
  await client.incr('counter', 41);
  await client.incr('counter');
  await client.del('key 7');
}

async function check(client: Client): Promise<void> {
  expect(await client.get('key 6')).toBe('value 6');
  expect(await client.get('key 7')).toBeUndefined();
  expect(await client.get('key 499')).toBe('value 499');
  expect(await client.get('object')).toEqual({ a: [1, 2, 3] });
  expect(await client.get('bytes')).toEqual(Buffer.of(1, 2, 3));
  expect(await client.get('short')).toBeUndefined();
  const { ttlMs } = (await client.getWithMeta('long')) ?? {};
  expect(ttlMs).toBeGreaterThan(3_500_000);
  expect(await client.get('counter')).toBe('42');
}

describe.each(SLOW_SUITE_LISTENERS)('a node with a log ($name)', ({ flags }) => {
  it('keeps acknowledged writes after a crash', async () => {
    let server = await start('--fsync', 'always', ...flags);
    await withClient(server, fill);
    await server.stop('SIGKILL');
    await new Promise((resolve) => setTimeout(resolve, 1000));
    server = await start('--fsync', 'always', ...flags);
    await withClient(server, check);
    await withClient(server, (client) => client.clear());
    await withClient(server, (client) => client.set('after', 'the clear'));
    await server.stop('SIGKILL');
    server = await start('--fsync', 'always', ...flags);
    await withClient(server, async (client) => {
      expect(await client.get('key 6')).toBeUndefined();
      expect(await client.get('after')).toBe('the clear');
    });
    await server.stop();
  });

  it('serves fifty concurrent writers with group commit', async () => {
    const server = await start('--fsync', 'always', ...flags);
    const sockets = await Promise.all(
      Array.from({ length: 50 }, () => RawSocket.connect(server.url)),
    );
    for (let round = 0; round < 20; round++) {
      for (const [n, socket] of sockets.entries()) socket.send(set(round, `k ${n}`, `${round}`));
      for (const socket of sockets) expect((await socket.take(1))[0]?.status).toBe(0);
    }
    const stats = await (await fetch(`${server.httpUrl}/v1/stats`)).json();
    expect(stats.log).toMatchObject({ fsync: 'always', state: 'running', records: 1000 });
    // Several writes share each sync.
    expect(stats.log.syncs).toBeLessThan(500);
    await server.stop();
  });
});

describe('a node with a log', () => {
  it.each(['everysec', 'never'])('keeps all writes after a clean shutdown (%s)', async (fsync) => {
    let server = await start('--fsync', fsync);
    await withClient(server, fill);
    expect((await server.stop()).code).toBe(0);
    await new Promise((resolve) => setTimeout(resolve, 1000));
    server = await start('--fsync', fsync);
    await withClient(server, check);
    expect((await server.stop()).code).toBe(0);
    const { stdout } = await orlop(['log', 'verify', temp.dataDir]);
    expect(stdout.match(/\.orlop .* intact$/gm)).toHaveLength(2);
  });

  it('restarts with its hot keys when it is full, and starts without their list', async () => {
    const flags = ['--memory', '16mb', '--threads', '1', '--fsync', 'always'];
    const path = join(temp.dataDir, 'RESIDENT');
    const hot = Array.from({ length: 100 }, (_, n) => `hot ${n}`);
    const value = 'v'.repeat(3000);
    const countHot = async (client: Client): Promise<number> =>
      (await client.getMany(hot)).filter((found) => found !== undefined).length;
    let server = await start(...flags);
    await withClient(server, async (client) => {
      await client.setMany(hot.map((key) => [key, value]));
      for (let round = 0; round < 60; round++) {
        await countHot(client);
        await client.setMany(Array.from({ length: 200 }, (_, n) => [`${round} ${n}`, value]));
      }
      await expect.poll(() => existsSync(path)).toBe(true);
      await client.del('hot 0');
    });
    for (const signal of ['SIGKILL', 'SIGTERM'] as const) {
      if (signal === 'SIGTERM') rmSync(path);
      await server.stop(signal);
      server = await start(...flags);
      expect(await withClient(server, countHot), signal).toBe(99);
    }
    await withClient(server, (client) => client.set('last', 'write'));
    await server.stop();
    truncateSync(path, 1000);
    server = await start(...flags);
    expect(server.output()).toContain('ignored an unreadable resident set');
    expect(await withClient(server, (client) => client.get('last'))).toBe('write');
    await server.stop();
  });

  it('writes nothing without a data directory', async () => {
    const server = await startServer();
    await withClient(server, fill);
    await server.stop();
    expect(existsSync(temp.dataDir)).toBe(false);
  });

  it('can restart with a different number of arenas', async () => {
    for (const arenas of ['3', '1', '2']) {
      const server = await start('--fsync', 'always', '--arenas', arenas, '--memory', '96mb');
      if (arenas === '3') await withClient(server, fill);
      else await withClient(server, (client) => client.incr('starts'));
      await server.stop('SIGKILL');
    }
    await new Promise((resolve) => setTimeout(resolve, 1000));
    const server = await start('--arenas', '4', '--memory', '96mb');
    await withClient(server, check);
    await withClient(server, async (client) => {
      expect(await client.get('starts')).toBe('2');
      await client.clear();
    });
    await server.stop();
    const again = await start();
    await withClient(again, async (client) => expect(await client.get('starts')).toBeUndefined());
    await again.stop();
  });

  it('locks its data directory', async () => {
    const server = await start();
    await expect(start()).rejects.toThrow(/another process uses/);
    await server.stop('SIGKILL');
    await (await start()).stop();
  });

  it('reports damage and refuses to start until the log is salvaged', async () => {
    const first = await start('--fsync', 'always');
    await withClient(first, (client) => client.set('a', '1'));
    await withClient(first, (client) => client.set('b', '2'));
    await withClient(first, (client) => client.set('c', '3'));
    await first.stop();
    const path = join(temp.dataDir, '0000000001.orlop');
    const bytes = readFileSync(path);
    bytes[128 + 50] = (bytes[128 + 50] ?? 0) ^ 1;
    writeFileSync(path, bytes);
    const failedStart = await orlop(['serve', '--port', '0', '--data-dir', temp.dataDir]);
    expect(failedStart.code).toBe(2);
    expect(failedStart.stderr).toMatch(/0000000001.orlop, offset 128: .*orlop log salvage/);
    const salvage = await orlop(['log', 'salvage', temp.dataDir]);
    expect(salvage.stdout).toMatch(/2 records salvaged into 0000000002.orlop/);
    const server = await start();
    await withClient(server, async (client) => {
      expect(await client.getMany(['a', 'b', 'c'])).toEqual([undefined, '2', '3']);
    });
    await server.stop();
  });

  it('is live but not ready while loading', async () => {
    const server = await start('--memory', '512mb');
    const socket = await RawSocket.connect(server.url);
    const value = Buffer.alloc(1000, 'x');
    for (let n = 0; n < 200_000; n += 1000) {
      socket.send(...Array.from({ length: 1000 }, (_, id) => set(id, `key ${n + id}`, value)));
      await socket.take(1000);
    }
    const { port } = server;
    await socket.close();
    await server.stop();
    const seen = new Set<string>();
    let starting = true;
    let refused = 0;
    const again = start('--memory', '512mb', '--port', `${port}`).finally(() => {
      starting = false;
    });
    while (starting) {
      for (const path of ['livez', 'readyz', 'v1/keys/key%200']) {
        const reply = await fetch(`http://127.0.0.1:${port}/${path}`).catch((error) => {
          if (seen.size > 0 && codeOf(error.cause) === 'ECONNREFUSED') refused++;
          return undefined;
        });
        const body = (await reply?.json().catch(() => ({}))) as { code?: string } | undefined;
        if (reply !== undefined) seen.add(`${path} ${reply.status} ${body?.code ?? ''}`);
      }
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
    // The handover between listeners takes under a millisecond on an idle machine.
    expect(refused).toBeLessThan(10);
    expect([...seen]).toContain('livez 200 ');
    expect([...seen]).toContain('readyz 503 LOADING');
    expect([...seen]).toContain('v1/keys/key%200 503 LOADING');
    const loaded = await again;
    expect(loaded.port).toBe(port);
    expect(loaded.output()).toMatch(/"records":200000,.*"msg":"data log loaded"/);
    await loaded.stop();
  });
});

it('loads no evicted key of a namespace after its clear and a crash', async () => {
  let server = await start('--memory', '32mb');
  await withClient(server, async (client) => {
    const pages = client.namespace('page');
    const value = 'p'.repeat(10_000);
    for (let first = 0; first < 5000; first += 100)
      await pages.setMany(Array.from({ length: 100 }, (_, n) => [first + n, value]));
    expect(await pages.get(0)).toBeUndefined();
    await pages.clear();
  });
  await server.stop('SIGKILL');
  server = await start('--memory', '32mb');
  await withClient(server, async (client) => {
    for await (const key of client.scan()) expect.fail(`${key} has returned`);
  });
  await server.stop();
});
