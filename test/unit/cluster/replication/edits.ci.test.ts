/** The replication of edits from one store to another, through the fan-out and a sender. */
import { setImmediate } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import { describe, expect, onTestFinished, test } from 'vitest';
import { encodeFence } from '../../../../src/cluster/replication/epochFence.js';
import { purgeRequest } from '../../../../src/cluster/replication/replicaRequests.js';
import { WholeValues } from '../../../../src/cluster/replication/wholeValues.js';
import { requestFrame } from '../../../../src/protocol/request.js';
import { TYPE_LIST } from '../../../../src/protocol/wire.js';
import { edit } from '../../../support/edits.js';
import type { Operation } from '../../../support/elements.js';
import { fingerprintOf, grow } from '../../../support/parts.js';
import { MIB, type Rig } from '../../../support/rig.js';
import { FLAG, OP, STATUS } from '../../../support/wire.js';
import { LIMITS, Pair } from '../support/pair.js';

const KEY = 'list';
const VALUE_BYTES = 100 * 100;

const push = (member: string): Operation => ({ kind: 'pushRight', member: Buffer.from(member) });
const append = (rig: Rig, member = 'x', key = KEY) => edit(rig, TYPE_LIST, key, [push(member)]);
const peek = (rig: Rig, key = KEY) =>
  rig.call({ op: OP.GET, key, flags: FLAG.PEEK | FLAG.WITH_META });
const drop = (rig: Rig, key = KEY) =>
  rig.send(purgeRequest(Buffer.from(key), peek(rig, key).version ?? 0n));

/** A connected pair whose stores have the same large lists. */
class Replicas extends Pair {
  readonly sent: Uint8Array[] = [];

  start(keys = [KEY]): this {
    this.connect();
    const operations = Array.from({ length: 100 }, () => push('v'.repeat(VALUE_BYTES / 100)));
    for (const key of keys) edit(this.node, TYPE_LIST, key, operations);
    this.settle();
    return this;
  }

  connect(): void {
    this.sent.length = 0;
    this.sender.connect((frame) => this.sent.push(frame));
  }

  /** Delivers the frames that have been sent so far. Returns their size. */
  step(): number {
    this.fanOut.pump();
    const frames = this.sent.splice(0);
    for (const frame of frames) this.deliver(frame);
    return frames.reduce((sum, { length }) => sum + length, 0);
  }

  settle(): void {
    do this.finishReads();
    while (this.step() > 0);
  }

  expectEqual(keys = [KEY]): void {
    for (const key of keys) {
      const [ours, theirs] = [peek(this.node, key), peek(this.peer, key)];
      expect([theirs.version, theirs.ttlMs]).toEqual([ours.version, ours.ttlMs]);
      expect(Buffer.compare(theirs.body, ours.body)).toBe(0);
    }
    expect(this.sender.idle).toBe(true);
  }
}

