/** Cache keys, strong keys and a held lock, which an operator's procedure must leave in place. */
import { expect } from 'vitest';
import { waitFor } from '../../support/waitFor.js';
import type { TestServer } from './server.js';
import { withClient } from './withClient.js';

/** Enough for every shard and every node to have some. */
export const KEYS = Array.from({ length: 40 }, (_, n) => `key ${n}`);
const LOCK = 'held lock';
const QUORUM = { level: 'quorum' } as const;

export function writeCacheKeys(server: TestServer): Promise<unknown> {
  return waitFor(() =>
    withClient(server, (client) => Promise.all(KEYS.map((key) => client.set(key, key, QUORUM)))),
  );
}

/** Writes the keys and takes the lock, which outlives its client. Returns its token. */
export async function writeContents(server: TestServer): Promise<bigint> {
  await writeCacheKeys(server);
  return waitFor(() =>
    withClient(server, async ({ strong }) => {
      await Promise.all(KEYS.map((key) => strong.set(key, key)));
      return (await strong.setWithMeta(LOCK, 'holder', { ttl: '1h' })).version ?? 0n;
    }),
  );
}

/** Retries only calls that fail. A wrong result fails the test, even if it would pass later. */
export async function expectCacheKeys(server: TestServer): Promise<void> {
  const values = await waitFor(() =>
    withClient(server, (client) => Promise.all(KEYS.map((key) => client.get(key, QUORUM)))),
  );
  expect(values).toEqual(KEYS);
}

/** Like `expectCacheKeys`, for all that `writeContents` wrote. `token` is the one it returned. */
export async function expectContents(server: TestServer, token: bigint): Promise<void> {
  const found = await waitFor(() =>
    withClient(server, async (client) => {
      const values = await Promise.all(KEYS.map((key) => client.strong.get(key)));
      const isGranted = await client.strong.set(LOCK, 'other', { ifAbsent: true });
      return { values, isGranted, token: (await client.strong.getWithMeta(LOCK))?.version };
    }),
  );
  expect(found).toEqual({ values: KEYS, isGranted: false, token });
  await expectCacheKeys(server);
}
