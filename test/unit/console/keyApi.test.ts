import { afterAll, expect, it, vi } from 'vitest';
import type { KeyMeta } from '../../../src/protocol/diagnostics.js';

vi.stubGlobal('sessionStorage', { getItem: () => null });
afterAll(() => vi.unstubAllGlobals());
const { updateItem } = await import('../../../src/console/keys/keyApi.js');

const META: KeyMeta = { type: 'text', bytes: 0, version: '2', ttl_ms: null, slot: 0, owners: [] };

it.each([
  ['the remaining TTL', 9000, { version: '2', ttl_ms: 4000 }, '/v1/keys/a?ttl=4000ms'],
  ['no TTL of a replica that is behind', null, { version: '1', ttl_ms: 4000 }, '/v1/keys/a'],
  ['a TTL that a replica lacks', 9000, { version: '1', ttl_ms: null }, '/v1/keys/a?ttl=9000ms'],
])('an edit saves %s', async (_, loadedTtlMs, current, expected) => {
  const written: string[] = [];
  vi.stubGlobal('fetch', async (path: string, { method }: RequestInit) => {
    if (method === 'PUT') written.push(path);
    return Response.json({ ...META, ...current });
  });
  const content = { value: new Uint8Array(), isTruncated: false, format: 'Text' } as const;
  const item = { ...META, ...content, key: 'a', ttl_ms: loadedTtlMs };
  await updateItem(item, { format: 'Text', text: 'new' });
  expect(written).toEqual([expected]);
});
