import { execFileSync } from 'node:child_process';
import { relative } from 'node:path';
import { describe, expect, it } from 'vitest';
import { packageRoot } from '../../src/base/packageRoot.js';
import { byTier } from '../support/tier.js';
import { VARIANT_FILES } from '../variants.js';
import { allPaths, sourceAt, sourcesMatching } from './support/sources.js';

/** These boot hosts, or download gigabytes. The nightly workflow runs them. */
const OUTSIDE_CI = /^test\/(ansible\/(?!monitoring)|deploy\/)[^/]*$/;

/** The projects that `.ci/run` names, directly or through the scripts that it runs. */
function projectsInCi(): Set<string> {
  const { scripts } = JSON.parse(sourceAt('package.json').text);
  const run = sourceAt('.ci/run').text.replace(/^#.*/gm, '');
  const commands: string[] = [...run.matchAll(/npm (?:run )?([\w:]+)/g)].map(
    ([, name = '']) => scripts[name] ?? '',
  );
  const programs = commands.flatMap((command) => command.match(/scripts\/test\w+\.mjs/g) ?? []);
  const text = [run, ...commands, ...programs.map((path) => sourceAt(path).text)].join(' ');
  return new Set(text.match(/(?<=(--|run_)project( |', '))[\w-]+/g));
}

function filesOf(projects: Iterable<string>): string[] {
  const args = ['node_modules/vitest/vitest.mjs', 'list', '--filesOnly', '--json'];
  for (const name of projects) args.push(`--project=${name}`);
  const env = { ...process.env, VARIANTS: 'all' };
  const listed: { file: string }[] = JSON.parse(
    execFileSync(process.execPath, args, { cwd: packageRoot(), env, encoding: 'utf8' }),
  );
  return listed.map(({ file }) => relative(packageRoot(), file)).sort();
}

describe('the parts of CI', () => {
  it('run every test file once, apart from the Ansible and deployment suites', () => {
    const all = allPaths().filter((path) => /\.test\.ts$/.test(path) && !OUTSIDE_CI.test(path));
    expect(filesOf(projectsInCi())).toEqual(all.toSorted());
  });

  it('each have a job on GitHub', () => {
    const parts = sourceAt('.ci/run').text.match(/(?<=^part_)\w+/gm) ?? [];
    const jobsOf = (name: string) =>
      new Set(sourceAt(`.github/workflows/${name}.yml`).text.match(/(?<=\{ part: )\w+/g));
    expect(jobsOf('nightly')).toEqual(new Set(parts));
    expect(jobsOf('ci').add('soak')).toEqual(new Set(parts));
  });
});

it('a plain .ci/run leaves a file out only for another that it runs', () => {
  for (const name of Object.values(VARIANT_FILES)) {
    expect(allPaths()).toContain(`test/${name}.test.ts`);
    expect(Object.keys(VARIANT_FILES)).not.toContain(name);
  }
});

it('npm test has no test that can be skipped', () => {
  const canSkip = (path: string) => /\b(runIf|skipIf|VARIANT)\b/.test(sourceAt(path).text);
  expect(filesOf(['unit', 'smoke']).filter(canSkip)).toEqual([]);
});

describe('the tiers', () => {
  it('reach a test only as a count or a configuration', () => {
    const readsTier =
      /import \{[^}]*\b(tier|hasAllVariants)\b[^}]*\} from '[./]*(support\/)?tier\.js'|env\.TIER\b/;
    const readers = sourcesMatching(/^test\/.*\.ts$/).filter(({ text }) => readsTier.test(text));
    expect(readers.map(({ path }) => path)).toEqual(['test/support/tier.ts']);
    expect(() => byTier({ ci: [], nightly: ['lru'] })).toThrow('must not turn a test off');
    expect(() => byTier({ ci: false, nightly: true })).toThrow('must not turn a test off');
  });
});
