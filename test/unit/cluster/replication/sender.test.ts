import { describe, expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { TOMBSTONE_MS } from '../../../../src/cluster/replication/change.js';
import { encodeFence, fenceOf } from '../../../../src/cluster/replication/fence.js';
import { Sender } from '../../../../src/cluster/replication/sender.js';
import { requestFrame } from '../../../../src/protocol/request.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { FLAG_EXPIRY, FLAG_TOMBSTONE, FLAG_VERSION } from '../../../../src/protocol/wire.js';
import { MIB } from '../../../support/rig.js';
import { seed } from '../../../support/seed.js';
import { FLAG, OP } from '../../../support/wire.js';
import { founding, member } from '../support/clusters.js';
import { LIMITS, Pair, viewOf } from '../support/pair.js';

function ping(): Uint8Array {
  return requestFrame({ id: 0, opcode: OP.PING });
}

describe('a sender and a distributor', () => {
  test('hand back what is too far ahead of the peer, and go on behind it', () => {
    const pair = new Pair();
    const sent: Uint8Array[] = [];
    pair.sender.connect((frame) => sent.push(frame));
    pair.node.set('a', '1');
    pair.node.set('b', '1');
    pair.distributor.pump();
    const [first] = sent.splice(0);
    pair.sender.answered(1, STATUS.OK, 0);
    expect(pair.ahead).toEqual([]);
    pair.sender.answered(1, STATUS.AHEAD, 0);
    expect(pair.ahead).toEqual([first]);
    expect([pair.sender.idle, pair.refused]).toEqual([true, []]);
    pair.node.set('a', '2');
    pair.distributor.pump();
    for (const frame of sent) pair.response(frame);
    expect(pair.sender.idle).toBe(true);
    expect(pair.peer.get('a')).toBe('2');
    expect(pair.peer.get('b')).toBeUndefined();
  });

  test('let nobody count on a peer for what a node changes that was passed over', () => {
    const pair = new Pair();
    const two = [member('a', { passedOver: true }), member('b')];
    pair.view.learn({ ...founding(two), strategy: 'primary-replica' });
    const before = pair.reach.generation(pair.row);
    // A thread that does not know the step yet lets it in.
    pair.node.set('k', '1');
    pair.distributor.pump();
    expect(pair.sender.idle).toBe(true);
    expect(pair.reach.generation(pair.row)).toBeGreaterThan(before);
  });

  test('tell under which configuration a frame was begun, and hear if that is outdated', () => {
    const sent: Uint8Array[] = [];
    let [number, outdated] = [3, 0];
    const sender = new Sender({
      limits: LIMITS,
      givenUp: () => {},
      ahead: () => {},
      refused: () => {},
      number: () => number,
      fence: (id, begun) => ({ bytes: encodeFence(id, 'a', begun), isAnswered: false }),
      outdated: () => outdated++,
    });
    const epochs = (): (number | undefined)[] => sent.splice(0).map((one) => fenceOf(one)?.epoch);
    sender.putRequest(ping());
    sender.putRequest(ping());
    number = 4;
    sender.putRequest(ping());
    sender.connect((frame) => sent.push(frame));
    expect(epochs()).toEqual([3, 4]);
    sender.disconnect();
    sender.connect((frame) => sent.push(frame));
    expect(epochs()).toEqual([3, 4]);
    sender.answered(1, STATUS.VERSION_MISMATCH, 0);
    sender.answered(1, STATUS.OK, 0);
    expect([outdated, sender.lag]).toEqual([1, 3]);
    sender.answered(1, STATUS.OK, 0);
    expect([outdated, sender.lag]).toEqual([1, 1]);
    sender.answered(2, STATUS.OK, 0);
    expect([outdated, sender.idle]).toEqual([1, true]);
  });

  test('carry every change, and tell what the peer has', () => {
    const pair = new Pair();
    pair.sender.connect((frame) => pair.response(frame));
    pair.node.set('a', '1');
    pair.beside.set('b', '2', { ttlMs: 5000, encoding: 2 });
    pair.node.delete('a');
    pair.distributor.pump();
    expect(pair.told).toBe(true);
    expect(pair.sender.idle).toBe(true);
    const peek = { op: OP.GET, flags: FLAG.PEEK | FLAG.WITH_META };
    for (const key of ['a', 'b']) {
      const there = pair.node.one({ ...peek, key });
      expect(pair.peer.one({ ...peek, key })).toMatchObject({
        status: there.status,
        version: there.version,
        value: there.value,
      });
    }
    pair.node.clear();
    pair.distributor.pump();
    expect(pair.peer.get('b')).toBeUndefined();
  });

  test('say how long a removal is to be remembered that says it not', () => {
    const pair = new Pair();
    const frames: Uint8Array[] = [];
    pair.sender.connect((frame) => frames.push(frame));
    pair.node.one({ op: OP.MERGE, key: 'k', version: 7n << 22n, flags: FLAG.TOMBSTONE });
    pair.distributor.pump();
    const reader = new RequestReader(frames[0] ?? new Uint8Array());
    expect(reader.next()).toBe(true);
    expect(reader.flags).toBe(FLAG_VERSION | FLAG_EXPIRY | FLAG_TOMBSTONE);
    expect(reader.field(FLAG_EXPIRY)).toBe(BigInt(pair.node.nowMs + TOMBSTONE_MS));
  });

  test('do not tell on what a peer told, nor tell who does not own the key', () => {
    const pair = new Pair(LIMITS, 1);
    const view = viewOf('a', ['a', 'b'], 1);
    const sent: string[] = [];
    pair.sender.connect((frame) => {
      const reader = new RequestReader(frame);
      while (reader.next()) sent.push(Buffer.from(reader.key()).toString());
    });
    const keys = Array.from({ length: 50 }, (_, n) => `key ${n}`);
    for (const key of keys) pair.node.set(key, 'v');
    pair.node.grants = pair.node.arena.constant('GRANTS_PEER');
    pair.node.one({ op: OP.MERGE, key: 'told', value: 'v', version: 7n << 22n });
    pair.distributor.pump();
    const ofB = keys.filter((key) => view.route(Buffer.from(key))[0]?.id === 'b');
    expect(sent).toEqual(ofB);
    expect(ofB.length).toBeGreaterThan(10);
    expect(ofB.length).toBeLessThan(40);
  });

  test('know up to where the cluster was cleared, and not what was cleared before', () => {
    const pair = new Pair();
    const clear = (ms: number): bigint => {
      const version = BigInt(pair.node.nowMs + ms) << 22n;
      pair.node.one({ op: OP.CLEAR, flags: FLAG.VERSION, version });
      return version;
    };
    clear(1);
    pair.distributor.begin();
    pair.distributor.pump();
    expect(pair.distributor.cleared).toBe(0n);
    const version = clear(2);
    pair.distributor.pump();
    expect(pair.distributor.cleared).toBe(version);
  });

  test('tell nothing of what was not answered, and send it again over a new connection', () => {
    const pair = new Pair();
    const lost: Uint8Array[] = [];
    pair.sender.connect((frame) => lost.push(frame));
    pair.node.set('k', 'v');
    pair.distributor.pump();
    expect(lost).toHaveLength(1);
    expect(pair.told).toBe(false);
    pair.sender.disconnect();
    pair.node.set('l', 'v');
    pair.distributor.pump();
    const again: Uint8Array[] = [];
    pair.sender.connect((frame) => again.push(frame));
    expect(again).toHaveLength(2);
    // The later frame alone is not everything up to a point.
    pair.response(again[1] as Uint8Array);
    expect(pair.told).toBe(false);
    pair.response(again[0] as Uint8Array);
    expect(pair.told).toBe(true);
  });

  test('send again what is refused for now, and report what is refused for good', () => {
    const pair = new Pair();
    let frame = new Uint8Array();
    let times = 0;
    pair.sender.connect((bytes) => {
      frame = Uint8Array.from(bytes);
      times++;
    });
    pair.node.set('k', 'v');
    pair.distributor.pump();
    const reader = new RequestReader(frame);
    reader.next();
    pair.sender.answered(reader.id, STATUS.BUSY, pair.nowMs);
    pair.distributor.pump();
    expect([times, pair.told]).toEqual([1, false]);
    pair.nowMs += 100;
    pair.distributor.pump();
    expect(times).toBe(2);
    pair.sender.answered(reader.id, STATUS.TOO_LARGE, pair.nowMs);
    expect(pair.refused).toEqual([STATUS.TOO_LARGE]);
    expect(pair.sender.idle).toBe(true);
  });

  test('refuse by themselves what the peer would end the connection for', () => {
    const pair = new Pair();
    const lengths: number[] = [];
    const send = (frame: Uint8Array): void => {
      lengths.push(frame.length);
      pair.response(frame);
    };
    pair.node.set('small', 'v');
    pair.node.set('large', 'x'.repeat(300_000));
    pair.node.set('next', 'v');
    while (pair.distributor.pump());
    pair.sender.connect(send, 200_000);
    expect(Math.max(...lengths)).toBeLessThan(1000);
    expect(pair.refused).toEqual([STATUS.TOO_LARGE]);
    expect([pair.sender.idle, pair.told]).toEqual([true, true]);
    expect(['small', 'large', 'next'].map((key) => pair.peer.get(key))).toEqual([
      'v',
      undefined,
      'v',
    ]);
  });

  test('wait longer where the disk of the peer takes nothing', () => {
    const pair = new Pair();
    const sent: Uint8Array[] = [];
    pair.sender.connect((frame) => sent.push(Uint8Array.from(frame)));
    pair.node.set('k', 'v');
    for (const status of [STATUS.DISK_FULL, STATUS.DISK_FAILED]) {
      pair.distributor.pump();
      expect(sent.splice(0).length).toBe(1);
      pair.sender.answered(1, status, pair.nowMs);
      pair.nowMs += 900;
      pair.distributor.pump();
      expect([sent.length, pair.refused]).toEqual([0, []]);
      pair.nowMs += 100;
    }
    pair.distributor.pump();
    for (const frame of sent) pair.response(frame);
    expect([pair.peer.get('k'), pair.sender.idle]).toEqual(['v', true]);
  });

  test('keep full frames for a peer that is away, each with one mark of a feed', () => {
    const pair = new Pair({ window: MIB, capacity: MIB });
    const told: number[] = [];
    for (let n = 0; n < 100; n++, pair.nowMs += 10) {
      pair.node.set(`key ${n}`, 'v');
      pair.distributor.pump();
      pair.sender.whenApplied(() => told.push(n), 8 + (n % 2));
    }
    expect([pair.sender.lag, pair.sender.lagMs(pair.nowMs)]).toEqual([100, 1_000]);
    pair.sender.connect((frame) => pair.response(frame));
    expect(told).toEqual([98, 99]);
  });

  test('never hold a write back: what is too much is given up, oldest first, and told', () => {
    const pair = new Pair({ window: MIB, capacity: MIB });
    let applied = 0;
    pair.node.set('first', 'v');
    pair.distributor.pump();
    pair.sender.whenApplied(() => {
      applied++;
    });
    const value = 'x'.repeat(10_000);
    for (let n = 0; n < 400; n++) {
      expect(pair.node.set(`key ${n}`, value).status).toBe(STATUS.OK);
      pair.distributor.pump();
    }
    expect(pair.sender.bytes).toBeLessThan(1.2 * MIB);
    expect(pair.givenUp.length).toBeGreaterThan(2);
    const reader = new RequestReader(pair.givenUp[0] ?? new Uint8Array());
    reader.next();
    expect(Buffer.from(reader.key()).toString()).toBe('first');
    pair.sender.connect((frame) => pair.response(frame));
    expect(pair.sender.idle).toBe(true);
    expect(applied).toBe(0);
    expect(pair.peer.get('key 399')).toBe(value);
    expect(pair.peer.get('first')).toBeUndefined();
  });

  test('never take who stays behind for one who is ahead, however long that is', () => {
    // A ring that starts over leaves most of itself out, so positions wrap around soon.
    const pair = new Pair(LIMITS, 2, ['a', 'b'], 64 * MIB);
    const value = 'x'.repeat(MIB / 2);
    const before = pair.reach.generation(pair.row);
    pair.sender.connect(() => {});
    for (let n = 0; n < 200; n++) {
      const generation = pair.reach.generation(pair.row);
      pair.node.set('k', value);
      pair.distributor.pump();
      // As who waits for a quorum looks at it.
      expect(pair.told && pair.reach.generation(pair.row) === generation).toBe(false);
    }
    expect(pair.reach.generation(pair.row)).toBeGreaterThan(before);
    pair.sender.disconnect();
    pair.sender.connect((frame) => pair.response(frame));
    pair.node.set('k', 'last');
    pair.distributor.pump();
    expect([pair.told, pair.peer.get('k')]).toEqual([true, 'last']);
  });

  test('keep all that waits for a peer, though positions come half around meanwhile', () => {
    const pair = new Pair({ window: MIB, capacity: 32 * MIB }, 2, ['a', 'b'], 64 * MIB);
    const value = 'x'.repeat(0.6 * MIB);
    const sent: Uint8Array[] = [];
    const before = pair.reach.generation(pair.row);
    pair.sender.connect((frame) => sent.push(frame));
    pair.beside.set('silent', 'v');
    for (let n = 0; n < 40; n++) {
      pair.node.set('k', value);
      pair.distributor.pump();
    }
    expect(pair.givenUp).toEqual([]);
    // Nobody who has waited until now may take the positions that follow for its own.
    expect([pair.told, pair.reach.generation(pair.row)]).toEqual([false, before + 1]);
    while (sent.length > 1) {
      pair.response(sent.shift() as Uint8Array);
      expect(pair.told).toBe(false);
    }
    for (const frame of sent) pair.response(frame);
    expect([pair.told, pair.peer.get('silent')]).toEqual([true, 'v']);
  });

  test('tell of every feed where a peer is after a while away, also of one that is silent', () => {
    const pair = new Pair();
    pair.node.set('a', '1');
    pair.beside.set('b', '1');
    pair.distributor.pump();
    pair.sender.giveUp();
    pair.sender.connect((frame) => pair.response(frame));
    pair.node.set('a', '2');
    pair.distributor.pump();
    pair.distributor.pump();
    expect([pair.peer.get('a'), pair.told]).toEqual(['2', true]);
  });

  test('end with the same, whatever is lost, late, refused or repeated', () => {
    const random = seededRandom(seed);
    const pair = new Pair();
    let wires: Uint8Array[] = [];
    pair.sender.connect((frame) => wires.push(frame));
    for (let step = 0; step < 3000; step++) {
      const rig = random.below(2) === 0 ? pair.node : pair.beside;
      const key = `key ${random.below(200)}`;
      if (random.below(4) === 0) rig.delete(key);
      else rig.set(key, `value ${step}`);
      if (random.below(3) === 0) pair.distributor.pump();
      pair.nowMs += 10;
      if (wires.length > 0 && random.below(2) === 0) {
        const [frame] = wires.splice(random.below(wires.length), 1);
        if (frame === undefined) continue;
        if (random.below(5) > 0) pair.response(frame);
        else {
          const reader = new RequestReader(frame);
          while (reader.next()) pair.sender.answered(reader.id, STATUS.BUSY, pair.nowMs);
        }
      }
      if (random.below(100) > 0) continue;
      wires = [];
      pair.sender.disconnect();
      pair.sender.connect((frame) => wires.push(frame));
    }
    for (let round = 0; round < 100; round++) {
      pair.nowMs += 200;
      pair.distributor.pump();
      for (const frame of wires.splice(0)) pair.response(frame);
    }
    expect(pair.told).toBe(true);
    for (let n = 0; n < 200; n++) {
      expect(pair.peer.get(`key ${n}`)).toBe(pair.node.get(`key ${n}`));
    }
  });
});

describe('the age of what a peer lacks', () => {
  test('is that of the oldest change that is not acknowledged', () => {
    const sent: Uint8Array[] = [];
    const sender = new Sender({
      limits: LIMITS,
      givenUp: () => {},
      ahead: () => {},
      refused: () => {},
    });
    sender.connect((frame) => sent.push(frame));
    const put = (nowMs: number): void => {
      const change = { id: 0, opcode: OP.MERGE, flags: FLAG.VERSION, key: 'k', version: 1n };
      sender.putRequest(requestFrame(change));
      sender.flush();
      sender.tick(nowMs);
    };
    expect(sender.lagMs(50)).toBe(0);
    put(100);
    put(400);
    expect([sender.lagMs(1000), sender.lag]).toEqual([900, 2]);
    const idOf = (frame: Uint8Array | undefined): number =>
      new DataView((frame as Uint8Array).buffer).getUint32(4, true);
    sender.answered(idOf(sent[0]), STATUS.OK, 1000);
    sender.tick(1000);
    expect([sender.lagMs(1000), sender.lag]).toEqual([600, 1]);
    sender.answered(idOf(sent[1]), STATUS.OK, 1100);
    expect([sender.lagMs(1100), sender.lag]).toEqual([0, 0]);
  });
});
