/** Length limits for lines and functions. */
import ts from 'typescript';
import type { Finding, Source } from '../support/sources.js';
import { at, linesSpanned, nodesOf } from '../support/syntax.js';

const LINE_CHARS = 100;
const FUNCTION_LINES = 70;

export function lineLength(source: Source): Finding[] {
  return source.text.split('\n').flatMap((line, index) => {
    const chars = [...line].length;
    if (chars <= LINE_CHARS) return [];
    return [`${source.path}:${index + 1} ${chars} characters: break the line at ${LINE_CHARS}`];
  });
}

/** A `describe` callback only lists tests, so it is exempt. */
function isTestGroup(node: ts.Node): boolean {
  const call = node.parent;
  if (call === undefined || !ts.isCallExpression(call)) return false;
  return /^describe/.test(call.expression.getText());
}

export function functionLength(source: Source): Finding[] {
  return nodesOf(source)
    .filter((node) => ts.isFunctionLike(node) && 'body' in node && !isTestGroup(node))
    .flatMap((node) => {
      const lines = linesSpanned(source, node);
      if (lines <= FUNCTION_LINES) return [];
      return [at(source, node, `${lines} lines: split the function at ${FUNCTION_LINES}`)];
    });
}
