/**
 * Tests the rules themselves, since a broken rule reports nothing. Each rule gets samples that
 * violate it and samples that do not.
 */
import { describe, expect, it } from 'vitest';
import { bannedCalls } from './rules/bannedCalls.js';
import { bannedModules } from './rules/bannedModules.js';
import { noLeftovers, noParallelDeclaration, noSpreadLiteral } from './rules/language.js';
import { folderCycles, importCycles, layering } from './rules/layers.js';
import { linksResolve, mentionsResolve, oneTitle } from './rules/markdown.js';
import { looseVersions, registryHosts } from './rules/packages.js';
import { nodeOnlyImports, unreferenced } from './rules/reachable.js';
import { functionLength, lineLength } from './rules/size.js';
import { sectionsOf, wasmProblems } from './rules/wasm.js';
import type { Rule } from './support/sources.js';

const lines = (count: number, line = 'f();'): string => `${line}\n`.repeat(count);
const marker = 'TO' + 'DO';

const bad: readonly (readonly [string, Rule, string, string])[] = [
  ['a folder in the same layer', layering, 'src/server/http/a.ts', "import '../websocket/b.js';"],
  ['a higher subfolder', layering, 'src/cluster/repair/a.ts', "import '../requests/b.js';"],
  ['a higher folder of the core', layering, 'assembly/memory/a.ts', "import '../table/b';"],
  ['server code in the client', layering, 'src/client/a.ts', "import '../store/b.js';"],
  ['a folder in a higher layer', layering, 'src/base/a.ts', "export { b } from '../server/b.js';"],
  [
    'a type from a higher layer',
    layering,
    'src/base/a.ts',
    "import type { B } from '../server/b.js';",
  ],
  ['a dynamic import', layering, 'src/base/a.ts', "const b = await import('../server/b.js');"],
  ['an inline type', layering, 'src/base/a.ts', "let b: import('../server/b.js').B;"],
  [
    'the composition root',
    layering,
    'src/cli/a.ts',
    "import { startNode } from '../node/node.js';",
  ],
  ['a folder without a layer', layering, 'src/attic/a.ts', ''],
  ['src from the core', layering, 'assembly/a.ts', "import { b } from '../src/base/b';"],
  ['a package in the core', layering, 'assembly/a.ts', "import { b } from 'left-pad';"],
  ['the core from src', layering, 'src/store/a.ts', "import { b } from '../../assembly/b.js';"],
  ['the core from a test', layering, 'test/unit/a.ts', "import { b } from '../../assembly/b.js';"],
  ['tests from workers', layering, 'workers/a.ts', "import { b } from '../test/b.js';"],
  ['a long line', lineLength, 'src/base/a.ts', 'x'.repeat(101)],
  ['a long function', functionLength, 'src/a.ts', `function f() {\n${lines(69)}}`],
  ['a long test', functionLength, 'test/a.ts', `it('x', () => {\n${lines(69)}});`],
  ['the clock', bannedCalls, 'src/server/a.ts', 'const t = Date.now();'],
  ['new Date()', bannedCalls, 'src/server/a.ts', 'const t = new Date();'],
  ['the monotonic clock', bannedCalls, 'src/server/a.ts', 'performance.now()'],
  ['randomness', bannedCalls, 'src/server/a.ts', 'Math.random()'],
  ['secure randomness', bannedCalls, 'src/server/a.ts', 'globalThis.crypto.getRandomValues(a)'],
  ['a timer', bannedCalls, 'workers/a.ts', 'setTimeout(f, 1);'],
  ['a timer via globalThis', bannedCalls, 'src/server/a.ts', 'globalThis.setImmediate(f);'],
  ['an aliased timer', bannedCalls, 'src/server/a.ts', 'const later = setTimeout;'],
  ['console output', bannedCalls, 'src/server/a.ts', "console.log('x');"],
  ['an exit', bannedCalls, 'src/cli/a.ts', 'process.exit(1);'],
  ['an unchecked body', bannedCalls, 'src/server/http/a.ts', 'call.exchange.collect(1, f);'],
  ['a socket', bannedModules, 'src/store/a.ts', "import { connect } from 'node:net';"],
  ['a file', bannedModules, 'src/protocol/a.ts', "import { readFileSync } from 'node:fs';"],
  ['a logger', bannedModules, 'src/server/a.ts', "import { pino } from 'pino';"],
  ['a spread object literal', noSpreadLiteral, 'src/a.ts', 'f({ ...{ a, b }, c });'],
  ['a parallel declaration', noParallelDeclaration, 'src/a.ts', 'const [a, b] = [x, y];'],
  ['a leftover marker', noLeftovers, 'src/a.ts', `// ${marker}: later`],
  ['a suppressed check', noLeftovers, 'src/a.ts', `// @ts-${'ignore'}`],
  ['a skipped table of tests', noLeftovers, 'test/a.ts', `it.${'skip'}.each([1])('x', f);`],
  ['two titles', oneTitle, 'a.md', '# One\n\n# Two\n'],
  ['no title', oneTitle, 'a.md', '```\n# not a title\n```\n'],
  ['a link to a missing file', linksResolve, 'docs/a.md', '[x](absent.md)'],
  ['a link to a missing heading', linksResolve, 'README.md', '[x](#there-is-no-such-heading)'],
  ['a mention of a missing page', mentionsResolve, 'src/a.ts', '// See docs/absent.md.'],
  ['a mention of a missing heading', mentionsResolve, 'a.yml', 'url: docs/README.md#absent'],
];

