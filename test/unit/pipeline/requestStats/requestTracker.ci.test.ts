import fc from 'fast-check';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { PendingRequests } from '../../../../src/pipeline/requestStats/pendingRequests.js';
import { readRequests, totalsOf } from '../../../../src/pipeline/requestStats/requestStats.js';
import { NO_DATABASE } from '../../../../src/pipeline/requestStats/requestTable.js';
import { commandOf } from '../../../../src/protocol/commands.js';
import { type Request, requestFrame } from '../../../../src/protocol/request.js';
import { responseMessage } from '../../../../src/protocol/response.js';
import { STATUS } from '../../../../src/protocol/status.js';
import * as wire from '../../../../src/protocol/wire.js';
import { PEER, UNAUTHENTICATED } from '../../../../src/security/principal.js';
import { get, set } from '../../../e2e/support/rawSocket.js';
import { CallFixture, call } from '../../../support/callFixture.js';
import { PipelineHarness } from '../../../support/pipelineHarness.js';

const frameOf = (requests: readonly Request[]): Uint8Array =>
  Buffer.concat(requests.map((request) => requestFrame(request)));

/** The counts by `command database outcome`. */
function countsOf({ shared }: PipelineHarness): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const { command, databases } of readRequests(shared)) {
    for (const { database, outcomes } of databases) {
      for (const [outcome, count] of Object.entries(outcomes))
        if (count > 0) add(counts, `${command} ${database} ${outcome}`, count);
    }
  }
  return counts;
}

function add(counts: Record<string, number>, name: string, count = 1): void {
  counts[name] = (counts[name] ?? 0) + count;
}

function run(harness: PipelineHarness, requests: Request[], session = harness.session()) {
  harness.pipeline.submit(session, frameOf(requests));
  harness.timers.runUntilIdle();
  return session.responses;
}

const { OP_GET, OP_SET, OP_DELETE, OP_TOUCH, OP_INCR } = wire;
const anyRequest = fc.record({
  opcode: fc.constantFrom(OP_GET, OP_GET, OP_SET, OP_DELETE, OP_TOUCH, OP_INCR),
  key: fc.constantFrom('a', 'b', 'c', 'k'.repeat(400)),
  database: fc.constantFrom(0, 0, 0, 0, 0, 7),
  value: fc.constantFrom('1', '1', 'text', 'x'.repeat(20_000)),
});

describe.each([1, 3])('with %i arenas', (arenas) => {
  test('the counts are those of the responses, and nothing stays pending', () => {
    const harness = new PipelineHarness(arenas);
    const expected: Record<string, number> = {};
    const frames = fc.array(fc.array(anyRequest, { minLength: 1, maxLength: 5 }), { maxLength: 3 });
    fc.assert(
      fc.property(frames, (shapes) => {
        const session = harness.session();
        const sent: Request[] = [];
        for (const frame of shapes) {
          const requests = frame.map(({ value, ...shape }, n) => {
            return { ...shape, id: sent.length + n, ...(shape.opcode === OP_SET && { value }) };
          });
          sent.push(...requests);
          harness.pipeline.submit(session, frameOf(requests));
        }
        harness.timers.runUntilIdle();
        for (const { id, status } of session.responses) {
          const { opcode, database } = sent[id] as Request;
          const found = status === STATUS.OK ? 'hit' : 'miss';
          const outcome = status > STATUS.NOT_FOUND ? 'error' : opcode === OP_GET ? found : 'ok';
          add(expected, `${commandOf(opcode)?.name} ${database} ${outcome}`);
        }
        harness.pipeline.close(session);
        expect(countsOf(harness)).toEqual(expected);
      }),
      { endOnFailure: true },
    );
    const { requests, latency } = totalsOf(readRequests(harness.shared));
    expect(latency.buckets.reduce((a, b) => a + b, 0)).toBe(requests);
  });

  test('the reads of a tag make no key hot', () => {
    const harness = new PipelineHarness(arenas);
    const reads = ['entry', 'orlop:tag:t'].map((key, id) => ({
      ...get(id, key),
      encoding: wire.TYPE_TAGGED,
    }));
    vi.spyOn(harness.recorder.hotKeys, 'trySkip').mockReturnValue(false);
    vi.spyOn(harness.recorder.hotKeys, 'weigh').mockReturnValue(1);
    vi.spyOn(harness.recorder.hotKeys, 'picks').mockReturnValue(true);
    harness.pipeline.submit(harness.session(), frameOf(reads));
    harness.timers.runUntilIdle();
    expect(harness.recorder.hotKeys.rates().map(({ key }) => key)).toEqual(['entry']);
  });

  test('frames of plain requests are counted and timed whole', () => {
    const harness = new PipelineHarness(arenas);
    vi.spyOn(harness.recorder.hotKeys, 'trySkip').mockReturnValue(true);
    vi.spyOn(harness.recorder.hotKeys, 'weigh').mockReturnValue(0);
    const add = vi.spyOn(PendingRequests.prototype, 'add');
    const take = vi.spyOn(PendingRequests.prototype, 'take');
    onTestFinished(() => void vi.restoreAllMocks());
    const session = harness.session();
    const inDatabase = (...requests: Request[]) =>
      frameOf(requests.map((request) => ({ ...request, database: 2 })));
    harness.pipeline.submit(session, inDatabase(set(0, 'a', '1'), get(1, 'a'), get(2, 'b')));
    harness.pipeline.submit(session, inDatabase({ id: 3, opcode: OP_INCR, key: 'c' }));
    harness.timers.advance(3);
    harness.timers.runUntilIdle();
    expect(take).not.toHaveBeenCalled();
    expect(add).toHaveBeenCalledTimes(arenas === 1 ? 0 : 2);
    expect(countsOf(harness)).toEqual({
      'get 2 hit': 1,
      'get 2 miss': 1,
      'set 2 ok': 1,
      'incr 2 ok': 1,
    });
    const totals = totalsOf(readRequests(harness.shared));
    expect(totals).toMatchObject({ reads: 2, writes: 2, latency: { sumUs: 12_000 } });
  });
});

