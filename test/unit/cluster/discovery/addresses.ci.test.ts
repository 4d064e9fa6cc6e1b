/** Gossip between real sockets whose addresses differ from those that the others use. */
import { randomBytes } from 'node:crypto';
import { afterEach, expect, test } from 'vitest';
import { systemClock } from '../../../../src/base/clock.js';
import { endpointOf } from '../../../../src/base/hosts.js';
import { systemRandom } from '../../../../src/base/random.js';
import { interfaceHost } from '../../../../src/cluster/discovery/advertisedAddress.js';
import { REFRESH_INTERVAL_MS } from '../../../../src/cluster/discovery/discovery.js';
import { ResolvingChannel } from '../../../../src/cluster/discovery/resolvingChannel.js';
import { EncryptedChannel } from '../../../../src/cluster/transport/encryptedChannel.js';
import { GossipKeyring } from '../../../../src/cluster/transport/gossipKeyring.js';
import { openUdp, type UdpSocket } from '../../../../src/cluster/transport/udp.js';
import { hasIpv6 } from '../../../support/ipv6.js';
import { ManualTimers } from '../../../support/manualTimers.js';

const KEY = randomBytes(32);
const sockets: UdpSocket[] = [];
afterEach(async () => {
  await Promise.all(sockets.splice(0).map((socket) => socket.close()));
});

async function open(host: string, port = 0): Promise<UdpSocket> {
  const socket = await openUdp(host, port, (error) => expect.unreachable(String(error)));
  sockets.push(socket);
  return socket;
}

/** One boot of a node. It responds to each ping. */
function boot(datagrams: UdpSocket, names: Record<string, string[]> = {}) {
  const clock = new ManualTimers();
  const encrypted = new EncryptedChannel({
    datagrams,
    keyring: new GossipKeyring([KEY], 'c'),
    cluster: 'c',
    bootId: randomBytes(8).toString('hex'),
    clock: systemClock,
    random: systemRandom,
  });
  const channel = new ResolvingChannel({
    channel: encrypted,
    resolve: (name, callback) => queueMicrotask(() => callback(names[name] ?? [])),
    clock,
    ownAddress: 'self:1',
  });
  const id = randomBytes(4).toString('hex');
  const heard = new Set<string>();
  channel.onBody((_, endpoint, body) => {
    if (body.length === 1) channel.send(endpoint, Buffer.from(id));
    else heard.add(Buffer.from(body).toString());
  });
  const reach = async (address: string, other: { id: string }): Promise<void> => {
    heard.clear();
    const ping = (): boolean => {
      channel.send(address, Uint8Array.of(0));
      return heard.has(other.id);
    };
    await expect.poll(ping).toBe(true);
  };
  return { id, clock, channel, reach };
}

test.runIf(hasIpv6).each([
  ['127.0.0.1', '::1', '::1'],
  ['::1', '127.0.0.1', '127.0.0.1'],
  ['::', '127.0.0.1', '127.0.0.1'],
  ['0.0.0.0', '::', '::1'],
  ['127.0.0.1', '::', '127.0.0.1'],
])('a node on %s reaches one on %s at %s', async (from, to, host) => {
  const socket = await open(to);
  await boot(await open(from)).reach(endpointOf(host, socket.port), boot(socket));
});

test('a node that responds from another address is reached, also after a restart', async () => {
  const [sender, socket] = [boot(await open('127.0.0.1')), await open('0.0.0.0')];
  for (let n = 0; n < 2; n++) await sender.reach(`127.0.0.2:${socket.port}`, boot(socket));
});

test('a name is followed to its new address, and kept while it does not resolve', async () => {
  const names = { b: ['127.0.0.2'] };
  const sender = boot(await open('127.0.0.1'), names);
  const first = await open('127.0.0.2');
  await sender.reach(`b:${first.port}`, boot(first));
  const moved = boot(await open('127.0.0.3', first.port));
  for (const hosts of [['127.0.0.3'], []]) {
    names.b = hosts;
    sender.clock.advance(REFRESH_INTERVAL_MS);
    await sender.reach(`b:${first.port}`, moved);
  }
});

test.runIf(hasIpv6)('a name with both IP families reaches a node that listens on one', async () => {
  const sender = boot(await open('127.0.0.1'), { b: ['127.0.0.9', '::1'] });
  const socket = await open('::1');
  await sender.reach(`b:${socket.port}`, boot(socket));
});

test("the addresses of the advertised name are the node's own", async () => {
  const { channel } = boot(await open('127.0.0.1'), { self: ['192.0.2.7'] });
  await expect.poll(() => channel.isOwn('192.0.2.7:1')).toBe(true);
  expect(channel.isOwn('192.0.2.7:2')).toBe(false);
});

test('a wildcard advertises no link-local address', () => {
  const linkLocal = { address: 'fe80::1', family: 'IPv6', internal: false } as const;
  const ipv4 = { address: '10.0.0.1', family: 'IPv4', internal: false } as const;
  const ipv6 = { ...linkLocal, address: 'fd00::1' };
  expect(interfaceHost('::', [linkLocal, ipv4])).toBe('10.0.0.1');
  expect(interfaceHost('::', [linkLocal, ipv4, ipv6])).toBe('fd00::1');
  expect(interfaceHost('0.0.0.0', [ipv6])).toBe('127.0.0.1');
});
