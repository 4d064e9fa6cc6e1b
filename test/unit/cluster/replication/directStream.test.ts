/** A thread's own stream to a peer, together with the fan-out that takes over from it. */
import { expect, test } from 'vitest';
import { FEATURES } from '../../../../src/base/clusterVersion.js';
import { seededRandom } from '../../../../src/base/random.js';
import { DirectStream } from '../../../../src/cluster/replication/directStream.js';
import { decodeFence, isQuiet } from '../../../../src/cluster/replication/epochFence.js';
import type { PeerCredentials } from '../../../../src/cluster/transport/peerCredentials.js';
import type { PeerLinkDeps } from '../../../../src/cluster/transport/peerLink.js';
import { responseMessage } from '../../../../src/protocol/response.js';
import { ResponseReader } from '../../../../src/protocol/responseReader.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { OP_MERGE } from '../../../../src/protocol/wire.js';
import type { Topology } from '../../../../src/topology/topology.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { streamRecords } from '../../../support/records.js';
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
  isUp = false;

  constructor() {
    super();
    this.view.setTopology({
      ...(this.view.topology as Topology),
      clusterVersion: FEATURES.recordStreams,
    });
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
    if (this.isUp) return;
    this.isUp = true;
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
    this.peer.nowMs = this.node.nowMs;
    const messages =
      status === undefined
        ? streamRecords(this.peer, frame.subarray(fence.end)).map(({ bytes }) => bytes)
        : [responseMessage({ id: 0, opcode: OP_MERGE, status })];
    if (!isQuiet(frame))
      messages.push(responseMessage({ id: fence.id, opcode: OP_MERGE, status: STATUS.OK }));
    for (const bytes of messages) {
      const reader = new ResponseReader();
      reader.reset(bytes);
      this.link.onResponses(reader);
    }
  }

  /** A connection loses its frames when it ends. */
  disconnect(): void {
    this.direct.length = 0;
    this.isUp = false;
    this.link.onDown();
  }

  /** A tick of the replicator. Returns whether it has sent anything. */
  tick(afterMs: number): boolean {
    this.nowMs += afterMs;
    this.timers.advance(afterMs);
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
  thread.disconnect();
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
  expect(thread.direct.map(isQuiet)).toEqual([true, false, false, true]);
  const applied = (): boolean[] => [early, turn].map((it) => thread.stream.hasApplied('b', it));
  thread.answer();
  expect(applied()).toEqual([false, false]);
  thread.answer();
  expect(applied()).toEqual([true, false]);
  thread.answer();
  expect([...applied(), thread.fannedOut.length]).toEqual([true, true, 0]);
});

test('unless a client waits, a link asks for one acknowledgement at a time', () => {
  const thread = new Thread();
  thread.write('first');
  thread.tick(40);
  thread.write('second');
  thread.tick(40);
  expect(thread.direct.map(isQuiet)).toEqual([false, true]);
  thread.answer();
  thread.answer();
  thread.tick(20);
  thread.answer();
  expect([thread.tick(500), thread.allAcked, thread.peer.get('second')]).toEqual([
    false,
    true,
    'v',
  ]);
});

test('the peer gets every write, and counts only then, whichever frames are lost', () => {
  const random = seededRandom(seed);
  const thread = new Thread();
  thread.write('first');
  const faults = [STATUS.BUSY, STATUS.BEHIND, STATUS.VERSION_MISMATCH];
  const steps: (() => unknown)[] = [
    () => thread.answer(faults[random.below(faults.length)]),
    () => thread.disconnect(),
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
