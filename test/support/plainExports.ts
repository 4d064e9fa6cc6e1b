/**
 * A plugin for Vitest, which runs each module as a function, and each use of an import as a call of
 * a getter in a dictionary. V8 can inline nothing through that. So once a module has run, its
 * exports become plain properties.
 */
import type { Plugin } from 'vitest/config';

/** V8 turns a dictionary back into a fast object when it is used as a prototype. */
const EPILOGUE = `
;((all) => {
  for (const [name, value] of Object.entries(all))
    if (value !== undefined) Object.defineProperty(all, name, { value, writable: true });
  function Heir() {}
  Heir.prototype = all;
  for (let n = 0; n < 10; n++) new Heir().none;
})(__vite_ssr_exports__);`;

export const plainExports: Plugin = {
  name: 'plain-exports',
  enforce: 'post',
  transform(code, id) {
    // A variable needs its getter, because its value may change.
    if (!id.endsWith('.ts') || /^export let /m.test(code)) return undefined;
    return { code: code + EPILOGUE, map: null };
  },
};
