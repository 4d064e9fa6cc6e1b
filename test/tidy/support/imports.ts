/** Extracts and resolves the imports of a source file. */
import { posix } from 'node:path';
import ts from 'typescript';
import type { Source } from './sources.js';
import { nodesOf } from './syntax.js';

/** An `import`, `export … from` or `import()`. */
export interface Import {
  readonly specifier: string;
  readonly node: ts.Node;
  /** Erased by the compiler. */
  readonly typeOnly: boolean;
}

function importOf(node: ts.Node): Import | undefined {
  if (ts.isImportDeclaration(node) || ts.isExportDeclaration(node)) {
    const module = node.moduleSpecifier;
    if (module === undefined || !ts.isStringLiteral(module)) return undefined;
    const typeOnly = ts.isExportDeclaration(node)
      ? node.isTypeOnly
      : node.importClause?.phaseModifier === ts.SyntaxKind.TypeKeyword;
    return { specifier: module.text, node, typeOnly };
  }
  if (ts.isImportTypeNode(node) && ts.isLiteralTypeNode(node.argument)) {
    const literal = node.argument.literal;
    return ts.isStringLiteral(literal)
      ? { specifier: literal.text, node, typeOnly: true }
      : undefined;
  }
  if (!ts.isCallExpression(node) || node.expression.kind !== ts.SyntaxKind.ImportKeyword) {
    return undefined;
  }
  const argument = node.arguments[0];
  if (argument === undefined || !ts.isStringLiteralLike(argument)) return undefined;
  return { specifier: argument.text, node, typeOnly: false };
}

export function importsOf(source: Source): Import[] {
  return nodesOf(source)
    .map(importOf)
    .filter((found) => found !== undefined);
}

/** Resolves a relative import to a path. Returns undefined for a package. */
export function resolve(from: string, specifier: string): string | undefined {
  if (!specifier.startsWith('.')) return undefined;
  const path = posix.join(posix.dirname(from), specifier.replace(/\.js$/, '.ts'));
  return /\.(tsx?|json|css)$/.test(path) ? path : `${path}.ts`;
}
