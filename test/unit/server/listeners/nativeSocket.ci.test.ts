import { expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import type { Limits } from '../../../../src/pipeline/sessions/limits.js';
import type { UwsSocket } from '../../../../src/server/listeners/uws/binding.js';
import { NativeSocket } from '../../../../src/server/listeners/uws/nativeSocket.js';
import { createSocketBuffers } from '../../../../src/server/listeners/uws/socketBuffers.js';
import type { Connection } from '../../../../src/server/websocket/connection.js';
import { BUFFERED, DROPPED, SENT } from '../../../../src/server/websocket/socket.js';
import { MIN_FRAGMENT_BYTES } from '../../../../src/sockets/frameFastPath.js';
import { seed } from '../../../support/seed.js';

const BUDGET_BYTES = 100_000;

/** A socket whose kernel takes `roomBytes`. It records the messages and its largest buffer. */
function open(buffers = createBuffers()) {
  const wire = { roomBytes: 0, bufferedBytes: 0, peakBytes: 0, messages: [] as Buffer[] };
  const fragments: Buffer[] = [];
  const write = (isFirst: boolean, isLast: boolean) => (bytes: Uint8Array) => {
    expect(fragments.length === 0).toBe(isFirst);
    fragments.push(Buffer.from(bytes));
    if (isLast) wire.messages.push(Buffer.concat(fragments.splice(0)));
    wire.bufferedBytes += bytes.length;
    wire.peakBytes = Math.max(wire.peakBytes, wire.bufferedBytes);
    return flush();
  };
  const flush = (): number => {
    const bytes = Math.min(wire.roomBytes, wire.bufferedBytes);
    wire.roomBytes -= bytes;
    wire.bufferedBytes -= bytes;
    return wire.bufferedBytes === 0 ? SENT : BUFFERED;
  };
  const native: UwsSocket = {
    send: write(true, true),
    sendFirstFragment: write(true, false),
    sendFragment: write(false, false),
    sendLastFragment: write(false, true),
    getBufferedAmount: () => wire.bufferedBytes,
    ping: () => {},
    end: () => socket.onClose(),
    close: () => socket.onClose(),
  };
  const socket: NativeSocket = new NativeSocket(native, buffers);
  const connection = { receive() {}, onDrain() {}, onClose() {} };
  socket.connection = connection as unknown as Connection;
  const read = (bytes: number): void => {
    wire.roomBytes += bytes;
    flush();
    socket.onDrain();
  };
  return { socket, connection, wire, read };
}

function createBuffers() {
  const discarded: number[] = [];
  const discard = ({ length }: Uint8Array): void => void discarded.push(length);
  return { spareBytes: BUDGET_BYTES, maxBufferedBytes: 10_000_000, discard, discarded };
}

test.each([0, BUDGET_BYTES])(
  `output arrives in order, and its buffer stays within a budget of %i (seed ${seed})`,
  (spareBytes) => {
    const random = seededRandom(seed);
    const { socket, wire, read } = open({ ...createBuffers(), spareBytes });
    const sent: Buffer[] = [];
    for (let n = 0; n < 100; n++) {
      const message = Buffer.alloc(1 + Math.floor(200_000 * random.fraction() ** 3), `${n},`);
      sent.push(Buffer.from(message));
      socket.send(message);
      message.fill(0);
      if (random.fraction() < 0.3) read(Math.floor(400_000 * random.fraction()));
    }
    expect(wire.peakBytes).toBeLessThanOrEqual(spareBytes + MIN_FRAGMENT_BYTES);
    socket.end(1000, '');
    expect(wire.messages.map((it, n) => sent[n]?.equals(it))).toEqual(sent.map(() => true));
  },
);

test('a message waits behind a last fragment that the kernel has not taken', () => {
  const { socket, wire, read } = open({ ...createBuffers(), spareBytes: 0 });
  read(MIN_FRAGMENT_BYTES);
  socket.send(new Uint8Array(2 * MIN_FRAGMENT_BYTES));
  socket.send(new Uint8Array(100));
  read(2 * MIN_FRAGMENT_BYTES);
  expect(wire.peakBytes).toBe(MIN_FRAGMENT_BYTES);
  expect(wire.messages.map(({ length }) => length)).toEqual([2 * MIN_FRAGMENT_BYTES, 100]);
});

test('waiting output counts as buffered, up to the limit', () => {
  const { socket, read } = open({ ...createBuffers(), maxBufferedBytes: 500_000 });
  const results = [1, 2, 3].map(() => socket.send(new Uint8Array(300_000)));
  expect(results).toEqual([BUFFERED, BUFFERED, DROPPED]);
  expect(socket.getBufferedAmount()).toBeGreaterThan(600_000);
  read(600_000);
  expect(socket.getBufferedAmount()).toBe(0);
});

test('input beyond the budget is discarded, until a socket returns its part', () => {
  const buffers = createBuffers();
  const [first, second, closing] = [open(buffers), open(buffers), open(buffers)];
  for (const { socket } of [first, first, second]) socket.receive(new Uint8Array(90_000), true);
  closing.connection.receive = () => closing.socket.close();
  closing.socket.receive(new Uint8Array(80_000), true);
  first.socket.close();
  second.socket.receive(new Uint8Array(70_000), true);
  second.socket.close();
  expect(buffers).toMatchObject({ discarded: [90_000], spareBytes: BUDGET_BYTES });
});

test.runIf(process.platform === 'linux')('discarding touches no byte outside the message', () => {
  const bytes = Buffer.alloc(400_000, 1);
  createSocketBuffers({} as Limits).discard(bytes.subarray(100_001, 300_001));
  expect(bytes[200_000]).toBe(0);
  expect(bytes.indexOf(0)).toBeGreaterThan(100_000);
  expect(bytes.lastIndexOf(0)).toBeLessThan(300_001);
});
