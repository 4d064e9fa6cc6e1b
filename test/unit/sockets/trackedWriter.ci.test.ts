import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import { createServer as createTlsServer } from 'node:tls';
import { expect, test } from 'vitest';
import { ignore } from '../../../src/base/ignore.js';
import { LINK_TLS } from '../../../src/cluster/transport/linkTls.js';
import { listenInTest } from '../../support/listen.js';

const built = (path: string): URL => new URL(`../../../dist/src/${path}`, import.meta.url);

/** It writes once the server's first byte shows that nothing else is left for it to read. */
const WRITER = `
  import { connect } from 'node:net';
  import { connectWithKey } from '${built('cluster/transport/linkTls.js')}';
  import { TrackedWriter } from '${built('sockets/trackedWriter.js')}';
  const [port, writes, bytes, transport] = process.argv.slice(1);
  const tcp = connect(Number(port), '127.0.0.1', () => {
    const key = { identity: 'test', psk: Buffer.alloc(32) };
    const socket = transport === 'TLS' ? connectWithKey(tcp, key) : tcp;
    socket.once('data', () => {
      const writer = new TrackedWriter(socket);
      for (let n = 0; n < Number(writes); n++) writer.write([Buffer.alloc(Number(bytes))]);
      const die = () => process.kill(process.pid, 'SIGKILL');
      if (writer.whenSent(die)) die();
    });
  });`;

test.each([
  ['TCP', 10, 8],
  ['TCP', 4_000_000, 8],
  ['TLS', 16_384, 1],
  ['TLS', 10, 8],
  ['TLS', 20_000, 8],
  ['TLS', 4_000_000, 8],
])(
  'over %s, writes of %i bytes that count as sent survive a kill',
  async (transport, bytes, writes) => {
    const server =
      transport === 'TLS'
        ? createTlsServer({ ...LINK_TLS, pskCallback: () => Buffer.alloc(32) })
        : createServer();
    const port = await listenInTest(server);
    const args = [
      '--input-type=module',
      '--eval',
      WRITER,
      ...[port, writes, bytes, transport].map(String),
    ];
    spawn(process.execPath, args, { stdio: 'inherit' });
    const event = transport === 'TLS' ? 'secureConnection' : 'connection';
    const [socket] = (await once(server, event)) as [Socket];
    let received = 0;
    socket.on('error', ignore).on('data', ({ length }) => {
      received += length;
    });
    socket.write('go');
    await new Promise((resolve) => socket.once('close', resolve));
    expect(received).toBe(writes * bytes);
  },
);
