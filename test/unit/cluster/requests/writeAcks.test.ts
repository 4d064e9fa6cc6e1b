import { describe, expect, test } from 'vitest';
import {
  type DirectRetry,
  type PendingWrite,
  WriteAcks,
} from '../../../../src/cluster/requests/quorum/writeAcks.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import { CHANGE_SET } from '../../../../src/protocol/changes.js';
import { FrameWriter } from '../../../../src/protocol/frameWriter.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { CLIENT } from '../../../../src/security/principal.js';
import type { Topology } from '../../../../src/topology/topology.js';
import { writeChange } from '../../../support/changes.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { RecordingSession } from '../../../support/pipelineHarness.js';
import { Rig } from '../../../support/rig.js';
import { encodeFrame, OP } from '../../../support/wire.js';
import { firstTopology, member } from '../support/clusters.js';

const DEADLINE_MS = 1_000;

function topologyOf(...ids: string[]): Topology {
  return firstTopology(ids.map((id) => member(id)));
}

function pendingWrite(id: number, deadlineMs: number): PendingWrite {
  return { id, key: Buffer.from('k'), keyHash: 0, deadlineMs };
}

/** The core's responses to the requests, as one message. */
function responsesTo(...requests: Parameters<typeof encodeFrame>[0]): Uint8Array {
  return new Rig().send(encodeFrame(requests))[0]?.bytes ?? new Uint8Array(0);
}

/** The stage on node `a`, with peers `b` and `c`, and the response to one SET. */
function open() {
  const timers = new ManualTimers();
  const progress = ReplicationProgress.create(1);
  const [b, c] = [progress.peers.allocateRow('b') ?? -1, progress.peers.allocateRow('c') ?? -1];
  const masterState = { isSteppingDown: false };
  const view = { self: 'a', topology: topologyOf('a', 'b', 'c'), masterState };
  const session = new RecordingSession(CLIENT);
  session.execution.slot = 0;
  const acks = new WriteAcks({
    progress,
    view,
    stream: { hurry: () => 0, reaches: () => false, hasApplied: () => false, onApplied() {} },
    durableStream: { requestCut() {}, onCommit() {} },
    handOver() {},
    clock: timers,
    timers,
    maxHeldBytes: 1_000,
    deliver: (to, responses, code) => to.deliver(responses, code),
  });
  const responses = responsesTo({ op: OP.SET, key: 'k', value: 'v', id: 7 });
  /** `meanwhile` runs between routing and the response, as the replication thread might. */
  const write = (
    owners: readonly (readonly string[])[],
    meanwhile = (): void => {},
    retry?: DirectRetry,
  ): void => {
    const deadlineMs = timers.monotonicMs() + DEADLINE_MS;
    const generations = progress.peers.generations();
    const condition = { owners: () => owners, level: 'quorum', generations, retry } as const;
    acks.expect(session, pendingWrite(7, deadlineMs), condition);
    meanwhile();
    acks.response(session, responses, 0);
    timers.advance(100);
  };
  const received = (): number[] => session.responses.map(({ status }) => status);
  return { timers, progress, view, session, acks, write, received, b, c };
}

test('a write is acknowledged when a majority of each group has it', () => {
  const { progress, timers, write, received, b, c } = open();
  write([
    ['a', 'c'],
    ['a', 'b'],
  ]);
  progress.peers.raiseAckedRound(b, 0, progress.round + 1);
  timers.advance(100);
  expect(received()).toEqual([]);
  progress.peers.raiseAckedRound(c, 0, progress.round + 1);
  timers.advance(100);
  expect(received()).toEqual([STATUS.OK]);
});

test('a demotion does not void the acknowledgements of a write that waits behind another', () => {
  const { progress, timers, view, session, acks, write, received, b } = open();
  const durable = { owners: () => [], level: 'quorum', generations: new Map() } as const;
  const deadlineMs = timers.monotonicMs() + DEADLINE_MS;
  acks.expect(session, pendingWrite(6, deadlineMs), { ...durable, firstRound: 0 });
  acks.response(session, responsesTo({ op: OP.SET, key: 'd', value: 'v', id: 6 }), 0);
  write([['a', 'b']]);
  view.masterState.isSteppingDown = true;
  progress.peers.raiseAckedRound(b, 0, progress.round + 1);
  timers.advance(20);
  progress.peers.markDropped(b);
  progress.durable.raiseCommittedRound(1);
  timers.advance(20);
  expect(received()).toEqual([STATUS.OK, STATUS.OK]);
});

test.each([[['x', 'y']], [[]]])(
  'the direct retry of a call sends the keys it wrote: %j',
  (keys) => {
    const { acks, session, timers, write, received } = open();
    const changes = new FrameWriter();
    for (const key of keys) writeChange(changes, CHANGE_SET, 1n, Buffer.from(key));
    const sent = new Map<string, () => void>();
    write([['a', 'b', 'c']], () => acks.called(session, 7, changes.frame()), {
      topologyVersion: -1,
      start: ({ key }, done) => sent.set(Buffer.from(key).toString(), done),
    });
    expect([...sent.keys()]).toEqual(keys);
    for (const done of sent.values()) {
      expect(received()).toEqual([]);
      done();
      timers.advance(100);
    }
    expect(received()).toEqual([STATUS.OK]);
  },
);

