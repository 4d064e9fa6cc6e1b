/** Rules on the import graph: no dead files, and no Node.js modules in the browser client. */
import { importsOf, resolve } from '../support/imports.js';
import type { Finding, Source } from '../support/sources.js';

/** The transitive imports of `entries`, including the entries themselves. */
export function reachableFrom(
  entries: readonly string[],
  sources: ReadonlyMap<string, Source>,
): Set<string> {
  const reached = new Set<string>();
  const stack = [...entries];
  for (let path = stack.pop(); path !== undefined; path = stack.pop()) {
    const source = sources.get(path);
    if (source === undefined || reached.has(path)) continue;
    reached.add(path);
    for (const { specifier } of importsOf(source)) {
      const to = resolve(path, specifier);
      if (to !== undefined) stack.push(to);
    }
  }
  return reached;
}

export function unreferenced(entries: readonly string[], sources: readonly Source[]): Finding[] {
  const byPath = new Map(sources.map((source) => [source.path, source]));
  const reached = reachableFrom(entries, byPath);
  const missing = entries.filter((entry) => !byPath.has(entry));
  return [
    ...missing.map((path) => `${path}:1 is a package entry point but does not exist`),
    ...[...byPath.keys()]
      .filter((path) => !reached.has(path))
      .map((path) => `${path}:1 nothing imports this file: use it or delete it`),
  ];
}

/** Reports Node.js-only imports reachable from `entry`. */
export function nodeOnlyImports(entry: string, sources: readonly Source[]): Finding[] {
  const byPath = new Map(sources.map((source) => [source.path, source]));
  return [...reachableFrom([entry], byPath)].flatMap((path) => {
    const source = byPath.get(path);
    if (source === undefined) return [];
    return importsOf(source)
      .filter(({ specifier, typeOnly }) => !typeOnly && /^node:|^#?ws$/.test(specifier))
      .map(({ specifier }) => `${path}:1 ${specifier}: browsers load this file via ${entry}`);
  });
}
