import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { createServer as createTlsServer } from 'node:tls';
import { expect, test } from 'vitest';
import { ignore } from '../../../src/base/ignore.js';
import { LINK_TLS } from '../../../src/cluster/transport/linkTls.js';
import { listenInTest } from '../../support/listen.js';

const built = (path: string): URL => new URL(`../../../dist/src/${path}`, import.meta.url);

/** It writes once the server's first byte shows that nothing else is left for it to read. */
const WRITER = `
  import { writeSync } from 'node:fs';
  import { connect } from 'node:net';
  import { setImmediate } from 'node:timers/promises';
  import { systemTimers } from '${built('base/timers.js')}';
  import { connectWithKey } from '${built('cluster/transport/linkTls.js')}';
  import { TrackedWriter } from '${built('sockets/trackedWriter.js')}';
  const [port, writes, bytes, transport] = process.argv.slice(1);
  const tcp = connect(Number(port), '127.0.0.1', () => {
    const key = { identity: 'test', psk: Buffer.alloc(32) };
    const socket = transport === 'TLS' ? connectWithKey(tcp, key) : tcp;
    socket.once('data', async () => {
      const writer = new TrackedWriter(socket, systemTimers);
      const write = () => writer.write([Buffer.alloc(Number(bytes))]);
      const die = () => process.kill(process.pid, 'SIGKILL');
      if (writes === 'until one waits') {
        let count = 0;
        for (write(); writer.whenSent(() => {}); write(), count++) await setImmediate();
        writeSync(1, String(count));
        die();
      }
      for (let n = 0; n < Number(writes); n++) write();
      if (writer.whenSent(die)) die();
    });
  });`;

/** Starts the writer, and returns it with the socket that it writes to. */
async function startWriter(transport: string, bytes: number, writes: number | string) {
  const server =
    transport === 'TLS'
      ? createTlsServer({ ...LINK_TLS, pskCallback: () => Buffer.alloc(32) })
      : createServer();
  const values = [await listenInTest(server), writes, bytes, transport].map(String);
  const args = ['--input-type=module', '--eval', WRITER, ...values];
  const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
  const event = transport === 'TLS' ? 'secureConnection' : 'connection';
  const [socket] = (await once(server, event)) as [Socket];
  socket.on('error', ignore).write('go');
  return { child, socket };
}

async function countBytes(socket: Socket): Promise<number> {
  let received = 0;
  socket.on('data', ({ length }) => {
    received += length;
  });
  await new Promise((resolve) => socket.once('close', resolve));
  return received;
}

test.each([
  ['TCP', 10, 8],
  ['TCP', 4_000_000, 8],
  ['TLS', 16_384, 1],
  ['TLS', 200_000, 1],
  ['TLS', 4_000_000, 1],
  ['TLS', 10, 8],
  ['TLS', 20_000, 8],
  ['TLS', 4_000_000, 8],
])(
  'over %s, writes of %i bytes that count as sent survive a kill',
  async (transport, bytes, writes) => {
    const { socket } = await startWriter(transport, bytes, writes);
    expect(await countBytes(socket)).toBe(writes * bytes);
  },
);

test.each(['TCP', 'TLS'])(
  'over %s, they also survive if a slow reader then responds',
  async (transport) => {
    const bytes = 8192;
    const { child, socket } = await startWriter(transport, bytes, 'until one waits');
    const [count] = await Promise.all([text(child.stdout), once(child, 'exit')]);
    socket.write('this resets the connection');
    expect(Number(count)).toBeGreaterThan(0);
    expect(await countBytes(socket)).toBeGreaterThanOrEqual(Number(count) * bytes);
  },
);
