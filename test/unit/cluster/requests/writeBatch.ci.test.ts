/** Writes at `quorum` that pass their version check together, and are executed as one frame. */
import fc from 'fast-check';
import { expect, test, vi } from 'vitest';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { LEVEL_ALL, LEVEL_ONE, LEVEL_QUORUM } from '../../../../src/protocol/wire.js';
import { takeResults } from '../../../support/pipelineHarness.js';
import { encodeFrame, FLAG, OP, type Request, STATUS } from '../../../support/wire.js';
import { firstTopology, member } from '../support/clusters.js';
import { LinkedPipelines } from '../support/linkedPipelines.js';

const FEED_BYTES = 1024 * 1024;
/** A peer that has acknowledged this round has all writes. */
const ALL_ROUNDS = Number.MAX_SAFE_INTEGER;

/** Three nodes, and a client of node a. */
class Rig extends LinkedPipelines {
  readonly #a = this.node('a');
  readonly client = this.#a.openClient();
  /** The request ids of each frame that the coordinator has submitted for the client. */
  readonly submitted: number[][] = [];

  constructor() {
    super(firstTopology([...'abc'].map((id) => member(id, { host: id }))), {
      feedBytes: FEED_BYTES,
    });
    const { pipeline, progress } = this.#a;
    for (const id of 'bc') progress.peers.setConnected(progress.peers.allocateRow(id) ?? -1, true);
    const submit = pipeline.submitLocal.bind(pipeline);
    vi.spyOn(pipeline, 'submitLocal').mockImplementation((session, frame) => {
      const ids: number[] = [];
      for (const reader = new RequestReader(frame); reader.next(); ) ids.push(reader.id);
      if (session === this.client) this.submitted.push(ids);
      submit(session, frame);
    });
  }

  /** Submits one frame. The id of a request is its position. */
  send(requests: readonly Omit<Request, 'id'>[]): void {
    const frame = encodeFrame(requests.map((request, id) => ({ ...request, id })));
    this.#a.pipeline.submit(this.client, frame);
  }

  acknowledge(ids: string): void {
    const { progress } = this.#a;
    for (const id of ids)
      progress.peers.raiseAckedRound(progress.peers.rowOf(id) ?? -1, 0, ALL_ROUNDS);
    this.run(50);
  }
}

const set = (key: string, level = LEVEL_QUORUM) => ({ op: OP.SET, key, value: 'v', level });
const { OK, NOT_FOUND, TIMEOUT } = STATUS;

test('the writes of a batch are executed as one frame, and wait for their acknowledgements', () => {
  const rig = new Rig();
  rig.send([set('k0'), set('k1'), set('k2'), set('k3', LEVEL_ALL), set('k4'), set('k5')]);
  rig.run(50);
  expect(rig.submitted.sort()).toEqual([[0, 1, 2, 4, 5], [3]]);
  expect(takeResults(rig.client)).toEqual([]);
  rig.acknowledge('bc');
  expect(takeResults(rig.client)).toEqual([OK, OK, OK, OK, OK, OK]);
  expect([rig.client.forwardedBytes, rig.node('a').pipeline.done]).toEqual([0, true]);
});

test('large writes of a batch are not joined to a frame that may exceed the inbox', () => {
  const rig = new Rig();
  rig.send(['k0', 'k1', 'k2'].map((key) => ({ ...set(key), value: 'x'.repeat(7000) })));
  rig.run(50);
  expect(rig.submitted).toEqual([[0, 1], [2]]);
});

test('a write at level all does not share the condition of one at quorum', () => {
  const rig = new Rig();
  rig.send([set('k0'), set('k1', LEVEL_ALL)].map((write) => ({ ...write, deadlineMs: 200 })));
  rig.acknowledge('b');
  rig.run(250);
  expect(takeResults(rig.client)).toEqual([OK, STATUS.OUTCOME_UNKNOWN]);
});

test('a write that has timed out is not executed with its neighbors', () => {
  const rig = new Rig();
  // These timeouts share a batch. The clock passes the shorter one while no timer runs.
  const deadlines = [9000, 4000, 9000];
  rig.send(deadlines.map((deadlineMs, n) => ({ ...set(`k${n}`), deadlineMs })));
  const monotonicMs = rig.timers.monotonicMs.bind(rig.timers);
  vi.spyOn(rig.timers, 'monotonicMs').mockImplementation(() => monotonicMs() + 4000);
  rig.acknowledge('b');
  expect([rig.submitted, takeResults(rig.client)]).toEqual([[[0, 2]], [OK, TIMEOUT, OK]]);
  rig.send([{ op: OP.GET, key: 'k1' }]);
  rig.run();
  expect(takeResults(rig.client)).toEqual([NOT_FOUND]);
});

test.each([
  ['DELETE', { op: OP.DELETE }, OK],
  ['SET', { op: OP.SET, value: 'v', flags: FLAG.RETURN_OLD }, '1'],
])('a %s finds the forwarded write before it, whose result was not fetched', (_, write, result) => {
  const rig = new Rig();
  const { view, forwarder } = rig.node('a');
  const key = [...'klmnopqrstuvwxyz'].find((it) => view.masterOf(Buffer.from(it))?.id === 'b');
  const { progress } = rig.node('b');
  const row = progress.peers.allocateRow('c') ?? -1;
  progress.peers.setConnected(row, true);
  progress.peers.raiseAckedRound(row, 0, ALL_ROUNDS);
  rig.acknowledge('bc');
  // Nothing replicates here, so c must not be part of a quorum.
  rig.node('c').stalled = [];
  const send = forwarder.request.bind(forwarder);
  const spy = vi.spyOn(forwarder, 'request').mockImplementation((peer, bytes, untilMs, done) => {
    const reader = new RequestReader(bytes);
    // The request after the INCR fetches its result.
    if (reader.next() && reader.opcode === OP.INCR)
      spy.mockImplementationOnce((...[, , , fail]) => rig.timers.soon(() => fail(undefined)));
    // The delay lets the second write's first version check finish before the INCR runs.
    rig.timers.after(500, () => send(peer, bytes, untilMs, done));
  });
  rig.send([{ op: OP.INCR }, write].map((it) => ({ ...it, key: `${key}`, level: LEVEL_QUORUM })));
  rig.run(4000);
  expect(takeResults(rig.client).at(1)).toBe(result);
});

test('a frame with repeated keys gives the results of level one', () => {
  const step = fc.record({
    op: fc.constantFrom(OP.SET, OP.SET, OP.SET, OP.GET, OP.DELETE),
    key: fc.constantFrom(...'uvwxyz'),
    level: fc.constantFrom(LEVEL_QUORUM, LEVEL_QUORUM, LEVEL_ALL, LEVEL_ONE),
  });
  const [batched, plain] = [new Rig(), new Rig()];
  batched.acknowledge('bc');
  fc.assert(
    fc.property(fc.array(step, { maxLength: 40, size: 'max' }), (steps) => {
      const requests = steps.map(({ op, key, level }, n) =>
        op === OP.GET ? { op, key } : { op, key, level, ...(op === OP.SET && { value: `${n}` }) },
      );
      const reads = [...'uvwxyz'].map((key) => ({ op: OP.GET, key }));
      batched.send([...requests, ...reads]);
      plain.send([...requests, ...reads].map((request) => ({ ...request, level: LEVEL_ONE })));
      for (const rig of [batched, plain]) rig.run(50);
      expect(takeResults(batched.client)).toEqual(takeResults(plain.client));
      expect(batched.client.forwardedBytes).toBe(0);
    }),
    { numRuns: 50 },
  );
});
