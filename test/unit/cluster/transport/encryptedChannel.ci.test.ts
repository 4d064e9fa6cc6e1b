import { describe, expect, it } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { EncryptedChannel } from '../../../../src/cluster/transport/encryptedChannel.js';
import { ENCRYPTED_HEADER_BYTES, ENVELOPE } from '../../../../src/cluster/transport/envelope.js';
import { GossipKeyring, keyTag } from '../../../../src/cluster/transport/gossipKeyring.js';
import { PlainChannel } from '../../../../src/cluster/transport/plainChannel.js';
import { ReplayWindow, WINDOW } from '../../../../src/cluster/transport/replayWindow.js';
import { parseKeys } from '../../../../src/config/keys.js';
import type { Host } from '../../../sim/host.js';
import { World } from '../../../sim/world.js';

const KEYS = [1, 2, 3].map((seed) => seededRandom(seed).bytes(32));
const [KEY, OTHER] = KEYS as [Uint8Array, Uint8Array];
const PORT = 7701;

/** A channel on a simulated host, and the bodies it received. */
class Peer {
  readonly bodies: string[] = [];
  readonly keyring: GossipKeyring;
  readonly channel: EncryptedChannel;
  readonly endpoint: string;
  readonly bootId: string;

  constructor(host: Host, keys: readonly Uint8Array[] = [KEY], cluster = 'c') {
    this.keyring = new GossipKeyring(keys, cluster);
    this.bootId = Buffer.from(host.random.bytes(8)).toString('hex');
    this.endpoint = `${host.address}:${PORT}`;
    const { clock, random } = host;
    const datagrams = host.datagrams(PORT);
    const deps = {
      datagrams,
      keyring: this.keyring,
      cluster,
      bootId: this.bootId,
      clock,
      random,
    };
    this.channel = new EncryptedChannel(deps);
    this.channel.onBody((bootId, _, body) => {
      this.bodies.push(`${bootId}: ${Buffer.from(body).toString()}`);
    });
  }

  send(to: Peer, text: string): void {
    this.channel.send(to.endpoint, Buffer.from(text));
  }
}

interface Recorded {
  readonly from: string;
  readonly to: string;
  readonly bytes: Uint8Array;
}

/** A simulated network that records all datagrams and does not reorder them. */
function recording(seed = 1) {
  const world = new World(seed);
  world.network.conditions = { ...world.network.conditions, jitterMs: 0 };
  const recorded: Recorded[] = [];
  world.network.tap = {
    before: (from, to, bytes) => recorded.push({ from, to, bytes }),
    after: () => {},
  };
  return { world, recorded };
}

describe('two nodes with the same key', () => {
  it('deliver all bodies, including the first', () => {
    const { world } = recording();
    const [a, b] = [new Peer(world.addHost()), new Peer(world.addHost())];
    a.send(b, 'one');
    world.run(100);
    a.send(b, 'two');
    b.send(a, 'three');
    world.run(100);
    expect(b.bodies).toEqual([`${a.bootId}: one`, `${a.bootId}: two`]);
    expect(a.bodies).toEqual([`${b.bootId}: three`]);
  });

  it('complete the handshake in three datagrams', () => {
    const { world, recorded } = recording();
    const [a, b] = [new Peer(world.addHost()), new Peer(world.addHost())];
    a.send(b, 'one');
    world.run(1_000);
    expect(recorded.length).toBe(4);
    expect([a.channel.stats.handshakes, b.channel.stats.handshakes]).toEqual([2, 1]);
  });

  it('reconnect after one restarts', () => {
    const { world } = recording();
    const [one, two] = [world.addHost(), world.addHost()];
    const [a, b] = [new Peer(one), new Peer(two)];
    a.send(b, 'one');
    world.run(100);
    const again = new Peer(two);
    a.send(again, 'lost');
    world.run(100);
    a.send(again, 'two');
    world.run(100);
    expect(again.bodies).toEqual([`${a.bootId}: two`]);
  });

  it.each([255, 256])('connect while %i other endpoints do not respond', (silent) => {
    const { world } = recording();
    const [a, b] = [new Peer(world.addHost()), new Peer(world.addHost())];
    for (let n = 0; n < silent; n++) a.channel.send(`10.9.9.9:${1 + n}`, Buffer.from('unheard'));
    a.send(b, 'one');
    a.send(b, 'two');
    world.run(100);
    expect(b.bodies).toEqual([`${a.bootId}: one`, `${a.bootId}: two`]);
  });

  it('back off while a round trip outlasts the cookie, and connect once it is short', () => {
    const { world, recorded } = recording();
    const [a, b] = [new Peer(world.addHost()), new Peer(world.addHost())];
    const datagramsInTenSeconds = (delayMs: number): number => {
      world.network.conditions.delayMs = delayMs;
      for (let n = 0; n < 50; n++) {
        a.send(b, 'ping');
        b.send(a, 'ping');
        world.run(200);
      }
      return recorded.splice(0).length;
    };
    for (let n = 0; n < 2; n++) datagramsInTenSeconds(1_700);
    // Each node starts two handshakes of three datagrams.
    expect(datagramsInTenSeconds(1_700)).toBeLessThanOrEqual(12);
    datagramsInTenSeconds(1);
    expect([a.bodies[0], b.bodies[0]]).toEqual([`${b.bootId}: ping`, `${a.bootId}: ping`]);
  });

  it('send no plaintext', () => {
    const { world, recorded } = recording();
    const [a, b] = [new Peer(world.addHost()), new Peer(world.addHost())];
    a.send(b, 'a secret that is long enough to be found');
    world.run(100);
    const all = Buffer.concat(recorded.map(({ bytes }) => bytes)).toString('latin1');
    expect(all).not.toContain('secret');
  });
});

