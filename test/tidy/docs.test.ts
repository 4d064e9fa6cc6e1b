import { describe, expect, it } from 'vitest';
import { EXIT } from '../../src/cli/exitCodes.js';
import { detectMachine, type Machine } from '../../src/config/machine.js';
import { getSetting, SETTING_NAMES, type SettingName } from '../../src/config/settings.js';
import { linksResolve, oneTitle } from './rules/markdown.js';
import { findings, sourceAt, sourcesMatching } from './support/sources.js';

const pages = sourcesMatching(/\.md$/);

describe('the Markdown pages', () => {
  it('are discovered by these tests', () => {
    expect(pages.map(({ path }) => path)).toContain('README.md');
  });

  it('have one title each', () => {
    expect(findings(pages, oneTitle)).toEqual([]);
  });

  it('have no broken links', () => {
    expect(findings(pages, linksResolve)).toEqual([]);
  });
});

/** Indexes Markdown table rows by the backticked names in their first cell. */
function rowsByName(text: string): Map<string, string> {
  const rows = text.split('\n').filter((line) => line.startsWith('| `'));
  return new Map(
    rows.flatMap((row) => {
      const names = (row.split('|')[1] ?? '').matchAll(/`([^`]+)`/g);
      return [...names].map((match): [string, string] => [match[1] ?? '', row]);
    }),
  );
}

describe('the README', () => {
  const readme = sourceAt('README.md').text;
  const rows = rowsByName(readme);

  it('lists every setting', () => {
    expect(SETTING_NAMES.filter((name) => !rows.has(name))).toEqual([]);
  });

  it('states the correct defaults', () => {
    const machine: Machine = detectMachine();
    const withoutFixedDefault: SettingName[] = [
      'threads',
      'memory',
      'data-dir',
      'data-key-file',
      'tier',
      'auth-token',
      'auth-token-file',
      'name',
      'join',
      'join-file',
      'join-dns',
      'advertise',
      'zone',
      'cluster-key',
      'cluster-key-file',
    ];
    for (const name of SETTING_NAMES.filter((setting) => !withoutFixedDefault.includes(setting))) {
      const { defaultValue, format } = getSetting(name);
      expect(rows.get(name)).toContain(`\`${format(defaultValue(machine, 16 * 1024 * 1024))}\``);
    }
  });

  it('lists every exit code', () => {
    for (const code of Object.values(EXIT)) {
      expect(readme).toMatch(new RegExp(`^\\| ${code} \\|`, 'm'));
    }
  });
});

describe('the example production config', () => {
  it('lists every setting except the secrets', () => {
    const secrets: SettingName[] = ['auth-token', 'cluster-key'];
    const { text } = sourceAt('config/prod.yaml');
    const shown = [...text.matchAll(/^(?:# )?([a-z-]+): \S+$/gm)].map((match) => match[1]);
    expect(
      SETTING_NAMES.filter((name) => !secrets.includes(name) && !shown.includes(name)),
    ).toEqual([]);
  });
});
