/** Siblings through the pipeline of one thread, over the real core. */
import { describe, expect, test } from 'vitest';
import { WalState } from '../../../../src/persistence/wal/walState.js';
import { encodeRegister, newSibling } from '../../../../src/pipeline/siblings/register.js';
import { DEFAULT_CODEC } from '../../../../src/protocol/codec.js';
import { type Request, requestFrame } from '../../../../src/protocol/request.js';
import {
  getSiblingsRequest,
  putSiblingRequest as put,
} from '../../../../src/protocol/requestBuilders.js';
import { responseMessage } from '../../../../src/protocol/response.js';
import { ResponseReader } from '../../../../src/protocol/responseReader.js';
import { STATUS, statusName } from '../../../../src/protocol/status.js';
import * as wire from '../../../../src/protocol/wire.js';
import { CLIENT, PEER, type Principal } from '../../../../src/security/principal.js';
import { type DecodedResponse, frameOf, get, set } from '../../../e2e/support/rawSocket.js';
import { PipelineHarness } from '../../../support/pipelineHarness.js';
import { unreadLog } from '../../../support/unreadLog.js';
import { firstTopology, member } from '../../cluster/support/clusters.js';

const MIB = 1024 * 1024;
const { FLAG_EXPIRY, FLAG_VERSION, FLAG_RETURN_OLD, TYPE_SIBLINGS } = wire;

function siblingsIn(response: DecodedResponse | undefined) {
  const { status = 0, body = '' } = response ?? {};
  const reader = new ResponseReader();
  reader.reset(responseMessage({ id: 0, opcode: wire.OP_GET, status, body }));
  reader.next();
  return DEFAULT_CODEC.readSiblings(reader);
}

class Node extends PipelineHarness {
  /** Sends one frame, and returns the responses in the order of its requests. */
  send(requests: readonly Request[], principal: Principal = CLIENT): DecodedResponse[] {
    const session = this.session(principal);
    this.pipeline.submit(session, frameOf(...requests.map((request, id) => ({ ...request, id }))));
    this.timers.runUntilIdle();
    expect([this.pipeline.done, session.deferredBytes]).toEqual([true, 0]);
    return session.responses.sort((a, b) => a.id - b.id);
  }

  status(request: Request, principal?: Principal): string {
    return statusName(this.send([request], principal)[0]?.status ?? -1);
  }

  read(key = 'k') {
    return siblingsIn(this.send([getSiblingsRequest(key)])[0]);
  }

  meta(key = 'k'): DecodedResponse {
    const flags = wire.FLAG_NO_VALUE | wire.FLAG_WITH_EXPIRY;
    return this.send([{ id: 0, opcode: wire.OP_GET, key, flags }])[0] as DecodedResponse;
  }

  /** The MERGE of siblings that other runs wrote, each named after its run. */
  merge(afterMs: number, runs: readonly number[], expiryMs = 0): Request {
    const register = runs.map((run) =>
      newSibling({ run: BigInt(run), counter: 1n }, [], 1, Buffer.from(`run ${run}`)),
    );
    const value = encodeRegister(Buffer.from('k'), register);
    const version = BigInt(this.timers.nowMs() + afterMs) << 22n;
    const flags = FLAG_VERSION | (expiryMs === 0 ? 0 : FLAG_EXPIRY);
    const encoding = TYPE_SIBLINGS;
    return { id: 0, opcode: wire.OP_MERGE, key: 'k', flags, version, expiryMs, encoding, value };
  }
}

/** A node with a change feed. */
function loggingNode(fsync: 'always' | 'everysec'): Node {
  return new Node(1, 64 * MIB, MIB, { walState: WalState.create(fsync), secrets: [] });
}

