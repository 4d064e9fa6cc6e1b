import { createServer, type OutgoingHttpHeaders } from 'node:http';
import * as jose from 'jose';
import { expect, it, onTestFinished, vi } from 'vitest';
import { messageOf } from '../../../src/base/errors.js';
import { remoteKeySet } from '../../../src/security/remoteKeySet.js';
import { listenInTest } from '../../support/listen.js';

const DATES = {
  date: 'Tue, 05 Jan 2027 10:00:00 GMT',
  'retry-after': 'Tue, 05 Jan 2027 10:00:30 GMT',
};

async function setUp(status: number, headers: OutgoingHttpHeaders) {
  // jose times a fetch by the real clock, which a stall of this process could run out.
  const timeout = vi.spyOn(AbortSignal, 'timeout').mockReturnValue(new AbortController().signal);
  onTestFinished(() => timeout.mockRestore());
  const state = { fetches: 0, nowMs: 0 };
  const provider = createServer((_, response) => {
    state.fetches++;
    response.writeHead(status, headers).end('<html>');
  });
  const url = `http://127.0.0.1:${await listenInTest(provider)}/keys`;
  const getKey = remoteKeySet(jose, url, { nowMs: () => 0, monotonicMs: () => state.nowMs });
  const failureAt = async (nowMs: number) => {
    state.nowMs = nowMs;
    const key = getKey({ alg: 'RS256' }, { payload: '', signature: '' });
    return Promise.resolve(key).catch(messageOf);
  };
  return { state, provider, failureAt };
}

it.each([
  ['an error', 500, {}, 5000, 'HTTP status 500'],
  ['a web page', 200, {}, 5000, 'not a JWK Set'],
  ['Retry-After in seconds', 429, { 'retry-after': '60' }, 60_000, 'HTTP status 429'],
  ['Retry-After as a date', 503, DATES, 30_000, 'HTTP status 503'],
  ['Retry-After of a day', 429, { 'retry-after': '86400' }, 300_000, 'HTTP status 429'],
  ['a malformed Retry-After', 429, { 'retry-after': 'soon' }, 5000, 'HTTP status 429'],
])('pauses after %s, which jose 6.3 does not', async (_, status, headers, pauseMs, cause) => {
  const { state, failureAt } = await setUp(status, headers);
  for (const nowMs of [0, 1, pauseMs - 1]) expect(await failureAt(nowMs)).toContain(cause);
  expect(state.fetches).toBe(1);
  await failureAt(pauseMs);
  expect(state.fetches).toBe(2);
});

it('names the cause that the fetch of Node 20 hides behind "fetch failed"', async () => {
  const { provider, failureAt } = await setUp(200, {});
  provider.close();
  expect(await failureAt(0)).toContain('ECONNREFUSED');
});
