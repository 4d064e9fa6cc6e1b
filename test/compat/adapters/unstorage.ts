import { createStorage } from 'unstorage';
import { expect, it } from 'vitest';
import { orlopDriver } from '../../../src/adapters/unstorage.js';
import { type Deployment, keysOf } from './deployment.js';

export function describeUnstorage(deployment: Deployment): void {
  it('shares values and bytes between clients', async () => {
    const writer = createStorage({ driver: orlopDriver(deployment.first) });
    const reader = createStorage({ driver: orlopDriver(deployment.second) });
    await writer.setItems<string | object>([
      { key: 'users/7', value: { name: 'Ada' } },
      { key: 'empty', value: '' },
    ]);
    await writer.setItemRaw('logo', Buffer.of(0, 255));
    expect(await reader.getItems(['users:7', 'empty', 'missing'])).toEqual([
      { key: 'users:7', value: { name: 'Ada' } },
      { key: 'empty', value: '' },
      { key: 'missing', value: null },
    ]);
    expect(await reader.getItemRaw('logo')).toEqual(Buffer.of(0, 255));
    expect(await reader.hasItem('logo')).toBe(true);
    await writer.removeItem('logo');
    expect(await reader.hasItem('logo')).toBe(false);
  });

  it('takes TTLs in seconds', async () => {
    const storage = createStorage({ driver: orlopDriver(deployment.first, { ttl: 3600 }) });
    await storage.setItem('default', 1);
    await storage.setItem('own', 1, { ttl: 7200 });
    await storage.setItem('permanent', 1, { ttl: 0 });
    const hours = async (key: string) =>
      Math.round(Number((await storage.getMeta(key)).ttl) / 3600);
    expect([await hours('default'), await hours('own')]).toEqual([1, 2]);
    expect(await deployment.first.ttl('unstorage:permanent')).toBe(Infinity);
    await expect(storage.setItem('own', 2, { ttl: -1 })).rejects.toThrow(/number of seconds/);
    expect(await storage.getItem('own')).toBeNull();
  });

  it('lists and clears only the keys of its mount', async () => {
    const storage = createStorage().mount('cache', orlopDriver(deployment.everywhere));
    await deployment.everywhere.set('other', 1);
    for (const key of ['a:1', 'a:2', 'ab:1']) await storage.setItem(`cache:${key}`, key);
    expect((await storage.getKeys('cache:a')).sort()).toEqual(['cache:a:1', 'cache:a:2']);
    expect(await storage.getKeys()).toHaveLength(3);
    await storage.clear('cache');
    expect(await keysOf(deployment.first)).toEqual(['other']);
  });
}
