import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { afterEach, describe, expect, it } from 'vitest';
import { messageOf } from '../../../../src/base/errors.js';
import { systemTimers } from '../../../../src/base/timers.js';
import {
  Discovery,
  REFRESH_INTERVAL_MS,
  type Resolve,
  splitAddress,
  staticSource,
} from '../../../../src/cluster/discovery/discovery.js';
import { resolveAt, resolveHost, withFailureLog } from '../../../../src/cluster/discovery/dns.js';
import { joinFileSource } from '../../../../src/cluster/discovery/joinFile.js';
import { openUdp } from '../../../../src/cluster/transport/udp.js';
import { World } from '../../../sim/world.js';
import { dnsServer } from '../../../support/dnsServer.js';
import { ProviderHarness } from '../../../support/providerHarness.js';
import { tempDir } from '../../../support/tempDir.js';

const closers: (() => void)[] = [];
afterEach(() => {
  for (const close of closers.splice(0)) close();
});

async function until(done: () => boolean): Promise<void> {
  for (let waitedMs = 0; !done() && waitedMs < 15_000; waitedMs += 20) await wait(20);
}

const never: Resolve = (_, callback) => callback([]);

describe('splitAddress', () => {
  it('parses a host and a port', () => {
    expect(splitAddress('10.0.0.1:7701')).toEqual({ host: '10.0.0.1', port: 7701 });
    expect(splitAddress('[fd00::1]:1')).toEqual({ host: 'fd00::1', port: 1 });
    expect(splitAddress('node-1.example:65535')).toEqual({ host: 'node-1.example', port: 65_535 });
    expect(splitAddress('localhost:7701')?.host).toBe('127.0.0.1');
    for (const address of ['10.0.0.1', ':7701', 'a:0', 'a:65536', 'a b:1', 'a:1:2', '']) {
      expect(splitAddress(address)).toBeUndefined();
    }
  });
});

describe('discovery', () => {
  it('lists static addresses immediately', () => {
    const world = new World(1);
    const source = staticSource(['10.0.0.1:7701', '[fd00::1]:7701']);
    const discovery = new Discovery([source], never, world.addHost().timers);
    discovery.start();
    expect(discovery.seeds()).toEqual([
      { address: '10.0.0.1:7701', endpoints: ['10.0.0.1:7701'] },
      { address: '[fd00::1]:7701', endpoints: ['[fd00::1]:7701'] },
    ]);
  });

  it('follows DNS changes and keeps the last result on failure', async () => {
    const hosts = { now: ['10.0.0.1', '10.0.0.2'] };
    const { server, asked: queries } = await dnsServer(hosts);
    const source = staticSource(['nodes.example:7701']);
    // Simulated timers avoid waiting for the refresh interval.
    const world = new World(1);
    const discovery = new Discovery([source], resolveAt(server), world.addHost().timers);
    discovery.start();
    const endpoints = (): string => discovery.seeds()[0]?.endpoints.join() ?? '';
    await until(() => endpoints() !== '');
    expect(endpoints()).toBe('10.0.0.1:7701,10.0.0.2:7701');
    hosts.now = ['10.0.0.3'];
    world.run(REFRESH_INTERVAL_MS);
    await until(() => endpoints() === '10.0.0.3:7701');
    expect(endpoints()).toBe('10.0.0.3:7701');
    hosts.now = [];
    const before = queries();
    world.run(REFRESH_INTERVAL_MS);
    await until(() => queries() > before + 1);
    await wait(50);
    expect(endpoints()).toBe('10.0.0.3:7701');
    discovery.stop();
  });

  it('rereads a seed file, and keeps its last seeds and logs while it is broken', () => {
    const folder = tempDir();
    const path = join(folder, 'seeds');
    const harness = new ProviderHarness();
    const source = joinFileSource(path, harness.deps);
    expect(source.addresses()).toEqual([]);
    writeFileSync(path, '10.0.0.1:7701 # the first\n10.0.0.2:7701, 10.0.0.3:7701\nnonsense\n');
    expect(source.addresses()).toEqual(['10.0.0.1:7701', '10.0.0.2:7701', '10.0.0.3:7701']);
    rmSync(path);
    expect(source.addresses()).toHaveLength(3);
    harness.nowMs += 60_000;
    writeFileSync(path, '<html>Bad Gateway</html>');
    expect(source.addresses()).toHaveLength(3);
    writeFileSync(path, '10.0.0.9:7701\n');
    expect(source.addresses()).toEqual(['10.0.0.9:7701']);
    writeFileSync(path, '# none\n');
    expect(source.addresses()).toEqual([]);
    expect(harness.lines).toEqual([
      expect.stringMatching(/^warn file discovery failed.*no such file/),
      expect.stringMatching(/^warn file discovery failed.*not HOST:GOSSIP_PORT/),
      'info file discovery recovered {}',
    ]);
  });

  it('logs a name that does not resolve once a minute, and its recovery', () => {
    const harness = new ProviderHarness();
    let hosts: string[] = [];
    const resolve = withFailureLog((_, callback) => callback(hosts), harness.deps);
    const results: (readonly string[])[] = [];
    for (hosts of [[], [], ['10.0.0.1'], ['10.0.0.2']]) resolve('a', (one) => results.push(one));
    expect(results).toEqual([[], [], ['10.0.0.1'], ['10.0.0.2']]);
    expect(harness.lines).toEqual([
      expect.stringMatching(/^warn cannot resolve a seed.*"host":"a"/),
      'info the seed resolves again {"host":"a"}',
    ]);
  });

  it('does not queue lookups behind one that hangs', () => {
    const world = new World(1);
    const pending: ((hosts: string[]) => void)[] = [];
    const resolve: Resolve = (_, callback) => void pending.push(callback);
    const discovery = new Discovery([staticSource(['a:7701'])], resolve, world.addHost().timers);
    discovery.start();
    world.run(10 * REFRESH_INTERVAL_MS);
    expect(pending).toHaveLength(1);
    pending[0]?.([]);
    world.run(REFRESH_INTERVAL_MS);
    pending[1]?.(['10.0.0.1']);
    expect(discovery.seeds()).toEqual([{ address: 'a:7701', endpoints: ['10.0.0.1:7701'] }]);
  });

  it('limits the number of addresses', () => {
    const world = new World(1);
    const many = Array.from({ length: 100 }, (_, n) => `10.0.0.${n}:7701`);
    const discovery = new Discovery([staticSource(many)], never, world.addHost().timers);
    discovery.start();
    expect(discovery.seeds().length).toBe(64);
  });
});

