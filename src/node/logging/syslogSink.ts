/**
 * Log lines to a syslog server, as RFC 5424 messages whose text is the JSON line. UDP carries one
 * message in a datagram (RFC 5426), and TCP prefixes each with its length (RFC 6587).
 */
import { createSocket } from 'node:dgram';
import { lookup } from 'node:dns/promises';
import { connect, type Socket } from 'node:net';
import { hostname } from 'node:os';
import type { SyslogConfig } from '../../config/config.js';
import type { Sink } from './logOutput.js';

const FACILITY_DAEMON = 3;
const SEVERITY_DEBUG = 7;
const SEVERITIES: Readonly<Record<string, number>> = { fatal: 2, error: 3, warn: 4, info: 6 };
/** Below rsyslog's default limit of 8096 bytes. */
const MAX_DATAGRAM_BYTES = 8000;
const CONNECT_TIMEOUT_MS = 10_000;
const KEEPALIVE_MS = 30_000;
const HOSTNAME = hostname().replace(/[^!-~]/g, '') || '-';

function toMessage(line: string): string {
  const { level, time } = JSON.parse(line);
  const priority = FACILITY_DAEMON * 8 + (SEVERITIES[level] ?? SEVERITY_DEBUG);
  const timestamp = new Date(time).toISOString();
  return `<${priority}>1 ${timestamp} ${HOSTNAME} orlop ${process.pid} - - ${line.trimEnd()}`;
}

export function openSyslogSink(config: SyslogConfig): Sink {
  return config.protocol === 'udp' ? udpSink(config) : tcpSink(config);
}

/** Cuts a long message between two characters. */
function toDatagram(line: string): Uint8Array {
  const message = toMessage(line);
  const bytes = new Uint8Array(Math.min(Buffer.byteLength(message), MAX_DATAGRAM_BYTES));
  return bytes.subarray(0, new TextEncoder().encodeInto(message, bytes).written);
}

function udpSink({ host, port }: SyslogConfig): Sink {
  return {
    write: async (lines) => {
      const { address, family } = await lookup(host);
      const socket = createSocket(family === 6 ? 'udp6' : 'udp4');
      try {
        for (const line of lines) {
          await new Promise<void>((resolve, reject) => {
            socket.removeAllListeners('error').on('error', reject);
            socket.send(toDatagram(line), port, address, (error) =>
              error ? reject(error) : resolve(),
            );
          });
        }
      } finally {
        socket.close();
      }
    },
  };
}

/**
 * Only connecting has a timeout. A new connection to a server that does not read would only lose
 * more lines, uncounted, in the buffers of the kernel.
 */
function openConnection({ host, port }: SyslogConfig): Socket {
  const socket = connect({ host, port, timeout: CONNECT_TIMEOUT_MS });
  socket.once('timeout', () => socket.destroy(new Error('timed out connecting')));
  socket.once('connect', () => socket.setTimeout(0).setKeepAlive(true, KEEPALIVE_MS));
  // An error reaches the callback of the write. Reading notices that the server has closed.
  return socket.on('error', () => {}).resume();
}

function tcpSink(config: SyslogConfig): Sink {
  let socket: Socket | undefined;
  return {
    write: (lines) => {
      const frames = lines.map(toMessage).map((text) => `${Buffer.byteLength(text)} ${text}`);
      const current = socket?.writable ? socket : openConnection(config);
      socket = current;
      return new Promise((resolve, reject) => {
        current.write(frames.join(''), (error) => {
          // A write that is cancelled by a reset may report no error of its own.
          const failure = current.errored ?? error;
          if (failure) reject(failure);
          else resolve();
        });
      });
    },
    close: () => socket?.destroy(),
  };
}
