import { once } from 'node:events';
import type { AddressInfo, Socket } from 'node:net';
import { expect, test } from 'vitest';
import { WebSocket, WebSocketServer } from 'ws';
import { systemTimers } from '../../../../../src/base/timers.js';
import { PortableWire } from '../../../../../src/server/listeners/node/portableWire.js';

const MIB = 1024 * 1024;

test('a socket of Node holds a bounded number of bytes for who does not read', async () => {
  const server = new WebSocketServer({ host: '127.0.0.1', port: 0 });
  await once(server, 'listening');
  const reader = new WebSocket(`ws://127.0.0.1:${(server.address() as AddressInfo).port}`);
  const [socket, request] = (await once(server, 'connection')) as [WebSocket, { socket: Socket }];
  await once(reader, 'open');
  reader.pause();
  const wire = new PortableWire(socket, request.socket, systemTimers, 8 * MIB);
  const bytes = new Uint8Array(MIB);
  const sent = Array.from({ length: 40 }, () => wire.send(bytes));
  expect(sent.at(-1)).toBe(2);
  expect(wire.getBufferedAmount()).toBeGreaterThan(8 * MIB);
  expect(wire.getBufferedAmount()).toBeLessThan(10 * MIB);
  reader.terminate();
  server.close();
});
