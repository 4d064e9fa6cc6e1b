/** Batched reads at `quorum` and `all`, and every way in which they fall back to reads per key. */
import { describe, expect, test } from 'vitest';
import type { TierLink } from '../../../../src/pipeline/executor.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { LEVEL_ALL, LEVEL_ONE, LEVEL_QUORUM } from '../../../../src/protocol/wire.js';
import { TIER } from '../../../../src/security/principal.js';
import type { Topology } from '../../../../src/topology/topology.js';
import { RecordingSession, takeResults } from '../../../support/pipelineHarness.js';
import {
  concat,
  encodeRequest,
  encodeStub,
  FLAG,
  OP,
  type Request,
  STATUS,
} from '../../../support/wire.js';
import { firstTopology, layout, member } from '../support/clusters.js';
import { LinkedPipelines, type NodeOptions } from '../support/linkedPipelines.js';

const NOW_MS = 1_700_000_000_000;
const OLD = BigInt(NOW_MS - 1000) << 22n;
const NEW = OLD + 10n;
const KEYS = Array.from({ length: 40 }, (_, n) => `key ${n}`);

const membersOf = (ids: string) => [...ids].map((id) => member(id, { host: id }));
const topologyOf = (ids: string, replicas = 3): Topology => firstTopology(membersOf(ids), replicas);

/** A cluster with a client of node a. Each node is named by one letter. */
class Rig extends LinkedPipelines {
  readonly client = this.node('a').openClient();

  constructor(topology = topologyOf('abc'), options: NodeOptions = {}) {
    super(topology, options);
  }

  /** Stores a value, or without one a tombstone, on the nodes `ids` only. */
  put(ids: string, key: string, version: bigint, value?: string, expiryMs?: number): void {
    const record = value === undefined ? { flags: FLAG.TOMBSTONE } : { value };
    const expiry = value === undefined ? NOW_MS + 60_000 : expiryMs;
    const merge = { op: OP.MERGE, key, version, ...record, ...(expiry && { expiryMs: expiry }) };
    for (const id of ids) {
      this.node(id).pipeline.callLocal(encodeRequest(merge), (response) => {
        expect(response?.status).toBe(STATUS.OK);
      });
    }
    this.run();
  }

  /** Submits a frame with one GET per key, whose id is its position plus 100. */
  send(keys: readonly string[], fields: Partial<Request> = {}, client = this.client): void {
    const gets = keys.map((key, n) => ({ op: OP.GET, id: 100 + n, key, level: LEVEL_QUORUM }));
    const frame = concat(gets.map((get) => encodeRequest({ ...get, ...fields })));
    this.node('a').pipeline.submit(client, frame);
  }

  read(keys: readonly string[], fields: Partial<Request> = {}): (string | number)[] {
    this.send(keys, fields);
    this.run();
    return takeResults(this.client);
  }

  /** The keys that any node was asked for with their values, as only the fallback does. */
  get fallbacks(): string[] {
    const keys = new Set<string>();
    for (const frame of [...this.nodes.values()].flatMap(({ received }) => received)) {
      for (const request = new RequestReader(frame); request.next(); ) {
        const isValuePeek = (request.flags & (FLAG.PEEK | FLAG.NO_VALUE)) === FLAG.PEEK;
        if (isValuePeek) keys.add(Buffer.from(request.key()).toString());
      }
    }
    return [...keys];
  }

  framesTo(ids: string): number[] {
    return [...ids].map((id) => this.node(id).received.length);
  }

  stall(ids: string): void {
    for (const id of ids) this.node(id).stalled = [];
  }
}

