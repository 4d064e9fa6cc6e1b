// Three ways to cache what the origin has for `name`. Each result has the name as its tag.
import { cacheLife, cacheTag } from 'next/cache';

async function load(name, options) {
  const origin = process.env.ORIGIN ?? 'http://127.0.0.1:4000';
  return (await fetch(`${origin}/${encodeURIComponent(name)}`, options)).text();
}

export function fetched(name) {
  return load(name, { cache: 'force-cache', next: { tags: [name] } });
}

export async function cached(name) {
  'use cache';
  cacheLife('days');
  cacheTag(name);
  return load(name);
}

export async function remote(name) {
  'use cache: remote';
  cacheLife('days');
  cacheTag(name);
  return load(name);
}
