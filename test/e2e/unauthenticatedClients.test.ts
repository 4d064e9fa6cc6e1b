/** Limits on the memory, file descriptors and time that unauthenticated clients can consume. */
import { readdirSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { afterEach, describe, expect, it } from 'vitest';
import { LISTENERS } from './support/listeners.js';
import { get, RawSocket, webSocketHeader } from './support/rawSocket.js';
import { type ServerOptions, startServer, type TestServer } from './support/server.js';

const TOKEN = 'secret';
const repeat = <T>(count: number, make: () => T): T[] => Array.from({ length: count }, make);

function silentSocket(port: number): Socket {
  const socket = connect(port, '127.0.0.1');
  socket.on('error', () => {});
  return socket;
}

describe.each(LISTENERS.slice(0, 3))('unauthenticated clients ($name)', ({ flags }) => {
  let server: TestServer | undefined;
  const start = async (options: ServerOptions = {}) => {
    server = await startServer({
      ...options,
      flags: [...flags, '--auth-token', TOKEN, ...(options.flags ?? [])],
    });
    return server;
  };
  afterEach(async () => {
    expect(await server?.stop()).toEqual({ code: 0, signal: null });
    server = undefined;
  });

  it('are disconnected before the frame timeout when many send partial frames', async () => {
    const { url } = await start({ flags: ['--frame-timeout', '10m'] });
    const authenticated = await RawSocket.connect(url, TOKEN);
    const unauthenticated = await Promise.all(repeat(100, () => RawSocket.open(url)));
    for (const { stream } of unauthenticated) stream.write(webSocketHeader(2 ** 24));
    for (const { stream } of unauthenticated) stream.write(Buffer.alloc(1000));
    const codes: number[] = [];
    for (const { closed } of unauthenticated) void closed.then(({ code }) => codes.push(code));
    // Each of at most two threads leaves 16 connections their full timeout.
    await expect.poll(() => codes.length).toBeGreaterThanOrEqual(100 - 2 * 16);
    expect(new Set(codes)).toEqual(new Set([1006]));
    for (const { stream } of unauthenticated) stream.destroy();
    expect((await authenticated.request(get(1, 'k'))).status).toBe(1);
    await authenticated.close();
  });

  it('cannot exhaust the file descriptors of the node', async () => {
    const { url, pid, port, output } = await start({ openFiles: 300 });
    expect(output()).toContain('raise ulimit -n');
    const authenticated = await RawSocket.connect(url, TOKEN);
    const sockets = repeat(400, () => silentSocket(port));
    await expect.poll(() => sockets.filter(({ closed }) => closed).length).toBeGreaterThan(100);
    expect(readdirSync(`/proc/${pid}/fd`).length).toBeLessThan(290);
    expect((await authenticated.request(get(1, 'k'))).status).toBe(1);
    for (const socket of sockets) socket.destroy();
    await expect.poll(async () => (await RawSocket.connect(url, TOKEN)).responses).toEqual([]);
  });
});