describe('owners that agree', () => {
  test.each([1, 3])('serve all frames and sessions of a tick with one frame (%i arenas)', (n) => {
    const rig = new Rig(undefined, { arenas: n });
    for (const key of KEYS) rig.put('abc', key, OLD, `value of ${key}`);
    const other = rig.node('a').openClient();
    for (const [id, key] of KEYS.entries()) rig.send([key], { id }, id % 4 ? rig.client : other);
    expect(rig.node('a').pipeline.done).toBe(false);
    rig.run();
    const values = KEYS.map((key) => `value of ${key}`);
    expect(takeResults(rig.client)).toEqual(values.filter((_, id) => id % 4 !== 0));
    expect(takeResults(other)).toEqual(values.filter((_, id) => id % 4 === 0));
    expect([rig.framesTo('bc').sort(), rig.fallbacks]).toEqual([[0, 1], []]);
    expect([rig.client.forwardedBytes, rig.node('a').pipeline.done]).toEqual([0, true]);
  });

  test('give the responses of level one, with every flag and for every state of a key', () => {
    const rig = new Rig();
    rig.put('abc', 'plain', OLD, 'v');
    rig.put('abc', 'empty', OLD, '');
    rig.put('abc', 'expiring', OLD, 'v', NOW_MS + 60_000);
    rig.put('abc', 'expired', OLD, 'v', NOW_MS + 1000);
    rig.put('abc', 'deleted', OLD);
    rig.timers.advance(3000);
    const keys = ['plain', 'deleted', 'empty', 'expired', 'expiring', 'absent', 'k'.repeat(65_535)];
    for (const flags of [0, FLAG.WITH_META, FLAG.NO_VALUE, FLAG.WITH_META | FLAG.NO_VALUE]) {
      const [one, ...others] = [LEVEL_ONE, LEVEL_QUORUM, LEVEL_ALL].map((level) => {
        rig.send(keys, { flags, level });
        rig.run();
        return rig.client.responses.splice(0);
      });
      expect(one?.map(({ status }) => status)).toEqual([0, 1, 0, 1, 0, 1, 1]);
      expect(others).toEqual([one, one]);
    }
    expect(rig.fallbacks).toEqual([]);
  });

  test('are asked in turn, and in several frames if there are many reads', () => {
    const rig = new Rig();
    const keys = KEYS.map((key) => key.padEnd(10_000));
    expect(rig.read(keys)).toEqual(keys.map(() => STATUS.NOT_FOUND));
    expect([rig.framesTo('bc'), rig.fallbacks]).toEqual([[1, 1], []]);
  });

  test('serve the reads that a node without the key forwards', () => {
    const rig = new Rig(topologyOf('abcde'));
    for (const key of KEYS) {
      const owners = rig.node('a').view.route(Buffer.from(key));
      rig.put(owners.map(({ id }) => id).join(''), key, OLD, key);
    }
    expect(KEYS.some((key) => !rig.node('a').view.owns(Buffer.from(key)))).toBe(true);
    expect([rig.read(KEYS), rig.fallbacks]).toEqual([KEYS, []]);
  });

  test('serve a value that is only on disk, and the peer does not read its disk', async () => {
    const value = 'x'.repeat(500);
    let diskReads = 0;
    const read: TierLink['reader']['read'] = async (_, use) => {
      diskReads++;
      await Promise.resolve();
      return use(Buffer.from(value));
    };
    const rig = new Rig(undefined, { reader: { read } });
    const item = { key: Buffer.from('cold'), version: OLD, expiryMs: 0, kind: 1 };
    const stub = encodeStub(item, { file: 4, offset: 128 }, value.length);
    for (const { pipeline } of rig.nodes.values()) {
      const session = new RecordingSession(TIER);
      pipeline.open(session);
      pipeline.submitLocal(session, stub);
    }
    rig.put('abc', 'hot', OLD, 'v');
    expect(rig.read(['cold', 'hot'])).toEqual(['v']);
    await new Promise(setImmediate);
    expect([takeResults(rig.client), diskReads, rig.fallbacks]).toEqual([[value], 1, []]);
  });
});

