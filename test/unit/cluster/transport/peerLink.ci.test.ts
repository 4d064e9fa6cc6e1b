import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterEach, expect, test } from 'vitest';
import { type WebSocket, WebSocketServer } from 'ws';
import { seededRandom } from '../../../../src/base/random.js';
import { systemRuntime } from '../../../../src/base/runtime.js';
import { MIB } from '../../../../src/base/sizes.js';
import { sleep, systemTimers } from '../../../../src/base/timers.js';
import { Forwarder } from '../../../../src/cluster/transport/forwarder.js';
import { NO_CREDENTIALS } from '../../../../src/cluster/transport/peerCredentials.js';
import { PeerLink } from '../../../../src/cluster/transport/peerLink.js';
import type { HelloResponse } from '../../../../src/protocol/hello.js';
import { requestFrame } from '../../../../src/protocol/request.js';
import { responseMessage } from '../../../../src/protocol/response.js';
import { STATUS } from '../../../../src/protocol/status.js';
import {
  ENCODING_UTF8,
  OP_GET,
  OP_HELLO,
  REQUEST_OPCODE_AT,
  RESPONSE_FLAGS_AT,
  RESPONSE_HAS_VALUE,
  RESPONSE_VERSION,
} from '../../../../src/protocol/wire.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { member } from '../support/clusters.js';

const BOOT = '00000000000000b0';
const RUN = '00000000000000c0';

const HELLO_RESPONSE = responseMessage({
  id: 0,
  opcode: OP_HELLO,
  status: STATUS.OK,
  flags: RESPONSE_HAS_VALUE,
  encoding: ENCODING_UTF8,
  body: JSON.stringify({ node: 'b', boot: BOOT }),
});

const closing: (() => void)[] = [];
afterEach(() => {
  for (const close of closing.splice(0)) close();
});

/** Starts a server that responds to HELLO with the current result of `helloBody`. */
async function listener(helloBody: () => string): Promise<number> {
  const server = new WebSocketServer({ host: '127.0.0.1', port: 0 });
  closing.push(() => server.close());
  server.on('connection', (socket) => {
    closing.push(() => socket.terminate());
    socket.on('message', () => {
      const response = { id: 0, opcode: OP_HELLO, status: STATUS.OK, flags: RESPONSE_HAS_VALUE };
      socket.send(responseMessage({ ...response, encoding: ENCODING_UTF8, body: helloBody() }));
    });
  });
  await once(server, 'listening');
  return (server.address() as AddressInfo).port;
}

test.each([
  ['the expected node', { node: 'b', boot: BOOT, run: RUN }, true],
  ['a node with another name', { node: 'c', boot: BOOT, run: RUN }, false],
  ['a node with another instance id', { node: 'b', boot: RUN, run: RUN }, false],
  ['a standalone node', { server: 'orlop/0' }, false],
])('a link checks the identity of %s', async (_, first, isExpected) => {
  let helloBody: object = first;
  const port = await listener(() => JSON.stringify(helloBody));
  const wrongPeers: HelloResponse[] = [];
  const runs: (string | undefined)[] = [];
  const link = new PeerLink({
    host: '127.0.0.1',
    port,
    name: 'peer a',
    credentials: NO_CREDENTIALS,
    timers: systemTimers,
    random: seededRandom(1),
    expected: () => ({ id: 'b', instanceId: BOOT }),
    onWrongPeer: (hello) => wrongPeers.push(hello),
    onUp: (_send, run) => runs.push(run),
    onDown: () => {},
    onResponses: () => {},
  });
  closing.push(() => link.stop());
  link.start();
  if (!isExpected) {
    await expect.poll(() => wrongPeers.length).toBeGreaterThan(0);
    expect([link.up, runs]).toEqual([false, []]);
    helloBody = { node: 'b', boot: BOOT, run: RUN };
  }
  await expect.poll(() => link.up).toBe(true);
  expect(runs).toEqual([RUN]);
});

test('a link stays down if the HELLO response is malformed', async () => {
  let attempts = 0;
  const port = await listener(() => {
    attempts++;
    return 'no greeting';
  });
  const link = new PeerLink({
    host: '127.0.0.1',
    port,
    name: 'peer a',
    credentials: NO_CREDENTIALS,
    timers: systemTimers,
    random: seededRandom(1),
    expected: () => ({ id: 'b', instanceId: BOOT }),
    onUp: () => {},
    onDown: () => {},
    onResponses: () => {},
  });
  closing.push(() => link.stop());
  link.start();
  await expect.poll(() => attempts).toBeGreaterThan(1);
  expect(link.up).toBe(false);
});

test('messages of any size arrive whole and in order, also if the socket is full', async () => {
  const server = new WebSocketServer({ host: '127.0.0.1', port: 0 });
  closing.push(() => server.close());
  server.on('connection', (socket) =>
    socket.once('message', () => {
      socket.send(HELLO_RESPONSE);
      socket.on('message', (data) => {
        socket.ping();
        socket.send(data);
      });
    }),
  );
  await once(server, 'listening');
  const sizes = [1, 125, 126, 0xffff, 0x10000, 8 << 20, 3, 1 << 20, 200];
  const echoed: Buffer[] = [];
  const link = new PeerLink({
    ...systemRuntime,
    host: '127.0.0.1',
    port: (server.address() as AddressInfo).port,
    name: 'peer a',
    credentials: NO_CREDENTIALS,
    onUp: (send) => {
      const reused = new Uint8Array(Math.max(...sizes));
      for (const [n, size] of sizes.entries()) send(reused.fill(n).subarray(0, size));
    },
    onDown: () => {},
    onResponses: ({ bytes }) => echoed.push(Buffer.from(bytes)),
  });
  closing.push(() => link.stop());
  link.start();
  await expect.poll(() => echoed.map(({ length }) => length)).toEqual(sizes);
  expect(echoed.findIndex((bytes, n) => !bytes.equals(Buffer.alloc(bytes.length, n)))).toBe(-1);
});