describe('a write', () => {
  test('keeps concurrent values of any encoding, and replaces or deletes those it has read', () => {
    const node = new Node(2);
    expect(node.read()).toEqual({ values: [], context: '' });
    node.send([put('k', 'text', ''), put('k', { a: 1 }, ''), put('k', Buffer.of(1), '')]);
    const { values, context } = node.read();
    expect(values).toEqual(['text', { a: 1 }, Buffer.of(1)]);
    node.send([put('k', 'late', ''), put('k', undefined, context)]);
    expect(node.read().values).toEqual(['late']);
    node.send([put('k', undefined, node.read().context)]);
    expect(node.read().values).toEqual([]);
  });

  test('that is refused changes nothing', () => {
    const node = new Node();
    const fill = Array.from({ length: 32 }, (_, n) => put('k', n, ''));
    node.send([...fill, put('other', 1, ''), set(0, 'plain', 'v')]);
    const before = [node.meta(), node.meta('plain')];
    const { context } = node.read();
    const refusals: [Request, string][] = [
      [put('k', 32, ''), 'TOO_MANY_SIBLINGS'],
      [put('k', 32, node.read('other').context), 'BAD_CONTEXT'],
      [put('k', 32, context.slice(0, -3)), 'BAD_CONTEXT'],
      [{ ...put('k', 32, ''), value: Uint8Array.of(9, 0, 1) }, 'BAD_CONTEXT'],
      [{ ...put('k', 32, context), flags: wire.FLAG_NO_VALUE }, 'BAD_REQUEST'],
      [{ ...put('k', 32, context), flags: wire.FLAG_IF_ABSENT }, 'BAD_REQUEST'],
      [put('k', 'x'.repeat(MIB), context), 'TOO_LARGE'],
      [put('plain', 1, ''), 'WRONG_TYPE'],
      [getSiblingsRequest('plain'), 'WRONG_TYPE'],
      [get(0, 'k'), 'WRONG_TYPE'],
      [{ id: 0, opcode: wire.OP_INCR, key: 'k' }, 'WRONG_TYPE'],
      [{ ...set(0, 'k', 'v'), flags: FLAG_RETURN_OLD }, 'WRONG_TYPE'],
      [{ id: 0, opcode: wire.OP_DELETE, key: 'k', flags: FLAG_RETURN_OLD }, 'WRONG_TYPE'],
      [{ ...set(0, 'k', 'v'), encoding: TYPE_SIBLINGS }, 'BAD_REQUEST'],
      [node.merge(1, [1]), 'FORBIDDEN'],
    ];
    expect(refusals.map(([request]) => node.status(request))).toEqual(refusals.map(([, s]) => s));
    // A peer forwards the requests of clients.
    expect(node.status({ ...set(0, 'k', 'v'), encoding: TYPE_SIBLINGS }, PEER)).toBe('BAD_REQUEST');
    expect([node.meta(), node.meta('plain')]).toEqual(before);
    expect(() => put('k', 1, 'not base64!')).toThrow(/context is malformed/);
  });

  test('needs multi-master, and with primaries a merge is not joined', () => {
    const node = new Node();
    node.send([node.merge(0, [1])], PEER);
    const { version } = node.meta();
    node.view.setTopology({ ...firstTopology([member('n1')]), strategy: 'primary-replica' });
    expect(node.status(put('k', 1, ''))).toBe('WRONG_STRATEGY');
    expect(node.status(getSiblingsRequest('k'))).toBe('WRONG_STRATEGY');
    expect(node.status(node.merge(-1, [2]), PEER)).toBe('EXISTS');
    expect(node.meta().version).toBe(version);
  });

  test('that is refused with primaries lets the requests behind it be rerouted', () => {
    const node = new Node();
    node.view.setTopology({ ...firstTopology([member('n1')]), strategy: 'primary-replica' });
    const session = node.session();
    session.pause();
    const plain = [set(1, 'a', 'v'), set(3, 'b', 'v')] as const;
    node.pipeline.submit(session, frameOf(plain[0], put('k', 1, ''), plain[1]));
    node.timers.runUntilIdle();
    const routed: Uint8Array[] = [];
    node.pipeline.use(() => ({
      request: (_session: unknown, frame: Uint8Array) => void routed.push(Buffer.from(frame)),
    }));
    node.pipeline.reroute();
    expect(Buffer.concat(routed)).toEqual(
      Buffer.from(frameOf(plain[0], put('k', 1, ''), plain[1])),
    );
  });

  test('sets the expiry, but does not shorten that of siblings which stay', () => {
    const node = new Node();
    node.send([put('k', 1, '', { ttl: 5000 }), put('k', 2, '', { ttl: 1000 })]);
    expect(node.meta().ttlMs).toBe(5000);
    node.send([put('k', 3, node.read().context, { ttl: 1000 })]);
    expect(node.meta().ttlMs).toBe(1000);
  });

  test('keeps its place among the other requests of its session', () => {
    const node = new Node();
    const read = getSiblingsRequest('k');
    const remove = { id: 0, opcode: wire.OP_DELETE, key: 'k' };
    const round = [put('k', 1, ''), put('k', 2, ''), read, remove, put('k', 3, ''), read, remove];
    // More batches than one tick starts.
    const responses = node.send(Array.from({ length: 20 }, () => round).flat());
    const reads = responses.filter(({ opcode }) => opcode === wire.OP_GET);
    expect(reads.map((it) => siblingsIn(it).values.join())).toEqual(
      Array.from({ length: 20 }, () => ['1,2', '3']).flat(),
    );
  });

  test('waits for the earlier requests of a paused session, and so does whenExecuted', () => {
    const node = new Node();
    const session = node.session();
    session.pause();
    let seenResponses = 0;
    node.pipeline.submit(session, frameOf(set(1, 'k', 'v'), { ...put('k', 1, ''), id: 2 }));
    node.pipeline.whenExecuted(session, Number.POSITIVE_INFINITY, () => {
      seenResponses = session.responses.length;
    });
    node.timers.runUntilIdle();
    expect([session.responses, session.hasUnexecutedFrames]).toEqual([[], true]);
    node.pipeline.resume(session);
    node.timers.runUntilIdle();
    expect(session.responses.map(({ status }) => status)).toEqual([STATUS.OK, STATUS.WRONG_TYPE]);
    expect(seenResponses).toBe(2);
  });

  test('is not acknowledged before its fsync, and does not delay the next one', () => {
    const node = loggingNode('always');
    const session = node.session();
    node.pipeline.submit(session, frameOf(put('k', 1, ''), put('k', 2, '')));
    node.timers.runUntilIdle();
    const reader = node.session();
    node.pipeline.submit(reader, frameOf(getSiblingsRequest('k')));
    node.timers.runUntilIdle();
    expect([session.responses, siblingsIn(reader.responses[0]).values]).toEqual([[], [1, 2]]);
  });

  test('leaves a malformed remainder to the core', () => {
    const node = new Node();
    const session = node.session();
    const frame = frameOf(put('k', 1, ''), put('k', 2, ''));
    node.pipeline.submit(session, frame.subarray(0, -1));
    node.timers.runUntilIdle();
    expect(session.closeCodes).toEqual([wire.CLOSE_MALFORMED]);
    expect(node.read().values).toEqual([1]);
  });
});