test.each(['directly', 'by the stream'])('a write behind a long copy is confirmed %s', (way) => {
  const { progress, timers, view, write, received, b } = open();
  const retries: (() => void)[] = [];
  write([['a', 'b']], undefined, {
    topologyVersion: view.topology.version,
    start: (_, done) => retries.push(done),
  });
  expect(retries).toEqual([]);
  progress.peers.setCopying(b, true);
  timers.advance(100);
  expect([retries.length, received()]).toEqual([1, []]);
  if (way === 'directly') retries[0]?.();
  else progress.peers.raiseAckedRound(b, 0, progress.round + 1);
  timers.advance(100);
  expect(received()).toEqual([STATUS.OK]);
});

test('a call that writes parts keeps pace with its peers, except one that has stalled', () => {
  const { progress, timers, acks, session, b, c } = open();
  for (const row of [b, c]) progress.peers.setConnected(row, true);
  let steps = 0;
  const step = (): void => {
    steps++;
    acks.partsWritten(session, 7, step);
    progress.beginRound();
  };
  const stepsAfter = (ms: number): number => {
    for (let n = 0; n < ms; n++) {
      timers.tick();
      timers.advance(1);
    }
    return steps;
  };
  step();
  expect(stepsAfter(100)).toBe(5);
  progress.peers.raiseAckedRound(b, progress.round);
  expect([stepsAfter(100), stepsAfter(1000)]).toEqual([5, 10]);
});

test('responses that need no acknowledgement overtake held writes', () => {
  const { progress, timers, session, acks, write, b } = open();
  const received = (): number[] => session.responses.map(({ id }) => id);
  write([['a', 'b', 'c']]);
  acks.response(session, responsesTo({ op: OP.PING, id: 8 }), 0);
  expect(received()).toEqual([8]);
  acks.expect(session, pendingWrite(9, timers.monotonicMs() + 1_000), {
    owners: () => [['a', 'b', 'c']],
    level: 'quorum',
    generations: progress.peers.generations(),
  });
  const set = { op: OP.SET, key: 'k', value: 'v', id: 9 };
  acks.response(session, responsesTo({ op: OP.PING, id: 10 }, set, { op: OP.PING, id: 11 }), 0);
  expect(received()).toEqual([8, 10, 11]);
  progress.peers.raiseAckedRound(b, 0, progress.round + 1);
  timers.advance(100);
  expect(received()).toEqual([8, 10, 11, 7, 9]);
});

test('a write without a quorum at its deadline gets OUTCOME_UNKNOWN', () => {
  const { timers, write, received } = open();
  write([['a', 'b', 'c']]);
  timers.advance(DEADLINE_MS);
  expect(received()).toEqual([STATUS.OUTCOME_UNKNOWN]);
});

test('a write dropped from the stream before its response does not count', () => {
  const { progress, timers, write, received, b } = open();
  write([['a', 'b', 'c']], () => progress.peers.markDropped(b));
  // The peer's position still advances with later writes.
  progress.peers.raiseAckedRound(b, 0, progress.round + 1);
  timers.advance(100);
  expect(received()).toEqual([]);
  timers.advance(DEADLINE_MS);
  expect(received()).toEqual([STATUS.OUTCOME_UNKNOWN]);
});

describe('the direct retry', () => {
  const expectRetries = (disrupt: (rig: ReturnType<typeof open>) => void, starts: number): void => {
    const rig = open();
    const { timers, progress, write, received, b, c } = rig;
    const callbacks: (() => void)[] = [];
    const retry: DirectRetry = {
      topologyVersion: 1,
      start: (_, done) => void callbacks.push(done),
    };
    write([['a', 'b', 'c']], () => disrupt(rig), retry);
    expect(callbacks.length).toBe(starts);
    for (const row of starts === 0 ? [c] : [b, c])
      progress.peers.raiseAckedRound(row, 0, progress.round + 1);
    timers.advance(100);
    // Once the retry has started, feed positions no longer count.
    expect(received()).toEqual(starts === 0 ? [STATUS.OK] : []);
    for (const done of callbacks) done();
    timers.advance(100);
    expect(received()).toEqual([STATUS.OK]);
    expect(callbacks.length).toBe(starts);
  };

  test('starts when the write was dropped for too many owners', () => {
    expectRetries(({ progress, b, c }) => {
      progress.peers.markDropped(b);
      progress.peers.markDropped(c);
    }, 1);
  });

  test('starts when the topology has changed', () => {
    expectRetries(({ view }) => {
      view.topology = { ...view.topology, version: 2 };
    }, 1);
  });

  test('confirms each of the writes that share a condition on its own', () => {
    const { timers, progress, session, acks } = open();
    const start: DirectRetry['start'] = ({ id }, done) => (id === 2 ? undefined : done());
    const owners = [['a', 'b', 'c']];
    const condition = {
      owners: () => owners,
      level: 'quorum',
      generations: progress.peers.generations(),
      retry: { topologyVersion: 0, start },
    } as const;
    const sets = [1, 2, 3].map((id) => ({ op: OP.SET, key: 'k', value: 'v', id }));
    const deadlineMs = timers.monotonicMs() + DEADLINE_MS;
    for (const { id } of sets) acks.expect(session, pendingWrite(id, deadlineMs), condition);
    acks.response(session, responsesTo(...sets), 0);
    timers.advance(2 * DEADLINE_MS);
    const { OK, OUTCOME_UNKNOWN } = STATUS;
    expect(session.responses.map(({ status }) => status)).toEqual([OK, OUTCOME_UNKNOWN, OK]);
  });

  test('does not start while a quorum is still possible', () => {
    expectRetries(({ progress, b }) => progress.peers.markDropped(b), 0);
  });
});
