/** Calls that the core runs by itself, against the same calls in attempts. */
import { expect, test, vi } from 'vitest';
import {
  createFixtures,
  expand,
  fixturesOf,
  parseExample,
} from '../../../../bench/commands/examples.js';
import { seededRandom } from '../../../../src/base/random.js';
import { ChangeReader } from '../../../../src/protocol/changes.js';
import type { Request } from '../../../../src/protocol/request.js';
import * as wire from '../../../../src/protocol/wire.js';
import { KEYSPACE_COMMANDS } from '../../../../src/redis/engine/commandTable.js';
import { CLIENT, PEER } from '../../../../src/security/principal.js';
import { frameOf, set } from '../../../e2e/support/rawSocket.js';
import { call, CallFixture as Fixture, useAttempts } from '../../../support/callFixture.js';
import { withLimits } from '../../../support/calls.js';

const RANDOM = /^(spop|srandmember|hrandfield|zrandmember)$/;
const ROWS = KEYSPACE_COMMANDS.filter(({ name, group, example }) => {
  return !RANDOM.test(name) && group !== 'scripting' && example !== '';
});

/** The responses to the frames, on a new node with peers. */
async function responsesTo(frames: readonly Uint8Array[], usesAttempts: boolean) {
  const f = await Fixture.start();
  vi.spyOn(f.view, 'hasPeers', 'get').mockReturnValue(true);
  const restore = usesAttempts ? useAttempts() : undefined;
  const attempts = vi.spyOn(f.engine, 'begin');
  const responses = frames.map((frame) => {
    const peer = f.session(PEER);
    f.pipeline.submit(peer, frame);
    f.timers.runUntilIdle();
    // The response to a malformed rest of a peer's frame may overtake those to its calls.
    return peer.responses.toSorted((a, b) => b.opcode - a.opcode);
  });
  restore?.();
  expect(f.failures).toEqual([]);
  return { responses, attempts: attempts.mock.calls.length };
}

test.each([false, true])('every example gets the same response, with limits: %s', async (has) => {
  const frames = ROWS.map(({ example, index, group }) => {
    const [cycle, id] = [parseExample(example), `{${index}}`];
    const commands = expand(cycle, id, seededRandom(1));
    // An error ends a run of the core, and a subcommand such as those of XGROUP starts none.
    const early = group === 'stream' ? [] : commands;
    const calls = [...early, ...createFixtures(fixturesOf(cycle), id), ...commands].map(
      (words, n) => ({
        ...call([...words]),
        id: n,
        key: words.find((it) => it.endsWith(id)) ?? id,
      }),
    );
    return frameOf(...calls.map((it) => (has ? withLimits(it, {}) : it)));
  });
  const inCore = await responsesTo(frames, false);
  expect(inCore.responses).toEqual((await responsesTo(frames, true)).responses);
  expect(inCore.attempts).toBe(0);
});

test('a call with any one byte changed gets the same response', async () => {
  const first = withLimits(call('incr n'), { write: ['n'] });
  const requests = [call('incrby n 2'), withLimits(call('incrby n 2'), { write: ['n'] })];
  const frames = requests.flatMap((request) => {
    const at = frameOf(first).length;
    const frame = frameOf(first, request);
    return [...frameOf(request).keys()]
      .slice(wire.REQUEST_LEVEL_AT)
      .flatMap((n) =>
        [1, 0x80].map((bit) => frame.map((byte, own) => (own === at + n ? byte ^ bit : byte))),
      );
  });
  const inCore = await responsesTo(frames, false);
  expect(inCore.responses).toEqual((await responsesTo(frames, true)).responses);
});

