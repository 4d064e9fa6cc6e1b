/** Finds the native addons of an installation that this Node cannot load. */
import { execFile } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { promisify } from 'node:util';

/** In a process of its own, because an addon cannot be unloaded. */
const PROGRAM = `
for (const path of process.argv.slice(1)) {
  try {
    require('./' + path);
  } catch {
    console.log(path);
  }
}`;

/** The paths are relative to `modules`, a folder `node_modules`. */
export async function unloadableAddons(modules: string): Promise<string[]> {
  const paths = readdirSync(modules, { recursive: true, encoding: 'utf8' });
  const addons = paths.filter((path) => path.endsWith('.node'));
  if (addons.length === 0) throw new Error(`${modules} has no native addon`);
  const args = ['--input-type=commonjs', '--eval', PROGRAM, ...addons];
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: modules });
  return stdout.split('\n').filter(Boolean);
}