describe('owners that differ', () => {
  test('cause a read per key for those keys only, which repairs them', () => {
    const rig = new Rig();
    const keys = ['same', 'stale', 'newer', 'missing', 'deleted', 'tie', 'high half', 'same too'];
    for (const key of keys) rig.put(key === 'missing' ? 'bc' : 'abc', key, OLD, 'old');
    rig.put('bc', 'stale', NEW, 'new');
    rig.put('a', 'newer', NEW, 'new');
    rig.put('bc', 'deleted', NEW);
    rig.put('bc', 'tie', OLD);
    rig.put('bc', 'high half', OLD + 2n ** 32n, 'new');
    const expected = ['old', 'new', 'new', 'old', STATUS.NOT_FOUND, STATUS.NOT_FOUND, 'new', 'old'];
    expect(rig.read(keys)).toEqual(expected);
    expect(rig.fallbacks).toEqual(keys.slice(1, -1));
    expect(rig.read(keys, { level: LEVEL_ONE })).toEqual(expected);
  });

  test.each(['b', 'c'])('are noticed at level all if only %s has the newest version', (id) => {
    const rig = new Rig();
    rig.put('abc', 'k', OLD, 'old');
    rig.put(id, 'k', NEW, 'new');
    expect(rig.read(['k'], { level: LEVEL_ALL })).toEqual(['new']);
  });

  test('are noticed in either group of a migration', () => {
    const joint = { ...topologyOf('abcde', 5), previous: layout(membersOf('abc'), 3) };
    for (const majority of ['bc', 'cde']) {
      const rig = new Rig(joint);
      for (const key of KEYS) {
        rig.put('abcde', key, OLD, 'old');
        rig.put(majority, key, NEW, 'new');
        // One read per tick, so that every choice of peers occurs.
        expect(rig.read([key])).toEqual(['new']);
      }
    }
  });
});

describe('a slow peer', () => {
  test('is replaced by another after 250 ms and then avoided, without reads per key', () => {
    const rig = new Rig();
    rig.put('abc', 'k', OLD, 'v');
    rig.stall('b');
    const first = [...rig.read(['k']), ...rig.read(['k'])];
    rig.run(249);
    expect([first, takeResults(rig.client)]).toEqual([['v'], []]);
    rig.run(1);
    expect(takeResults(rig.client)).toEqual(['v']);
    expect([rig.read(['k']), rig.read(['k'])]).toEqual([['v'], ['v']]);
    rig.node('b').resume();
    rig.run(2000);
    // The second frame is the ping of its link.
    expect([takeResults(rig.client), rig.framesTo('b'), rig.fallbacks]).toEqual([[], [2], []]);
  });

  test('is replaced within a short deadline', () => {
    const rig = new Rig();
    rig.stall('b');
    const first = [...rig.read(['k'], { deadlineMs: 40 }), ...rig.read(['k'], { deadlineMs: 40 })];
    rig.run(20);
    expect([first, takeResults(rig.client)]).toEqual([[STATUS.NOT_FOUND], [STATUS.NOT_FOUND]]);
  });

  test.each([
    [0, 5000],
    [400, 400],
  ])('that is needed fails the read at its deadline (%i ms)', (deadlineMs, expectedMs) => {
    const rig = new Rig();
    rig.stall('bc');
    rig.send(['k'], { deadlineMs });
    rig.run(expectedMs - 1);
    expect([takeResults(rig.client), rig.fallbacks]).toEqual([[], ['k']]);
    rig.run(21);
    expect([takeResults(rig.client), rig.client.forwardedBytes]).toEqual([[STATUS.UNAVAILABLE], 0]);
    rig.run(5300 - expectedMs);
    expect(rig.node('a').pipeline.done).toBe(true);
  });

  test('that disconnects causes a fallback at once', () => {
    const rig = new Rig();
    rig.put('abc', 'k', OLD, 'v');
    rig.stall('b');
    expect(rig.read(['k'], { level: LEVEL_ALL })).toEqual([]);
    for (const disconnect of rig.node('b').disconnects) disconnect();
    rig.run();
    expect(takeResults(rig.client)).toEqual([STATUS.UNAVAILABLE]);
    expect([rig.read(['k']), rig.read(['k']), rig.fallbacks]).toEqual([['v'], ['v'], []]);
  });
});

test('a peer that fails after the hedge does not end the batch', () => {
  const rig = new Rig();
  rig.put('abc', 'k', OLD, 'v');
  rig.stall('bc');
  rig.read(['k']);
  const [first, second] = rig.framesTo('b')[0] === 1 ? ['b', 'c'] : ['c', 'b'];
  rig.run(250);
  for (const disconnect of rig.node(first).disconnects) disconnect();
  rig.node(second).resume();
  rig.run();
  expect([takeResults(rig.client), rig.fallbacks]).toEqual([['v'], []]);
});

