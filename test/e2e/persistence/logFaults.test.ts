/** Disk failures, injected into system calls with strace. */

import { existsSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { describe, expect, it } from 'vitest';
import { ignore } from '../../../src/base/ignore.js';
import { OP_GET } from '../../../src/protocol/wire.js';
import { openClient } from '../../support/openClient.js';
import { bySet } from '../../support/sets.js';
import { upTo } from '../../support/stores.js';
import { tempDir, useTempDir } from '../../support/tempDir.js';
import { fetchView, NO_IO_THREADS } from '../support/cluster.js';
import { RawSocket, set } from '../support/rawSocket.js';
import { startServer, type TestServer } from '../support/server.js';
import { startTemporaryServer } from '../support/temporaryServer.js';
import { TestCluster } from '../support/testCluster.js';

const temp = useTempDir();

/** Starts a node with an strace fault injection, such as `fdatasync:error=EIO:when=7`. */
function startFaulty(fault: string, ...flags: string[]): Promise<TestServer> {
  const [call = ''] = fault.split(':');
  const strace = ['strace', '-f', '--seccomp-bpf', '-qq', '-o', '/dev/null', '-e', `trace=${call}`];
  return startTemporaryServer({
    wrapper: [...strace, '-e', `inject=${fault}`],
    flags: ['--data-dir', temp.dataDir, ...flags],
  });
}

const http = async (server: TestServer, path: string, init: RequestInit = {}) => {
  const reply = await fetch(`${server.httpUrl}${path}`, init);
  const body = await reply.text();
  return { status: reply.status, body, json: () => JSON.parse(body) };
};

/** Stops a node that runs under strace. */
async function stopNode(server: TestServer): Promise<void> {
  const { pid } = (await http(server, '/v1/stats')).json().server;
  process.kill(pid, 'SIGTERM');
  await server.exited;
}

/** Writes until a write is rejected. Returns the error and the last acknowledged value. */
async function writeUntilRejected(
  server: TestServer,
): Promise<{ status: number; error: string; acknowledged: number }> {
  for (let n = 0; n < 500; n++) {
    const reply = await http(server, '/v1/keys/key', { method: 'PUT', body: `${n}` });
    if (reply.status !== 204) {
      return { status: reply.status, error: reply.json().code, acknowledged: n - 1 };
    }
  }
  throw new Error('no write was rejected');
}

it('a sync that hangs fails the writes until it returns', async () => {
  const server = await startFaulty('fdatasync:delay_enter=20000000:when=12', '--fsync', 'always');
  expect(await writeUntilRejected(server)).toMatchObject({ error: 'DISK_FAILED' });
  const put = () => http(server, '/v1/keys/other', { method: 'PUT', body: 'v' });
  const [rejected, ready, metrics, status] = await Promise.all([
    put(),
    http(server, '/readyz'),
    http(server, '/metrics'),
    http(server, '/cache/cluster/status'),
  ]);
  expect([rejected.json().code, ready.json().code]).toEqual(['DISK_FAILED', 'DISK_FAILED']);
  expect(metrics.body).toMatch(/^orlop_log_state\{state="hung"\} 1$/m);
  expect(status.body).toContain(`the disk of ${temp.dataDir} does not respond`);
  expect((await http(server, '/v1/keys/other')).status).toBe(404);
  await expect.poll(async () => (await put()).status, { interval: 500 }).toBe(204);
  await stopNode(server);
});

/** Makes an I/O thread's write of the text `hang` block for as long as the file `hung` exists. */
const hangingWrites = (hung: string): string => `
  const fs = require('node:fs');
  const { writeSync } = fs;
  if (require('node:worker_threads').workerData?.lane) fs.writeSync = (...args) => {
    const [, bytes, at, length] = args;
    if (Buffer.from(bytes.subarray?.(at, at + length) ?? '').includes('hang')) {
      fs.writeFileSync(${JSON.stringify(hung)}, '');
      while (fs.existsSync(${JSON.stringify(hung)}))
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50);
    }
    return writeSync(...args);
  };`;

it('the peers take over while a thread hangs in its write, long before it is stuck', async () => {
  const [preload, hung] = [join(tempDir(), 'preload.cjs'), join(tempDir(), 'hung')];
  writeFileSync(preload, hangingWrites(hung));
  const first = ['--threads', '2', '--thread-timeout', '1h', '--data-dir', temp.dataDir];
  const cluster = await TestCluster.start((_, n) => (n === 0 ? first : []), 3, {
    environment: (_, n) => (n === 0 ? { NODE_OPTIONS: `--require ${preload}` } : {}),
  });
  const [, b] = cluster.abc;
  await cluster.waitUntilReady();
  // During a sync, the log thread makes the write.
  for (let n = 0; !existsSync(hung); n++)
    await Promise.race([cluster.put(0, `key ${n}`, 'hang').catch(ignore), setTimeout(200)]);
  await expect.poll(() => fetchView(b)).toContain('a dead');
  for (const key of 'abcdefghijkl') {
    // Only a master can test a condition.
    const init = { method: 'PUT', body: 'v', headers: { 'if-match': '*' } };
    await expect.poll(async () => (await http(b, `/v1/keys/${key}`, init)).status).toBe(412);
  }
  rmSync(hung);
  await expect.poll(() => fetchView(b)).not.toContain('a dead');
});

describe('a failed sync', () => {
  const codes = bySet({ ci: ['ENOSPC'], nightly: ['EIO', 'ENOSPC'] });
  it.each(codes)('fails all further writes while reads continue (%s)', async (code) => {
    const server = await startFaulty(`fdatasync:error=${code}:when=8`, '--fsync', 'always');
    const { status, error, acknowledged } = await writeUntilRejected(server);
    expect([status, error]).toEqual([500, 'DISK_FAILED']);
    for (let n = 0; n < 5; n++) {
      const reply = await http(server, '/v1/keys/key', { method: 'PUT', body: 'more' });
      expect([reply.status, reply.json().code]).toEqual([500, 'DISK_FAILED']);
    }
    const read = await http(server, '/v1/keys/key');
    expect(read.status).toBe(200);
    expect(Number(read.body)).toBeGreaterThanOrEqual(acknowledged);
    expect((await http(server, '/livez')).status).toBe(200);
    const ready = await http(server, '/readyz');
    expect([ready.status, ready.json().code]).toEqual([503, 'DISK_FAILED']);
    expect((await http(server, '/metrics')).body).toMatch(/^orlop_log_state\{state="failed"\} 1$/m);
    expect(server.output()).toMatch(new RegExp(`"reason":"${code}[^\n]*"msg":"log I/O failed`));
    await stopNode(server);
    const again = await startServer({ flags: ['--data-dir', temp.dataDir, '--fsync', 'always'] });
    const kept = await http(again, '/v1/keys/key');
    expect(Number(kept.body)).toBeGreaterThanOrEqual(acknowledged);
    await again.stop();
  });
});

describe('a full disk', () => {
  // Node has no name for EDQUOT, so only a real system call shows how it arrives.
  const quota = { fsync: 'everysec', code: 'EDQUOT' };
  const cases = bySet({ ci: [quota], nightly: [quota, { fsync: 'always', code: 'ENOSPC' }] });
  it.each(cases)('rejects writes until space is available ($code)', async ({ fsync, code }) => {
    const server = await startFaulty(`pwrite64:error=${code}:when=12..30`, '--fsync', fsync);
    const first = await writeUntilRejected(server);
    expect([first.status, first.error]).toEqual([507, 'DISK_FULL']);
    expect((await http(server, '/v1/keys/key')).status).toBe(200);
    expect((await http(server, '/readyz')).status).toBe(200);
    const stats = (await http(server, '/v1/stats')).json();
    expect(stats.log).toMatchObject({ state: 'full', disk_full_count: 1 });
    const socket = await RawSocket.connect(server.url);
    expect((await socket.request(set(1, 'key', 'v'))).status).toBe(28);
    for (let attempt = 0; attempt < 1200; attempt++) {
      const reply = await http(server, '/v1/keys/key', { method: 'PUT', body: '1000' });
      if (reply.status === 204) break;
      await setTimeout(50);
    }
    expect((await http(server, '/v1/stats')).json().log.state).toBe('running');
    expect(server.output()).toMatch(/"msg":"log disk has space again; accepting writes"/);
    await stopNode(server);
    const again = await startServer({ flags: [...NO_IO_THREADS, '--data-dir', temp.dataDir] });
    expect((await http(again, '/v1/keys/key')).body).toBe('1000');
    await again.stop();
  });

  it('gives MISCONF to Redis clients, and leaves their connections usable', async () => {
    const server = await startFaulty('pwrite64:error=ENOSPC:when=12+', '--resp-port', '0');
    const writeUntilFailed = async (n: number): Promise<void> => {
      const client = await openClient(server.respPort);
      const commands = [
        ['SELECT', 1],
        ['INCR', n],
        ['MULTI'],
        ['INCR', n],
        ['EXEC'],
        ['SELECT', 1],
      ];
      let replies = '';
      while (!replies.includes('-'))
        replies = (await client.pipeline(commands)).map(({ raw }) => raw).join('');
      expect(replies).toMatch(
        /^\+OK\s+(:\d+|-MISCONF .*)\s+\+OK\s+\+QUEUED\s+(\*1\s+)?-MISCONF .*\s+\+OK\s+$/,
      );
      expect(await client.raw('SET', n, 0)).toMatch(/^-MISCONF /);
      expect(await client.raw('GET', n)).toMatch(/^\$/);
    };
    await Promise.all(upTo(4).map(writeUntilFailed));
  });

  it('with on-disk-full continue, accepts writes and loads nothing after a crash', async () => {
    const server = await startFaulty(
      'pwrite64:error=ENOSPC:when=12+',
      '--on-disk-full',
      'continue',
    );
    const put = async (body: string): Promise<number> =>
      (await http(server, '/v1/keys/key', { method: 'PUT', body })).status;
    while ((await http(server, '/v1/stats')).json().log.state === 'running')
      expect(await put('old')).toBe(204);
    expect([await put('new'), (await http(server, '/v1/keys/key')).body]).toEqual([204, 'new']);
    const metrics = (await http(server, '/metrics')).body;
    expect(metrics).toMatch(/^orlop_log_state\{state="abandoned"\} 1$/m);
    expect(metrics).toMatch(/^orlop_disk_free_bytes [1-9]/m);
    await expect
      .poll(async () => (await http(server, '/cache/cluster/status')).json().health.issues)
      .toContainEqual(expect.stringContaining(`the disk of ${temp.dataDir} was full`));
    await expect.poll(() => readdirSync(temp.dataDir).join()).not.toContain('.orlop');
    process.kill((await http(server, '/v1/stats')).json().server.pid, 'SIGKILL');
    await server.exited;
    const again = await startServer({ flags: [...NO_IO_THREADS, '--data-dir', temp.dataDir] });
    expect((await http(again, '/v1/keys/key')).status).toBe(404);
    await again.stop();
  });

  it('with on-disk-full continue, starts, and never loads an outdated value', async () => {
    const put = async (server: TestServer, body: string): Promise<number> =>
      (await http(server, '/v1/keys/key', { method: 'PUT', body })).status;
    const flags = ['--data-dir', temp.dataDir, '--fsync', 'always'];
    const first = await startServer({ flags });
    await put(first, 'old');
    await first.stop('SIGKILL');
    // The first start finds a log with an open end, and the second an abandoned one.
    for (const status of [200, 404]) {
      const server = await startFaulty('pwrite64:error=ENOSPC', '--on-disk-full', 'continue');
      await expect.poll(async () => (await http(server, '/readyz')).status).toBe(200);
      expect((await http(server, '/v1/keys/key')).status).toBe(status);
      expect(await put(server, 'new')).toBe(204);
      expect((await http(server, '/v1/stats')).json().log.state).toBe('abandoned');
      await stopNode(server);
    }
  });
});

describe('too many connections', () => {
  it('do not exhaust the file descriptors that the log needs', async () => {
    const flags = ['--data-dir', temp.dataDir, '--data-file-size', '1mb', '--max-value', '1mb'];
    // Node opens modules concurrently, so a much lower limit can fail the start.
    const server = await startServer({ openFiles: 300, flags });
    const socket = await RawSocket.connect(server.url);
    const value = Buffer.alloc(100_000, 'x');
    // Later requests reuse this connection, because the node accepts no further ones.
    await http(server, '/v1/stats');
    const idle = Array.from({ length: 400 }, () => connect(server.port, '127.0.0.1'));
    for (const each of idle) each.on('error', () => undefined);
    for (let compactions = 0; compactions === 0; ) {
      for (let writes = 0; writes < 50; writes++) {
        expect((await socket.request(set(1, 'key', value))).status).toBe(0);
      }
      compactions = (await http(server, '/v1/stats')).json().log.compactions;
    }
    for (const each of idle) each.destroy();
    socket.socket.terminate();
    expect(await server.stop()).toMatchObject({ code: 0 });
  });
});

describe('a slow disk', () => {
  it('delays write responses but not unrelated reads', async () => {
    const server = await startFaulty('fdatasync:delay_enter=400000', '--fsync', 'always');
    const sockets = await Promise.all([1, 2, 3].map(() => RawSocket.connect(server.url)));
    const [reader, ...writers] = sockets as [RawSocket, ...RawSocket[]];
    const waits: number[] = [];
    const isOvertakenByReads = async (): Promise<boolean> => {
      const startMs = performance.now();
      const writes = writers.map((socket, n) => socket.request(set(1, `key ${n}`, 'v')));
      let isAnswered = false;
      void Promise.race(writes).then(() => (isAnswered = true));
      for (const id of upTo(10)) await reader.request({ id, opcode: OP_GET, key: 'none' });
      const isOvertaken = !isAnswered;
      for (const response of await Promise.all(writes)) expect(response.status).toBe(0);
      waits.push(performance.now() - startMs);
      return isOvertaken;
    };
    // A stall can hold the reads back, but reads that wait for the disk would never overtake.
    await expect.poll(isOvertakenByReads).toBe(true);
    expect(Math.min(...waits)).toBeGreaterThan(400);
    for (const socket of sockets) socket.socket.terminate();
    await stopNode(server);
  });

  it('bounds the log backlog and returns BUSY @nightly', async () => {
    const flags = ['--fsync', 'everysec', '--max-value', '1mb'];
    // Both stalls together must stay below the five seconds after which a disk counts as hung.
    const server = await startFaulty('pwrite64:delay_enter=2000000:when=20..21', ...flags);
    // Together they write more than the feed holds.
    const sockets = await Promise.all(upTo(24).map(() => RawSocket.connect(server.url)));
    const value = Buffer.alloc(500_000, 'x');
    let [busy, pending] = [0, 0];
    const endMs = performance.now() + 60_000;
    const writeAll = (): void => {
      for (const [id, socket] of sockets.entries()) socket.send(set(1, `key ${id}`, value));
    };
    // Responses wait for the log, so a round is sent ahead to fill the feed during the stall.
    writeAll();
    while (busy === 0 && performance.now() < endMs) {
      writeAll();
      const { log } = (await http(server, '/v1/stats')).json();
      pending = Math.max(pending, log.pending_bytes);
      for (const { status } of (await Promise.all(sockets.map((it) => it.take(1)))).flat()) {
        if (status === 21) busy++;
        else expect(status).toBe(0);
      }
    }
    expect(busy).toBeGreaterThan(0);
    expect(pending).toBeLessThan(20_000_000);
    const metrics = (await http(server, '/metrics')).body;
    expect(metrics).toMatch(/^orlop_log_deferred_total [1-9]/m);
    for (const { socket } of sockets) socket.terminate();
    await stopNode(server);
  });
});