const good: readonly (readonly [string, Rule, string, string])[] = [
  ['the same folder', layering, 'src/server/a.ts', "import { b } from './b.js';"],
  ['a lower layer', layering, 'src/server/a.ts', "import { b } from '../store/b.js';"],
  ['a package', layering, 'src/server/a.ts', "import { b } from 'ws';"],
  ['the core itself', layering, 'assembly/table/a.ts', "import { b } from '../base/b';"],
  ['anything in a test', layering, 'test/unit/a.ts', "import { b } from '../../src/server/b.js';"],
  ['a line at the limit', lineLength, 'src/a.ts', 'é'.repeat(100)],
  ['a function at the limit', functionLength, 'src/a.ts', `function f() {\n${lines(68)}}`],
  ['a long describe block', functionLength, 'test/a.ts', `describe('x', () => {\n${lines(99)}});`],
  ['the clock in clock.ts', bannedCalls, 'src/base/clock.ts', 'Date.now()'],
  ['an injected clock', bannedCalls, 'src/server/a.ts', 'clock.now(); timers.setTimeout(f);'],
  ['a fixed date', bannedCalls, 'src/server/a.ts', 'new Date(0);'],
  ['a mention', bannedCalls, 'src/server/a.ts', "// Date.now()\nconst a = 'Math.random()';"],
  [
    'a socket in the server',
    bannedModules,
    'src/server/a.ts',
    "import { connect } from 'node:net';",
  ],
  ['a logger type', bannedModules, 'src/server/a.ts', "import type { Logger } from 'pino';"],
  ['a spread variable', noSpreadLiteral, 'src/a.ts', 'f({ ...a, b });'],
  ['a swap', noParallelDeclaration, 'src/a.ts', '[a, b] = [b, a];'],
  ['a destructured list', noParallelDeclaration, 'src/a.ts', 'const [a, b] = [...x, y];'],
  ['a similar word', noLeftovers, 'src/a.ts', `// ${marker}S and hackers`],
  ['one title', oneTitle, 'a.md', '# One\n\n```sh\n# a comment\n```\n'],
  ['good mentions', mentionsResolve, 'a.yml', '# docs/README.md, https://example.org/docs/a.md'],
  ['good links', linksResolve, 'docs/a.md', '[a](../package.json) [b](https://example.org) `](x)`'],
];

describe('a rule reports', () => {
  it.each(bad)('%s', (_, rule, path, text) => {
    expect(rule({ path, text })).toHaveLength(1);
  });
});

describe('a rule accepts', () => {
  it.each(good)('%s', (_, rule, path, text) => {
    expect(rule({ path, text })).toEqual([]);
  });
});

describe('reachability', () => {
  const sources = [
    { path: 'src/main.ts', text: "import { used } from './base/used.js';" },
    { path: 'src/base/used.ts', text: "import { connect } from 'node:net';" },
    { path: 'src/base/unused.ts', text: '' },
  ];

  it('reports unreferenced files', () => {
    expect(unreferenced(['src/main.ts'], sources)).toEqual([
      'src/base/unused.ts:1 nothing imports this file: use it or delete it',
    ]);
    expect(unreferenced(['src/absent.ts'], sources)).toHaveLength(4);
  });

  it('reports imports that a browser cannot load', () => {
    expect(nodeOnlyImports('src/main.ts', sources)).toHaveLength(1);
    expect(nodeOnlyImports('src/base/unused.ts', sources)).toEqual([]);
  });
});

