/** Module loader hooks that plant a bug as Node loads its files. */
import type { InitializeHook, LoadHook } from 'node:module';
import type { Patch } from './planted.js';

let patches: readonly Patch[] = [];

export function applyPatch(source: string, { file, find, replace }: Patch): string {
  const matches = source.split(find).length - 1;
  if (matches !== 1) throw new Error(`expected one match in ${file}, found ${matches}: ${find}`);
  return source.replace(find, () => replace);
}

export const initialize: InitializeHook<readonly Patch[]> = (data) => {
  patches = data;
};

export const load: LoadHook = async (url, context, nextLoad) => {
  const loaded = await nextLoad(url, context);
  const own = patches.filter(({ file }) => url.endsWith(`/${file}`));
  if (own.length === 0) return loaded;
  return { ...loaded, source: own.reduce(applyPatch, String(loaded.source)) };
};
