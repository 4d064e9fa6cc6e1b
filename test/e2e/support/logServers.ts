/** Servers that receive a node's log, and that a test can stall. */
import { once } from 'node:events';
import { createServer as createHttpServer, type IncomingHttpHeaders } from 'node:http';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { expect, onTestFinished } from 'vitest';

/** The JSON lines of a node, without those that the command prints itself at the start and stop. */
export function loggedLines(output: string): string[] {
  return output.match(/^\{(?!.*"msg":"(listening"|SIGTERM: draining)).*/gm) ?? [];
}

abstract class LogServer {
  /** The JSON lines that have arrived. */
  readonly lines: string[] = [];
  port = 0;
  protected readonly sockets = new Set<Socket>();
  protected abstract readonly server: Server;

  /** Listens until the end of the test; after `stop`, on the same port. */
  async start(port = this.port): Promise<this> {
    this.server.on('connection', (socket) => this.sockets.add(socket.on('error', () => {})));
    await once(this.server.listen(port, '127.0.0.1'), 'listening');
    this.port = (this.server.address() as AddressInfo).port;
    onTestFinished(() => this.stop());
    return this;
  }

  async stop(): Promise<void> {
    for (const socket of this.sockets) socket.destroy();
    await new Promise((resolve) => this.server.close(resolve));
  }
}

/** Syslog over TCP, with octet counting. */
export class SyslogServer extends LogServer {
  isStalled = false;
  protected readonly server = createServer((socket) => {
    let rest = Buffer.alloc(0);
    socket.on('data', (chunk: Buffer) => {
      rest = Buffer.concat([rest, chunk]);
      for (let start = rest.indexOf(' ') + 1; start > 0; start = rest.indexOf(' ') + 1) {
        const end = start + Number(rest.toString('utf8', 0, start));
        if (end > rest.length) break;
        this.lines.push(rest.toString('utf8', rest.indexOf('{'), end));
        rest = rest.subarray(end);
      }
    });
    if (this.isStalled) socket.pause();
  });

  resume(): void {
    this.isStalled = false;
    for (const socket of this.sockets) socket.resume();
  }
}

/** Loki's push API. */
export class LokiServer extends LogServer {
  /** The status of the responses; 0 sends none. */
  status = 204;
  readonly requests: IncomingHttpHeaders[] = [];
  protected readonly server = createHttpServer(async (request, response) => {
    const body = await text(request).catch(() => undefined);
    const { status } = this;
    if (body === undefined) return;
    this.requests.push(request.headers);
    expect(`${request.method} ${request.url}`).toBe('POST /loki/api/v1/push');
    expect(request.headers['content-type']).toBe('application/json');
    if (status === 204) this.#accept(body);
    if (status !== 0) response.writeHead(status).end();
  });

  #accept(body: string): void {
    for (const { stream, values } of JSON.parse(body).streams) {
      for (const [nanoseconds, line] of values) {
        const { time, level, node, cluster } = JSON.parse(line);
        expect(stream).toEqual({ service_name: 'orlop', cluster, node, level });
        expect(nanoseconds).toBe(String(BigInt(time) * 1_000_000n));
        this.lines.push(line);
      }
    }
  }
}
