/** Plants a bug in the core, by compiling it from a patched source. */
import { readFile } from 'node:fs/promises';
import { resolve } from 'node:path';
import { packageFile } from '../../src/base/packageRoot.js';
import { type Patch, pathOf } from './planted.js';
import { applyPatch } from './plantedHooks.js';

/** Returns the patch that makes a node load that core. */
export async function compileCore(patch: Patch): Promise<Patch> {
  const asc = await import('assemblyscript/asc');
  let binary = '';
  const args = ['assembly/index.ts', '--config', 'asconfig.json', '--target', 'release'];
  const { error, stderr } = await asc.main([...args, '--baseDir', packageFile()], {
    readFile: async (name, folder) => {
      const path = resolve(folder, name);
      const source = await readFile(path, 'utf8').catch(() => null);
      return source !== null && path === pathOf(patch) ? applyPatch(source, patch) : source;
    },
    writeFile: (name, contents) => {
      if (name.endsWith('.wasm')) binary = Buffer.from(contents).toString('base64');
    },
  });
  if (error !== null) throw new Error(`${error.message}\n${stderr.toString()}`);
  return {
    file: 'src/store/wasm.js',
    find: 'Module(readFileSync(',
    replace: `Module(Buffer.from('${binary}', 'base64') ?? readFileSync(`,
  };
}
