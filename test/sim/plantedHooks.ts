/** Module loader hooks that plant a bug as Node loads its file. */
import type { InitializeHook, LoadHook } from 'node:module';
import type { Bug } from './planted.js';

let bug: Bug | undefined;

export const initialize: InitializeHook<Bug> = (data) => {
  bug = data;
};

export const load: LoadHook = async (url, context, nextLoad) => {
  const loaded = await nextLoad(url, context);
  const patch = [bug, bug?.also].find((it) => it !== undefined && url.endsWith(`/${it.file}`));
  if (patch === undefined) return loaded;
  const source = String(loaded.source);
  const matches = source.split(patch.find).length - 1;
  if (matches !== 1)
    throw new Error(`expected one match in ${patch.file}, found ${matches}: ${patch.find}`);
  return { ...loaded, source: source.replace(patch.find, () => patch.replace) };
};
