import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { VERSION } from '../../src/base/version.js';
import { STATUS } from '../../src/protocol/status.js';
import {
  FLAG_TTL,
  FLAG_WITH_META,
  OP_CLEAR,
  OP_DELETE,
  OP_HELLO,
  OP_INCR,
  OP_MERGE,
  OP_PING,
  OP_SCAN,
  OP_SET,
} from '../../src/protocol/wire.js';
import { CONFIGURATIONS } from '../e2e/support/listeners.js';
import { frameOf, get, hello, helloValue, RawSocket, set } from '../e2e/support/rawSocket.js';
import { startServer, type TestServer } from '../e2e/support/server.js';
import { bySet } from '../support/sets.js';

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString();

describe.each(CONFIGURATIONS)('the wire protocol ($name)', ({ flags }) => {
  let server: TestServer;
  beforeAll(async () => {
    server = await startServer({ flags: [...flags, '--memory', '64mb', '--max-value', '1mb'] });
  });
  afterAll(async () => {
    expect(await server.stop()).toEqual({ code: 0, signal: null });
  });

  it('returns its version and limits in the HELLO response', async () => {
    const socket = await RawSocket.open(server.url);
    const response = await socket.request(hello(7));
    expect(response).toMatchObject({ id: 7, status: STATUS.OK, opcode: OP_HELLO, hasValue: true });
    const { node, cluster, boot, run, ...helloResponse } = JSON.parse(text(response.body));
    expect(node).toMatch(/^[A-Za-z0-9._-]+-\d+$/);
    // A standalone node forms a one-node cluster.
    const id = expect.stringMatching(/^[0-9a-f]{16}$/);
    expect(cluster).toEqual({ id, name: 'orlop', number: 1 });
    for (const each of [boot, run]) expect(each).toMatch(/^[0-9a-f]{16}$/);
    expect(helloResponse).toEqual({
      server: `orlop/${VERSION}`,
      protocol: 1,
      maxKey: 65_535,
      maxValue: 1024 * 1024,
      maxFrame: 1024 * 1024 + 128 * 1024,
      session: true,
    });
    await socket.close();
  });

  it('allows only PING before HELLO', async () => {
    const socket = await RawSocket.open(server.url);
    socket.send({ id: 1, opcode: OP_PING, value: 'echo' }, get(2, 'a'), set(3, 'a', 'b'));
    const [ping, read, write] = await socket.take(3);
    expect(ping).toMatchObject({ id: 1, status: STATUS.OK });
    expect(text(ping?.body ?? new Uint8Array())).toBe('echo');
    expect(read).toMatchObject({ id: 2, status: STATUS.UNAUTHENTICATED });
    expect(write).toMatchObject({ id: 3, status: STATUS.UNAUTHENTICATED });
    expect(await socket.request(hello(4))).toMatchObject({ id: 4, status: STATUS.OK });
    expect(await socket.request(get(5, 'a'))).toMatchObject({ status: STATUS.NOT_FOUND });
    await socket.close();
  });

  it('executes requests that follow HELLO in the same frame', async () => {
    const socket = await RawSocket.open(server.url);
    socket.send(hello(1), set(2, 'first', 'frame'), get(3, 'first'));
    const [helloResponse, write, read] = await socket.take(3);
    expect([helloResponse?.status, write?.status, read?.status]).toEqual([0, 0, 0]);
    expect(text(read?.body ?? new Uint8Array())).toBe('frame');
    await socket.close();
  });

  it('rejects an unsupported protocol version and closes', async () => {
    const socket = await RawSocket.open(server.url);
    const response = await socket.request(hello(1, '', 2));
    expect(response.status).toBe(STATUS.UNSUPPORTED_VERSION);
    const reason = 'only protocol version 1 is supported';
    expect(await socket.closed).toEqual({ code: 4400, reason });
  });

  it('keeps the connection after a malformed HELLO', async () => {
    const socket = await RawSocket.open(server.url);
    const bad = [
      { id: 1, opcode: OP_HELLO, value: helloValue() },
      { id: 2, opcode: OP_HELLO, key: 'x'.repeat(256), value: helloValue() },
      { id: 3, opcode: OP_HELLO, key: Uint8Array.of(0xff), value: helloValue() },
      { id: 4, opcode: OP_HELLO, key: 'test', value: Uint8Array.of(1, 0) },
      { id: 5, opcode: OP_HELLO, key: 'test', value: Uint8Array.of(1, 0, 1, 0) },
    ];
    for (const request of bad) {
      expect(await socket.request(request)).toMatchObject({ id: request.id, status: 16 });
    }
    expect((await socket.request(hello())).status).toBe(STATUS.OK);
    await socket.close();
  });

  it('stores, reads, counts, scans, removes and clears', async () => {
    const socket = await RawSocket.connect(server.url);
    const stored = await socket.request({
      id: 1,
      opcode: OP_SET,
      flags: FLAG_TTL | FLAG_WITH_META,
      ttlMs: 60_000,
      key: 'k',
      value: 'v',
    });
    const read = await socket.request(get(2, 'k'));
    expect(text(read.body)).toBe('v');
    expect(read.version).toBe(stored.version);
    expect(read.ttlMs).toBeGreaterThan(50_000);
    const counted = await socket.request({ id: 3, opcode: OP_INCR, key: 'n' });
    expect(text(counted.body)).toBe('1');
    const page = await socket.request({ id: 4, opcode: OP_SCAN });
    expect(page.status).toBe(STATUS.OK);
    expect((await socket.request({ id: 5, opcode: OP_DELETE, key: 'k' })).status).toBe(STATUS.OK);
    expect((await socket.request(get(6, 'k'))).status).toBe(STATUS.NOT_FOUND);
    expect((await socket.request({ id: 7, opcode: OP_CLEAR })).status).toBe(STATUS.OK);
    expect((await socket.request(get(8, 'n'))).status).toBe(STATUS.NOT_FOUND);
    await socket.close();
  });

  it('forbids MERGE for clients', async () => {
    const socket = await RawSocket.connect(server.url);
    const merge = { id: 1, opcode: OP_MERGE, flags: 1 << 1, version: 1n, key: 'k', value: 'v' };
    expect((await socket.request(merge)).status).toBe(STATUS.FORBIDDEN);
    await socket.close();
  });

  it('preserves request order on each of many connections', async () => {
    const sockets = await Promise.all(
      Array.from({ length: 10 }, () => RawSocket.connect(server.url)),
    );
    await Promise.all(
      sockets.map(async (socket, client) => {
        for (let id = 0; id < 200; id++)
          socket.send(set(id, `own:${client}`, `${id}`), get(id, `own:${client}`));
        const responses = await socket.take(400);
        const reads = responses.filter(({ hasValue }) => hasValue);
        expect(responses.map(({ id }) => id)).toEqual(responses.map((_, index) => index >> 1));
        expect(reads.map(({ id, body }) => text(body) === `${id}`)).toEqual(reads.map(() => true));
      }),
    );
    await Promise.all(sockets.map((socket) => socket.close()));
  });

  it('accepts values up to the limit and returns TOO_LARGE above it', async () => {
    const socket = await RawSocket.connect(server.url);
    const largest = Buffer.alloc(1024 * 1024, 7);
    expect((await socket.request(set(1, 'big', largest))).status).toBe(STATUS.OK);
    expect(Buffer.from((await socket.request(get(2, 'big'))).body).equals(largest)).toBe(true);
    const larger = await socket.request(set(3, 'bigger', Buffer.alloc(1024 * 1024 + 1)));
    expect(larger.status).toBe(STATUS.TOO_LARGE);
    expect((await socket.request(get(4, 'bigger'))).status).toBe(STATUS.NOT_FOUND);
    await socket.close();
  });

  it('sends a slow reader all responses in order', async () => {
    const socket = await RawSocket.connect(server.url);
    const value = Buffer.alloc(1024 * 1024, 9);
    await socket.request(set(1, 'slow', value));
    socket.stream.pause();
    const count = bySet({ ci: 60, nightly: 150 });
    for (let id = 0; id < count; id++)
      socket.socket.send(frameOf(get(id, 'slow'), get(id, 'none')));
    await new Promise((resolve) => setTimeout(resolve, 300));
    socket.stream.resume();
    const responses = await socket.take(2 * count);
    // Order is only guaranteed per key.
    for (const found of [true, false]) {
      const ids = responses.filter(({ status }) => (status === 0) === found).map(({ id }) => id);
      expect(ids).toEqual(Array.from({ length: count }, (_, id) => id));
    }
    expect(
      responses.every(({ body, status }) => body.length === (status === 0 ? value.length : 0)),
    ).toBe(true);
    await socket.close();
  });
});
