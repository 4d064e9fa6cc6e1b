import { expect, it, vi } from 'vitest';
import type { RespConnection } from '../../../../src/redis/port/respConnection.js';
import { PipelineHarness } from '../../../support/pipelineHarness.js';
import { encodeCommand } from '../../../support/respClient.js';
import { connect, newNode } from './support/localNode.js';

/** Connections that share a batch. */
async function connectAll(count: number) {
  const node = newNode(new PipelineHarness());
  const clients: { connection: RespConnection; sentBytes: () => number }[] = [];
  const sends = [];
  for (let n = 0; n < count; n++) {
    const onConnection = (connection: RespConnection) =>
      clients.push({ connection, sentBytes: () => connection.replies.sentBytes });
    sends.push(await connect(node, { hasPeers: false, onConnection }));
    await sends[n]?.('echo ready');
  }
  return { node, clients, sends };
}

it('gives each of more connections than a batch holds its own replies', async () => {
  const { sends } = await connectAll(40);
  for (const commands of [1, 12, 30]) {
    await Promise.all(
      sends.map(async (send, n) => {
        const values = Array.from({ length: commands }, (_, k) => `${n}-${k}`.padEnd(25 * n, 'x'));
        const replies = await send(...values.flatMap((value) => [`set ${n} ${value}`, `get ${n}`]));
        expect(replies).toEqual(values.flatMap((value) => ['+OK', `$${value.length} ${value}`]));
      }),
    );
  }
});

it('keeps a command that a read cuts while later batches reuse its memory', async () => {
  const { node, clients } = await connectAll(3);
  const before = clients.map(({ sentBytes }) => sentBytes());
  const commands = clients.map((_, n) => Buffer.from(encodeCommand(['SET', `${n}`, `value ${n}`])));
  for (const [n, { connection }] of clients.entries()) {
    connection.socket.emit('data', commands[n]?.subarray(0, 20 + n));
    if (n > 0) node.timers.runUntilIdle();
  }
  for (const [n, { connection }] of clients.entries())
    connection.socket.emit('data', commands[n]?.subarray(20 + n));
  node.timers.runUntilIdle();
  expect(clients.map(({ sentBytes }, n) => sentBytes() - (before[n] ?? 0))).toEqual([5, 5, 5]);
  const send = await connect(node, { hasPeers: false });
  expect(await send('mget 0 1 2')).toEqual(['*3 $7 value 0 $7 value 1 $7 value 2']);
});

it('runs and answers the input of a connection that ends in the same turn', async () => {
  const { node, clients } = await connectAll(2);
  const before = clients.map(({ sentBytes }) => sentBytes());
  for (const { connection } of clients) connection.socket.emit('data', Buffer.from('incr n\r\n'));
  clients[0]?.connection.socket.emit('end');
  node.timers.runUntilIdle();
  expect(clients.map(({ sentBytes }, n) => sentBytes() - (before[n] ?? 0))).toEqual([4, 4]);
  expect(await (await connect(node, { hasPeers: false }))('get n')).toEqual(['$1 2']);
});

it('serves the read that wakes the thread at once, and the next ones together', async () => {
  const { node, clients } = await connectAll(3);
  for (const idleMs of [1, 2]) {
    Object.assign(node.timers, { idleMs: () => idleMs });
    const before = clients.map(({ sentBytes }) => sentBytes());
    const sent = () => clients.map(({ sentBytes }, n) => sentBytes() - (before[n] ?? 0));
    for (const { connection } of clients) connection.socket.emit('data', Buffer.from('incr n\r\n'));
    expect(sent()).toEqual([4, 0, 0]);
    node.timers.runUntilIdle();
    expect(sent()).toEqual([4, 4, 4]);
  }
});

it('counts a reply as unsent while the batch holds it', async () => {
  const { node, clients } = await connectAll(2);
  const [first, second] = clients.map(({ connection }) => connection);
  const stateOfFirst = () => ({ unsentBytes: first?.replies.unsentBytes, isIdle: first?.isIdle });
  const { recorder } = (second as RespConnection).replies;
  const onSecondInput = vi.spyOn(recorder, 'onInput').mockImplementationOnce(stateOfFirst);
  for (const { connection } of clients) connection.socket.emit('data', Buffer.from('incr n\r\n'));
  node.timers.runUntilIdle();
  expect(onSecondInput).toHaveReturnedWith({ unsentBytes: 4, isIdle: false });
  expect(stateOfFirst()).toEqual({ unsentBytes: 0, isIdle: true });
});

it.each([1, 4087, 4088, 20_000])(
  'keeps replies of %i bytes apart in a full batch',
  async (bytes) => {
    const { node, clients, sends } = await connectAll(34);
    const values = clients.map((_, n) => String.fromCharCode(65 + n).repeat(bytes));
    await sends[0]?.(...values.map((value, n) => `set ${n} ${value}`));
    const writes = clients.map(({ connection: { socket } }) => {
      // Output that is waiting makes all further output pass the stream.
      vi.spyOn(socket, 'writableLength', 'get').mockReturnValue(1);
      return vi.spyOn(socket, 'write').mockReturnValue(true);
    });
    // While the reply of the first is held, the second pushes a message to it.
    const [first, second] = clients.map(({ connection }) => connection);
    const { recorder } = (second as RespConnection).replies;
    vi.spyOn(recorder, 'onInput').mockImplementationOnce(() => first?.push(7));
    for (const [n, { connection }] of clients.entries())
      connection.socket.emit('data', Buffer.from(`get ${n}\r\n`));
    node.timers.runUntilIdle();
    const replies = values.map((value, n) => `$${bytes}\r\n${value}\r\n${n === 0 ? ':7\r\n' : ''}`);
    expect(writes.map(({ mock }) => mock.calls.join(''))).toEqual(replies);
  },
);

it('serves another connection in the middle of a long pipeline', async () => {
  const { node, clients } = await connectAll(2);
  const increments = Array(20_000).fill(Buffer.from(encodeCommand(['INCR', 'n'])));
  clients[0]?.connection.socket.emit('data', Buffer.concat(increments));
  clients[1]?.connection.socket.emit('data', Buffer.from('rename n early\r\n'));
  node.timers.runUntilIdle();
  const send = await connect(node, { hasPeers: false });
  const counts = await send('incrby early 0', 'incrby n 0');
  const [early = 0, late = 0] = counts.map((reply) => Number(reply.slice(1)));
  expect(early + late).toBe(20_000);
  expect(late).toBeGreaterThan(5_000);
});