describe('an owner does not count', () => {
  test.each(['a', 'b', 'c'])('while it is recovering (%s)', (id) => {
    const rig = new Rig();
    rig.node(id).progress.replicaState.setLostWrites(true);
    // It was in the majority of each write, and has lost them.
    for (const key of KEYS) rig.put(id === 'b' ? 'c' : 'b', key, NEW, 'v');
    expect(KEYS.flatMap((key) => rig.read([key]))).toEqual(KEYS.map(() => 'v'));
  });

  test('if it begins to recover during the read', () => {
    const rig = new Rig(topologyOf('ab', 2));
    rig.stall('b');
    rig.read(['k']);
    rig.node('a').progress.replicaState.setLostWrites(true);
    rig.node('b').resume();
    rig.run();
    expect(takeResults(rig.client)).toEqual([STATUS.UNAVAILABLE]);
  });

  test('if its topology is newer, until the coordinator has that topology too', () => {
    const rig = new Rig();
    const next = { ...topologyOf('abc'), version: 2 };
    rig.put('abc', 'k', OLD, 'v');
    for (const id of 'bc') rig.node(id).view.setTopology(next);
    expect(rig.read(['k'])).toEqual([]);
    rig.node('a').view.setTopology(next);
    rig.run();
    expect(takeResults(rig.client)).toEqual(['v']);
  });

  test("if the coordinator's topology changes during the read", () => {
    const rig = new Rig(topologyOf('abcd', 4));
    const next = { ...topologyOf('ad', 2), version: 2 };
    rig.put('d', 'k', NEW, 'v');
    rig.stall('bcd');
    rig.read(['k']);
    for (const id of 'ad') rig.node(id).view.setTopology(next);
    for (const id of 'bcd') rig.node(id).resume();
    rig.run();
    expect(takeResults(rig.client)).toEqual(['v']);
  });

  test('if it is demoted', () => {
    const members = membersOf('abc').map((each) => ({ ...each, demoted: each.id === 'b' }));
    const rig = new Rig({ ...firstTopology(members), strategy: 'primary-replica' });
    rig.put('ac', 'k', OLD, 'v');
    expect([rig.read(['k']), rig.read(['k'])]).toEqual([['v'], ['v']]);
    expect([rig.framesTo('bc'), rig.fallbacks]).toEqual([[0, 2], []]);
  });
});

describe('memory', () => {
  test('reads beyond the budget of their session get BUSY', () => {
    const rig = new Rig(undefined, { maxPipelinedBytes: 1000 });
    const { NOT_FOUND, BUSY } = STATUS;
    expect(rig.read(KEYS.slice(0, 5))).toEqual([NOT_FOUND, NOT_FOUND, NOT_FOUND, BUSY, BUSY]);
    expect(rig.client.forwardedBytes).toBe(0);
  });

  test('a client that does not read gets no values beyond its budget', () => {
    const rig = new Rig(undefined, { maxPipelinedBytes: 1000 });
    const value = 'x'.repeat(5000);
    const keys = [...'klmnop'];
    for (const key of keys) rig.put('abc', key, OLD, value);
    rig.client.capacity = 1;
    expect(rig.read(['k'])).toEqual([value]);
    // A value counts as at most the limit, of which a session may have four times as much.
    expect(rig.read(keys).filter((it) => it === value).length).toBeLessThanOrEqual(4);
  });
});

test('the reads of a session that closes end without a fallback', () => {
  const rig = new Rig();
  const { pipeline } = rig.node('a');
  rig.put('a', 'differs', NEW, 'v');
  rig.stall('bc');
  rig.read(['differs', 'same']);
  pipeline.close(rig.client);
  for (const id of 'bc') rig.node(id).resume();
  rig.run();
  expect([rig.client.responses, rig.fallbacks]).toEqual([[], []]);
  expect([pipeline.done, rig.client.forwardedBytes]).toEqual([true, 0]);
});
