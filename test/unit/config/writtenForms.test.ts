/** Settings as people write them: with variables, `~/`, capitals, and a file's final newline. */
import { writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { titleWithoutSecrets } from '../../../src/cli/processTitle.js';
import { configFromFlags, formatSettings, loadConfig, validate } from '../../../src/config/load.js';
import { getSetting, SETTING_NAMES } from '../../../src/config/settings.js';
import { type Environment, expandVariables } from '../../../src/config/variables.js';
import { tempDir } from '../../support/tempDir.js';

const SECRETS = SETTING_NAMES.filter((name) => getSetting(name).secret);
const origin = { kind: 'flag', label: 'flag' } as const;
const file = join(tempDir(), 'orlop.yaml');

/** Writes `#` for `$`, so that no linter takes these strings for mistaken templates. */
const dollars = (text: string): string => text.replaceAll('#', '$');

function load(text: string, environment: Environment) {
  writeFileSync(file, dollars(text));
  return loadConfig({ file, environment }).config;
}

describe('a variable in the configuration file', () => {
  const environment = { A: 'a', EMPTY: '', AGAIN: '$A' };

  it.each([
    ['#A/#{A}b', 'a/ab'],
    ['#{EMPTY:-x} #{EMPTY-x} #{UNSET-x} #{UNSET:-}', 'x  x '],
    ['#{UNSET:-#{A}} #{A:-#{UNSET}}', 'a a'],
    ['#{A:+x} #{EMPTY:+x} #{EMPTY+x} #{UNSET+x}', 'x  x '],
    ['#{A:?needed}#{EMPTY?needed}', 'a'],
    ['##A ##{A} #1 #', '#A #{A} #1 #'],
    ['#AGAIN', '#A'],
  ])('%s is %j', (text, expected) => {
    expect(expandVariables(dollars(text), environment)).toBe(dollars(expected));
  });

  it.each(['#{UNSET}', '#UNSET', '#{EMPTY:?needed}', '#{A', '#{}', '#{A/x/y}', '#{toString}'])(
    '%s is refused',
    (text) => {
      expect(() => expandVariables(dollars(text), environment)).toThrow(/not set|must begin/);
    },
  );

  it('gives any setting its value, which is never read as YAML', () => {
    const config = load('auth-token: #{TOKEN}\nmemory: #{MB:-64}mb', { TOKEN: '*a:#[b]\n' });
    expect(config).toMatchObject({ authToken: '*a:#[b]', memoryBytes: 64 * 1024 * 1024 });
  });

  it('must be set, unless its setting is overridden', () => {
    const text = 'auth-token: #{TOKEN}';
    expect(() => load(text, {})).toThrow('auth-token: the environment variable TOKEN is not set');
    expect(() => load(text, { TOKEN: '' })).toThrow('auth-token: must be');
    expect(load(text, { ORLOP_AUTH_TOKEN: 'other' }).authToken).toBe('other');
  });

  it('is not named if it may be the rest of a secret', () => {
    expect(() => load('auth-token: top#secret', {})).toThrow('write $$ for a dollar sign');
    expect(() => load('auth-token: top#secret', {})).not.toThrow('secret');
  });
});

describe.each(SECRETS)('the secret %s', (name) => {
  it('is never a placeholder', () => {
    for (const text of ['#{TOKEN}', '"#{TOKEN}"\n', '#TOKEN', '#(TOKEN)', '%TOKEN%', '{{token}}'])
      expect(() => validate(name, { value: dollars(text), origin })).toThrow('was not expanded');
  });

  it('is not in the process list', () => {
    const title = titleWithoutSecrets(['serve', `--${name}`, 's3cret', `--${name}=s3cret`, '-x']);
    expect(title).toBe(`orlop serve --${name} *** --${name}=*** -x`);
  });
});

it('hides the credentials of a URL, and leaves a command line without secrets alone', () => {
  expect(titleWithoutSecrets(['import', 'redis://me:p@ss@old', '--url=ws://token@new'])).toBe(
    'orlop import redis://***@old --url=ws://***@new',
  );
  expect(titleWithoutSecrets(['serve', '--auth-token-file', 'token'])).toBeUndefined();
});

it('ignores white space around every value, and the case of every word', () => {
  const { settings } = loadConfig({});
  for (const { name, value: text } of formatSettings(settings).filter(({ value }) => value)) {
    const read = (value: string): unknown => validate(name, { value, origin }).value;
    expect(read(` ${text}\r\n`), name).toEqual(read(text));
  }
  const flags = { policy: 'LRU', hitRatioCurve: 'FALSE', quota: '1=1MB:NoEviction' };
  expect(configFromFlags({ ...flags, authToken: 'Token\n' })).toMatchObject({
    policy: 'lru',
    hasHitRatioCurve: false,
    quotas: [{ mode: 'noeviction' }],
    authToken: 'Token',
  });
});

it('reads ~/ as the home folder in every path', () => {
  const paths = SETTING_NAMES.filter((name) => /^(file|dir)/.test(getSetting(name).placeholder));
  expect(paths).toContain('data-dir');
  for (const name of paths)
    expect(validate(name, { value: '~/a~', origin }).value, name).toBe(`${homedir()}/a~`);
});
