/** Lists and reads the repository's files, and applies rules to them. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { packageRoot } from '../../../src/base/packageRoot.js';

/** `path` is relative to the repository root. */
export interface Source {
  readonly path: string;
  readonly text: string;
}

/** A rule violation, formatted as `path:line message`. */
export type Finding = string;

/** Checks one file. Each finding says how to fix the violation. */
export type Rule = (source: Source) => Finding[];

const IGNORED_FOLDERS = new Set([
  '.git',
  'node_modules',
  'dist',
  'build',
  'coverage',
  'results',
  'gen-nodejs',
]);

function pathsUnder(folder: string): string[] {
  const entries = readdirSync(join(packageRoot(), folder), { withFileTypes: true });
  return entries.flatMap((entry) => {
    const path = folder === '' ? entry.name : `${folder}/${entry.name}`;
    if (!entry.isDirectory()) return entry.isFile() ? [path] : [];
    return IGNORED_FOLDERS.has(entry.name) ? [] : pathsUnder(path);
  });
}

let paths: readonly string[] | undefined;

export function allPaths(): readonly string[] {
  paths ??= pathsUnder('');
  return paths;
}

const read = new Map<string, Source>();

/** Returns the same object for a path each time, so that the file is parsed only once. */
export function sourceAt(path: string): Source {
  const source = read.get(path) ?? { path, text: readFileSync(join(packageRoot(), path), 'utf8') };
  read.set(path, source);
  return source;
}

export function sourcesMatching(pattern: RegExp): Source[] {
  return allPaths()
    .filter((path) => pattern.test(path))
    .map(sourceAt);
}

/** Applies every rule to every file. */
export function findings(sources: readonly Source[], ...rules: readonly Rule[]): Finding[] {
  return sources.flatMap((source) => rules.flatMap((rule) => rule(source)));
}