describe('an edit', () => {
  test('costs at most 128 bytes beyond its element and key, in a frame of its own', () => {
    const pair = new Replicas().start();
    const member = 'm'.repeat(32);
    edit(pair.node, TYPE_LIST, KEY, [push(member)], 60_000);
    const fence = encodeFence(0, 'orlop-0.orlop.default', 1);
    expect(pair.step() + fence.length - member.length - KEY.length).toBeLessThanOrEqual(128);
    expect([pair.sender.sentEdits, pair.sender.sentWholeValues]).toEqual([1, 0]);
    pair.expectEqual();
  });

  test('follows a whole value in a later feed, even behind a backlog', () => {
    const pair = new Replicas(LIMITS, 2, ['a', 'b'], 4 * 1024 * 1024).start();
    const { body: value } = peek(pair.node);
    for (let n = 0; n < 8; n++) pair.otherLane.set('other', new Uint8Array(200_000));
    pair.otherLane.call({ op: OP.SET, key: KEY, encoding: TYPE_LIST, value });
    append(pair.node);
    expect(pair.fanOut.pump()).toBe(true);
    expect(pair.sender.sentEdits).toBe(0);
    pair.settle();
    expect(pair.sender.sentWholeValues).toBe(0);
    pair.expectEqual();
  });

  test('waits for a thread that is in the middle of a write, and is not acknowledged', () => {
    const pair = new Replicas().start();
    append(pair.node);
    Object.assign(pair.feeds[1] ?? {}, { mark: () => false });
    expect([pair.fanOut.pump(), pair.fanOut.isBlocked, pair.sent]).toEqual([false, true, []]);
    expect(pair.allAcked).toBe(false);
    Reflect.deleteProperty(pair.feeds[1] ?? {}, 'mark');
    pair.settle();
    expect(pair.fanOut.isBlocked).toBe(false);
    pair.expectEqual();
  });

  test('needs no whole value while four threads edit lists in two arenas', async () => {
    const [lanes, count] = [[2, 3, 4, 5], 2_000];
    const keys = ['a', 'b', 'c', 'd'];
    const pair = new Replicas(LIMITS, 2, ['a', 'b'], MIB, { lanes: 6, arenas: 2 }).start(keys);
    const shared = {
      store: pair.node.store.handle,
      keys,
      count,
      nowMs: pair.node.nowMs,
      waiting: new Int32Array(new SharedArrayBuffer(4)).fill(lanes.length),
    };
    let running = lanes.length;
    for (const laneIndex of lanes) {
      const url = new URL('../support/editorThread.mjs', import.meta.url);
      const worker = new Worker(url, { workerData: { ...shared, laneIndex } });
      worker.on('exit', () => running--);
      onTestFinished(async () => void (await worker.terminate()));
    }
    for (; running > 0; await setImmediate()) pair.step();
    pair.settle();
    expect([pair.sender.sentEdits, pair.sender.sentWholeValues]).toEqual([4 * count, 0]);
    pair.expectEqual(keys);
  });
});

describe('a replica that is behind', () => {
  test('gets the value once for many edits, and acknowledges them only then', () => {
    const pair = new Replicas().start();
    drop(pair.peer);
    for (let n = 0; n < 3; n++) {
      append(n % 2 === 0 ? pair.node : pair.otherLane);
      pair.step();
    }
    pair.finishReads();
    expect([pair.allAcked, pair.sent.length]).toEqual([false, 1]);
    append(pair.node);
    pair.settle();
    expect([pair.allAcked, pair.sender.sentWholeValues, pair.rejected]).toEqual([true, 1, []]);
    pair.expectEqual();
  });

  test('gets the value again for an edit that has overtaken it', () => {
    const pair = new Replicas().start();
    drop(pair.peer);
    append(pair.node);
    pair.step();
    pair.finishReads();
    const value = pair.sent.pop() as Uint8Array;
    append(pair.node);
    pair.step();
    pair.deliver(value);
    expect(pair.allAcked).toBe(false);
    pair.settle();
    expect(pair.sender.sentWholeValues).toBe(2);
    pair.expectEqual();
  });

  test('gets values although the window is full, but only as many as fit into it', () => {
    const keys = ['a', 'b', 'c'];
    const pair = new Replicas({ ...LIMITS, window: 100 }).start(keys);
    for (const key of keys) drop(pair.peer, key);
    for (const key of keys) append(pair.node, 'x', key);
    pair.step();
    pair.finishReads();
    expect(pair.sent.length).toBe(1);
    pair.settle();
    pair.expectEqual(keys);
  });

  test('gets the value after a lost connection and a failed read', () => {
    const pair = new Replicas().start();
    drop(pair.peer);
    append(pair.node);
    pair.step();
    pair.finishReads();
    pair.sender.disconnect();
    pair.connect();
    pair.step();
    pair.reads.pop()?.callback(undefined);
    pair.step();
    pair.settle();
    expect(pair.rejected).toEqual([]);
    pair.expectEqual();
  });

  test('loses its older value if the sender has evicted the key, which rejects the edit', () => {
    const pair = new Replicas().start();
    append(pair.node);
    pair.fanOut.pump();
    pair.sender.discard();
    append(pair.node);
    const { version = 0n } = peek(pair.node);
    pair.connect();
    pair.fanOut.pump();
    pair.node.arena.publish(false, 'peers');
    drop(pair.node);
    pair.settle();
    expect(peek(pair.peer)).toMatchObject({ status: STATUS.NOT_FOUND, version: version - 1n });
    expect([pair.rejected, pair.sender.idle]).toEqual([[STATUS.BEHIND], true]);
  });

  test.each([
    ['elements', (rig: Rig, n: number) => append(rig, `${n}`)],
    ['expiry', (rig: Rig, n: number) => rig.call({ op: OP.TOUCH, key: KEY, ttlMs: 9000 * n })],
  ])('gets the value if it has the version of an edit with other %s', (_, write) => {
    const pair = new Replicas().start();
    append(pair.node);
    pair.settle();
    pair.peer.arena.publish(true, 'peers');
    const { permissions } = pair.peer;
    pair.peer.permissions = pair.node.permissions;
    write(pair.peer, 1);
    pair.peer.permissions = permissions;
    write(pair.node, 2);
    expect(peek(pair.peer).version).toBe(peek(pair.node).version);
    pair.settle();
    expect(pair.sender.sentWholeValues).toBe(1);
  });

  test('gets no value for an edit that it has applied before', () => {
    const pair = new Replicas().start();
    edit(pair.node, TYPE_LIST, KEY, [push('x')], 30 * 86_400_000 + 1);
    pair.fanOut.pump();
    pair.peer.send(pair.sent[0] as Uint8Array);
    pair.settle();
    expect(pair.sender.sentWholeValues).toBe(0);
  });
});

