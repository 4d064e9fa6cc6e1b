/** Requests that wait for a verdict on tags, in a pipeline over the real core. */
import { expect, it, vi } from 'vitest';
import { seededRandom } from '../../../src/base/random.js';
import type { Request } from '../../../src/protocol/request.js';
import { encodeCall } from '../../../src/protocol/resp/call.js';
import { STATUS } from '../../../src/protocol/status.js';
import { encodeTaggedEntry, TAG_KEY_PREFIX } from '../../../src/protocol/taggedEntry.js';
import * as wire from '../../../src/protocol/wire.js';
import { TURN, VERDICT } from '../../../src/store/core.js';
import { frameOf, set } from '../../e2e/support/rawSocket.js';
import {
  PipelineHarness,
  type RecordingSession,
  takeResults,
} from '../../support/pipelineHarness.js';
import { effort, replayLine, seed } from '../../support/seed.js';

const FILE = 'test/unit/pipeline/heldRequests.ci.test.ts';
const TOKEN = 'a-token-of-16-ch';
const TAG_KEYS = ['a', 'b'].map((tag, id) => set(id, TAG_KEY_PREFIX + tag, TOKEN));

const get = (id: number, key: string): Request => ({ id, opcode: wire.OP_GET, key });

function tagged(key: string, text: string, tags: readonly string[], staleMs = 0): Request {
  const tokens = new Map(tags.map((tag) => [tag, TOKEN]));
  const value = encodeTaggedEntry(tokens, text, 0, staleMs);
  return { ...set(0, key, value), encoding: wire.TYPE_TAGGED };
}

function call(opcode: number, ...words: string[]): Request {
  const commands = [words.map((word) => Buffer.from(word))];
  return { id: 0, opcode, key: words[1], value: encodeCall({ version: 2, commands, watched: [] }) };
}

function submit({ pipeline }: PipelineHarness, session: RecordingSession, requests: Request[]) {
  const numbered = requests.map((request, id) => ({ ...request, id }));
  for (let at = 0; at < numbered.length; at += 7)
    pipeline.submit(session, frameOf(...numbered.slice(at, at + 7)));
}

/** Runs one tick and its promises. */
async function tick({ timers }: PipelineHarness): Promise<void> {
  timers.tick();
  await new Promise(setImmediate);
}

async function run(harness: PipelineHarness, requests: Request[], isSlow = false) {
  const session = harness.session();
  submit(harness, session, requests);
  while (session.responses.length < requests.length || !harness.pipeline.done) {
    session.capacity = isSlow ? 1 : Infinity;
    harness.pipeline.resume(session);
    await tick(harness);
    expect(harness.failures).toEqual([]);
  }
  expect(session.queuedBytes).toBe(0);
  harness.pipeline.close(session);
  return takeResults(session);
}

/** A request for a store with tagged entries, and one with the same effect on plain values. */
function draw(below: (limit: number) => number): [Request, Request] {
  const key = `k${below(4)}`;
  const text = below(20) === 0 ? 'x'.repeat(70_000) : String(below(100));
  const write = (flags: number): Request => ({ ...set(0, key, text), flags });
  const del = { id: 0, opcode: wire.OP_DELETE, key };
  if (below(4) === 0) {
    const tags = [['a'], ['b'], ['a', 'b'], [], ['a', 'gone']][below(5)] ?? [];
    const entry = tagged(key, text, tags, tags.length === 0 ? 1000 : 0);
    return [entry, tags.includes('gone') ? del : write(0)];
  }
  const same = [
    ...[get(0, key), get(0, key), { ...get(0, key), flags: wire.FLAG_NO_VALUE }, del],
    ...[0, wire.FLAG_IF_ABSENT, wire.FLAG_IF_PRESENT | wire.FLAG_KEEP_TTL].map(write),
    write(wire.FLAG_KEEP_TTL | wire.FLAG_RETURN_OLD),
    { ...del, flags: wire.FLAG_RETURN_OLD },
    { id: 0, opcode: wire.OP_INCR, key },
    { id: 0, opcode: wire.OP_TOUCH, key, flags: wire.FLAG_TTL, ttlMs: 60_000 },
    call(wire.OP_READ_CALL, 'GET', key),
    call(wire.OP_READ_CALL, 'MGET', key, 'k0', 'k1', 'k2'),
    call(wire.OP_CALL, 'APPEND', key, '1'),
    call(wire.OP_CALL, 'COPY', key, 'k3', 'REPLACE'),
  ];
  const request = same[below(same.length)] as Request;
  return [request, request];
}

