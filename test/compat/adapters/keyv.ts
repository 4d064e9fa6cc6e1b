import { KeyvAdapter } from '@apollo/utils.keyvadapter';
import {
  keyvApiTests,
  keyvIteratorTests,
  keyvNamespaceTest,
  keyvValueTests,
} from '@keyv/test-suite';
import { createCache } from 'cache-manager';
import { Cacheable } from 'cacheable';
import { Keyv } from 'keyv';
import { Keyv as Keyv6 } from 'keyv6';
import * as vitest from 'vitest';
import { KeyvOrlop } from '../../../src/adapters/keyv.js';
import { InvalidArgumentError } from '../../../src/client/index.js';
import { type Deployment, keysOf } from './deployment.js';

const { describe, expect, it } = vitest;
const HOUR_MS = 3_600_000;

/** These tests of the suite read a value within its TTL of one to three seconds. */
const TIMED = [
  '.set(key, value, ttl) sets a value that expires',
  '.get([keys]) should return array values',
  '.get([keys]) should return array values with undefined',
];

export function describeKeyvSuite(deployment: Deployment): void {
  // At `all`, because the suite lists keys right after it writes them.
  const store = (): KeyvOrlop => new KeyvOrlop(deployment.everywhere);
  const marked = (title: string, test: vitest.TestFunction): void =>
    it(TIMED.includes(title) ? `${title} @nightly` : title, test);
  const runner = { ...vitest, it: marked } as unknown as Parameters<typeof keyvApiTests>[0];
  // The parts of the default suite, and the optional one. Apart, each runs only its own hooks.
  const parts = { keyvApiTests, keyvValueTests, keyvNamespaceTest, keyvIteratorTests };
  for (const [name, part] of Object.entries(parts)) {
    describe(name, () => part(runner, Keyv, store));
  }
}

export function describeKeyv(deployment: Deployment): void {
  describe.each([
    ['5', (store: KeyvOrlop, options = {}) => new Keyv(store, options)],
    ['6', (store: KeyvOrlop, options = {}) => new Keyv6({ store, ...options }) as unknown as Keyv],
  ])('version %s', (version, create) => {
    const open = (options = {}, client = deployment.everywhere): Keyv =>
      create(new KeyvOrlop(client), options);

    it('gives the node the TTL that the caller asked for', async () => {
      await open().set('one', 1, HOUR_MS + 0.5);
      await open().setMany([{ key: 'many', value: 2, ttl: HOUR_MS }]);
      await open().set('permanent', 3);
      await open().set('remote', 4, 100 * 365 * 24 * HOUR_MS);
      const keys = await keysOf(deployment.first);
      const ttls = await Promise.all(keys.map((key) => deployment.first.ttl(key)));
      expect(ttls.map((ms = 0) => Math.round(ms / HOUR_MS))).toEqual([1, 1, Infinity, Infinity]);
    });

    it('shares values between clients', async () => {
      const [writer, reader] = [open(), open({}, deployment.second)];
      const entries = ['a', 'b'].map((key) => ({ key, value: { key } }));
      expect(await writer.setMany(entries)).toEqual([true, true]);
      expect(await reader.get(['a', 'c'])).toEqual([{ key: 'a' }, undefined]);
      expect(await reader.hasMany(['b', 'c'])).toEqual([true, false]);
      expect(await writer.deleteMany(['a'])).toEqual(version === '5' ? true : [true]);
      expect(await writer.deleteMany(['b', 'c'])).toEqual(version === '5' ? false : [true, false]);
      expect(await reader.get(['a', 'b'])).toEqual([undefined, undefined]);
    });

    it('lists and clears only its own namespace', async () => {
      await deployment.everywhere.set('other', 1);
      const all = [{}, { namespace: 'a' }, { namespace: 'a:b' }].map((options) => open(options));
      for (const [n, keyv] of all.entries()) await keyv.set('key', n);
      const entries = [];
      for await (const entry of all[1]?.iterator?.(undefined) ?? []) entries.push(entry);
      expect(entries).toEqual([['key', 1]]);
      await all[0]?.clear();
      await all[1]?.clear();
      expect(await Promise.all(all.map((keyv) => keyv.get('key')))).toEqual([
        undefined,
        undefined,
        2,
      ]);
      expect(await deployment.first.get('other')).toBe(1);
    });
  });

  it('clears more keys than fit in a page', async () => {
    const keyv = new Keyv(new KeyvOrlop(deployment.everywhere));
    // On a busy machine, the last writes of one large batch at `all` would time out.
    for (let at = 0; at < 1100; at += 100)
      await keyv.setMany(Array.from({ length: 100 }, (_, n) => ({ key: `${at + n}`, value: n })));
    let count = 0;
    for await (const _ of keyv.iterator?.(undefined) ?? []) count++;
    expect(count).toBe(1100);
    await keyv.clear();
    expect(await keysOf(deployment.first)).toEqual([]);
  });

  it('refuses a URL in place of a client, an empty prefix and an unknown option', () => {
    const { first } = deployment;
    expect(() => new KeyvOrlop('ws://cache' as never)).toThrow(/needs a client/);
    expect(() => new KeyvOrlop(first, { prefix: '' })).toThrow(InvalidArgumentError);
    expect(() => new KeyvOrlop(first, { ttl: 5 } as never)).toThrow(/unknown option "ttl"/);
  });
}

export function describeCacheManager(deployment: Deployment): void {
  it('wraps a function for two processes', async () => {
    const [one, two] = [deployment.first, deployment.second].map((client) =>
      createCache({ stores: [new Keyv(new KeyvOrlop(client))], ttl: HOUR_MS }),
    );
    expect(await one?.wrap('key', () => 'first')).toBe('first');
    expect(await two?.wrap('key', () => 'second')).toBe('first');
    await two?.del('key');
    expect(await one?.wrap('key', () => 'third')).toBe('third');
  });
}

/** Source: the README of each. */
export function describeKeyvUsers(deployment: Deployment): void {
  const keyvs = () => [deployment.first, deployment.second].map((c) => new Keyv(new KeyvOrlop(c)));

  it('is the second level of cacheable 2.6.0', async () => {
    const [one, two] = keyvs().map((secondary) => new Cacheable({ secondary }));
    await one?.set('key', { price: 4 }, HOUR_MS);
    expect(await two?.get('key')).toEqual({ price: 4 });
  });

  it('is the store of @apollo/utils.keyvadapter 4.0.1', async () => {
    // Its types refer to the CommonJS build of Keyv.
    const [one, two] = keyvs().map((keyv) => new KeyvAdapter<string>(keyv as never));
    await one?.set('key', 'value', { ttl: 3600 });
    expect(await Promise.all([two?.get('key'), two?.get('other')])).toEqual(['value', undefined]);
    await two?.delete('key');
    expect(await one?.get('key')).toBeUndefined();
  });
}