test.each([CLIENT, PEER])('calls keep their order among attempts: $kind', async (principal) => {
  const f = await Fixture.start();
  const [a, b] = [f.keyIn(0), f.keyIn(1)];
  const round = [`incr ${a}`, `incr ${b}`, `lpop ${a}`, `rename ${a} ${b}`, `exists ${a}`];
  const calls = [...round.map((it) => call(it)), call(`incr ${b}`, `del ${b}`)];
  const outcomes = f.runFor(0, Array(100).fill(calls).flat(), f.session(principal));
  const expected = [':1', ':1', expect.stringMatching(/^-WRONGTYPE/), '+OK', ':0', ':2 :1'];
  expect(outcomes).toEqual(Array(100).fill(expected).flat());
});

test('each call of a frame has its own limits, database and opcode', async () => {
  const f = await Fixture.start();
  const [toA, toB] = [{ write: ['a'] }, { write: ['b'] }];
  const requests = [
    withLimits(call('incr a'), toA),
    withLimits(call('incr a'), toB),
    call('incr a'),
    withLimits(call('incr a'), toB),
    { ...call('incr a'), database: 3 },
    { ...call('incr a'), opcode: wire.OP_READ_CALL },
  ];
  expect(f.runFor(0, requests, f.session(PEER))).toEqual([
    ':1',
    'FORBIDDEN',
    ':2',
    'FORBIDDEN',
    ':1',
    expect.stringMatching(/^-ERR Write commands are not allowed/),
  ]);
});

test("a peer's costly calls need turns after a millisecond of work", async () => {
  const f = await Fixture.start();
  f.run(set(0, 'k', 'x'.repeat(500_000)));
  const peer = f.session(PEER);
  const costly = Array.from({ length: 20 }, () => call('append k x'));
  f.pipeline.submit(peer, frameOf(...costly));
  expect(peer.responses.length).toBeGreaterThan(0);
  expect(peer.responses.length).toBeLessThan(5);
  expect(f.runFor(0, [], peer)).toEqual(costly.map((_, n) => `:${500_001 + n}`));
});

test("a peer's large calls need no turn while their work is small", async () => {
  const f = await Fixture.start();
  const peer = f.session(PEER);
  const large = [...'abc'].map((key) => call(['set', key, key.repeat(50_000)]));
  f.pipeline.submit(peer, frameOf(...large));
  expect(peer.responses).toHaveLength(3);
});

test('above level one, the stages learn of every call that has not written its key', async () => {
  const f = await Fixture.start();
  vi.spyOn(f.view, 'hasPeers', 'get').mockReturnValue(true);
  const unchanged: number[] = [];
  f.pipeline.use(() => ({
    called: (_session, id, changes) => {
      if (!new ChangeReader(changes).next()) unchanged.push(id);
    },
  }));
  const commands = ['setnx k 1', 'setnx k 2', 'lpop k', 'incr k', 'lpop none', 'incr k'];
  f.run(...commands.map((it, id): Request => ({ ...call(it), id, level: wire.LEVEL_QUORUM })));
  expect(unchanged).toEqual([1, 2, 4]);
});

test.each([
  ['mset {t}a 1 {t}b 2 {t}c 3', 'a b c'],
  ['rename {t}a {t}d', 'a d'],
  ['copy {t}a {t}e', 'e'],
  ['lmove {t}l {t}m left left', 'l m'],
  ['sunionstore {t}a {t}none', 'a'],
])('above level one, the stages learn of every key that %s has written', async (command, names) => {
  const f = await Fixture.start();
  vi.spyOn(f.view, 'hasPeers', 'get').mockReturnValue(true);
  f.run(call('set {t}a 1'), call('rpush {t}l x'));
  const written: string[] = [];
  f.pipeline.use(() => ({
    called: (_session, _id, changes) => {
      for (const reader = new ChangeReader(changes); reader.next(); )
        written.push(Buffer.from(changes.subarray(reader.keyAt + 3, reader.end)).toString());
    },
  }));
  f.run({ ...call(command), level: wire.LEVEL_QUORUM });
  expect(written.sort().join(' ')).toBe(names);
});