describe('a UDP socket', () => {
  const open = (host = '127.0.0.1', port = 0) => {
    return openUdp(host, port, (error) => expect.unreachable(messageOf(error)));
  };

  it('reports handler errors and keeps receiving', async () => {
    const failures: string[] = [];
    const socket = await openUdp('127.0.0.1', 0, (error) => failures.push(messageOf(error)));
    socket.onDatagram((_, bytes) => {
      throw new Error(Buffer.from(bytes).toString());
    });
    for (const text of ['one', 'two']) socket.send(`127.0.0.1:${socket.port}`, Buffer.from(text));
    await until(() => failures.length === 2);
    expect(failures.sort()).toEqual(['one', 'two']);
    await socket.close();
  });

  it('delivers datagrams with their source endpoint', async () => {
    const [a, b] = [await open(), await open()];
    const got: string[] = [];
    b.onDatagram((from, bytes) => got.push(`${from} ${Buffer.from(bytes).toString()}`));
    a.send(`127.0.0.1:${b.port}`, Buffer.from('hello'));
    await until(() => got.length > 0);
    expect(got).toEqual([`127.0.0.1:${a.port} hello`]);
    await Promise.all([a.close(), b.close()]);
    a.send('127.0.0.1:9', Buffer.from('after the end'));
  });

  it('recognizes its own endpoints', async () => {
    const [bound, any] = [await open(), await open('0.0.0.0')];
    const from: string[] = [];
    any.onDatagram((endpoint) => from.push(endpoint));
    any.send(`127.0.0.1:${any.port}`, Buffer.from('x'));
    await until(() => from.length > 0);
    expect(from.map((endpoint) => any.isOwn(endpoint))).toEqual([true]);
    expect(any.isOwn(`127.0.1.1:${any.port}`)).toBe(true);
    expect(any.isOwn(`192.0.2.1:${any.port}`)).toBe(false);
    expect(any.isOwn(`127.0.0.1:${bound.port}`)).toBe(false);
    expect(bound.isOwn(`127.0.0.1:${bound.port}`)).toBe(true);
    expect(bound.isOwn(`127.0.0.2:${bound.port}`)).toBe(false);
    await Promise.all([bound.close(), any.close()]);
  });

  it('fails with advice if its port is in use', async () => {
    const first = await open();
    await expect(open('127.0.0.1', first.port)).rejects.toThrow(
      /is already in use: set gossip-port/,
    );
    await first.close();
  });

  it('survives sending to a closed port', async () => {
    const socket = await open();
    const gone = await open();
    await gone.close();
    for (let n = 0; n < 5; n++) socket.send(`127.0.0.1:${gone.port}`, Buffer.from('x'));
    await new Promise<void>((resolve) => systemTimers.after(50, resolve));
    await socket.close();
  });

  it('drops datagrams for an invalid port', async () => {
    const socket = await open();
    // A datagram may come from port 0, and responses go to the source port.
    for (const port of [0, 65_536]) socket.send(`127.0.0.1:${port}`, Buffer.from('x'));
    await socket.close();
  });

  it('resolves the host to bind to', async () => {
    expect(await resolveHost('10.0.0.1')).toBe('10.0.0.1');
    expect(['127.0.0.1', '::1']).toContain(await resolveHost('localhost'));
    await expect(resolveHost('no-such-name.invalid')).rejects.toThrow(/set host to an IP/);
  });
});