describe('an encrypted channel', () => {
  it('drops datagrams with a wrong key, wrong cluster or no encryption', () => {
    const { world } = recording();
    const b = new Peer(world.addHost());
    new Peer(world.addHost(), [OTHER]).send(b, 'x');
    new Peer(world.addHost(), [KEY], 'other').send(b, 'x');
    const plain = world.addHost();
    const clear = new PlainChannel(plain.datagrams(PORT), 'c', '00000000000000aa');
    clear.send(b.endpoint, Buffer.from('x'));
    world.run(5_000);
    expect(b.bodies).toEqual([]);
    expect(b.channel.stats).toMatchObject({ malformed: 1, forged: 2, handshakes: 0 });
  });

  it('drops a datagram with any bit flipped', () => {
    const { world, recorded } = recording();
    const [a, b] = [new Peer(world.addHost()), new Peer(world.addHost())];
    a.send(b, 'one');
    world.run(100);
    const last = recorded.at(-1) as Recorded;
    for (let bit = 0; bit < last.bytes.length * 8; bit++) {
      const changed = Uint8Array.from(last.bytes);
      changed[bit >> 3] = (changed[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      world.network.deliver(last.from, last.to, changed);
    }
    world.run(100);
    expect(b.bodies).toEqual([`${a.bootId}: one`]);
  });

  it('drops random bytes', () => {
    const { world } = recording();
    const b = new Peer(world.addHost());
    const random = seededRandom(7);
    for (let round = 0; round < 3_000; round++) {
      world.network.deliver('10.9.9.9:1', b.endpoint, random.bytes(random.below(200)));
    }
    expect(b.bodies).toEqual([]);
  });

  it('drops replays, also to other nodes and after restarts', () => {
    const { world, recorded } = recording();
    const hosts = [world.addHost(), world.addHost(), world.addHost()] as const;
    const [a, b, c] = hosts.map((host) => new Peer(host)) as [Peer, Peer, Peer];
    for (let n = 0; n < 20; n++) {
      for (const [from, to] of [
        [a, b],
        [b, c],
        [c, a],
      ] as const) {
        from.send(to, `${n}`);
      }
      world.run(50);
    }
    const received = [a, b, c].map(({ bodies }) => bodies.length);
    expect(received).toEqual([20, 20, 20]);
    const everything = [...recorded];
    const replay = (): void => {
      for (const { from, bytes } of everything) {
        for (const host of hosts) world.network.deliver(from, `${host.address}:${PORT}`, bytes);
      }
      world.run(5_000);
    };
    replay();
    expect([a, b, c].map(({ bodies }) => bodies.length)).toEqual(received);
    const restarted = hosts.map((host) => new Peer(host));
    replay();
    replay();
    expect(restarted.flatMap(({ bodies }) => bodies)).toEqual([]);
  });

  it('counts its own datagram from another address as a replay', () => {
    const { world, recorded } = recording();
    const [a, b] = [new Peer(world.addHost()), new Peer(world.addHost())];
    a.send(a, 'to myself');
    world.run(100);
    expect(a.channel.stats.replayed).toBe(0);
    const [first] = recorded;
    world.network.deliver(b.endpoint, a.endpoint, first?.bytes ?? new Uint8Array());
    expect(a.channel.stats.replayed).toBe(1);
  });

  it('does not amplify replayed traffic', () => {
    const { world, recorded } = recording();
    const [a, b] = [new Peer(world.addHost()), new Peer(world.addHost())];
    a.send(b, 'one');
    world.run(100);
    const bytesIn = recorded.reduce((sum, { bytes }) => sum + bytes.length, 0);
    const again = new Peer(world.host('n2'));
    for (const { from, to, bytes } of [...recorded]) world.network.deliver(from, to, bytes);
    expect(again.channel.stats.sentBytes).toBeLessThanOrEqual(bytesIn);
  });
});

describe('cluster keys', () => {
  it('encrypt with the primary key and decrypt with any', () => {
    const { world } = recording();
    const a = new Peer(world.addHost(), [KEY]);
    const b = new Peer(world.addHost(), [OTHER, KEY]);
    const c = new Peer(world.addHost(), [KEY, OTHER]);
    b.send(c, 'new to both');
    c.send(a, 'old to old');
    b.send(a, 'new to old');
    world.run(2_000);
    expect([a.bodies.length, c.bodies.length]).toEqual([1, 1]);
  });

  it('rotate without dropping datagrams', () => {
    const { world } = recording();
    const [a, b] = [new Peer(world.addHost()), new Peer(world.addHost())];
    const steps: [Peer, Uint8Array[]][] = [
      [a, [KEY, OTHER]],
      [b, [KEY, OTHER]],
      [a, [OTHER, KEY]],
      [b, [OTHER, KEY]],
      [a, [OTHER]],
      [b, [OTHER]],
    ];
    for (const [peer, keys] of steps) {
      peer.keyring.replace(keys);
      a.send(b, 'x');
      b.send(a, 'y');
      world.run(100);
    }
    expect([a.bodies.length, b.bodies.length]).toEqual([steps.length, steps.length]);
    expect(a.channel.stats.forged + b.channel.stats.forged).toBe(0);
  });

  it('derive a distinct key per boot id, cluster and key', () => {
    const bootIds = ['00000000000000aa', '00000000000000bb'];
    const keys = [KEY, OTHER].flatMap((key) =>
      ['c', 'd'].flatMap((cluster) =>
        bootIds.map((bootId) => new GossipKeyring([key], cluster).encryptionKey(bootId).export()),
      ),
    );
    expect(new Set(keys.map((key) => key.toString('hex'))).size).toBe(8);
  });

  it('must not be empty, and do not match an unknown tag', () => {
    expect(() => new GossipKeyring([], 'c')).toThrow(RangeError);
    const keyring = new GossipKeyring([KEY], 'c');
    expect(keyring.keysFor('00000000000000aa', keyTag(OTHER))).toEqual([]);
  });

  it('are parsed from base64 or hex', () => {
    const hex = Buffer.from(KEY).toString('hex');
    const base64 = Buffer.from(KEY).toString('base64');
    for (const text of [hex, base64, ` ${base64} `]) {
      expect(parseKeys(text)?.map((key) => Buffer.from(key).toString('hex'))).toEqual([hex]);
    }
    expect(parseKeys(`${hex}\n${base64},${hex}`)?.length).toBe(3);
    for (const text of ['', 'secret', hex.slice(1), `${hex},x`]) {
      expect(parseKeys(text)).toBeUndefined();
    }
  });
});

describe('a body that overtakes the handshake', () => {
  it('does not affect later bodies', () => {
    const { world } = recording(3);
    world.network.conditions = { ...world.network.conditions, jitterMs: 50 };
    const [a, b] = [new Peer(world.addHost()), new Peer(world.addHost())];
    a.send(b, 'perhaps');
    world.run(3_000);
    a.send(b, 'certainly');
    world.run(3_000);
    expect(b.bodies).toContain(`${a.bootId}: certainly`);
  });
});

describe('a nonce', () => {
  it('is never reused under one key', () => {
    const { world, recorded } = recording();
    const [a, b] = [new Peer(world.addHost()), new Peer(world.addHost())];
    for (let n = 0; n < 50; n++) {
      a.send(b, `${n}`);
      world.run(10);
    }
    const nonces = recorded.map(({ bytes }) => {
      const header = Buffer.from(bytes.subarray(0, ENCRYPTED_HEADER_BYTES));
      return header.toString('hex', ENVELOPE.from, ENVELOPE.to) + header.readUIntLE(24, 6);
    });
    expect(new Set(nonces).size).toBe(nonces.length);
  });
});

describe('ReplayWindow', () => {
  it('admits each counter once, in any order within the window', () => {
    const seed = 99;
    const random = seededRandom(seed);
    const window = new ReplayWindow(0);
    const [seen, counters] = [new Set<number>(), [] as number[]];
    let top = 0;
    for (let round = 0; round < 50_000; round++) {
      const counter = Math.max(1, top + 40 - random.below(WINDOW + 200));
      const fresh = counter > top || (top - counter < WINDOW && !seen.has(counter));
      top = Math.max(top, counter);
      expect(window.admit(counter), `seed ${seed}, round ${round}`).toBe(fresh);
      seen.add(counter);
      counters.push(counter);
    }
    expect(counters.length).toBeGreaterThan(0);
  });

  it('treats counters up to its floor as seen', () => {
    const window = new ReplayWindow(5_000);
    expect([4_999, 5_000, 5_001, 5_001].map((counter) => window.admit(counter))).toEqual([
      ...[false, false, true, false],
    ]);
  });

  it('rejects duplicates after a large counter jump', () => {
    const window = new ReplayWindow(0);
    const admitted = [10, 10 + 3 * WINDOW, 10 + 2 * WINDOW + 1, 10, 10 + 3 * WINDOW];
    expect(admitted.map((counter) => window.admit(counter))).toEqual([
      ...[true, true, true, false, false],
    ]);
  });
});
