import { once } from 'node:events';
import type { AddressInfo, Socket } from 'node:net';
import { expect, test } from 'vitest';
import { WebSocket, WebSocketServer } from 'ws';
import { systemTimers } from '../../../../../src/base/timers.js';
import { NodeSocket } from '../../../../../src/server/listeners/node/nodeSocket.js';

const MIB = 1024 * 1024;

test('NodeSocket bounds the bytes buffered for a client that does not read', async () => {
  const server = new WebSocketServer({ host: '127.0.0.1', port: 0 });
  await once(server, 'listening');
  const reader = new WebSocket(`ws://127.0.0.1:${(server.address() as AddressInfo).port}`);
  const [socket, request] = (await once(server, 'connection')) as [WebSocket, { socket: Socket }];
  await once(reader, 'open');
  reader.pause();
  const adapter = new NodeSocket(socket, request.socket, systemTimers, 8 * MIB);
  const bytes = new Uint8Array(MIB);
  const sent = Array.from({ length: 40 }, () => adapter.send(bytes));
  expect(sent.at(-1)).toBe(2);
  expect(adapter.getBufferedAmount()).toBeGreaterThan(8 * MIB);
  expect(adapter.getBufferedAmount()).toBeLessThan(10 * MIB);
  reader.terminate();
  server.close();
});
