/** Syntax tree helpers for the rules. */
import ts from 'typescript';
import type { Finding, Source } from './sources.js';

/** No rule needs the syntax of a comment. */
const OPTIONS = {
  languageVersion: ts.ScriptTarget.ES2022,
  jsDocParsingMode: ts.JSDocParsingMode.ParseNone,
};

const parsed = new WeakMap<Source, ts.SourceFile>();

/** Parses a TypeScript or AssemblyScript file, with caching. */
export function treeOf(source: Source): ts.SourceFile {
  const known = parsed.get(source);
  if (known !== undefined) return known;
  const tree = ts.createSourceFile(source.path, source.text, OPTIONS, true);
  parsed.set(source, tree);
  return tree;
}

const listed = new WeakMap<Source, readonly ts.Node[]>();

/** All nodes in source order, with caching. */
export function nodesOf(source: Source): readonly ts.Node[] {
  const known = listed.get(source);
  if (known !== undefined) return known;
  const nodes: ts.Node[] = [];
  const visit = (node: ts.Node): void => {
    nodes.push(node);
    ts.forEachChild(node, visit);
  };
  visit(treeOf(source));
  listed.set(source, nodes);
  return nodes;
}

/** The 1-based line of a node. */
export function lineOf(source: Source, node: ts.Node): number {
  const start = node.getStart(treeOf(source));
  return treeOf(source).getLineAndCharacterOfPosition(start).line + 1;
}

export function linesSpanned(source: Source, node: ts.Node): number {
  const last = treeOf(source).getLineAndCharacterOfPosition(node.getEnd()).line + 1;
  return last - lineOf(source, node) + 1;
}

/** Formats a finding at a node. */
export function at(source: Source, node: ts.Node, message: string): Finding {
  return `${source.path}:${lineOf(source, node)} ${message}`;
}
