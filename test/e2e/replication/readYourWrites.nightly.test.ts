/**
 * Read-your-writes sessions on three nodes. Replication lag is induced by writing a large value
 * while the other nodes are frozen.
 */

import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { describe, expect, it, onTestFinished } from 'vitest';
import { WebSocket } from 'ws';
import { packageFile } from '../../../src/base/packageRoot.js';
import { connect } from '../../../src/client/index.js';
import { FrameWriter } from '../../../src/protocol/frameWriter.js';
import {
  decodeHelloResponse,
  encodeHello,
  type HelloResponse,
} from '../../../src/protocol/hello.js';
import { encodeRequest } from '../../../src/protocol/request.js';
import { ResponseReader } from '../../../src/protocol/responseReader.js';
import { OP_HELLO, SUBPROTOCOL } from '../../../src/protocol/wire.js';
import { tempDir } from '../../support/tempDir.js';
import { waitForView } from '../support/cluster.js';
import { NEAREST } from '../support/httpRequest.js';
import { RawSocket, get as rawGet, set as rawSet } from '../support/rawSocket.js';
import type { TestServer } from '../support/server.js';
import { TestCluster } from '../support/testCluster.js';

const NAMES = ['a', 'b', 'c'];
const LONG = 'x'.repeat(6 * 1024 * 1024);

async function put(server: TestServer, key: string, body: string, session = '') {
  const headers = { ...NEAREST, ...(session && { 'orlop-session': session }) };
  return fetch(`${server.httpUrl}/v1/keys/${key}`, { method: 'PUT', body, headers });
}

async function get(server: TestServer, key: string, session = ''): Promise<string | undefined> {
  const headers = { ...NEAREST, ...(session && { 'orlop-session': session }) };
  const reply = await fetch(`${server.httpUrl}/v1/keys/${key}`, { headers });
  const body = await reply.text();
  if (reply.status === 200) return body;
  expect(reply.status).toBe(404);
  return undefined;
}

/** Puts each node into a zone of its own. */
function flagsWith(...flags: string[]): (name: string) => string[] {
  return (name) => ['--memory', '128mb', '--zone', name, ...flags];
}

/** Returns a node's HELLO response. */
function fetchHello({ url }: TestServer): Promise<HelloResponse> {
  return new Promise((resolve, reject) => {
    const socket = new WebSocket(`${url}/v1`, [SUBPROTOCOL]);
    socket.on('error', reject);
    socket.on('open', () => {
      const writer = new FrameWriter(64);
      encodeRequest(writer, { id: 1, opcode: OP_HELLO, key: 'test', value: encodeHello('') });
      socket.send(writer.frame());
    });
    socket.on('message', (data: Buffer) => {
      const reader = new ResponseReader();
      reader.reset(new Uint8Array(data));
      reader.next();
      resolve(decodeHelloResponse(Buffer.from(reader.body()).toString()));
      socket.close();
    });
  });
}

