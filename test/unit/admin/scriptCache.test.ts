import { expect, it } from 'vitest';
import { NodeScripts } from '../../../src/admin/redis/scriptCache.js';
import type { ScriptRequest } from '../../../src/pipeline/scriptCacheLink.js';
import { ThreadScripts } from '../../../src/redis/scripting/threadScripts.js';

function twoThreads(beforeResponse = async (_request: ScriptRequest): Promise<void> => {}) {
  const flushes = { scriptFlushes: 0 };
  const node = new NodeScripts(() => flushes.scriptFlushes++);
  const ask = async (request: ScriptRequest): Promise<string | undefined> => {
    const response = node.handle(request, 0);
    await beforeResponse(request);
    return response;
  };
  return [new ThreadScripts({ ask, flushes }), new ThreadScripts({ ask, flushes }), node] as const;
}

it('shares a script, also an empty one, until any thread flushes', async () => {
  const [a, b] = twoThreads();
  await a.add('load', { user: 'ann', sha: 'sha', source: '' });
  expect(await b.exist(['other', 'sha'])).toEqual([false, true]);
  expect(await b.fetch('bob', 'sha')).toBe('');
  expect(b.copies.get('sha')).toEqual(Buffer.alloc(0));
  await a.flush();
  expect(b.copies.get('sha')).toBeUndefined();
  expect(await b.fetch('bob', 'sha')).toBeUndefined();
});

it('keeps no copy of a response that a flush has overtaken', async () => {
  const [a, b] = twoThreads(async ({ action }) => {
    if (action === 'get') await a.flush();
  });
  await a.add('load', { user: 'ann', sha: 'sha', source: 'return 1' });
  await b.fetch('bob', 'sha');
  expect(b.copies.get('sha')).toBeUndefined();
});

it('evicts the oldest scripts of EVAL, but not those of SCRIPT LOAD for them', async () => {
  const [a, b] = twoThreads();
  await a.add('load', { user: 'ann', sha: 'loaded', source: 'return 1' });
  for (let n = 0; n < 30; n++)
    await a.add('remember', { user: 'ann', sha: `${n}`, source: ' '.repeat(2 ** 20) });
  expect(await b.exist(['loaded', '0', '29'])).toEqual([true, false, true]);
  expect(a.copies.get('0')).toBeUndefined();
});

it("does not let one user evict another's scripts, even those that both have loaded", async () => {
  const [a, b] = twoThreads();
  await a.add('load', { user: 'bob', sha: 'shared', source: 'return 1' });
  await a.add('load', { user: 'ann', sha: 'shared', source: 'return 1' });
  await a.add('load', { user: 'ann', sha: 'own', source: 'return 2' });
  for (let n = 0; n < 20; n++)
    await a.add('load', { user: 'bob', sha: `${n}`, source: ' '.repeat(2 ** 20) });
  expect(await b.exist(['shared', 'own', '0', '19'])).toEqual([true, true, false, true]);
});

it("drops a thread's copy of an evicted script when a peer asks for it", async () => {
  const [a, b, node] = twoThreads();
  await a.add('remember', { user: 'ann', sha: 'old', source: '' });
  node.getForPeer('unknown');
  for (let n = 0; node.get('old') !== undefined; n++)
    await b.add('remember', { user: 'ann', sha: `${n}`, source: ' '.repeat(500_000) });
  expect(a.copies.get('old')).toBeDefined();
  expect([node.getForPeer('old'), a.copies.get('old')]).toEqual([undefined, undefined]);
});