describe('a large register', () => {
  test('whose join would not fit in the inbox is refused, and later writes run', () => {
    const node = new Node(1, 64 * MIB, 4 * MIB);
    const large = Buffer.alloc(4 * MIB - 4096);
    node.send([put('k', large, '')]);
    const sibling = newSibling({ run: 1n, counter: 1n }, [], 0, large);
    const value = encodeRegister(Buffer.from('k'), [sibling]);
    expect([
      node.status(put('k', large, '')),
      node.status({ id: 0, opcode: wire.OP_JOIN_SIBLINGS, key: 'k', value }),
      node.status({ ...node.merge(1, []), value }, PEER),
      node.status(put('k', 1, '')),
    ]).toEqual(['TOO_LARGE', 'TOO_LARGE', 'TOO_LARGE', 'OK']);
  });

  test.each([1, 20])('takes 20 small writes to %i keys over several ticks', (keys) => {
    // The rewritten registers exceed the limit on a session's queue.
    const node = new Node(1, 2 * MIB);
    const large = Buffer.alloc(MIB - 4096);
    for (let n = 0; n < keys; n++) node.send([put(`k${n}`, large, '')]);
    const session = node.session();
    const writes = Array.from({ length: 20 }, (_, n) => put(`k${n % keys}`, n, ''));
    node.pipeline.submit(session, frameOf(...writes));
    node.timers.tick();
    expect(session.responses.length).toBeLessThan(20);
    node.timers.runUntilIdle();
    expect(session.responses.map(({ status }) => status)).toEqual(Array(20).fill(STATUS.OK));
  });
});

