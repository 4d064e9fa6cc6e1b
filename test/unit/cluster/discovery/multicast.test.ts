import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { describe, expect, it, onTestFinished } from 'vitest';
import {
  announcementKey,
  decodeAnnouncement,
  encodeAnnouncement,
} from '../../../../src/cluster/discovery/announcement.js';
import {
  EXPIRY_MS,
  multicastSource,
  REPLAY_WINDOW_MS,
} from '../../../../src/cluster/discovery/multicast.js';
import { PROVIDER_SEEDS_MAX } from '../../../../src/cluster/discovery/provider.js';
import { eventually, ProviderHarness } from '../../../support/providerHarness.js';

const HOST = '239.255.77.2';
const [OLD, NEW] = [new Uint8Array(32).fill(1), new Uint8Array(32).fill(2)];

/** A group on a free port of the loopback interface, and a socket that sends to it. */
async function openGroup() {
  const socket = createSocket('udp4');
  await once(socket.bind(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void socket.close());
  socket.setMulticastInterface('127.0.0.1');
  const group = { host: HOST, port: socket.address().port };
  const create = (gossipAddress: string, keys = [OLD], on?: string) => {
    const harness = new ProviderHarness();
    const source = multicastSource(
      { provider: 'multicast', group, interface: on },
      {
        ...harness.deps,
        cluster: 'orlop',
        gossipAddress,
        boundHost: '127.0.0.1',
        keys: () => keys,
      },
    );
    return { harness, source: harness.start(source) };
  };
  /** Resolves when the node has heard itself. */
  const join = async (address: string, keys = [OLD]) => {
    const node = create(address, keys);
    await eventually(() => node.source.addresses().includes(address));
    return node;
  };
  const send = (bytes: Uint8Array): void => socket.send(bytes, group.port, HOST);
  const announce = (address: string, sentMs: number, key = OLD, cluster = 'orlop'): void =>
    send(encodeAnnouncement({ address, sentMs }, announcementKey(key, cluster)));
  return { create, join, send, announce };
}

describe('multicast discovery', () => {
  it('finds nodes in the middle of a key rotation, and forgets one that has stopped', async () => {
    const { join } = await openGroup();
    const keys = [OLD];
    const a = await join('a:1', keys);
    keys.push(NEW);
    const b = await join('b:1', [NEW, OLD]);
    await eventually(() => a.source.addresses().length === 2);
    a.harness.fire();
    await eventually(() => b.source.addresses().length === 2);
    await b.source.stop();
    a.harness.nowMs += EXPIRY_MS;
    await a.harness.until(() => a.source.addresses().join() === 'a:1');
  });

  it('ignores garbage, other keys, other clusters and replays', async () => {
    const { join, send, announce } = await openGroup();
    const { harness, source } = await join('a:1');
    for (const length of [0, 1, 60, 9_000]) send(Buffer.alloc(length, 'ORM1'));
    announce('key:1', harness.nowMs, NEW);
    announce('cluster:1', harness.nowMs, OLD, 'other');
    announce('no port', harness.nowMs);
    announce('past:1', harness.nowMs - REPLAY_WINDOW_MS - 1);
    announce('future:1', harness.nowMs + REPLAY_WINDOW_MS + 1);
    announce('last:1', harness.nowMs - REPLAY_WINDOW_MS);
    await eventually(() => source.addresses().includes('last:1'));
    expect(source.addresses()).toEqual(['a:1', 'last:1']);
    expect(harness.lines).toEqual([expect.stringContaining('it is a replay')]);
  });

  it('authenticates every byte of an announcement', () => {
    const announcement = { address: '[fd00::1]:7701', sentMs: 1_700_000_000_000 };
    const bytes = encodeAnnouncement(announcement, OLD);
    expect(decodeAnnouncement(bytes, [NEW, OLD])).toEqual(announcement);
    for (let at = 0; at < bytes.length; at++) {
      const changed = Buffer.from(bytes.map((byte, index) => (index === at ? byte ^ 1 : byte)));
      expect(decodeAnnouncement(changed, [OLD])).toBeUndefined();
    }
  });

  it('keeps the nodes that it has when its table is full', async () => {
    const { join, announce } = await openGroup();
    const { harness, source } = await join('z:1');
    for (let port = 1; port <= PROVIDER_SEEDS_MAX + 5; port++) announce(`a:${port}`, harness.nowMs);
    announce('last:1', 0);
    await eventually(() => harness.lines.length > 0);
    expect(source.addresses()).toHaveLength(PROVIDER_SEEDS_MAX);
    expect(source.addresses()).toContain('z:1');
  });

  it.each([
    ['missing0', 'no interface missing0 with an IPv4 address'],
    ['203.0.113.77', 'addMembership'],
  ])('logs and retries if the interface %s does not exist', async (name, reason) => {
    const { harness } = (await openGroup()).create('a:1', [OLD], name);
    await harness.until(() => harness.delaysMs.length === 3);
    expect(harness.lines).toEqual([expect.stringContaining(reason)]);
  });
});
