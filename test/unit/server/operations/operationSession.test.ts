import { gzipSync } from 'node:zlib';
import { describe, expect, it } from 'vitest';
import { FrameQueue } from '../../../../src/pipeline/sessions/frameQueue.js';
import type { Session } from '../../../../src/pipeline/sessions/session.js';
import { TokenState } from '../../../../src/pipeline/sessions/tokenState.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { responseMessage } from '../../../../src/protocol/response.js';
import { SessionToken } from '../../../../src/protocol/sessionToken.js';
import { STATUS, statusName } from '../../../../src/protocol/status.js';
import type { TypedValue } from '../../../../src/protocol/typedValue.js';
import { ENCODING_GZIP, OP_GET, RESPONSE_HAS_VALUE } from '../../../../src/protocol/wire.js';
import { CLIENT } from '../../../../src/security/principal.js';
import {
  MAX_BATCH_OPERATIONS,
  OperationSession,
} from '../../../../src/server/operations/operationSession.js';
import type { Operation, OperationResult } from '../../../../src/server/operations/operations.js';
import { LIMITS } from '../../../support/connectionHarness.js';
import { PipelineHarness } from '../../../support/pipelineHarness.js';

const KIB = 1024;
const limits = { ...LIMITS, maxValueBytes: 1024 * KIB, maxFrameBytes: 1152 * KIB };

const text = (data: string): TypedValue => ({ encoding: 'text', data: Buffer.from(data) });
const bytes = (length: number): TypedValue => ({ encoding: 'bytes', data: Buffer.alloc(length) });
const get = (key: string): Operation => ({ kind: 'get', key });
const set = (key: string, value = text('v')): Operation => ({ kind: 'set', key, value });
const statuses = (results: OperationResult[]) => results.map(({ status }) => statusName(status));
const textOf = (result?: OperationResult): string => `${Buffer.from(result?.value?.data ?? [])}`;

function setUp() {
  const { pipeline, timers } = new PipelineHarness();
  const open = (): OperationSession =>
    new OperationSession(pipeline, limits, CLIENT, { protocol: 'grpc', label: 'test' });
  const session = open();
  const start = (operations: Operation[], on = session): Promise<OperationResult[]> =>
    new Promise((resolve) => on.execute(operations, {}, resolve));
  const run = (...operations: Operation[]): Promise<OperationResult[]> => {
    const results = start(operations);
    timers.runUntilIdle();
    return results;
  };
  /** Adds a stage that sees every frame. It takes those for which `request` returns undefined. */
  const intercept = (request: (from: Session, frame: Uint8Array) => Uint8Array | undefined) =>
    pipeline.use(() => ({ request }));
  return { pipeline, timers, session, open, start, run, intercept };
}

describe('operations', () => {
  const { run } = setUp();

  it('on one key run in order, and return versions, TTLs and counters', async () => {
    const [written, read, touched, counter, removed, missed] = await run(
      { ...set('k', text('41')), ttlMs: 5000 },
      get('k'),
      { kind: 'touch', key: 'k' },
      { kind: 'increment', key: 'k', delta: 2n ** 60n },
      { kind: 'delete', key: 'k' },
      get('k'),
    );
    expect(written?.version).toBeGreaterThan(2n ** 53n);
    expect(read).toMatchObject({ version: written?.version, ttlMs: 5000 });
    expect([textOf(read), read?.value?.encoding]).toEqual(['41', 'text']);
    expect(touched).toMatchObject({ status: STATUS.OK, ttlMs: undefined });
    expect(counter?.counter).toBe(2n ** 60n + 41n);
    expect([removed?.status, missed?.status]).toEqual([STATUS.OK, STATUS.NOT_FOUND]);
  });

  it.each<[string, Operation]>([
    ['an empty key', get('')],
    ['an oversized key', get('k'.repeat(70_000))],
    ['a lone surrogate', get('\ud800')],
    ['no value', { kind: 'set', key: 'k' }],
    ['a TTL of 0', { ...set('k'), ttlMs: 0 }],
    ['a TTL that is also kept', { ...set('k'), ttlMs: 1, keepTtl: true }],
    ['contradictory conditions', { ...set('k'), ifAbsent: true, ifPresent: true }],
    ['a negative version', { ...set('k'), ifVersion: -1n }],
    ['a delta of 2^63', { kind: 'increment', key: 'k', delta: 2n ** 63n }],
    ['text that is not UTF-8', set('k', { encoding: 'text', data: Uint8Array.of(0xff) })],
    ['broken JSON', set('k', { ...text('{'), encoding: 'json' })],
    ['deep JSON', set('k', { ...text('['.repeat(999) + ']'.repeat(999)), encoding: 'json' })],
    ['protobuf without a type name', set('k', { ...text(''), encoding: 'protobuf' })],
  ])('with %s fail alone, with a message', async (_, operation) => {
    const results = await run(set('a'), operation, get('a'));
    expect(statuses(results)).toEqual(['OK', 'BAD_REQUEST', 'OK']);
    expect(results[1]?.message).toBeTypeOf('string');
  });

  it('beyond the limits of a batch are refused', async () => {
    const large = bytes(limits.maxValueBytes);
    const writes = [set('a', large), set('b', large), set('c', bytes(2048 * KIB)), set('d')];
    expect(statuses(await run(...writes))).toEqual(['OK', 'TOO_LARGE', 'TOO_LARGE', 'OK']);
    const tooMany = Array.from({ length: MAX_BATCH_OPERATIONS + 1 }, () => get('d'));
    expect(new Set(statuses(await run(...tooMany)))).toEqual(new Set(['TOO_LARGE']));
    expect(await run()).toEqual([]);
  });

  it('retain about as much memory as the values that they return', async () => {
    await run(set('large', bytes(600 * KIB)), set('small'));
    const results = await run(
      ...Array.from({ length: 20 }, () => [get('large'), get('small')]).flat(),
    );
    expect(statuses(results).filter((status) => status === 'TOO_LARGE')).toHaveLength(19);
    const buffers = [...new Set(results.map(({ value }) => value?.data.buffer))];
    const retainedBytes = buffers.reduce((sum, buffer) => sum + (buffer?.byteLength ?? 0), 0);
    expect(retainedBytes).toBeLessThan(limits.maxFrameBytes);
  });
});

