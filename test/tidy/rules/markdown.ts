/** Rules for Markdown files: a single title, and no broken links in them or to them. */
import { existsSync } from 'node:fs';
import { posix } from 'node:path';
import { packageFile } from '../../../src/base/packageRoot.js';
import { type Finding, type Source, sourceAt } from '../support/sources.js';

interface Line {
  readonly number: number;
  readonly text: string;
}

/** The lines outside fenced code blocks. */
function proseOf(source: Source): Line[] {
  let fenced = false;
  const lines: Line[] = [];
  source.text.split('\n').forEach((text, index) => {
    const fence = /^\s*(```|~~~)/.test(text);
    if (fence) fenced = !fenced;
    if (!fence && !fenced) lines.push({ number: index + 1, text });
  });
  return lines;
}

export function oneTitle(source: Source): Finding[] {
  const titles = proseOf(source).filter(({ text }) => /^# \S/.test(text));
  if (titles.length === 1) return [];
  const line = titles[1]?.number ?? 1;
  return [
    `${source.path}:${line} ${titles.length} titles: a page must have exactly one "# …" heading`,
  ];
}

/** The anchor that GitHub generates for a heading. */
function anchorOf(heading: string): string {
  const text = heading
    .replace(/\[([^\]]*)\]\([^)]*\)/g, '$1')
    .trim()
    .toLowerCase();
  return text.replace(/[^\p{L}\p{N}\s_-]/gu, '').replace(/\s/g, '-');
}

function anchorsOf(source: Source): string[] {
  return proseOf(source).flatMap(({ text }) => {
    const heading = /^#{1,6} (.*)$/.exec(text)?.[1];
    return heading === undefined ? [] : [anchorOf(heading)];
  });
}

function linkProblem(from: string, link: string): string | undefined {
  if (/^(https?:|mailto:)/.test(link)) return undefined;
  const [file = '', anchor = ''] = link.split('#');
  const path = file === '' ? from : posix.join(posix.dirname(from), file);
  if (!existsSync(packageFile(path))) return `${link}: ${path} does not exist`;
  if (anchor === '' || !path.endsWith('.md')) return undefined;
  return anchorsOf(sourceAt(path)).includes(anchor) ? undefined : `${link}: no such heading`;
}

/** Checks links to files and headings within the repository. */
export function linksResolve(source: Source): Finding[] {
  return proseOf(source).flatMap(({ number, text }) =>
    [...text.replace(/`[^`]*`/g, '').matchAll(/\]\(([^)\s]+)\)/g)].flatMap((match) => {
      const problem = linkProblem(source.path, match[1] ?? '');
      return problem === undefined ? [] : [`${source.path}:${number} ${problem}`];
    }),
  );
}

/** Checks the pages and headings of `docs/` that a file names by their paths from the root. */
export function mentionsResolve(source: Source): Finding[] {
  return source.text.split('\n').flatMap((text, index) =>
    (text.match(/(?<![\w/-])docs\/[\w/-]+\.md(#[\w-]+)?/g) ?? []).flatMap((mention) => {
      const problem = linkProblem('README.md', mention);
      return problem === undefined ? [] : [`${source.path}:${index + 1} ${problem}`];
    }),
  );
}
