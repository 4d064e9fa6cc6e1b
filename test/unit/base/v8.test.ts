import { execFileSync } from 'node:child_process';
import { pathToFileURL } from 'node:url';
import { expect, test } from 'vitest';
import { packageFile } from '../../../src/base/packageRoot.js';
import { intern } from '../../../src/base/v8.js';

/** Runs a program in a process of its own, because V8's flags would affect the other tests. */
function outputOf(program: string): string {
  const url = pathToFileURL(packageFile('dist', 'src', 'base', 'v8.js'));
  const source = `import { intern, keepHiddenClasses } from ${JSON.stringify(url)}; ${program}`;
  const flags = ['--expose-gc', '--allow-natives-syntax', '--input-type=module'];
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

test('V8 reports a decoded string as interned only after `intern`', () => {
  const program = `
    const decode = () => Buffer.from('evalsha').toString();
    console.log([decode(), intern(decode())].map((text) => %IsInternalizedString(text)).join());`;
  expect(outputOf(program)).toBe('false,true');
});

test.each(['', 'get', '7', '__proto__'])('interning leaves "%s" equal', (text) => {
  expect(intern(text)).toBe(text);
});
