import { setImmediate } from 'node:timers/promises';
import { expect, it } from 'vitest';
import type { PeerMethods } from '../../../src/admin/peerMethods.js';
import { ClusterScripts } from '../../../src/admin/redis/clusterScripts.js';
import { NodeScripts } from '../../../src/admin/redis/scriptCache.js';
import { AdminRpc } from '../../../src/cluster/transport/adminRpc.js';
import { RPC_BODY_MAX, type RpcHandler } from '../../../src/cluster/transport/rpc.js';
import { ManualTimers } from '../../support/manualTimers.js';
import { firstTopology, member, viewIn } from '../cluster/support/clusters.js';

const TOPOLOGY = firstTopology(['a', 'b', 'c'].map((id) => member(id)));

async function threeNodes() {
  const timers = new ManualTimers();
  const handlers = new Map<string, RpcHandler>();
  const silent = new Set<string>();
  const called: string[] = [];
  const start = (id: string, skewMs = 0) => {
    const view = viewIn(TOPOLOGY, id);
    const rpc = new AdminRpc<PeerMethods>({
      serve: (_, handler) => handlers.set(id, handler),
      request: (to, _topic, body, _timeoutMs, done) =>
        queueMicrotask(() => {
          called.push(to);
          if (silent.has(id) || silent.has(to)) done(undefined);
          else
            handlers.get(to)?.(id, body, (it) => done(it.length > RPC_BODY_MAX ? undefined : it));
        }),
    });
    const clock = { nowMs: () => timers.nowMs() + skewMs, monotonicMs: () => 0 };
    const scripts = new NodeScripts(() => {});
    const node = new ClusterScripts({
      scripts,
      view,
      knownIds: () => view.peerIds,
      rpc,
      clock,
      timers,
    });
    return {
      view,
      load: (sha: string, source = '') => node.handle({ action: 'load', user: 'ann', sha, source }),
      get: (sha: string) => node.handle({ action: 'get', user: 'ann', sha }),
      find: (sha: string) => node.handle({ action: 'find', user: 'ann', sha }),
      remember: (sha: string, source: string) =>
        node.handle({ action: 'remember', user: 'ann', sha, source }),
      has: (...shas: string[]) => node.handle({ action: 'exists', shas }),
      flush: () => node.handle({ action: 'flush' }),
    };
  };
  const settle = async (): Promise<void> => {
    await setImmediate();
    timers.advance(1000);
    await setImmediate();
  };
  const nodes = { a: start('a', 100), b: start('b'), c: start('c', -100) };
  await settle();
  return { ...nodes, start, settle, silent, called };
}

it('loads and flushes on all nodes before it replies, whatever their clocks', async () => {
  const { a, b, c } = await threeNodes();
  for (const loader of [a, b, c]) {
    for (const flusher of [a, b, c]) {
      await loader.load('x');
      for (const node of [a, b, c]) expect(await node.has('x')).toBe('1');
      await flusher.flush();
      for (const node of [a, b, c]) expect(await node.has('x')).toBe('0');
    }
  }
});

it('gives a node that starts later many scripts and the largest, and then stays idle', async () => {
  const { a, start, settle, called } = await threeNodes();
  const shas = Array.from({ length: 250 }, (_, n) => `${n}`);
  const largest = '\xff'.padEnd(2 ** 20, '\0');
  for (const sha of shas) await a.load(sha);
  await a.load('largest', largest);
  const c = start('c');
  expect((await c.get('largest')) === largest).toBe(true);
  expect(await c.has(...shas)).toBe('1'.repeat(shas.length));
  await settle();
  called.length = 0;
  await settle();
  expect(called).toEqual([]);
});

it('tells the peers once of a script that is loaded before each use', async () => {
  const { a, called } = await threeNodes();
  called.length = 0;
  for (let n = 0; n < 10; n++) await a.load('x');
  expect(called.filter((id) => id !== 'a')).toEqual(['b', 'c']);
});

it.each(['unnoticed', 'noticed'])('merges both sides of a partition that is %s', async (kind) => {
  const { a, b, c, settle, silent } = await threeNodes();
  await a.load('flushed');
  await a.load('again');
  silent.add('c');
  if (kind === 'noticed') for (const { view } of [a, b]) view.setDown(['c']);
  await b.flush();
  await b.load('of b');
  await settle();
  await c.load('of c');
  await c.load('again');
  await settle();
  silent.clear();
  for (const { view } of [a, b]) view.setDown([]);
  await settle();
  for (const node of [a, b, c])
    expect(await node.has('flushed', 'again', 'of b', 'of c')).toBe('0111');
});

it("fetches the script of another node's EVAL once, although a third is silent", async () => {
  const { a, c, silent, called } = await threeNodes();
  await c.remember('x', 'return 1');
  silent.add('b');
  expect([await a.get('x'), await a.find('x'), await a.find('y')]).toEqual([
    undefined,
    'return 1',
    undefined,
  ]);
  called.length = 0;
  expect([await a.find('x'), called]).toEqual(['return 1', []]);
});
