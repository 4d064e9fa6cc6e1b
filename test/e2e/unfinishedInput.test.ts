/** Unfinished input counts toward a thread's memory for connections, on every protocol. */
import { once } from 'node:events';
import { connect as connectHttp2 } from 'node:http2';
import { connect, type Socket } from 'node:net';
import { beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { WebSocket } from 'ws';
import { ignore } from '../../src/base/ignore.js';
import { MIB } from '../../src/base/sizes.js';
import { planMemory } from '../../src/config/processBudget.js';
import { ALPN_PROTOCOLS, SOCKET_PATH, SUBPROTOCOL } from '../../src/protocol/wire.js';
import { upTo } from '../support/stores.js';
import { tempDir } from '../support/tempDir.js';
import { makeCertificate, writeCertificate } from './support/certificates.js';
import { HAS_NATIVE } from './support/listeners.js';
import { frameOf, hello, set, webSocketHeader } from './support/rawSocket.js';
import { RPC_PORT_FLAGS, startServer, type TestServer } from './support/server.js';

const HOST = '127.0.0.1';
const LIMIT_MIB = 256;
const VALUE_BYTES = 2_000_000;
const PART = Buffer.alloc(1_500_000, 'v');
const UPLOADS = 10;
const { budget } = planMemory({ cores: 2, memoryBytes: LIMIT_MIB * MIB }, { threads: 1 });
/** The limit is checked only after some growth, so one more may stay. */
const FITTING = Math.ceil(budget.connectionBytes / PART.length) + 1;
const certificate = await makeCertificate();
const tls = { ca: certificate.cert };

/** Opens a connection that sends `PART`, of a longer value. */
type Upload = (server: TestServer) => Socket | Promise<Socket>;

function sendRaw(port: number, ...parts: (string | Uint8Array)[]): Socket {
  const socket = connect(port, HOST).resume();
  for (const part of parts) socket.write(part);
  return socket;
}

function u32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

/** With the ALPN names of the client, a TLS connection goes to the native listener. */
async function openWebSocket({ url }: TestServer, ALPNProtocols = ALPN_PROTOCOLS) {
  const options = { ...tls, ALPNProtocols };
  const socket = new WebSocket(`${url}${SOCKET_PATH}`, SUBPROTOCOL, options).on('error', ignore);
  await once(socket, 'open');
  socket.send(frameOf(hello()));
  await once(socket, 'message');
  return { socket, stream: (socket as unknown as { _socket: Socket })._socket };
}

const inOneFrame =
  (protocols?: string[]): Upload =>
  async (server) => {
    const { stream } = await openWebSocket(server, protocols);
    stream.write(Buffer.concat([webSocketHeader(VALUE_BYTES), PART]));
    return stream;
  };

const inFragments =
  (bytes: number): Upload =>
  async (server) => {
    const { socket, stream } = await openWebSocket(server);
    for (let at = 0; at < PART.length; at += bytes) {
      socket.send(PART.subarray(at, at + bytes), { fin: false });
      socket.pong();
    }
    return stream;
  };

const overHttp =
  (header: string, body: string | Buffer): Upload =>
  ({ port }) =>
    sendRaw(port, `PUT /v1/keys/k HTTP/1.1\r\nhost: localhost\r\n${header}\r\n\r\n`, body);

const overGrpc: Upload = ({ grpcPort }) => {
  const socket = connect(grpcPort, HOST);
  const session = connectHttp2(`http://${HOST}`, { createConnection: () => socket });
  const headers = {
    ':method': 'POST',
    ':path': '/orlop.v1.Cache/Set',
    'content-type': 'application/grpc',
  };
  const call = session.on('error', ignore).request(headers).on('error', ignore);
  call.write(Buffer.concat([Buffer.of(0), u32(VALUE_BYTES), PART]));
  return socket;
};

const WEBSOCKETS: Record<string, Upload> = {
  'one WebSocket frame': inOneFrame(),
  'large WebSocket fragments': inFragments(100_000),
  'small WebSocket fragments': inFragments(5_000),
};
const OTHERS: Record<string, Upload> = {
  'an HTTP body': overHttp(`content-length: ${PART.length + 1}`, PART),
  'HTTP chunks': overHttp(
    'transfer-encoding: chunked',
    `64\r\n${'v'.repeat(100)}\r\n`.repeat(PART.length / 100),
  ),
  gRPC: overGrpc,
  Thrift: ({ thriftPort }) => sendRaw(thriftPort, u32(VALUE_BYTES), Buffer.of(0x80), PART),
  Redis: ({ respPort }) =>
    sendRaw(respPort, `*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$${VALUE_BYTES}\r\n`, PART),
};
const OVER_TLS: Record<string, Upload> = {
  'a frame of the client': inOneFrame(),
  'a frame of a browser': inOneFrame(['http/1.1']),
};

const PORTS = ['--resp-port', '0', ...RPC_PORT_FLAGS];
const NODES = [
  {
    name: 'portable',
    flags: ['--listener', 'portable', ...PORTS],
    uploads: { ...WEBSOCKETS, ...OTHERS },
  },
  ...(HAS_NATIVE ? [{ name: 'native', flags: ['--listener', 'native'], uploads: WEBSOCKETS }] : []),
  { name: 'TLS', flags: writeCertificate(tempDir(), 'node', certificate), uploads: OVER_TLS },
];

describe.each(NODES)('a $name node', ({ name, flags, uploads }) => {
  let server: TestServer;
  beforeAll(async () => {
    const limits = ['--memory-limit', `${LIMIT_MIB}mb`, '--threads', '1', '--frame-timeout', '10m'];
    server = await startServer({
      flags: [...limits, ...flags],
      tls: name === 'TLS' ? tls : undefined,
    });
    return () => server.stop('SIGKILL');
  });

  it.each(Object.entries(uploads))(
    'closes those that stall in %s, and no other',
    async (_, upload) => {
      // This connection has received more than any of them, but has finished its messages.
      const { socket: other } = await openWebSocket(server);
      const store = async (): Promise<void> => {
        other.send(frameOf(set(1, 'other', PART)));
        await once(other, 'message');
      };
      for (const _ of upTo(3)) await store();
      const sockets = await Promise.all(upTo(UPLOADS).map(() => upload(server)));
      for (const socket of sockets) socket.on('error', ignore);
      onTestFinished(() => {
        other.terminate();
        for (const socket of sockets) socket.destroy();
      });
      const countOpen = (): number => sockets.filter(({ destroyed }) => !destroyed).length;
      await expect.poll(countOpen).toBeLessThanOrEqual(FITTING);
      expect([countOpen() > 0, other.readyState]).toEqual([true, WebSocket.OPEN]);
      await store();
    },
  );
});
