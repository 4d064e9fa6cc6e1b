import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { describe, expect, onTestFinished, test } from 'vitest';
import { sendSyscall } from '../../../../src/server/ports/sendSyscall.js';
import { descriptorOf, writeStart } from '../../../../src/sockets/directSocket.js';

async function openPair(): Promise<[Socket, Socket]> {
  const server = createServer({ pauseOnConnect: true });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const peer = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [[socket]] = await Promise.all([once(server, 'connection'), once(peer, 'connect')]);
  server.close();
  onTestFinished(() => void socket.destroy());
  return [socket, peer];
}

describe.each([
  ['send(2)', sendSyscall],
  ["Node's write", undefined],
])('%s', (_name, send) => {
  test('keeps the order of reused shared memory when the kernel takes only a part', async () => {
    const [socket, peer] = await openPair();
    const bytes = new Uint8Array(new SharedArrayBuffer(100_000), 3);
    const expected: Buffer[] = [];
    while (socket.writableLength < 2 * bytes.length) {
      writeStart(socket, descriptorOf(socket), bytes.fill(expected.length), 99_001, send);
      expected.push(Buffer.from(bytes.subarray(0, 99_001)));
    }
    socket.end();
    expect((await buffer(peer)).equals(Buffer.concat(expected))).toBe(true);
  });

  test('leaves a reset connection to the stream, which reports it', async () => {
    const [socket, peer] = await openPair();
    await once(peer.resetAndDestroy(), 'close');
    const write = () => writeStart(socket, descriptorOf(socket), Uint8Array.of(1), 1, send);
    const writes = setInterval(write, 1);
    onTestFinished(() => clearInterval(writes));
    expect((await once(socket, 'error'))[0].code).toMatch(/EPIPE|ECONNRESET/);
  });
});
