/** What somebody without the token can take from a node: memory, descriptors, time. */
import { readdirSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';
import { afterEach, describe, expect, it } from 'vitest';
import { LISTENERS } from './support/listeners.js';
import { framed, get, RawSocket } from './support/rawSocket.js';
import { type ServerOptions, startServer, type TestServer } from './support/server.js';

const TOKEN = 'secret';
const repeat = <T>(count: number, make: () => T): T[] => Array.from({ length: count }, make);

function silentSocket(port: number): Socket {
  const socket = connect(port, '127.0.0.1');
  socket.on('error', () => {});
  return socket;
}

describe.each(LISTENERS.slice(0, 3))('strangers ($name)', ({ flags }) => {
  let server: TestServer | undefined;
  const start = async (options: ServerOptions = {}) => {
    server = await startServer({ ...options, flags: [...flags, '--auth-token', TOKEN] });
    return server;
  };
  afterEach(async () => {
    expect(await server?.stop()).toEqual({ code: 0, signal: null });
    server = undefined;
  });

  it('do not hold half frames for long when they are many', async () => {
    const { url } = await start();
    const friend = await RawSocket.greeted(url, TOKEN);
    const strangers = await Promise.all(repeat(100, () => RawSocket.open(url)));
    const startMs = performance.now();
    for (const { stream } of strangers) stream.write(framed(2 ** 24));
    for (const { stream } of strangers) stream.write(Buffer.alloc(1000));
    const ends = await Promise.all(strangers.map(({ closed }) => closed));
    expect(new Set(ends.map(({ code }) => code))).toEqual(new Set([1006]));
    expect(performance.now() - startMs).toBeLessThan(5000);
    expect((await friend.ask(get(1, 'k'))).status).toBe(1);
    await friend.close();
  });

  it('leave descriptors for the node however many sockets they open', async () => {
    const { url, pid, port, output } = await start({ openFiles: 200 });
    expect(output()).toContain('raise ulimit -n');
    const friend = await RawSocket.greeted(url, TOKEN);
    const sockets = repeat(300, () => silentSocket(port));
    await pause(1000);
    expect(sockets.filter(({ closed }) => closed).length).toBeGreaterThan(100);
    expect(readdirSync(`/proc/${pid}/fd`).length).toBeLessThan(190);
    expect((await friend.ask(get(1, 'k'))).status).toBe(1);
    for (const socket of sockets) socket.destroy();
    await pause(100);
    expect((await RawSocket.greeted(url, TOKEN)).responses).toEqual([]);
  });
});