describe('a session', () => {
  it('copies values from responses in any order, also from a Buffer that is reused', async () => {
    const { session, start, intercept } = setUp();
    const ids: number[] = [];
    intercept((_, frame) => {
      for (const reader = new RequestReader(frame); reader.next(); ) ids.push(reader.id);
      return undefined;
    });
    const batches = Promise.all([start([get('a'), get('b')]), start([get('c')])]);
    expect(session.isIdle).toBe(false);
    for (const id of ids.reverse()) {
      const response = { id, opcode: OP_GET, status: STATUS.OK, flags: RESPONSE_HAS_VALUE };
      const message = Buffer.from(responseMessage({ ...response, body: `value ${id}` }));
      session.send(message);
      message.fill(0);
    }
    expect((await batches).flat().map(textOf)).toEqual(['value 0', 'value 1', 'value 2']);
    expect([session.isIdle, session.memoryBytes]).toEqual([true, 0]);
  });

  it('keeps its frame if another session executes while it is being submitted', async () => {
    const { session, open, start, run, intercept } = setUp();
    const other = open();
    let nested: Promise<OperationResult[]> | undefined;
    intercept((from, frame) => {
      if (from === session) nested ??= start([set('b', text('2'))], other);
      return frame;
    });
    await run(set('a', text('1')));
    await nested;
    expect((await run(get('a'), get('b'))).map(textOf)).toEqual(['1', '2']);
  });

  it('resumes after a stage has paused it for the responses that it held', () => {
    const { session, start, timers } = setUp();
    session.pause();
    void start([get('a')]);
    session.resumeIfWritable();
    timers.runUntilIdle();
    expect(session.isIdle).toBe(true);
  });

  it('counts the frames that wait for its token as its memory', () => {
    const { session } = setUp();
    session.tokenState = new TokenState(0, new SessionToken());
    session.tokenState.waiting = new FrameQueue();
    session.tokenState.waiting.push(new Uint8Array(KIB), 0);
    expect(session.memoryBytes).toBe(KIB);
  });

  it('responds to everything when evicted, with an unknown outcome for writes', async () => {
    const { session, start } = setUp();
    const results = start([get('a'), set('a')]);
    session.evict();
    expect(statuses(await results)).toEqual(['BUSY', 'OUTCOME_UNKNOWN']);
    expect(statuses(await start([set('a')]))).toEqual(['BUSY']);
  });

  it('fails the operations whose deadline passes before they run', async () => {
    const { session, timers } = setUp();
    const results = new Promise<OperationResult[]>((resolve) =>
      session.execute([set('a')], { deadlineMs: 10 }, resolve),
    );
    timers.advance(50);
    timers.runUntilIdle();
    expect(statuses(await results)).toEqual(['TIMEOUT']);
  });
});

describe('compressed values', () => {
  /** Answers a batch with a small value, and one that is too costly to decompress at once. */
  function respond() {
    const { session, timers, start, intercept } = setUp();
    intercept(() => undefined);
    const results = start([get('small'), get('large')]);
    for (const [id, length] of [KIB, 1024 * KIB].entries()) {
      const head = { id, status: STATUS.OK, opcode: OP_GET, flags: RESPONSE_HAS_VALUE };
      const body = gzipSync(Buffer.alloc(length));
      session.deliver(responseMessage({ ...head, encoding: ENCODING_GZIP, body }), 0);
    }
    return { session, timers, results };
  }

  it('wait for a turn, and meanwhile count with their full size', async () => {
    const { session, timers, results } = respond();
    await Promise.resolve();
    expect([session.isIdle, session.memoryBytes]).toEqual([false, 1025 * KIB]);
    timers.runUntilIdle();
    expect((await results).map(({ value }) => value?.data.length)).toEqual([KIB, 1024 * KIB]);
    expect([session.isIdle, session.memoryBytes]).toEqual([true, 0]);
  });

  it('are not returned compressed if the session overflows first', async () => {
    const { session, results } = respond();
    session.overflow();
    expect(statuses(await results)).toEqual(['OK', 'BUSY']);
  });
});