describe('a merge', () => {
  test.each([-5, 0, 5])('that is %i ms newer is joined under a higher version', (afterMs) => {
    const node = new Node();
    const nowMs = node.timers.nowMs();
    const merges = [node.merge(0, [1], nowMs + 9000), node.merge(afterMs, [2], nowMs + 1000)];
    expect(merges.map((merge) => node.status(merge, PEER))).toEqual(['OK', 'OK']);
    expect(node.read().values).toEqual(['run 1', 'run 2']);
    const version = (BigInt(nowMs + Math.max(0, afterMs)) << 22n) + 1n;
    expect(node.meta()).toMatchObject({ version, ttlMs: 9000 });
    expect(merges.map((merge) => node.status(merge, PEER))).toEqual(['EXISTS', 'EXISTS']);
  });

  test('is replicated again only if its join is new, and is never refused for its number', () => {
    const node = new Node(1, 64 * MIB, MIB, unreadLog());
    node.store.publish(true, 'log');
    const [feed] = node.store.openFeeds(0);
    const many = Array.from({ length: 40 }, (_, n) => n + 3);
    node.send([node.merge(0, [1]), node.merge(1, [1, 2]), node.merge(2, many)], PEER);
    const origins: boolean[] = [];
    while (feed?.next()) origins.push(feed.fromPeer);
    expect(origins).toEqual([true, true, false]);
    expect(node.read().values).toHaveLength(42);
  });

  test('from the node itself is joined too', () => {
    const node = new Node();
    node.pipeline.callLocal(requestFrame(node.merge(0, [1])), () => {});
    node.pipeline.callLocalFrame(requestFrame(node.merge(-1, [2])), () => {});
    node.timers.runUntilIdle();
    expect(node.read().values).toEqual(['run 1', 'run 2']);
  });

  test('repeats if another thread has written the key since it was read', () => {
    const node = new Node();
    node.send([node.merge(0, [1])], PEER);
    const session = node.session(PEER);
    node.pipeline.submit(session, frameOf(node.merge(5, [1, 2])));
    // Runs between the stage's read and its write.
    const other = frameOf(node.merge(1, [1, 3]));
    node.lane.push(node.session().execution.slot, PEER.permissions, node.timers.nowMs(), other);
    node.timers.runUntilIdle();
    expect(session.responses.map(({ status }) => status)).toEqual([STATUS.OK]);
    expect(node.read().values).toEqual(['run 1', 'run 2', 'run 3']);
  });

  test('is not acknowledged if its join cannot be stored', () => {
    const node = new Node();
    node.send([node.merge(0, [1])], PEER);
    node.store.rejectWrites(STATUS.DISK_FULL);
    expect(node.status(node.merge(-1, [2]), PEER)).toBe('DISK_FULL');
  });

  test('does not bring back siblings that were cleared or have expired', () => {
    const node = new Node();
    const cleared = node.merge(0, [1]);
    node.send([{ id: 0, opcode: wire.OP_CLEAR }]);
    const expired = node.merge(5, [2], node.timers.nowMs() + 6);
    node.timers.advance(10);
    node.send([put('k', 'new', '')]);
    expect([node.status(cleared, PEER), node.status(expired, PEER)]).toEqual(['EXISTS', 'EXISTS']);
    expect(node.read().values).toEqual(['new']);
  });

  test('competes with a plain value by version, and is refused if malformed', () => {
    const node = new Node();
    node.send([set(0, 'k', 'v')]);
    expect(node.status(node.merge(-1, [1]), PEER)).toBe('EXISTS');
    expect(node.status({ ...node.merge(1, [1]), value: 'junk' }, PEER)).toBe('BAD_REQUEST');
    expect(node.status(node.merge(1, [2]), PEER)).toBe('OK');
    expect(node.read().values).toEqual(['run 2']);
  });
});

test.each(['put', 'merge'])('a %s does not join siblings that are only retained', (kind) => {
  const node = new Node();
  const timeMs = node.timers.nowMs();
  node.store.expiryHorizon = { timeMs, databases: 1 };
  expect(node.status(node.merge(0, [1], timeMs + 10), PEER)).toBe('OK');
  node.timers.advance(20);
  if (kind === 'merge') expect(node.status(node.merge(0, [2]), PEER)).toBe('OK');
  else expect(node.status(put('k', 'new', ''))).toBe('OK');
  expect(node.read().values).toHaveLength(1);
});
