import { describe, expect, it } from 'vitest';
import { bannedCalls } from './rules/bannedCalls.js';
import { bannedModules } from './rules/bannedModules.js';
import { noLeftovers, noParallelDeclaration, noSpreadLiteral } from './rules/language.js';
import { folderCycles, importCycles, layering } from './rules/layers.js';
import { functionLength, lineLength } from './rules/size.js';
import { findings, sourcesMatching } from './support/sources.js';

const code = sourcesMatching(/^(assembly|src|workers|bench|deploy|test)\/.*\.tsx?$/);
const production = code.filter(({ path }) => /^(src|workers)\//.test(path));
const typescript = code.filter(({ path }) => !path.startsWith('assembly/'));
const texts = sourcesMatching(/(\.(tsx?|css|mjs|json|ya?ml|md|sh)|\/run|^LICENSE)$/);

describe('the code', () => {
  it('is discovered by these tests', () => {
    expect(production.length).toBeGreaterThan(20);
    expect(code.some(({ path }) => path.startsWith('assembly/'))).toBe(true);
    expect(code.some(({ path }) => path === 'test/tidy/code.test.ts')).toBe(true);
  });

  it('imports only from lower layers', () => {
    expect(findings(code, layering)).toEqual([]);
  });

  it('has no import cycles', () => {
    expect(importCycles([...production, ...sourcesMatching(/^assembly\/.*\.ts$/)])).toEqual([]);
  });

  it('has no cycles between the top folders of src/', () => {
    expect(folderCycles(production)).toEqual([]);
  });

  it('uses clocks, randomness, timers and console only where allowed', () => {
    expect(findings(production, bannedCalls)).toEqual([]);
  });

  it('imports I/O, logging and CLI modules only where allowed', () => {
    expect(findings(production, bannedModules)).toEqual([]);
  });

  it('has lines of at most 100 characters', () => {
    const lined = texts.filter(({ path }) => /(\.(tsx?|css|mjs|ya?ml|sh)|\/run)$/.test(path));
    expect(findings(lined, lineLength)).toEqual([]);
  });

  it('has functions of at most 70 lines', () => {
    expect(findings(code, functionLength)).toEqual([]);
  });

  it('does not spread object literals', () => {
    expect(findings(typescript, noSpreadLiteral)).toEqual([]);
  });

  it('declares each variable by itself', () => {
    expect(findings(production, noParallelDeclaration)).toEqual([]);
  });

  it('has no leftover markers or suppressed checks', () => {
    expect(findings(texts, noLeftovers)).toEqual([]);
  });
});
