/** A thread's own stream to a peer, together with the fan-out that takes over from it. */
import { expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { DirectStream } from '../../../../src/cluster/replication/directStream.js';
import { decodeFence, isUnhurried } from '../../../../src/cluster/replication/epochFence.js';
import type { PeerCredentials } from '../../../../src/cluster/transport/peerCredentials.js';
import type { PeerLinkDeps } from '../../../../src/cluster/transport/peerLink.js';
import { responseMessage } from '../../../../src/protocol/response.js';
import { ResponseReader } from '../../../../src/protocol/responseReader.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { OP_MERGE } from '../../../../src/protocol/wire.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { replayLine, seed } from '../../../support/seed.js';
import { upTo } from '../../../support/stores.js';
import { Pair } from '../support/pair.js';

const FILE = 'test/unit/cluster/replication/directStream.test.ts';

/** Lane 0 of a pair's node, with a link whose frames the test delivers. */
class Thread extends Pair {
  readonly direct: Uint8Array[] = [];
  readonly fannedOut: Uint8Array[] = [];
  readonly stream: DirectStream;
  readonly timers = new ManualTimers();
  link!: PeerLinkDeps;

  constructor() {
    super();
    const makeLink = (deps: PeerLinkDeps) => {
      this.link = deps;
      return { up: true, failed: false, start: () => this.connect(), drop() {}, stop() {} };
    };
    const credentials = {} as PeerCredentials;
    const links = { timers: this.timers, random: seededRandom(1), credentials, makeLink };
    this.stream = new DirectStream({
      ...this,
      clock: { nowMs: () => this.node.nowMs, monotonicMs: () => this.nowMs },
      feeds: this.node.store.openFeeds(0, 'peers'),
      firstFeedIndex: 0,
      direct: { links, topologyVersion: () => 1, hasOtherWriters: true },
    });
    this.fanOut.start();
    this.progress.peers.setConnected(this.row, true);
    this.sender.connect((frame) => this.fannedOut.push(frame.slice()));
  }

  connect(): void {
    this.link.onUp((frame) => this.direct.push(frame.slice()), undefined);
  }

  write(key: string, value = 'v', done = () => {}): boolean {
    this.node.set(key, value);
    return this.stream.flush(done);
  }

  /** Lets the peer apply the oldest direct frame, or refuse it with `status`. */
  answer(status?: number): void {
    const frame = this.direct.shift();
    const fence = frame && decodeFence(frame);
    if (!frame || !fence) return;
    const messages =
      status === undefined
        ? this.peer.send(frame.subarray(fence.end)).map(({ bytes }) => bytes)
        : [responseMessage({ id: fence.id, opcode: OP_MERGE, status })];
    for (const bytes of messages) {
      const reader = new ResponseReader();
      reader.reset(bytes);
      this.link.onResponses(reader);
    }
  }

  /** A tick of the replicator. Returns whether it has sent anything. */
  tick(afterMs: number): boolean {
    this.nowMs += afterMs;
    this.fanOut.pump(false);
    const frames = this.fannedOut.splice(0);
    for (const frame of frames) this.deliver(frame);
    return frames.length > 0;
  }
}

test('a write leaves at once, and the fan-out only frees it', () => {
  const thread = new Thread();
  expect([thread.write('k'), thread.direct.length, thread.tick(10)]).toEqual([true, 1, false]);
  expect(thread.allAcked).toBe(false);
  thread.answer();
  expect([thread.tick(500), thread.peer.get('k')]).toEqual([false, 'v']);
  expect([thread.allAcked, thread.feeds[0]?.pendingBytes]).toEqual([true, 0]);
});

test('the fan-out sends a write that stays unconfirmed', () => {
  const thread = new Thread();
  thread.write('k');
  expect([thread.tick(0), thread.tick(99), thread.tick(1)]).toEqual([false, false, true]);
  expect(thread.peer.get('k')).toBe('v');
});

test('without its own link, a thread answers once the fan-out has sent the write', async () => {
  const thread = new Thread();
  thread.write('first');
  thread.link.onDown();
  const answered = new Promise<string | undefined>((resolve) => {
    expect(thread.write('k', 'v', () => resolve(thread.peer.get('k')))).toBe(false);
  });
  thread.timers.runUntilIdle();
  thread.timers.advance(100);
  thread.tick(0);
  thread.timers.advance(20);
  expect(await answered).toBe('v');
  thread.progress.peers.setConnected(thread.row, false);
  expect(thread.write('hinted')).toBe(true);
});

test('a write that a client waits for is acknowledged without the fan-out', () => {
  const thread = new Thread();
  thread.write('first');
  thread.answer();
  thread.tick(0);
  thread.write('unhurried');
  const early = thread.stream.hurry(() => {});
  const turn = thread.stream.hurry(() => thread.write('awaited'));
  thread.write('behind it');
  expect(thread.direct.map(isUnhurried)).toEqual([true, false, false, false]);
  const applied = (): boolean[] => [early, turn].map((it) => thread.stream.hasApplied('b', it));
  expect(applied()).toEqual([false, false]);
  thread.answer();
  expect(applied()).toEqual([true, false]);
  thread.direct.shift();
  thread.answer();
  expect([...applied(), thread.fannedOut.length]).toEqual([true, true, 0]);
  thread.write('after it');
  expect(thread.direct.map(isUnhurried)).toEqual([false, true]);
});

test('the peer gets every write, and counts only then, whichever frames are lost', () => {
  const random = seededRandom(seed);
  const thread = new Thread();
  thread.write('first');
  const faults = [STATUS.BUSY, STATUS.BEHIND, STATUS.VERSION_MISMATCH];
  const steps: (() => unknown)[] = [
    () => thread.answer(faults[random.below(faults.length)]),
    () => thread.direct.shift(),
    () => thread.direct.reverse(),
    () => thread.link.onDown(),
    () => thread.fanOut.pump(),
    ...upTo(4).flatMap(() => [() => thread.connect(), () => thread.tick(random.below(40))]),
    ...upTo(30).map(() => () => thread.answer()),
  ];
  const turns = new Map<number, number>();
  let acknowledged = 0;
  for (const n of upTo(2000)) {
    thread.node.set(`k${n}`, 'v');
    if (random.below(4) === 0)
      turns.set(
        n,
        thread.stream.hurry(() => {}),
      );
    if (random.below(2) === 0) thread.stream.flush(() => {});
    // A connection that has lost a frame is closed soon.
    if (n % 40 === 0) {
      thread.link.onDown();
      thread.connect();
    }
    steps[random.below(steps.length)]?.();
    for (const [last, turn] of turns) {
      if (!thread.stream.hasApplied('b', turn)) continue;
      turns.delete(last);
      for (; acknowledged <= last; acknowledged++)
        expect(thread.peer.get(`k${acknowledged}`), replayLine(FILE)).toBe('v');
    }
  }
  expect(acknowledged, replayLine(FILE)).toBeGreaterThan(0);
  for (const _ of upTo(3)) thread.tick(100);
  const missing = upTo(2000).filter((n) => thread.peer.get(`k${n}`) === undefined);
  expect([missing, thread.allAcked], replayLine(FILE)).toEqual([[], true]);
});
