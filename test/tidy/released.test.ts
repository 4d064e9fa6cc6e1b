/**
 * The output of a release is final. The golden tests fail when a layout changes, and these fail
 * when the golden files are then written again, because they compare them with the history.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { basename } from 'node:path';
import { expect, test } from 'vitest';
import { SUPPORTED_VERSIONS } from '../../src/base/clusterVersion.js';
import { packageFile } from '../../src/base/packageRoot.js';
import { git, PREVIOUS_RELEASE, STORED_RELEASES } from '../support/releases.js';
import { formatDump, parseDumps } from '../unit/formats/support/golden.js';

const GOLDEN = 'test/unit/formats/golden';
const FIXTURES = 'test/e2e/releases/fixtures';
const ADVICE = 'restore it, and give the new layout a version: see CONTRIBUTING.md';

const linesOf = (output: Buffer): string[] => `${output}`.split('\n').filter(Boolean);

/** A binary file is one sample. */
function samplesOf(path: string, bytes: Buffer): string[] {
  const samples = path.endsWith('.hex') ? parseDumps(`${bytes}`) : [[path, bytes] as const];
  return [...samples].map(([name, sample]) => formatDump(name, sample));
}

test('the golden files still have each sample of the previous release', () => {
  const { commit } = PREVIOUS_RELEASE;
  for (const path of linesOf(git('diff', '--name-only', '--diff-filter=a', commit, '--', GOLDEN))) {
    const released = samplesOf(path, git('show', `${commit}:${path}`));
    const current = samplesOf(path, readFileSync(packageFile(path)));
    const changed = released.filter((sample) => !current.includes(sample));
    expect(changed, `${path} has changed; ${ADVICE}`).toEqual([]);
  }
});

test('new samples come with a new cluster version', () => {
  const changed = linesOf(git('diff', '--name-only', PREVIOUS_RELEASE.commit, '--', GOLDEN));
  const needed = PREVIOUS_RELEASE.clusterVersion + Math.min(1, changed.length);
  expect(SUPPORTED_VERSIONS.highest).toBeGreaterThanOrEqual(needed);
});

test('each release has a fixture, and none was ever changed', () => {
  const names = readdirSync(packageFile(FIXTURES)).map((name) => basename(name, '.tgz'));
  expect(names.sort()).toEqual([...STORED_RELEASES].sort());
  const rewritten = ['--name-only', '--no-renames', '--diff-filter=MD'];
  const committed = linesOf(git('log', '--format=', ...rewritten, '--', FIXTURES));
  const uncommitted = linesOf(git('diff', ...rewritten, 'HEAD', '--', FIXTURES));
  expect([...committed, ...uncommitted], ADVICE).toEqual([]);
});