it.each([1, 3])('runs pipelined requests as on plain values, in %i arenas', async (arenas) => {
  const random = seededRandom(seed);
  const below = (limit: number): number => random.below(limit);
  const [withTags, plain] = [new PipelineHarness(arenas), new PipelineHarness(arenas)];
  const clear = { id: 0, opcode: wire.OP_CLEAR };
  for (let round = 0; round < 6 * effort; round++) {
    const pairs = Array.from({ length: 150 }, () => draw(below));
    // Nothing may be left of the requests before a clear.
    const rest = [clear, ...[0, 1, 2, 3].map((n) => get(0, `k${n}`))];
    const results = async (harness: PipelineHarness, side: 0 | 1): Promise<unknown[]> => {
      await run(harness, TAG_KEYS);
      const all = await run(harness, [...pairs.map((it) => it[side]), ...rest], round % 2 === 1);
      return all.filter((_, at) => pairs[at]?.[0].opcode === pairs[at]?.[1].opcode);
    };
    expect(await results(withTags, 0), replayLine(FILE)).toEqual(await results(plain, 1));
  }
});

it('lets no read of a Redis pipeline use a verdict from before an invalidation', async () => {
  const harness = new PipelineHarness();
  await run(harness, [...TAG_KEYS, tagged('k', 'v', ['a'])]);
  const read = call(wire.OP_READ_CALL, 'GET', 'k');
  const requests = [read, read, call(wire.OP_CALL, 'DEL', `${TAG_KEY_PREFIX}a`), read];
  const session = harness.session();
  submit(harness, session, requests);
  while (session.responses.length < requests.length) await tick(harness);
  const replies = session.responses.map(({ body }) => `${Buffer.from(body)}`);
  expect(replies).toEqual(['$1\r\nv\r\n', '$1\r\nv\r\n', ':1\r\n', '$-1\r\n']);
});

it('holds only the key, judges later requests anew, and deletes without a verdict', async () => {
  const harness = new PipelineHarness();
  await run(harness, [tagged('k', 'v', ['a'])]);
  const verdicts: ((verdict: number) => void)[] = [];
  const judge = vi.spyOn(harness.pipeline.tagJudge, 'judge');
  judge.mockImplementation(() => new Promise((resolve) => verdicts.push(resolve)));
  const session = harness.session();
  const step = async (verdict: number | undefined, ...requests: Request[]) => {
    if (requests.length > 0) harness.pipeline.submit(session, frameOf(...requests));
    for (let n = 0; n < 10; n++) await tick(harness);
    if (verdict !== undefined) verdicts.shift()?.(verdict);
    for (let n = 0; n < 10; n++) await tick(harness);
    return takeResults(session);
  };
  const del = { id: 5, opcode: wire.OP_DELETE, key: 'k' };
  expect(await step(undefined, get(1, 'k'), get(2, 'k'), set(3, 'other', ''))).toEqual([STATUS.OK]);
  expect(await step(VERDICT.VALID, get(4, 'k'), del)).toEqual(['v', 'v']);
  expect(await step(STATUS.UNAVAILABLE)).toEqual([STATUS.UNAVAILABLE, STATUS.OK]);
  expect(await step(undefined, get(6, 'k'))).toEqual([STATUS.NOT_FOUND]);
  expect(judge).toHaveBeenCalledTimes(2);

  await step(undefined, tagged('k', 'v', ['a']), get(7, 'k'));
  harness.pipeline.close(session);
  expect([await step(VERDICT.VALID), harness.pipeline.done]).toEqual([[], true]);
});

it('has the constants of the core', () => {
  const { core } = new PipelineHarness().lane.arenaLanes[0] ?? expect.unreachable();
  for (const [prefix, table] of Object.entries({ TURN, VERDICT }))
    for (const [name, value] of Object.entries(table))
      expect(core.constant(`${prefix}_${name}`), name).toBe(value);
});
