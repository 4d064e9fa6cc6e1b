import { expect, it } from 'vitest';
import {
  NodeScripts,
  type ScriptRequest,
  ThreadScripts,
} from '../../../../src/redis/scripting/scriptCache.js';

function twoThreads(beforeResponse = async (_request: ScriptRequest): Promise<void> => {}) {
  const node = new NodeScripts();
  const flushes = {
    scriptFlushes: 0,
    countScriptFlush: () => void flushes.scriptFlushes++,
  };
  const ask = async (request: ScriptRequest): Promise<string | undefined> => {
    const response = node.handle(request);
    await beforeResponse(request);
    return response;
  };
  return [new ThreadScripts({ ask, flushes }), new ThreadScripts({ ask, flushes })] as const;
}

it('shares a script, also an empty one, until any thread flushes', async () => {
  const [a, b] = twoThreads();
  await a.add('load', 'sha', '');
  expect(await b.exist(['other', 'sha'])).toEqual([false, true]);
  expect(await b.fetch('sha')).toBe('');
  expect(b.peek('sha')).toBe('');
  await a.flush();
  expect(b.peek('sha')).toBeUndefined();
  expect(await b.fetch('sha')).toBeUndefined();
});

it('keeps no copy of a response that a flush has overtaken', async () => {
  const [a, b] = twoThreads(async ({ action }) => {
    if (action === 'get') await a.flush();
  });
  await a.add('load', 'sha', 'return 1');
  await b.fetch('sha');
  expect(b.peek('sha')).toBeUndefined();
});

it('evicts the oldest scripts of EVAL, but not those of SCRIPT LOAD for them', async () => {
  const [a, b] = twoThreads();
  await a.add('load', 'loaded', 'return 1');
  for (let n = 0; n < 30; n++) await a.add('remember', `${n}`, ' '.repeat(2 ** 20));
  expect(await b.exist(['loaded', '0', '29'])).toEqual([true, false, true]);
  expect(a.peek('0')).toBeUndefined();
});
