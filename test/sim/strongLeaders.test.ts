/** Where the leaders of the shards are, and what idle groups do without heartbeats. */
import { describe, expect, it } from 'vitest';
import { setRequest } from '../../src/protocol/requestBuilders.js';
import { Script } from './strongCases.js';

const SHARDS = [0, 1, 2, 3, 4, 5, 6, 7];
/** Outlasts the interval between transfers, and then the time until a node is idle. */
const REST_MS = 30_000;

function atRest(ids: string, seed = 1): Script {
  const script = new Script(seed, ids, { shards: SHARDS.length });
  script.world.run(REST_MS);
  return script;
}

const leadersOf = (script: Script): string => SHARDS.map((it) => script.leaderOf(it)).join('');
const termsOf = ({ nodes }: Script): number[] =>
  [...nodes.values()].flatMap(({ groups }) => groups.status().map(({ term }) => term));

function expectSilence(script: Script): void {
  let messages = 0;
  script.filter = () => ++messages > 0;
  script.world.run(REST_MS);
  expect(messages).toBe(0);
}

describe('leaders', () => {
  it('spread over the survivors of a failure, and return after it', () => {
    const script = atRest('abc');
    expect(leadersOf(script)).toBe('abcabcab');
    script.crash('a');
    script.world.run(REST_MS);
    expect(leadersOf(script)).toBe('bbccbcbb');
    script.start('a');
    script.world.run(REST_MS);
    expect(leadersOf(script)).toBe('abcabcab');
    expectSilence(script);
  });

  it.each([1, 2, 3])('are replaced before the election timeout if links break, seed %i', (seed) => {
    const script = atRest('abc', seed);
    script.set('a', 'k', 'v');
    script.world.run(1_000);
    script.crash('a');
    script.world.run(900);
    expect(leadersOf(script)).toMatch(/^[bc]{8}$/);
  });

  it('move to nodes that join, without failing a write or losing a lease', () => {
    const script = atRest('a');
    const keys = Array.from({ length: 200 }, (_, n) => `key ${n}`);
    const calls = keys.map((key, n) => {
      if (n % 40 === 39 && n < 160) script.start('bcde'.charAt(n / 40));
      script.world.run(25);
      return script.send('a', setRequest(key, 'held', { ttl: 600_000 }, false));
    });
    script.world.run(REST_MS);
    expect(new Set(calls.map(({ result }) => result))).toEqual(new Set(['OK']));
    expect(new Set(keys.map((key) => script.get('e', key)))).toEqual(new Set(['held']));
    expect(new Set(leadersOf(script)).size).toBe(5);
  });
});

describe('quiescent groups', () => {
  it.each(['ab', 'abc', 'abcde'])('of %s wake for a request without an election', (ids) => {
    const script = atRest(ids);
    const terms = termsOf(script);
    for (const id of ids) {
      expectSilence(script);
      expect(script.set(id, id, 'v')).toBe('OK');
      script.world.run(REST_MS);
    }
    expect(termsOf(script)).toEqual(terms);
  });

  it.each([1, 2, 3])('replace a crashed leader within the election timeout, seed %i', (seed) => {
    const script = atRest('abc', seed);
    script.crash('a');
    script.world.run(2_000);
    expect(leadersOf(script)).toMatch(/^[bc]{8}$/);
  });

  it('replace a leader whose failure only a request reveals', () => {
    const script = atRest('abc');
    script.isolate('a');
    for (const shard of SHARDS) expect(script.get('b', `key ${shard}`)).toBe('NOT_FOUND');
    script.world.run(2_000);
    expect(leadersOf(script)).toMatch(/^[bc]{8}$/);
  });

  it('take back a node whose restart no other has noticed', () => {
    const script = atRest('abc');
    script.crash('b');
    script.start('b');
    script.world.run(REST_MS);
    expect(script.isSettled).toBe(true);
    expectSilence(script);
  });

  it('stay awake while a key has a TTL', () => {
    const script = atRest('abc');
    script.set('a', 'k', 'v', 20_000);
    script.world.run(21_000);
    expect(script.node('c').groups.holdsKeys).toBe(false);
  });
});
