// The example's functions without 'use cache', with which Next.js refuses an edge route in `app`.
import { unstable_cache } from 'next/cache';

const load = async (name, options) =>
  (await fetch(`${process.env.ORIGIN}/${encodeURIComponent(name)}`, options)).text();

export const fetched = (name) => load(name, { cache: 'force-cache', next: { tags: [name] } });
export const cached = fetched;
export const remote = (name) => unstable_cache(load, [], { tags: [name] })(name);