test('responses may come in any order, with repeated ids, and after the buffer was reused', () => {
  const harness = new PipelineHarness();
  const { pipeline } = harness;
  pipeline.use(() => ({ request: () => undefined }));
  const sessions = [harness.session(), harness.session()];
  const requests = Array.from({ length: 6000 }, (_, n) => {
    return { ...get(n % 3000, `key:${n}`.padEnd(200)), database: n % 3 };
  });
  const respond = (ids: number[]): void => {
    const responses = ids.map((id) => responseMessage({ id, opcode: OP_GET, status: STATUS.OK }));
    for (const session of sessions) pipeline.respond(session, Buffer.concat(responses));
  };
  for (let at = 0; at < requests.length; at += 50) {
    const some = requests.slice(at, at + 50);
    for (const session of sessions) pipeline.submit(session, frameOf(some));
    respond(some.slice(40).map(({ id }) => id));
  }
  expect(sessions[0]?.pipelineBytes).toBeGreaterThan(0);
  const late = requests.filter((_, n) => n % 50 < 40).map(({ id }) => id);
  respond([9999, ...late.reverse()]);
  expect(countsOf(harness)).toEqual({ 'get 0 hit': 4000, 'get 1 hit': 4000, 'get 2 hit': 4000 });
  expect(sessions.map(({ pipelineBytes }) => pipelineBytes)).toEqual([0, 0]);
});

test('a frame is not lost when a delivery reuses the inbox', () => {
  const harness = new PipelineHarness();
  const [first, second] = [harness.session(), harness.session()];
  const overwriting = frameOf([set(0, 'other', 'x'.repeat(200))]);
  first.deliver = () => {
    harness.pipeline.submit(harness.session(), overwriting);
    return false;
  };
  harness.pipeline.submit(first, frameOf([get(0, 'a')]));
  run(harness, [{ ...get(0, 'a'), database: 4 }, get(1, 'a')], second);
  expect(countsOf(harness)).toEqual({ 'get 0 miss': 2, 'get 4 miss': 1, 'set 0 ok': 1 });
});

test('refused, invalid and abandoned requests are counted, and those of peers are not', () => {
  const harness = new PipelineHarness();
  run(harness, [get(0, 'a')], harness.session(PEER));
  run(harness, [get(0, 'a')], harness.session(UNAUTHENTICATED));
  run(harness, [{ id: 0, opcode: 0x7f }]);
  const session = harness.session();
  harness.pipeline.submit(session, frameOf([set(0, 'a', '')]));
  harness.pipeline.close(session);
  harness.timers.runUntilIdle();
  expect(countsOf(harness)).toEqual({
    'get 0 refused': 1,
    [`unknown ${NO_DATABASE} error`]: 1,
    'set 0 canceled': 1,
  });
});

test('a call counts as a read or a write, with its hits, misses and errors', async () => {
  const f = await CallFixture.start();
  const before = totalsOf(readRequests(f.shared));
  f.run(call('hset h f 1'), call('hget h f'), call('hget absent f'), call('incr h'));
  expect(totalsOf(readRequests(f.shared))).toMatchObject({
    reads: before.reads + 2,
    writes: before.writes + 2,
    hits: before.hits + 1,
    misses: before.misses + 1,
    errors: before.errors + 1,
  });
});

test('a client can turn only its own hits into misses', () => {
  const harness = new PipelineHarness();
  const [reader, other] = [harness.session(), harness.session()];
  const read = { ...get(0, 'a'), encoding: wire.TYPE_TAGGED };
  const revoke = { ...read, flags: wire.FLAG_NO_VALUE };
  run(harness, [set(0, 'a', '1'), get(1, 'a'), { ...read, id: 2 }], reader);
  run(harness, [revoke], harness.session(UNAUTHENTICATED));
  run(harness, [{ ...revoke, key: 'absent' }], other);
  const others = { 'set 0 ok': 1, 'get 0 refused': 1 };
  expect(countsOf(harness)).toEqual({ ...others, 'get 0 hit': 2, 'get 0 miss': 1 });
  run(harness, [revoke], reader);
  expect(countsOf(harness)).toEqual({ ...others, 'get 0 hit': 1, 'get 0 miss': 2 });
  run(harness, [revoke], reader);
  expect(countsOf(harness)).toEqual({ ...others, 'get 0 hit': 2, 'get 0 miss': 2 });
});

test.each([
  ['set absent 2 ifeq 1', 0, 0],
  ['set absent 2 ifne 1', 0, 0],
  ['set absent 2 ifeq 1 get', 0, 1],
  ['set present 2 ifeq 1', 1, 0],
  ['delex absent ifeq 1', 0, 1],
])('%s has the hits and misses that it has in Redis 8.8', async (command, hits, misses) => {
  const f = await CallFixture.start();
  const before = totalsOf(readRequests(f.shared));
  f.run(call('set present 1'), call(command));
  const after = totalsOf(readRequests(f.shared));
  expect([after.hits - before.hits, after.misses - before.misses]).toEqual([hits, misses]);
});
