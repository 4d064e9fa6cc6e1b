/**
 * When the handler serves a page of the build. A stand-in takes the place of Next.js's reader of
 * the files, so this needs no build. `next.ts` has the same with a real one.
 */
import { mkdirSync, utimesSync, writeFileSync } from 'node:fs';
import * as fs from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { createCacheHandler } from '../../../src/adapters/next.js';
import { type Client, connect } from '../../../src/client/index.js';
import { tempDir } from '../../support/tempDir.js';
import { closedClient, type Deployment, keysOf } from './deployment.js';

const KEY = '/route-cache/APP_PAGE/hash/$/index';
const LOG = 'next:revalidations';
const READER = 'node_modules/next/dist/server/lib/incremental-cache/file-system-cache.js';
const HOUR_MS = 3_600_000;
const PATH_TAG = '_N_T_/';
const pageOf = (html: string, tag = PATH_TAG) => ({
  kind: 'APP_PAGE',
  html,
  headers: { 'x-next-cache-tags': tag },
});

/** Writes a build whose files are dated `inHours` from now, and returns its `serverDistDir`. */
function writeBuild(inHours: number, tag = PATH_TAG, route = {}): string {
  const root = tempDir();
  const entry = JSON.stringify({ value: pageOf('built', tag), lastModified: Date.now() });
  const files = {
    '.next/BUILD_ID': 'id',
    '.next/server/app-paths-manifest.json': '{}',
    '.next/required-server-files.json': '{ "config": {} }',
    '.next/prerender-manifest.json': JSON.stringify({ routes: { '/': route } }),
    [READER]: `exports.default = class { get = async () => (${entry}) };`,
  };
  const time = new Date(Date.now() + inHours * HOUR_MS);
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, name)), { recursive: true });
    writeFileSync(join(root, name), text);
    utimesSync(join(root, name), time, time);
  }
  return join(root, '.next', 'server');
}

/** One process of the application. */
function processOf(client: Client, serverDistDir: string) {
  const Handler = createCacheHandler(client);
  const request = () => new Handler({ fs, serverDistDir });
  async function visit(): Promise<string> {
    const entry = await request().get(KEY, { kind: 'APP_PAGE' });
    if (entry === null) return 'miss';
    const { html } = entry.value as ReturnType<typeof pageOf>;
    return entry.cacheControl?.revalidate === 1 ? `${html}, stale` : html;
  }
  return { request, visit };
}

export function describeNextBuild(deployment: Deployment): void {
  const startLog = () => deployment.everywhere.sortedSets.set(LOG, { horizon: 0 });

  it('is fresh if the log reaches back to the build, and otherwise stale', async () => {
    const build = writeBuild(-1);
    expect(await processOf(await closedClient(deployment), build).visit()).toBe('built, stale');
    expect(await processOf(deployment.first, build).visit()).toBe('built, stale');
    await deployment.everywhere.clear();
    await startLog();
    expect(await processOf(deployment.first, build).visit()).toBe('built');
  });

  it.each([
    [-1, 'miss'],
    [1, 'built, stale'],
    [25, 'built'],
  ])('dated %i hours after a revalidation, is: %s', async (hours, expected) => {
    await startLog();
    const { request, visit } = processOf(deployment.everywhere, writeBuild(hours));
    await request().revalidateTag(PATH_TAG);
    expect(await visit()).toBe(expected);
  });

  it('does not return when its successor is evicted, or in an outage', async () => {
    await startLog();
    const build = writeBuild(-1);
    await processOf(deployment.everywhere, build).request().set(KEY, pageOf('new'), {});
    const client = connect(deployment.urls, { timeoutMs: 30_000 });
    const reader = processOf(client, build);
    expect(await reader.visit().finally(() => client.close())).toBe('new');
    expect(await reader.visit()).toBe('miss');
    await deployment.everywhere.delMany((await keysOf(deployment.first)).filter((k) => k !== LOG));
    expect(await processOf(deployment.first, build).visit()).toBe('miss');
  });

  it.each([
    ['a tag of the application', 'a', {}],
    ['a lifetime', PATH_TAG, { initialRevalidateSeconds: 3600 }],
  ])('with %s is a miss in an outage', async (_, tag, route) => {
    const build = writeBuild(-1, tag, route);
    expect(await processOf(await closedClient(deployment), build).visit()).toBe('miss');
  });

  it.each([
    ['is unreachable', (client: Client) => client.close()],
    ['was emptied', () => deployment.everywhere.clear()],
  ])('is a miss for the process that has revalidated it, if the cache %s', async (_, fail) => {
    const client = connect(deployment.urls, { level: 'all', timeoutMs: 30_000 });
    onTestFinished(() => client.close());
    const { request, visit } = processOf(client, writeBuild(-1));
    await request().revalidateTag(PATH_TAG);
    await fail(client);
    expect(await visit()).toBe('miss');
  });

  it('stays available after Next.js has failed to render it, and has stored it again', async () => {
    const { request, visit } = processOf(deployment.everywhere, writeBuild(-1));
    const failing = request();
    await failing.set(KEY, (await failing.get(KEY, { kind: 'APP_PAGE' }))?.value ?? null, {});
    expect(await visit()).toBe('built');
    await deployment.everywhere.clear();
    expect(await visit()).toBe('built, stale');
  });
}
