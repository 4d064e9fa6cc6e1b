/** Bans TypeScript constructs and leftover markers for which Biome has no rule. */
import ts from 'typescript';
import type { Finding, Source } from '../support/sources.js';
import { at, nodesOf } from '../support/syntax.js';

export function noSpreadLiteral(source: Source): Finding[] {
  return nodesOf(source)
    .filter(ts.isSpreadAssignment)
    .filter((node) => ts.isObjectLiteralExpression(node.expression))
    .map((node) => at(source, node, 'spread object literal: inline its properties'));
}

/** In `const [a, b] = [x, y]`, the reader has to count to find a name's value. */
export function noParallelDeclaration(source: Source): Finding[] {
  return nodesOf(source)
    .filter(ts.isVariableDeclaration)
    .filter(({ name, initializer }) => {
      if (!ts.isArrayBindingPattern(name) || initializer === undefined) return false;
      return (
        ts.isArrayLiteralExpression(initializer) && !initializer.elements.some(ts.isSpreadElement)
      );
    })
    .map((node) => at(source, node, 'destructured array literal: declare each variable by itself'));
}

const MARKERS = new RegExp(
  `\\b(${['TO' + 'DO', 'FIX' + 'ME', 'X' + 'XX', 'HA' + 'CK'].join('|')})\\b`,
);
/** The last two are skipped tests that Biome overlooks. */
const SUPPRESSIONS = new RegExp(
  `@ts-${'ignore'}|@ts-${'nocheck'}|biome-${'ignore'}-all|\\.todo\\(|\\.skip\\.\\w+\\(`,
);

export function noLeftovers(source: Source): Finding[] {
  return source.text.split('\n').flatMap((line, index) => {
    const where = `${source.path}:${index + 1}`;
    const marker = MARKERS.exec(line)?.[0];
    if (marker !== undefined)
      return [`${where} ${marker}: resolve it, or explain why it is not needed`];
    const suppression = SUPPRESSIONS.exec(line)?.[0];
    return suppression === undefined
      ? []
      : [`${where} ${suppression}: make the code pass the check`];
  });
}
