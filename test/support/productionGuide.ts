/** The recipes of docs/production.md, for the suites that run them. */
import { readFileSync } from 'node:fs';
import { packageFile } from '../../src/base/packageRoot.js';

const GUIDE = readFileSync(packageFile('docs', 'production.md'), 'utf8');

/** The text under a heading of the second level. */
export function sectionOf(title: string): string {
  const section = GUIDE.split(/^## /m).find((text) => text.startsWith(`${title}\n`));
  if (section === undefined) throw new Error(`the guide has no section "${title}"`);
  return section;
}

/** The contents of the code blocks under a heading. */
export function blocksOf(title: string): string[] {
  return [...sectionOf(title).matchAll(/^```\w+\n(.*?)^```/gms)].map(([, code = '']) => code);
}