describe('package rules', () => {
  it('report unpinned versions', () => {
    const dependencies = { a: '^1.0.0', b: '1.x', c: 'latest', d: 'npm:e@2', f: 'github:g/h' };
    expect(looseVersions({ dependencies })).toHaveLength(5);
    const exact = { a: '1.0.0', b: 'npm:@c/d@20.0.8', e: '2.0.0-rc.1' };
    expect(looseVersions({ devDependencies: exact })).toEqual([]);
  });

  it('report registry URLs in the lockfile', () => {
    expect(registryHosts('{\n"resolved": "https://mirror.example.org/a.tgz"\n}')).toHaveLength(1);
    expect(registryHosts('{\n"url": "https://example.org/fund"\n}')).toEqual([]);
  });
});

describe('WebAssembly rules', () => {
  const PREAMBLE = [0, 0x61, 0x73, 0x6d, 1, 0, 0, 0];
  const MEMORY = [5, 3, 1, 0, 1];
  const DATA = [11, 7, 1, 0, 0x41, 0, 0x0b, 1, 0x78];
  /** An object of 8 bytes at the offset 8192. Class 1 is a buffer, 2 a string. */
  const object = (id: number, ...fields: number[]): number[] => {
    const words = Uint32Array.of(28, 0, 0, id, 8, ...fields);
    return [11, 36, 1, 0, 0x41, 0x80, 0xc0, 0, 0x0b, 28, ...new Uint8Array(words.buffer)];
  };
  const IMPORT = [1, 4, 1, 0x60, 0, 0, 2, 7, 1, 1, 0x61, 1, 0x62, 0, 0];
  const START = [1, 4, 1, 0x60, 0, 0, 3, 2, 1, 0, 8, 1, 0, 10, 4, 1, 2, 0, 0x0b];

  it('report misplaced or mutable data, imports and a start function', () => {
    const problems = (...parts: number[][]) =>
      wasmProblems('sample', new Uint8Array([...PREAMBLE, ...parts.flat()]));
    expect(problems(MEMORY, DATA).join()).toMatch(/outside its region/);
    for (const mutable of [object(0, 0, 0), object(1, 1, 0), object(4, 0, 0), object(4, 1, 2)])
      expect(problems(MEMORY, mutable).join()).toMatch(/mutable static data/);
    for (const constant of [object(2, 97, 98), object(4, 1, 0)])
      expect(problems(MEMORY, constant)).toEqual([]);
    expect(problems(IMPORT).join()).toMatch(/imports a\.b/);
    expect(problems(START).join()).toMatch(/start function/);
    expect(problems(MEMORY)).toEqual([]);
  });

  it('parse the sections in order', () => {
    const bytes = new Uint8Array([...PREAMBLE, ...MEMORY, ...DATA]);
    expect(sectionsOf(bytes).map(({ id }) => id)).toEqual([5, 11]);
  });
});

it('reports an import cycle, but not two paths to the same file', () => {
  const file = (name: string, ...imports: string[]) => ({
    path: `src/base/${name}.ts`,
    text: imports.map((to) => `import type { T } from './${to}.js';`).join(''),
  });
  expect(importCycles([file('a', 'b', 'c'), file('b', 'c'), file('c')])).toEqual([]);
  expect(importCycles([file('a', 'b'), file('b', 'c'), file('c', 'b')])).toEqual([
    'src/base/b.ts:1 import cycle: src/base/b.ts → src/base/c.ts → src/base/b.ts',
  ]);
});

it('reports a cycle between top folders, although its files form none', () => {
  const file = (name: string, to: string) => ({
    path: `src/${name}.ts`,
    text: `import type { T } from '../../${to}.js';`,
  });
  const downward = [file('a/high/x', 'b/middle/x'), file('a/high/y', 'a/low/x')];
  const sources = [...downward, file('b/middle/x', 'a/low/x')];
  expect(folderCycles(downward)).toEqual([]);
  expect(importCycles(sources)).toEqual([]);
  expect(folderCycles(sources)).toEqual([
    expect.stringContaining('src/a → src/b → src/a (src/a/high/x.ts, src/b/middle/x.ts)'),
  ]);
});
