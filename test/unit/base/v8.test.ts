import { execFileSync } from 'node:child_process';
import { pathToFileURL } from 'node:url';
import { expect, test } from 'vitest';
import { packageFile } from '../../../src/base/packageRoot.js';

/** Runs a program in a process of its own, because V8's flags would affect the other tests. */
function outputOf(program: string): string {
  const url = pathToFileURL(packageFile('dist', 'src', 'base', 'v8.js'));
  const source = `import { keepHiddenClasses } from ${JSON.stringify(url)}; ${program}`;
  const flags = ['--expose-gc', '--input-type=module'];
  return execFileSync(process.execPath, [...flags, '--eval', source], { encoding: 'utf8' }).trim();
}

test('only the latest sample of a live owner survives a collection', () => {
  const program = `
    const samples = [process, process, {}].map((owner) => {
      const sample = {};
      keepHiddenClasses(owner, sample);
      return new WeakRef(sample);
    });
    setTimeout(() => {
      gc();
      console.log(samples.map((sample) => (sample.deref() ? 'kept' : 'freed')).join());
    });`;
  expect(outputOf(program)).toBe('freed,kept,freed');
});
