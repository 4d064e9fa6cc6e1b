/** Planted bugs patch compiled files by text. This test fails early when that text changes. */
import { readFileSync } from 'node:fs';
import ts from 'typescript';
import { describe, expect, it } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { PLANTED } from '../sim/planted.js';

const OPTIONS = { target: ts.ScriptTarget.ES2022, module: ts.ModuleKind.ESNext };

describe('a planted bug', () => {
  it.each(Object.entries(PLANTED))('%s matches exactly once', (_name, { file, find }) => {
    const source = readFileSync(packageFile(file.replace(/\.js$/, '.ts')), 'utf8');
    const compiled = ts.transpileModule(source, { compilerOptions: OPTIONS }).outputText;
    expect(compiled.split(find)).toHaveLength(2);
  });
});
