import { describe, expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { decodeFence, encodeFence } from '../../../../src/cluster/replication/epochFence.js';
import { TOMBSTONE_GRACE_MS } from '../../../../src/cluster/replication/replicatedWrite.js';
import { Sender } from '../../../../src/cluster/replication/sender.js';
import { requestFrame } from '../../../../src/protocol/request.js';
import { firstRequest, RequestReader } from '../../../../src/protocol/requestReader.js';
import { STATUS } from '../../../../src/protocol/status.js';
import {
  FLAG_EXPIRY,
  FLAG_TOMBSTONE,
  FLAG_VERSION,
  TYPE_LIST,
} from '../../../../src/protocol/wire.js';
import { MIB } from '../../../support/rig.js';
import { seed } from '../../../support/seed.js';
import { FLAG, OP } from '../../../support/wire.js';
import { LIMITS, NO_LOCAL_STORE, Pair, viewOf } from '../support/pair.js';

function ping(): Uint8Array {
  return requestFrame({ id: 0, opcode: OP.PING });
}

describe('Sender and FanOut', () => {
  test('hand back a frame with future timestamps and continue', () => {
    const pair = new Pair();
    const sent: Uint8Array[] = [];
    pair.sender.connect((frame) => sent.push(frame));
    pair.node.set('a', '1');
    pair.node.set('b', '1');
    pair.fanOut.pump();
    const [first] = sent.splice(0);
    pair.sender.onResponse(1, STATUS.OK, 0);
    expect(pair.deferred).toEqual([]);
    pair.sender.onResponse(1, STATUS.FUTURE_TIMESTAMP, 0);
    expect(pair.deferred).toEqual([first]);
    expect([pair.sender.idle, pair.rejected]).toEqual([true, []]);
    pair.node.set('a', '2');
    pair.fanOut.pump();
    for (const frame of sent) pair.deliver(frame);
    expect(pair.sender.idle).toBe(true);
    expect(pair.peer.get('a')).toBe('2');
    expect(pair.peer.get('b')).toBeUndefined();
  });

  test('fence frames with their topology version and report outdated ones', () => {
    const sent: Uint8Array[] = [];
    let [number, outdated] = [3, 0];
    const sender = new Sender({
      ...NO_LOCAL_STORE,
      limits: LIMITS,
      onDropped: () => {},
      onFutureTimestamp: () => {},
      onRejected: () => {},
      topologyVersion: () => number,
      fence: (id, topologyVersion) => ({
        bytes: encodeFence(id, 'a', topologyVersion),
        expectsResponse: false,
      }),
      onOutdatedTopology: () => outdated++,
    });
    const epochs = (): (number | undefined)[] =>
      sent.splice(0).map((frame) => decodeFence(frame)?.epoch);
    sender.putRequest(ping());
    sender.putRequest(ping());
    number = 4;
    sender.putRequest(ping());
    sender.connect((frame) => sent.push(frame));
    expect(epochs()).toEqual([3, 4]);
    sender.disconnect();
    sender.connect((frame) => sent.push(frame));
    expect(epochs()).toEqual([3, 4]);
    sender.onResponse(1, STATUS.VERSION_MISMATCH, 0);
    sender.onResponse(1, STATUS.OK, 0);
    expect([outdated, sender.lag]).toEqual([1, 3]);
    sender.onResponse(1, STATUS.OK, 0);
    expect([outdated, sender.lag]).toEqual([1, 1]);
    sender.onResponse(2, STATUS.OK, 0);
    expect([outdated, sender.idle]).toEqual([1, true]);
  });

  test('skip the frames that were applied before a reconnect, also with a smaller window', () => {
    const limits = { ...LIMITS };
    const { sender } = new Pair(limits);
    const sent: Uint8Array[] = [];
    sender.connect((frame) => sent.push(frame));
    for (let frame = 1; frame <= 3; frame++) {
      sender.putRequest(ping());
      sender.flush();
    }
    for (const frame of [2, 3]) sender.onResponse(frame, STATUS.OK, 0);
    sender.disconnect();
    // The peers share one budget, so a node that joins makes each window smaller.
    limits.window = ping().length;
    sender.connect((frame) => sent.push(frame));
    sender.onResponse(1, STATUS.OK, 0);
    expect([sent.length, sender.idle]).toEqual([4, true]);
    sender.putRequest(ping());
    sender.flush();
    sender.onResponse(4, STATUS.OK, 0);
    expect([sent.length, sender.idle]).toEqual([5, true]);
  });

  test('replicate sets, deletes and clears, and track acknowledgements', () => {
    const pair = new Pair();
    pair.sender.connect((frame) => pair.deliver(frame));
    pair.node.set('a', '1');
    pair.otherLane.set('b', '2', { ttlMs: 5000, encoding: 2 });
    pair.node.delete('a');
    pair.fanOut.pump();
    expect(pair.allAcked).toBe(true);
    expect(pair.sender.idle).toBe(true);
    const peek = { op: OP.GET, flags: FLAG.PEEK | FLAG.WITH_META };
    for (const key of ['a', 'b']) {
      const there = pair.node.call({ ...peek, key });
      expect(pair.peer.call({ ...peek, key })).toMatchObject({
        status: there.status,
        version: there.version,
        value: there.value,
      });
    }
    pair.node.clear();
    pair.fanOut.pump();
    expect(pair.peer.get('b')).toBeUndefined();
  });

  test('give a tombstone without an expiry the grace period', () => {
    const pair = new Pair();
    const frames: Uint8Array[] = [];
    pair.sender.connect((frame) => frames.push(frame));
    pair.node.call({ op: OP.MERGE, key: 'k', version: 7n << 22n, flags: FLAG.TOMBSTONE });
    pair.fanOut.pump();
    const reader = new RequestReader(frames[0] ?? new Uint8Array());
    expect(reader.next()).toBe(true);
    expect(reader.flags).toBe(FLAG_VERSION | FLAG_EXPIRY | FLAG_TOMBSTONE);
    expect(reader.field(FLAG_EXPIRY)).toBe(BigInt(pair.node.nowMs + TOMBSTONE_GRACE_MS));
  });

  test('skip writes received from peers and keys the peer does not own', () => {
    const pair = new Pair(LIMITS, 1);
    const view = viewOf('a', ['a', 'b'], 1);
    const sent: string[] = [];
    pair.sender.connect((frame) => {
      const reader = new RequestReader(frame);
      while (reader.next()) sent.push(Buffer.from(reader.key()).toString());
    });
    const keys = Array.from({ length: 50 }, (_, n) => `key ${n}`);
    for (const key of keys) pair.node.set(key, 'v');
    pair.node.permissions = pair.node.arena.constant('PERMISSIONS_PEER');
    pair.node.call({ op: OP.MERGE, key: 'told', value: 'v', version: 7n << 22n });
    pair.fanOut.pump();
    const ofB = keys.filter((key) => view.route(Buffer.from(key))[0]?.id === 'b');
    expect(sent).toEqual(ofB);
    expect(ofB.length).toBeGreaterThan(10);
    expect(ofB.length).toBeLessThan(40);
  });

  test('resend unacknowledged frames after a reconnect', () => {
    const pair = new Pair();
    const lost: Uint8Array[] = [];
    pair.sender.connect((frame) => lost.push(frame));
    pair.node.set('k', 'v');
    pair.fanOut.pump();
    expect(lost).toHaveLength(1);
    expect(pair.allAcked).toBe(false);
    pair.sender.disconnect();
    pair.node.set('l', 'v');
    pair.fanOut.pump();
    const again: Uint8Array[] = [];
    pair.sender.connect((frame) => again.push(frame));
    expect(again).toHaveLength(2);
    // Progress needs a contiguous prefix, so the later frame alone does not count.
    pair.deliver(again[1] as Uint8Array);
    expect(pair.allAcked).toBe(false);
    pair.deliver(again[0] as Uint8Array);
    expect(pair.allAcked).toBe(true);
  });

  test('retry transient errors and report permanent ones', () => {
    const pair = new Pair();
    let frame = new Uint8Array();
    let times = 0;
    pair.sender.connect((bytes) => {
      frame = Uint8Array.from(bytes);
      times++;
    });
    pair.node.set('k', 'v');
    pair.fanOut.pump();
    const reader = new RequestReader(frame);
    reader.next();
    pair.sender.onResponse(reader.id, STATUS.BUSY, pair.nowMs);
    pair.fanOut.pump();
    expect([times, pair.allAcked]).toEqual([1, false]);
    pair.nowMs += 100;
    pair.fanOut.pump();
    expect(times).toBe(2);
    pair.sender.onResponse(reader.id, STATUS.TOO_LARGE, pair.nowMs);
    expect(pair.rejected).toEqual([STATUS.TOO_LARGE]);
    // What follows is not the write again, but the removal of the value that it has replaced.
    pair.deliver(frame);
    expect([times, pair.sender.idle, pair.peer.get('k')]).toEqual([3, true, undefined]);
  });

  test.each([STATUS.TOO_LARGE, STATUS.NO_SPACE])(
    'remove only the older copy of a write that is refused with status %i',
    (status) => {
      const pair = new Pair();
      const sent: Uint8Array[] = [];
      pair.sender.connect((frame) => sent.push(frame.slice()));
      for (const value of ['old', 'new']) {
        for (const key of ['refused', 'applied']) pair.node.set(key, value);
        pair.fanOut.pump();
        if (value === 'old') pair.deliver(sent.pop() as Uint8Array);
      }
      const frame = sent.pop() as Uint8Array;
      const refused = firstRequest(frame);
      pair.sender.onResponse(refused.id, status, 0);
      pair.deliver(frame.subarray(refused.end));
      pair.deliver(sent.pop() as Uint8Array);
      expect([pair.peer.get('refused'), pair.peer.get('applied')]).toEqual([undefined, 'new']);
    },
  );

  test.each([
    ['a value that is too large', STATUS.TOO_LARGE, 0, true],
    ['no value that lacks only memory', STATUS.NO_SPACE, 0, false],
    ['no collection', STATUS.TOO_LARGE, TYPE_LIST, false],
  ])('remove from a durable database %s', (_, status, encoding, isRemoved) => {
    const sent: Uint8Array[] = [];
    const sender = new Sender({
      ...NO_LOCAL_STORE,
      limits: LIMITS,
      onDropped: () => {},
      onFutureTimestamp: () => {},
      onRejected: () => {},
      isDurable: () => true,
    });
    const merge = { opcode: OP.MERGE, flags: FLAG_VERSION, version: 7n, key: 'k', value: 'v' };
    sender.connect((frame) => sent.push(frame.slice()));
    sender.putRequest(requestFrame({ id: 0, ...merge, encoding }));
    sender.flush();
    sender.onResponse(firstRequest(sent.pop() as Uint8Array).id, status, 0);
    sender.flush();
    const removals = sent.map((frame) => firstRequest(frame).field(FLAG_VERSION));
    expect(removals).toEqual(isRemoved ? [6n] : []);
  });

  test("reject a write above the peer's frame limit without sending it", () => {
    const pair = new Pair();
    const lengths: number[] = [];
    const send = (frame: Uint8Array): void => {
      lengths.push(frame.length);
      pair.deliver(frame);
    };
    pair.peer.set('large', 'old');
    pair.node.nowMs += 1000;
    pair.node.set('small', 'v');
    pair.node.set('large', 'x'.repeat(300_000));
    pair.node.set('next', 'v');
    while (pair.fanOut.pump());
    pair.sender.connect(send, 200_000);
    expect(Math.max(...lengths)).toBeLessThan(1000);
    expect(pair.rejected).toEqual([STATUS.TOO_LARGE]);
    expect([pair.sender.idle, pair.allAcked]).toEqual([true, true]);
    expect(['small', 'large', 'next'].map((key) => pair.peer.get(key))).toEqual([
      'v',
      undefined,
      'v',
    ]);
  });

  test('back off longer after a disk error on the peer', () => {
    const pair = new Pair();
    const sent: Uint8Array[] = [];
    pair.sender.connect((frame) => sent.push(Uint8Array.from(frame)));
    pair.node.set('k', 'v');
    for (const status of [STATUS.DISK_FULL, STATUS.DISK_FAILED]) {
      pair.fanOut.pump();
      expect(sent.splice(0).length).toBe(1);
      pair.sender.onResponse(1, status, pair.nowMs);
      pair.nowMs += 900;
      pair.fanOut.pump();
      expect([sent.length, pair.rejected]).toEqual([0, []]);
      pair.nowMs += 100;
    }
    pair.fanOut.pump();
    for (const frame of sent) pair.deliver(frame);
    expect([pair.peer.get('k'), pair.sender.idle]).toEqual(['v', true]);
  });

  test('fill frames while disconnected, and keep only the last replaceable callback', () => {
    const pair = new Pair({ window: MIB, capacity: MIB });
    const acked: number[] = [];
    for (let n = 0; n < 100; n++, pair.nowMs += 10) {
      pair.node.set(`key ${n}`, 'v');
      pair.fanOut.pump();
      pair.sender.whenApplied(() => acked.push(n), n !== 50);
    }
    expect([pair.sender.lag, pair.sender.lagMs(pair.nowMs)]).toEqual([100, 1_000]);
    pair.sender.connect((frame) => pair.deliver(frame));
    expect(acked).toEqual([50, 99]);
  });

  test('drop and report the oldest frames instead of blocking writers', () => {
    const pair = new Pair({ window: MIB, capacity: MIB });
    let applied = 0;
    pair.node.set('first', 'v');
    pair.fanOut.pump();
    pair.sender.whenApplied(() => {
      applied++;
    });
    const value = 'x'.repeat(10_000);
    for (let n = 0; n < 400; n++) {
      expect(pair.node.set(`key ${n}`, value).status).toBe(STATUS.OK);
      pair.fanOut.pump();
    }
    expect(pair.sender.bytes).toBeLessThan(1.2 * MIB);
    expect(pair.dropped.length).toBeGreaterThan(2);
    const reader = new RequestReader(pair.dropped[0] ?? new Uint8Array());
    reader.next();
    expect(Buffer.from(reader.key()).toString()).toBe('first');
    pair.sender.connect((frame) => pair.deliver(frame));
    expect(pair.sender.idle).toBe(true);
    expect(applied).toBe(0);
    expect(pair.peer.get('key 399')).toBe(value);
    expect(pair.peer.get('first')).toBeUndefined();
  });

  test('never mistake a lagging peer for a current one after wraparound', () => {
    // A ring that restarts skips most of its positions, so they wrap around quickly.
    const pair = new Pair(LIMITS, 2, ['a', 'b'], 64 * MIB);
    const value = 'x'.repeat(MIB / 2);
    const before = pair.progress.peers.generation(pair.row);
    pair.sender.connect(() => {});
    for (let n = 0; n < 200; n++) {
      const generation = pair.progress.peers.generation(pair.row);
      pair.node.set('k', value);
      pair.fanOut.pump();
      // The same check that a pending quorum write makes.
      expect(pair.allAcked && pair.progress.peers.generation(pair.row) === generation).toBe(false);
    }
    expect(pair.progress.peers.generation(pair.row)).toBe(before);
    pair.sender.disconnect();
    pair.sender.connect((frame) => pair.deliver(frame));
    pair.node.set('k', 'last');
    pair.fanOut.pump();
    expect([pair.allAcked, pair.peer.get('k')]).toEqual([true, 'last']);
  });

  test('acknowledge a round only after the last queued write, however far the feed is', () => {
    const pair = new Pair({ window: MIB, capacity: 32 * MIB }, 2, ['a', 'b'], 64 * MIB);
    const value = 'x'.repeat(0.6 * MIB);
    const sent: Uint8Array[] = [];
    const before = pair.progress.peers.generation(pair.row);
    pair.sender.connect((frame) => sent.push(frame));
    pair.otherLane.set('silent', 'v');
    for (let n = 0; n < 40; n++) {
      pair.node.set('k', value);
      pair.fanOut.pump();
    }
    expect(pair.dropped).toEqual([]);
    expect([pair.allAcked, pair.progress.peers.generation(pair.row)]).toEqual([false, before]);
    while (sent.length > 1) {
      pair.deliver(sent.shift() as Uint8Array);
      expect(pair.allAcked).toBe(false);
    }
    for (const frame of sent) pair.deliver(frame);
    expect([pair.allAcked, pair.peer.get('silent')]).toEqual([true, 'v']);
  });

  test('acknowledge the next round of a quiet feed after writes were dropped', () => {
    const pair = new Pair();
    pair.node.set('a', '1');
    pair.otherLane.set('b', '1');
    pair.fanOut.pump();
    pair.sender.dropAll();
    pair.sender.connect((frame) => pair.deliver(frame));
    pair.node.set('a', '2');
    pair.fanOut.pump();
    pair.fanOut.pump();
    expect([pair.peer.get('a'), pair.allAcked]).toEqual(['2', true]);
  });

  test('converge despite lost, delayed, rejected and duplicated frames', () => {
    const random = seededRandom(seed);
    const pair = new Pair();
    let inFlight: Uint8Array[] = [];
    pair.sender.connect((frame) => inFlight.push(frame));
    for (let step = 0; step < 3000; step++) {
      const rig = random.below(2) === 0 ? pair.node : pair.otherLane;
      const key = `key ${random.below(200)}`;
      if (random.below(4) === 0) rig.delete(key);
      else rig.set(key, `value ${step}`);
      if (random.below(3) === 0) pair.fanOut.pump();
      pair.nowMs += 10;
      if (inFlight.length > 0 && random.below(2) === 0) {
        const [frame] = inFlight.splice(random.below(inFlight.length), 1);
        if (frame === undefined) continue;
        if (random.below(5) > 0) pair.deliver(frame);
        else {
          const reader = new RequestReader(frame);
          while (reader.next()) pair.sender.onResponse(reader.id, STATUS.BUSY, pair.nowMs);
        }
      }
      if (random.below(100) > 0) continue;
      inFlight = [];
      pair.sender.disconnect();
      pair.sender.connect((frame) => inFlight.push(frame));
    }
    for (let round = 0; round < 100; round++) {
      pair.nowMs += 200;
      pair.fanOut.pump();
      for (const frame of inFlight.splice(0)) pair.deliver(frame);
    }
    expect(pair.allAcked).toBe(true);
    for (let n = 0; n < 200; n++) {
      expect(pair.peer.get(`key ${n}`)).toBe(pair.node.get(`key ${n}`));
    }
  });
});

describe('replication lag', () => {
  test('is the age of the oldest unacknowledged write', () => {
    const sent: Uint8Array[] = [];
    const sender = new Sender({
      ...NO_LOCAL_STORE,
      limits: LIMITS,
      onDropped: () => {},
      onFutureTimestamp: () => {},
      onRejected: () => {},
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
      Buffer.from(frame as Uint8Array).readUInt32LE(4);
    sender.onResponse(idOf(sent[0]), STATUS.OK, 1000);
    sender.tick(1000);
    expect([sender.lagMs(1000), sender.lag]).toEqual([600, 1]);
    sender.onResponse(idOf(sent[1]), STATUS.OK, 1100);
    expect([sender.lagMs(1100), sender.lag]).toEqual([0, 0]);
  });
});

test('a peer that does not read is sent one window, however many frames are dropped', () => {
  let unsentBytes = 0;
  const sender = new Sender({
    ...NO_LOCAL_STORE,
    limits: { window: 1000, capacity: 2000 },
    unsentBytes: () => unsentBytes,
    onDropped: () => {},
    onFutureTimestamp: () => {},
    onRejected: () => {},
  });
  sender.connect((frame) => {
    unsentBytes += frame.length;
  });
  for (let n = 0; n < 100; n++) {
    sender.putRequest(new Uint8Array(100));
    sender.flush();
  }
  expect(unsentBytes).toBeLessThanOrEqual(1100);
  unsentBytes = 0;
  sender.flush();
  expect(unsentBytes).toBe(1000);
});
