import { expect, it, vi } from 'vitest';
import { createCache } from '../../../src/embedded/index.js';

// V8 aborts the process if the stack ends while it compiles one.
it('runs no regular expression in a call, whether that succeeds or fails', () => {
  const cache = createCache({ memory: '16mb', maxValue: '64kb', maxThreads: 1 });
  const serializer = { name: 'my.Bytes', encode: Buffer.from, decode: String };
  const calls = [
    () => cache.set('clé', { name: 'é', '\ud800': /a/ }, { ttl: '1.5h' }),
    () => [cache.get('clé'), cache.touch('clé', '5 min'), cache.incr('count', -1)],
    () => cache.getOrSet('page', () => ['é'], { ttl: '1s' }),
    () => [cache.setMany([['é', 'é']]), cache.getMany(['é']), [...cache.scan({ prefix: 'é' })]],
    () => cache.withSerializer<string>(serializer).set('custom', 'é'),
    () => cache.withSerializer<string>(serializer).get('custom'),
    () => cache.withSerializer('json').set('json', { name: 'é' }),
    () => cache.set('key', 1, { ttl: '10' }),
    () => cache.set('key', 1, { ttl: 'soon' }),
    () => cache.set('key', { user: { greet() {} } }),
    () => cache.set('\ud800', 1),
  ];
  const exec = vi.spyOn(RegExp.prototype, 'exec');
  const failures = calls.filter((call) => {
    try {
      return call() === undefined;
    } catch {
      return true;
    }
  });
  const patterns = exec.mock.contexts.map(String);
  exec.mockRestore();
  cache.close();
  expect(patterns).toEqual([]);
  expect(failures).toEqual(calls.slice(-4));
});
