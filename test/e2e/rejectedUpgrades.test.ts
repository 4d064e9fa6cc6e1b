import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { connect } from 'node:net';
import { expect, it } from 'vitest';
import { LISTENER_NAMES } from './support/listeners.js';
import { startTemporaryServer } from './support/temporaryServer.js';

const SOCKETS = 30;
const WITHOUT_SUBPROTOCOL = [
  'GET /v1 HTTP/1.1',
  'host: 127.0.0.1',
  'connection: upgrade',
  'upgrade: websocket',
  'sec-websocket-version: 13',
  'sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==',
].join('\r\n');

it.runIf(process.platform === 'linux').each(LISTENER_NAMES)(
  'the %s listener leaks no socket if a client sends after a rejected upgrade',
  async (listener) => {
    const server = await startTemporaryServer({ flags: ['--listener', listener] });
    const open = (): number => readdirSync(`/proc/${server.pid}/fd`).length;
    const before = open();
    for (let n = 0; n < SOCKETS; n++) {
      const socket = connect({ host: '127.0.0.1', port: server.port, allowHalfOpen: true });
      socket.on('error', () => undefined).write(`${WITHOUT_SUBPROTOCOL}\r\n\r\n`);
      expect(String(await once(socket, 'data'))).toMatch(/^HTTP\/1.1 4/);
      socket.end('x');
    }
    await expect.poll(open, { timeout: 10_000 }).toBeLessThan(before + SOCKETS / 2);
  },
);
