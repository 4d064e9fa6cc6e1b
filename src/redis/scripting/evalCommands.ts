/** Loads Lua at the first script of a thread. */
import { systemRandom } from '../../base/random.js';
import type { ScriptEngine } from './scriptEngine.js';

/** Set once `loadScriptEngine` has resolved. */
export let loadedEngine: ScriptEngine | undefined;
let loading: Promise<ScriptEngine> | undefined;

export function loadScriptEngine(): Promise<ScriptEngine> {
  loading ??= (async () => {
    try {
      const { ScriptEngine } = await import('./scriptEngine.js');
      loadedEngine = await ScriptEngine.load(systemRandom);
      return loadedEngine;
    } catch (thrown) {
      loading = undefined;
      throw thrown;
    }
  })();
  return loading;
}
