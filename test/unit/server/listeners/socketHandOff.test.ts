/** Uses real sockets. The receivers run on this thread; `test/e2e` covers worker threads. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { buffer, text } from 'node:stream/consumers';
import { MessageChannel } from 'node:worker_threads';
import { expect, onTestFinished, test, vi } from 'vitest';
import {
  receiveSockets,
  SocketDistributor,
} from '../../../../src/server/listeners/socketHandOff.js';
import {
  type DirectSocket,
  descriptorOf,
  writeDirectly,
} from '../../../../src/sockets/directSocket.js';

const HOST = '127.0.0.1';

/** Replies with its name and the whole request, after the client has half-closed. */
const echoAs = (name: string) => (socket: Socket) => {
  let request = '';
  socket.on('data', (chunk) => (request += chunk));
  socket.on('end', () => socket.end(`${name} ${request}`));
};

async function listen() {
  const distributor = new SocketDistributor(echoAs('main'));
  const port = await distributor.listen(HOST, 0);
  onTestFinished(() => distributor.stop());
  const attach = (serve: (socket: DirectSocket) => void) => {
    const receiver = receiveSockets(serve);
    onTestFinished(() => receiver.close());
    distributor.attach(receiver.target);
    return receiver;
  };
  const request = (body: string): Promise<string> => text(connect(port, HOST).end(body));
  return { distributor, port, attach, request };
}

test('sockets go round-robin to the attached receivers, or stay if there is none', async () => {
  const { distributor, attach, request } = await listen();
  const replies = [await request('0')];
  const [a, b] = [attach(echoAs('a')), attach(echoAs('b'))];
  for (const body of '1234') replies.push(await request(body));
  distributor.detach(a.target);
  for (const body of '56') replies.push(await request(body));
  b.close();
  await once(b.target, 'close');
  replies.push(await request('7'));
  expect(replies).toEqual(['main 0', 'a 1', 'b 2', 'a 3', 'b 4', 'b 5', 'b 6', 'main 7']);
});

test('the main thread makes no Socket for a connection that it hands off', async () => {
  const { attach, request } = await listen();
  const onSocket = vi.fn();
  subscribe('net.server.socket', onSocket);
  onTestFinished(() => void unsubscribe('net.server.socket', onSocket));
  expect([await request('0'), onSocket.mock.calls.length]).toEqual(['main 0', 1]);
  attach(echoAs('a'));
  expect([await request('1'), onSocket.mock.calls.length]).toEqual(['a 1', 1]);
});

test('a socket in transit to a receiver that ends is closed', async () => {
  const { distributor, port } = await listen();
  const { port1: unresponsive, port2: target } = new MessageChannel();
  distributor.attach(target);
  // The first message is the shared counter.
  await once(unresponsive, 'message');
  const client = connect(port, HOST);
  await once(unresponsive, 'message');
  unresponsive.close();
  expect(await text(client)).toBe('');
});

test('a receiver can be attached again, and is registered once', async () => {
  const { distributor, attach, request } = await listen();
  const { target } = attach(echoAs('a'));
  distributor.detach(target);
  distributor.attach(target);
  expect(await request('1')).toBe('a 1');
  expect(target.listenerCount('message')).toBe(1);
});

test('a socket that has arrived stays open when its receiver ends', async () => {
  const { attach, port } = await listen();
  const receiver = attach((socket) => {
    echoAs('a')(socket);
    receiver.close();
  });
  const client = connect(port, HOST);
  await once(receiver.target, 'close');
  expect(await text(client.end('later'))).toBe('a later');
});

test('direct writes stay in order when the kernel takes only a part', async () => {
  const { attach, port } = await listen();
  const accepted = new Promise<DirectSocket>(attach);
  const client = connect(port, HOST);
  const socket = await accepted;
  const sent: Buffer[] = [];
  const parts = [Buffer.alloc(7), Buffer.alloc(300_001)];
  // The client cannot read during this loop. The last rounds queue behind the partial write.
  for (let queued = 0; queued < 3; queued += socket.writableLength > 0 ? 1 : 0) {
    for (const [n, part] of parts.entries()) part.fill(`${n} of ${sent.length};`);
    writeDirectly(socket, descriptorOf(socket), parts);
    sent.push(Buffer.concat(parts));
  }
  for (const part of parts) part.fill(0);
  socket.resume().end();
  expect((await buffer(client)).equals(Buffer.concat(sent))).toBe(true);
});

test('a direct write does not overtake a queued one, although the kernel has room', async () => {
  const { attach, port } = await listen();
  const accepted = new Promise<DirectSocket>(attach);
  const client = connect(port, HOST);
  const socket = await accepted;
  socket.cork();
  socket.write('first ');
  writeDirectly(socket, descriptorOf(socket), [Buffer.from('second')]);
  socket.resume().end();
  expect(await text(client)).toBe('first second');
});

test('a direct write to a closed socket does not use its former descriptor', async () => {
  const { attach, port } = await listen();
  const sockets: DirectSocket[] = [];
  attach((socket) => sockets.push(socket));
  const clients = [connect(port, HOST), connect(port, HOST)];
  await expect.poll(() => sockets.length).toBe(2);
  const [closed, open] = sockets as [DirectSocket, DirectSocket];
  closed.destroy();
  // As if the kernel had given the closed socket's number to the open one.
  writeDirectly(closed, descriptorOf(open), [Buffer.from('not for this client')]);
  open.resume().end();
  expect(await Promise.all(clients.map((client) => text(client)))).toEqual(['', '']);
});
