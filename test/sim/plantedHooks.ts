/** Module loader hooks that plant a bug in one file as Node loads it. */
import type { InitializeHook, LoadHook } from 'node:module';
import type { Bug } from './planted.js';

let bug: Bug | undefined;

export const initialize: InitializeHook<Bug> = (data) => {
  bug = data;
};

export const load: LoadHook = async (url, context, nextLoad) => {
  const loaded = await nextLoad(url, context);
  if (bug === undefined || !url.endsWith(`/${bug.file}`)) return loaded;
  const source = String(loaded.source);
  const matches = source.split(bug.find).length - 1;
  if (matches !== 1)
    throw new Error(`expected one match in ${bug.file}, found ${matches}: ${bug.find}`);
  return { ...loaded, source: source.replace(bug.find, () => bug?.replace ?? '') };
};