describe('read-your-writes', () => {
  const cluster = TestCluster.shared(flagsWith('--replicas', '3', '--max-value', '16mb'));

  it('a session sees its writes while other reads may be stale', async () => {
    const [a, b, c] = cluster.abc;
    let stale = 0;
    for (let round = 0; round < 100 && (round < 10 || stale === 0); round++) {
      await Promise.all([b.freeze(), c.freeze()]);
      const reply = await put(a, 'lagging', `round ${round}:${LONG}`, 'new');
      expect(reply.status).toBe(204);
      const token = reply.headers.get('orlop-session') ?? '';
      const reads = Promise.all([get(c, 'lagging'), get(b, 'lagging', token)]);
      for (const { process } of [b, c]) process.kill('SIGCONT');
      const [plain, mine] = (await reads).map((value) => value?.split(':')[0]);
      if (plain !== `round ${round}`) stale++;
      expect(mine).toBe(`round ${round}`);
    }
    // Control: some reads without a session must be stale, or the test proves nothing.
    expect(stale).toBeGreaterThan(0);
    const invalid = { headers: { 'orlop-session': 'not a session token' } };
    expect((await fetch(`${b.httpUrl}/v1/keys/lagging`, invalid)).status).toBe(400);
  });

  it('without a session, a read sees the writes through other nodes by default', async () => {
    const nodes = cluster.abc;
    const sockets = await Promise.all(nodes.map(({ url }) => RawSocket.connect(url)));
    const routing = await Promise.all(nodes.map(({ url }) => RawSocket.connectRouting(url)));
    const urlAt = (n: number): string => `${nodes[n % 3]?.httpUrl}/v1/keys/ordered`;
    const readAll = (): Promise<string[]> =>
      Promise.all([
        ...nodes.map(async (_, n) => (await fetch(urlAt(n))).text()),
        ...sockets.map(
          async (it) => `${Buffer.from((await it.request(rawGet(1, 'ordered'))).body)}`,
        ),
      ]);
    for (let n = 0; n < 9; n++) {
      const long = nodes.map((node) => put(node, 'long', LONG.slice(0, 1 << 20)));
      const value = `round ${n}`;
      const socket = [undefined, sockets, routing][Math.floor(n / 3)]?.[n % 3];
      if (socket !== undefined) await socket.request(rawSet(1, 'ordered', value));
      else await fetch(urlAt(n), { method: 'PUT', body: value });
      expect(await readAll()).toEqual(Array(6).fill(value));
      await Promise.all(long);
    }
    expect((await fetch(urlAt(0), { headers: { 'orlop-routing': 'any' } })).status).toBe(400);
    await Promise.all([...sockets, ...routing].map((it) => it.close()));
  });

  it('concurrent writes through different nodes get different versions', async () => {
    const write = async ({ httpUrl }: TestServer) =>
      (await fetch(`${httpUrl}/v1/keys/tie`, { method: 'PUT', body: httpUrl })).headers.get('etag');
    for (let n = 0; n < 30; n++)
      expect(new Set(await Promise.all(cluster.abc.map(write))).size).toBe(3);
  });

  it('a client with a zone sees its own writes and deletes', async () => {
    const client = connect(cluster.abc[0].url, { zone: 'a', timeoutMs: 20_000 });
    onTestFinished(() => client.close());
    for (let n = 0; n < 20; n++) {
      const key = `zone ${n}`;
      await client.set(key, n);
      expect(await client.get(key)).toBe(n);
      await client.del(key);
      expect(await client.getMany([key])).toEqual([undefined]);
    }
  });

  it('HELLO identifies each node, and CLI commands share a session file', async () => {
    const servers = cluster.abc;
    const hellos = await Promise.all(servers.map(fetchHello));
    expect(hellos.map(({ node, session }) => [node, session])).toEqual(
      NAMES.map((name) => [name, true]),
    );
    expect(new Set(hellos.map(({ run }) => run)).size).toBe(3);
    for (const hello of hellos) expect(hello.boot).toMatch(/^[0-9a-f]{16}$/);
    const file = join(tempDir(), 'mine');
    const run = (words: readonly string[], { url }: TestServer) => {
      const command = [packageFile('dist', 'src', 'main.js'), ...words, '--session', file];
      return promisify(execFile)(process.execPath, [...command, '--url', url]);
    };
    await run(['set', 'note', 'kept'], servers[0]);
    expect((await run(['get', 'note'], servers[1])).stdout.trim()).toBe('kept');
  });

  it('a token works in another client and survives a node failure', async () => {
    const [a, b, c] = cluster.abc;
    const writer = connect(a.url, { session: true, zone: 'a', timeoutMs: 20_000 });
    onTestFinished(() => writer.close());
    const initialToken = writer.session?.token ?? '';
    await Promise.all(Array.from({ length: 100 }, (_, n) => writer.set(`key ${n}`, n)));
    const token = writer.session?.token ?? '';
    expect(token.length).toBeGreaterThan(initialToken.length);
    const reader = connect([b.url, c.url], { session: token, zone: 'b', timeoutMs: 20_000 });
    onTestFinished(() => reader.close());
    const keys = Array.from({ length: 100 }, (_, n) => `key ${n}`);
    expect(await reader.getMany(keys)).toEqual(keys.map((_, n) => n));
    await reader.set('key 0', 'mine');
    writer.session?.merge(reader.session?.token ?? '');
    expect(await writer.get('key 0')).toBe('mine');
    // Reads succeed without a once it has confirmed to another owner that the writes have arrived.
    const readsWithoutA = async (): Promise<boolean> => {
      await reader.get('key 1');
      await a.freeze();
      const value = await reader.get('key 1', { timeoutMs: 2000 }).catch(() => undefined);
      if (value === undefined) a.process.kill('SIGCONT');
      return value === 1;
    };
    await expect.poll(readsWithoutA).toBe(true);
    await a.stop('SIGKILL');
    await waitForView(b, 'a dead, b alive, c alive');
    expect(await reader.get('key 1')).toBe(1);
    expect(await writer.get('key 1')).toBe(1);
    expect(await writer.set('key 1', 'after')).toBe(true);
    reader.session?.merge(writer.session?.token ?? '');
    expect(await reader.get('key 1')).toBe('after');
    expect(() => reader.session?.merge('%')).toThrow(/token is malformed/);
  });
});

it('a forwarded write returns the watermark of the node that executed it', async () => {
  const servers = (await TestCluster.start(flagsWith('--replicas', '1'))).abc;
  for (let n = 0; n < 30; n++) {
    const [at = servers[0], other = servers[1]] = [servers[n % 3], servers[(n + 1) % 3]];
    const reply = await put(at, `key${n}`, String(n), 'new');
    expect(reply.status).toBe(204);
    expect(await get(other, `key${n}`, reply.headers.get('orlop-session') ?? '')).toBe(String(n));
  }
});
