/** Only its name decides which sets run a test. */
import { expect, it } from 'vitest';
import { bySet, NIGHTLY_TITLE, setOfFile } from '../support/sets.js';
import { allPaths, sourceAt, sourcesMatching } from './support/sources.js';

const TEST_FILES = allPaths().filter((path) => path.endsWith('.test.ts'));
const RUN = sourceAt('.ci/run').text;

it('a file has no mark but .nightly, or .ci where npm test would run it otherwise', () => {
  const named = /^test\/((unit|smoke)\/[\w/]+\.ci|[\w/]+(\.nightly)?)\.test\.ts$/;
  expect(TEST_FILES.filter((path) => !named.test(path))).toEqual([]);
});

it('.ci/run has a step for every folder of tests', () => {
  const { check } = JSON.parse(sourceAt('package.json').text).scripts;
  const folders = `${RUN.replace(/^ *#.*/gm, '')} ${check}`.match(/\btest\/\w+/g) ?? [];
  const hasStep = (path: string) => folders.some((folder) => path.startsWith(`${folder}/`));
  expect(TEST_FILES.filter((path) => !hasStep(path))).toEqual([]);
});

it('the nightly workflow runs every step of .ci/run', () => {
  const jobs = sourceAt('.github/workflows/nightly.yml').text.match(/(?<=step: \[)[^\]]+/) ?? [];
  // The job `hosts` has the commands of that step, because it cannot run in a container.
  const steps = [...(jobs[0] ?? '').split(', '), 'hosts'];
  expect(new Set(steps)).toEqual(new Set(RUN.match(/(?<=^step_)\w+/gm)));
});

it('npm test has no test that can be skipped', () => {
  const canSkip = new RegExp(`\\b(runIf|skipIf)\\b|${NIGHTLY_TITLE}`);
  const quick = TEST_FILES.filter((path) => setOfFile(path) === 'quick');
  expect(quick.filter((path) => canSkip.test(sourceAt(path).text))).toEqual([]);
});

it('the set reaches a test only as a count or a configuration', () => {
  const readsSet = /import \{[^}]*\btestSet\b|env\.TEST_SET\b/;
  const readers = sourcesMatching(/^test\/.*\.ts$/).filter(({ text }) => readsSet.test(text));
  expect(readers.map(({ path }) => path)).toEqual(['test/support/sets.ts']);
  expect(() => bySet({ ci: [], nightly: ['lru'] })).toThrow('must not turn a test off');
  expect(() => bySet({ ci: false, nightly: true })).toThrow('must not turn a test off');
});