const responseTo = (id: number): Uint8Array =>
  responseMessage({ id, opcode: OP_GET, status: STATUS.OK });

test.each([
  ['half a header', responseTo(2).subarray(0, 6)],
  ['no size', responseTo(2).fill(0, 0, 4)],
  ['a size beyond the message', responseTo(2).fill(99, 0, 1)],
  ['no room for its fields', responseTo(2).with(RESPONSE_FLAGS_AT, RESPONSE_VERSION)],
])('a response with %s closes only its connection', async (_, malformed) => {
  const server = new WebSocketServer({ host: '127.0.0.1', port: 0 });
  closing.push(() => server.close());
  let connections = 0;
  server.on('connection', (socket) => {
    const connection = ++connections;
    socket.on('message', (request: Buffer) => {
      if (request[REQUEST_OPCODE_AT] === OP_HELLO)
        socket.send(connection === 2 ? malformed : HELLO_RESPONSE);
      else if (connection > 1) socket.send(responseTo(4));
      else {
        socket.send(Buffer.concat([responseTo(1), malformed]));
        socket.send(responseTo(3));
      }
    });
  });
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const peer = { ...member('b'), instanceId: BOOT, host: '127.0.0.1', port };
  const sender = new Forwarder({ ...systemRuntime, self: () => 'a', credentials: NO_CREDENTIALS });
  closing.push(() => sender.stop());
  const frame = requestFrame({ id: 0, opcode: OP_GET, key: 'k' });
  const send = () =>
    new Promise((resolve) =>
      sender.request(peer, frame, Number.POSITIVE_INFINITY, (it) => resolve(it?.status)),
    );
  let messages = 0;
  sender.afterResponses = () => messages++;
  expect(await Promise.all([send(), send(), send()])).toEqual([STATUS.OK, undefined, undefined]);
  expect(messages).toBe(1);
  await expect.poll(() => sender.canReach(peer)).toBe(true);
  expect([await send(), connections]).toEqual([STATUS.OK, 3]);
});

/** A link whose timers the test advances, and the accepting side of its connection. */
async function linkWithManualTimers() {
  const server = new WebSocketServer({ host: '127.0.0.1', port: 0 });
  closing.push(() => server.close());
  await once(server, 'listening');
  const timers = new ManualTimers();
  const { port } = server.address() as AddressInfo;
  const state = { downs: 0, failures: [] as unknown[], send: (_: Uint8Array) => {} };
  const link = new PeerLink({
    host: '127.0.0.1',
    port,
    name: 'peer a',
    credentials: NO_CREDENTIALS,
    timers,
    random: seededRandom(1),
    expected: () => ({ id: 'b', instanceId: BOOT }),
    onUp: (send) => Object.assign(state, { send }),
    onDown: () => state.downs++,
    onResponses: () => {},
  });
  closing.push(() => link.stop());
  link.start();
  const [other, { socket }] = (await once(server, 'connection')) as [WebSocket, IncomingMessage];
  socket.on('error', (error: NodeJS.ErrnoException) => state.failures.push(error.code));
  other.on('message', () => other.send(HELLO_RESPONSE));
  await expect.poll(() => link.up).toBe(true);
  const passSeconds = async (seconds: number): Promise<void> => {
    for (let n = 0; n < seconds; n++) {
      timers.advance(1000);
      await sleep(systemTimers, 10);
    }
  };
  return { link, state, other, socket, passSeconds };
}

test('a silent connection is reset, discarding unsent data', async () => {
  const { link, state, other, passSeconds } = await linkWithManualTimers();
  await passSeconds(20);
  expect([link.up, state.downs]).toEqual([true, 0]);
  other.pause();
  await passSeconds(10);
  expect(state.downs).toBe(1);
  other.resume();
  await expect.poll(() => state.failures).toEqual(['ECONNRESET']);
});

test('a connection that is slow to take a large frame is reset only once it stops', async () => {
  const { state, other, socket, passSeconds } = await linkWithManualTimers();
  let untilBytes = 0;
  socket.on('data', () => socket.bytesRead >= untilBytes && other.pause());
  state.send(new Uint8Array(90 * MIB));
  for (let second = 0; second < 20 && state.downs === 0; second++) {
    untilBytes += 2 * MIB;
    other.resume();
    while (socket.bytesRead < untilBytes && state.downs === 0) await sleep(systemTimers, 1);
    await passSeconds(1);
  }
  expect(state.downs).toBe(0);
  await passSeconds(20);
  expect(state.downs).toBe(1);
});

test('a link to an invalid address fails without throwing', () => {
  const timers = new ManualTimers();
  const link = new PeerLink({
    host: '127.0.0.300',
    port: 7700,
    name: 'peer a',
    credentials: NO_CREDENTIALS,
    timers,
    random: seededRandom(1),
    expected: () => undefined,
    onUp: () => {},
    onDown: () => {},
    onResponses: () => {},
  });
  link.start();
  expect([link.up, link.failed]).toEqual([false, true]);
  link.stop();
});
