/**
 * Debian's packages of Python, Ruby and PHP libraries. Each program in `frameworks/` takes the URLs
 * of two nodes, adds the database that its library documents, and fails on a wrong result.
 */
import { execFile } from 'node:child_process';
import { extname } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { type Deployment, portAt, urlOf } from './deployment.js';

/** Symfony's tag-aware adapter stores nothing unless its tags are safe from eviction. */
export const SYMFONY_FLAGS = ['--quota', '0=8mb:volatile'] as const;

/** Other installations on the PATH do not see Debian's packages. */
const INTERPRETERS: Readonly<Record<string, string>> = {
  '.py': '/usr/bin/python3',
  '.rb': '/usr/bin/ruby',
  '.php': '/usr/bin/php',
};

/** Resolves to the program's output. */
export async function runProgram(name: string, ...args: string[]): Promise<string> {
  const path = fileURLToPath(new URL(`frameworks/${name}`, import.meta.url));
  const interpreter = INTERPRETERS[extname(name)] as string;
  return (await promisify(execFile)(interpreter, [path, ...args], { timeout: 240_000 })).stdout;
}

export const urlsOf = (deployment: Deployment): string[] =>
  [0, 1].map((n) => urlOf(portAt(deployment, n)));

export function describeFrameworks(deployment: Deployment): void {
  it.each([
    ['django-redis caches, locks, and keeps sessions through a clear', 'django_cache.py'],
    ['dogpile.cache locks and writes batches', 'dogpile_cache.py'],
    ['redis-py runs batches, locks, watches and publishes', 'redis_py.py'],
    ["ActiveSupport's RedisCacheStore writes batches, counts and clears", 'rails_cache.rb'],
    ['Laravel caches with tags, locks, and keeps sessions through a clear', 'laravel_cache.php'],
    ["Symfony's RedisTagAwareAdapter invalidates by tag", 'symfony_cache.php'],
    ['Symfony Messenger delivers, claims and delays messages in a group', 'symfony_messenger.php'],
  ])('%s', async (_, program) => {
    await runProgram(program, ...urlsOf(deployment));
  });

  it('django-cacheops caches and invalidates queries', async () => {
    // Its scripts use many keys, which must share a slot in a cluster.
    const prefix = deployment.ports.length > 1 ? ['{cacheops}'] : [];
    await runProgram('django_cacheops.py', ...urlsOf(deployment), ...prefix);
  });

  it('locked PHP sessions lose no update of concurrent requests', async () => {
    const outputs = await Promise.all(
      [0, 1, 2].map((n) => runProgram('php_session.php', urlOf(portAt(deployment, n)))),
    );
    const counts = outputs.flatMap((output) => JSON.parse(output) as number[]);
    expect(counts.sort((a, b) => a - b)).toEqual(Array.from({ length: 60 }, (_, n) => n + 1));
  });
}

export function describeRedisPyCluster(clusterPorts: () => number[]): void {
  it("redis-py's cluster client runs batches, locks and publishes", async () => {
    await runProgram('redis_py.py', ...urlsOf({ ports: clusterPorts() }), 'cluster');
  });
}
