import { afterAll, expect, it, vi } from 'vitest';
import type { KeyMeta } from '../../../src/protocol/diagnostics.js';

vi.stubGlobal('sessionStorage', { getItem: () => null });
afterAll(() => vi.unstubAllGlobals());
const { readItem, updateItem } = await import('../../../src/console/keys/keyApi.js');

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

it('an edit keeps the encoding and the type name of a protobuf value', async () => {
  const type = 'application/protobuf; messageType=a.B';
  const written: unknown[] = [];
  vi.stubGlobal('fetch', async (path: string, { method, headers }: RequestInit) => {
    if (method === 'PUT') written.push(new Headers(headers).get('content-type'));
    if (path.startsWith('/v1/meta/')) return Response.json({ ...META, type: 'protobuf' });
    return new Response(Uint8Array.of(8, 1), { headers: { 'content-type': type } });
  });
  const item = await readItem({ key: 'a' }, undefined, new AbortController().signal);
  if (item !== null) await updateItem(item, { format: item.format, text: '08 02' });
  expect(written).toEqual([type]);
});
