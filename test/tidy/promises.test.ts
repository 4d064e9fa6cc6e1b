/** Every promise of docs/guarantees.md leads, through test/promises.md, to a test of plain CI. */
import ts from 'typescript';
import { describe, expect, it } from 'vitest';
import { hasFile, NIGHTLY_TITLE } from '../support/sets.js';
import { allPaths, type Source, sourceAt } from './support/sources.js';
import { nodesOf } from './support/syntax.js';

const TABLE = 'test/promises.md';

/** The paragraphs, list items and table rows below the summary, without links and emphasis. */
function passagesOf(page: string): string[] {
  const text = page
    .slice(page.indexOf('\n## '))
    .replace(/^```.*?^```|^#[^\n]*|^\|[^\n]*\n\|-[^\n]*/gms, '')
    .replace(/\[([^\]]*)\]\([^)]*\)/g, '$1')
    .replaceAll('*', '');
  const passages = text.split(/\n\n|\n(?=- |\d+\. |\|)/);
  return passages.map((passage) => passage.replace(/\s+/g, ' ').trim()).filter(Boolean);
}

/** The text of a title, with the placeholders of a template as they are written. */
function textOf(node: ts.Node | undefined): string | undefined {
  if (node === undefined) return undefined;
  if (ts.isStringLiteralLike(node)) return node.text;
  return ts.isTemplateExpression(node) ? node.getText().slice(1, -1) : undefined;
}

/** Whether the callee is `.each` of a list in which every case is nightly. */
function hasOnlyNightlyCases(callee: ts.Node): boolean {
  const [cases] = ts.isCallExpression(callee) ? callee.arguments : [];
  if (cases === undefined || !ts.isArrayLiteralExpression(cases)) return false;
  return cases.elements.every((one) => one.getText().includes(NIGHTLY_TITLE));
}

/** Whether the title, or a test or suite around it, is nightly or has a condition. */
function isLeftOut(title: ts.Node): boolean {
  const leavesOut = (node: ts.Node): boolean => {
    if (!ts.isCallExpression(node)) return textOf(node)?.includes(NIGHTLY_TITLE) ?? false;
    const [first] = node.arguments;
    const hasCondition = /^\w+\.(runIf|skipIf)\b/.test(node.expression.getText());
    if (hasCondition || hasOnlyNightlyCases(node.expression)) return true;
    return textOf(first)?.includes(NIGHTLY_TITLE) ?? false;
  };
  return ts.findAncestor(title, leavesOut) !== undefined;
}

/** Says why plain CI does not run the test, or returns undefined. */
function problemOf(source: Source, title: string): string | undefined {
  const matches = nodesOf(source).filter((node) => {
    const text = textOf(node)?.replace(` ${NIGHTLY_TITLE}`, '');
    return title.endsWith('…') ? text?.startsWith(title.slice(0, -1)) : text === title;
  });
  if (matches.length === 0) return `does not exist: correct its title in ${TABLE}`;
  if (hasFile('ci', source.path) && !matches.some(isLeftOut)) return undefined;
  return `is left out of plain CI: remove its mark, or name another test in ${TABLE}`;
}

describe('the table of promises', () => {
  const lines = sourceAt(TABLE).text.split('\n');
  const rows = lines
    .filter((line) => line.startsWith('| '))
    .slice(1)
    .map((line) => line.slice(2, -2).split(' | '));
  const limits = lines.filter((line) => line.startsWith('- ')).map((line) => line.slice(2));
  const quotes = [...rows.map(([quote = '']) => quote), ...limits];
  const passages = passagesOf(sourceAt('docs/guarantees.md').text);

  it('quotes every passage of the guarantees', () => {
    const missing = passages.filter((passage) => !quotes.some((quote) => passage.includes(quote)));
    const advice = missing.map((passage) => {
      const words = passage.replace(/^(- |\d+\. |\| )/, '').split(' | ')[0] ?? '';
      const quote = words.split(' ', 8).join(' ');
      return (
        `add "| ${quote} | FOLDER/FILE | TITLE OF ITS TEST |" to the table in ${TABLE}, ` +
        `or "- ${quote}" to the list there if the passage promises nothing`
      );
    });
    expect(advice).toEqual([]);
  });

  it('quotes nothing else', () => {
    const stale = quotes.filter((quote) => !passages.some((passage) => passage.includes(quote)));
    const advice = (quote: string) => `in ${TABLE}, replace "${quote}" with today's words`;
    expect(stale.map(advice)).toEqual([]);
  });

  it('names only tests that plain CI runs', () => {
    const problems = rows.flatMap(([, file = '', title = '']) => {
      const path = `test/${file}${file.endsWith('.ts') ? '' : '.test.ts'}`;
      if (!allPaths().includes(path)) return [`${path} does not exist: correct it in ${TABLE}`];
      const problem = problemOf(sourceAt(path), title);
      return problem === undefined ? [] : [`"${title}" of ${path} ${problem}`];
    });
    expect(problems).toEqual([]);
  });
});

describe('the check of that table', () => {
  it('takes each paragraph, item and row for a passage', () => {
    const page =
      '# T\n\nSummary\n\n## A\n\nOne\n**two**:\n\n- [x](y)\n- z\n\n| h |\n|---|\n| r |\n';
    expect(passagesOf(page)).toEqual(['One two:', '- x', '- z', '| r |']);
  });

  it.each([
    ['a.test.ts', "it('other', f)", 'does not exist'],
    ['a.nightly.test.ts', "it('holds', f)", 'is left out'],
    ['a.test.ts', "it('holds @nightly', f)", 'is left out'],
    ['a.test.ts', "describe('all @nightly', () => it('holds', f))", 'is left out'],
    ['a.test.ts', "describe.each(['a @nightly'])('%s', () => it('holds', f))", 'is left out'],
    ['a.test.ts', "it.runIf(isRoot)('holds', f)", 'is left out'],
  ])('refuses a test that is missing or left out (%#)', (name, text, problem) => {
    expect(problemOf({ path: `test/e2e/${name}`, text }, 'holds')).toContain(problem);
  });
});
