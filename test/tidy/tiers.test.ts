import { execFileSync } from 'node:child_process';
import { relative } from 'node:path';
import { describe, expect, it } from 'vitest';
import { packageRoot } from '../../src/base/packageRoot.js';
import { byTier } from '../support/tier.js';
import { allPaths, sourceAt, sourcesMatching } from './support/sources.js';

/** These boot hosts, or download gigabytes. The nightly workflow runs them. */
const OUTSIDE_CI = /^test\/(ansible|deploy)\/[^/]*$/;

/** The projects that `.ci/run` names, directly or through the scripts that it runs. */
function projectsInCi(): Set<string> {
  const { scripts } = JSON.parse(sourceAt('package.json').text);
  const run = sourceAt('.ci/run').text.replace(/^#.*/gm, '');
  const commands: string[] = [...run.matchAll(/npm (?:run )?([\w:]+)/g)].map(
    ([, name = '']) => scripts[name] ?? '',
  );
  const programs = commands.flatMap((command) => command.match(/scripts\/test\w+\.mjs/g) ?? []);
  const code = programs.map((path) => sourceAt(path).text.replace(/^ *nightly: .*/m, ''));
  const flags = [run, ...commands].join(' ').match(/(?<=--project )[\w-]+/g) ?? [];
  return new Set([...flags, ...(code.join().match(/(?<=')[\w-]+(?=')/g) ?? [])]);
}

describe('the tiers', () => {
  it('run every test file in CI, apart from the Ansible and deployment suites', () => {
    const args = ['node_modules/vitest/vitest.mjs', 'list', '--filesOnly', '--json'];
    const env = { ...process.env, TIER: 'ci' };
    const listed: { file: string; projectName: string }[] = JSON.parse(
      execFileSync(process.execPath, args, { cwd: packageRoot(), env, encoding: 'utf8' }),
    );
    const projects = projectsInCi();
    const inCi = listed
      .filter(({ projectName }) => projects.has(projectName) && !projectName.startsWith('slow'))
      .map(({ file }) => relative(packageRoot(), file));
    const all = allPaths().filter((path) => /\.test\.ts$/.test(path) && !OUTSIDE_CI.test(path));
    expect(inCi.sort()).toEqual([...all].sort());
    for (const name of ['slow', 'slow-unit']) expect(projects).toContain(name);
  });

  it('reach a test only as a count or a configuration', () => {
    const readsTier = /import \{[^}]*\btier\b[^}]*\} from '[./]*(support\/)?tier\.js'|env\.TIER\b/;
    const readers = sourcesMatching(/^test\/.*\.ts$/).filter(({ text }) => readsTier.test(text));
    expect(readers.map(({ path }) => path)).toEqual(['test/support/tier.ts']);
    expect(() => byTier({ ci: [], nightly: ['lru'] })).toThrow('must not turn a test off');
    expect(() => byTier({ ci: false, nightly: true })).toThrow('must not turn a test off');
  });
});
