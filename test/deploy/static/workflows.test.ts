/** The GitHub workflows pass actionlint. Nothing here runs them. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { condaTools } from '../../../bench/lib/condaTools.js';
import { packageFile } from '../../../src/base/packageRoot.js';
import { execute } from '../../support/programs.js';

const FOLDER = packageFile('.github', 'workflows');
const files = readdirSync(FOLDER).map((name) => join(FOLDER, name));

it('pass actionlint, and their scripts shellcheck', async () => {
  const bin = await condaTools('actionlint', ['actionlint=1.7.12', 'shellcheck=0.11.0']);
  const shellcheck = `-shellcheck=${join(bin, 'shellcheck')}`;
  expect(await execute(join(bin, 'actionlint'), shellcheck, ...files)).toBe('');
});

it('call only npm scripts that exist', () => {
  const { scripts } = JSON.parse(readFileSync(packageFile('package.json'), 'utf8'));
  const text = files.map((file) => readFileSync(file, 'utf8')).join('\n');
  const called = text.match(/(?<=npm run )[\w:]+/g) ?? [];
  expect(called).toContain('faults');
  expect(called.filter((name) => !(name in scripts))).toEqual([]);
});