describe('a list above the largest value', () => {
  function startWithoutCopy(): Replicas {
    const pair = new Replicas().start();
    for (let n = 0; n < 1500; n += 100) {
      grow(pair.node, TYPE_LIST, KEY, [n, n + 100], 1000);
      pair.settle();
    }
    expect(pair.sender.sentWholeValues).toBe(0);
    drop(pair.peer);
    return pair;
  }

  function editFor(pair: Replicas, roundTrips: number): void {
    for (let n = 0; n < roundTrips; n++) {
      append(pair.node);
      pair.step();
      pair.finishReads();
    }
  }

  test('is sent once, although it is edited between all its parts', () => {
    const pair = startWithoutCopy();
    editFor(pair, 5);
    expect([pair.allAcked, peek(pair.peer).status]).toEqual([false, STATUS.NOT_FOUND]);
    expect(pair.progress.peers.isCopyingTo('b')).toBe(true);
    editFor(pair, 30);
    expect(pair.progress.peers.isCopyingTo('b')).toBe(false);
    expect([pair.allAcked, pair.sender.sentWholeValues, pair.rejected]).toEqual([true, 1, []]);
    expect(fingerprintOf(pair.peer, KEY)).toBe(fingerprintOf(pair.node, KEY));
  });

  test('does not read the edits in flight again once it has sent them', () => {
    const pair = startWithoutCopy();
    const version = peek(pair.node).version as bigint;
    const key = Buffer.from(KEY);
    const editAt = (at: bigint): Uint8Array =>
      requestFrame({ id: 0, opcode: OP.MERGE, flags: FLAG.VERSION, version: at, key });
    const frame = editAt(version + 1n);
    const acknowledgements: ((status: number) => void)[] = [];
    const values = new WholeValues({
      clock: { nowMs: () => pair.node.nowMs },
      sendLocal: (request, callback) => pair.reads.push({ request, callback }),
      hasRoom: () => true,
      send: (request, done) => {
        // A frame may be acknowledged, and its buffer reused, before this request is.
        if (Buffer.compare(request, frame) === 0) frame.set(editAt(version + 2n));
        acknowledgements.push(done);
      },
      editsInFlight: () => [frame],
      onRejected: () => {},
    });
    const finished: bigint[] = [];
    const replace = (n: bigint): void => values.replace(key, version + n, () => finished.push(n));
    replace(0n);
    pair.finishReads();
    replace(1n);
    replace(2n);
    while (finished.length === 0) {
      (acknowledgements.shift() as (status: number) => void)(STATUS.OK);
      if (finished.length === 0) pair.finishReads();
    }
    expect(finished).toEqual([0n, 1n]);
  });

  test('arrives after more lost connections than there are snapshots', () => {
    const pair = startWithoutCopy();
    for (let n = 0; n < 10; n++) {
      editFor(pair, 3);
      pair.connect();
    }
    pair.settle();
    expect([pair.allAcked, fingerprintOf(pair.peer, KEY)]).toEqual([
      true,
      fingerprintOf(pair.node, KEY),
    ]);
  });
});
