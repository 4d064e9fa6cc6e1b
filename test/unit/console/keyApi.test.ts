import { afterAll, expect, it, vi } from 'vitest';
import type { KeyMeta } from '../../../src/protocol/http/diagnostics.js';

vi.stubGlobal('sessionStorage', { getItem: () => null });
afterAll(() => vi.unstubAllGlobals());
const { readItem, updateItem } = await import('../../../src/console/keys/keyApi.js');

const META: KeyMeta = { type: 'text', bytes: 0, version: '2', ttl_ms: null, slot: 0, owners: [] };

it('an edit has the node keep the TTL, if the version is unchanged', async () => {
  const requests: unknown[] = [];
  vi.stubGlobal('fetch', async (path: string, { method, headers }: RequestInit) => {
    requests.push([method, path, new Headers(headers).get('if-match')]);
    return new Response(null, { status: 204 });
  });
  const content = { value: new Uint8Array(), isTruncated: false, format: 'Text' } as const;
  await updateItem(
    { ...META, ...content, key: 'a', ttl_ms: 9000 },
    { format: 'Text', text: 'new' },
  );
  expect(requests).toEqual([['PUT', '/v1/keys/a?ttl=keep', '"2"']]);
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
  await updateItem(item, { format: item.format, text: '08 02' });
  expect(written).toEqual([type]);
});
