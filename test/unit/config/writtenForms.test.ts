/** Settings as people write them: with variables, lists, `~/`, capitals, and any line ends. */
import { writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { titleWithoutSecrets } from '../../../src/cli/processTitle.js';
import { readKeyFile } from '../../../src/config/keys.js';
import { environmentVariable } from '../../../src/config/layers.js';
import { configFromFlags, formatSettings, loadConfig, validate } from '../../../src/config/load.js';
import { readPemFile } from '../../../src/config/readFile.js';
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

describe('an empty value', () => {
  const PROTECTIONS = [
    ...SECRETS,
    ...SETTING_NAMES.filter((name) => name.endsWith('-file')),
    ...(['data-dir', 'quota', 'join', 'tls-cert', 'tls-client-auth', 'jwt-audience'] as const),
  ];

  it.each(PROTECTIONS)('does not turn %s off', (name) => {
    const refusal = `${name}: has no value`;
    for (const nothing of ['', '~', 'null', '&Xk7'])
      expect(() => load(`${name}: ${nothing}\n`, {})).toThrow(refusal);
    expect(() => load('{}', { [environmentVariable(name)]: '' })).toThrow(refusal);
    expect(() => configFromFlags({ [name]: '' })).toThrow(`${name}: must`);
  });

  it('is what YAML makes of a token that starts with #', () => {
    writeFileSync(file, 'auth-token: #Xk7vQ2mZ\n');
    expect(() => loadConfig({ file })).toThrow(/^auth-token: has no value.*quote a value/);
  });

  it('gives way to another layer, and to the other form of a secret', () => {
    const tokenFile = join(tempDir(), 'token');
    writeFileSync(tokenFile, 'secret');
    const empty = { ORLOP_AUTH_TOKEN: '' };
    const configs = [
      load('auth-token: secret', empty),
      load('auth-token:', { ORLOP_AUTH_TOKEN: 'secret' }),
      load(`auth-token-file: ${tokenFile}`, empty),
      load('{}', { ...empty, ORLOP_AUTH_TOKEN_FILE: tokenFile }),
    ];
    expect(new Set(configs.map(({ authToken }) => authToken))).toEqual(new Set(['secret']));
  });

  it('names no configuration file', () => {
    expect(() => loadConfig({ environment: { ORLOP_CONFIG: '' } })).toThrow('CONFIG is empty');
  });
});

describe('a setting with several values', () => {
  const [first, second] = ['ab'.repeat(32), 'cd'.repeat(32)];
  const LISTS = {
    quota: ['1=1mb', '2=1mb:noeviction'],
    'cors-origins': ['https://a.example', 'https://b.example'],
    'jwt-client-ids': ['shop', 'billing'],
    'jwt-algorithms': ['RS256', 'ES256'],
    join: ['127.0.0.1:7701', '127.0.0.1:7711'],
    'unsharded-databases': ['0', '2'],
    'cluster-key': [first, second],
    remote: ['eu=ws://127.0.0.1:1,ws://127.0.0.1:2', 'us=ws://127.0.0.1:3'],
    'remote-key': [`eu=${first}`, `us=${second}`],
  };
  const OTHERS = 'memory: 64mb\njwt-issuer: me\njwt-key-file: key.pem\ndata-dir: data\n';

  function configWith(format: (items: string[]) => string) {
    const lines = Object.entries(LISTS).map(([name, items]) => `${name}: ${format(items)}\n`);
    return { ...load(OTHERS + lines.join(''), {}), settings: undefined };
  }

  it('takes a YAML list', () => {
    const lists = SETTING_NAMES.filter((name) => getSetting(name).isRepeatable);
    expect(Object.keys(LISTS).sort()).toEqual(lists.sort());
    const expected = configWith((items) => items.join());
    expect(configWith((items) => items.join(', '))).toEqual(expected);
    expect(configWith((items) => `[${items.join(', ')}]`)).toEqual(expected);
    expect(configWith((items) => items.map((it) => `\n  - ${it}`).join(''))).toEqual(expected);
  });

  it('is switched off by none or [], and by no empty item', () => {
    for (const none of ['none', '[]']) expect(load(`quota: ${none}`, {}).quotas).toBeUndefined();
    for (const name of ['join', 'jwt-client-ids'])
      expect(() => load(`${name}: []`, {})).toThrow(`${name}: has no value`);
    const text = 'quota:\n  - 1=1mb\n  - #{MORE}\n';
    expect(load(text, { MORE: '2=1mb' }).quotas).toHaveLength(2);
    expect(() => load(text, { MORE: '' })).toThrow('quota: item 2 of the list is empty');
  });
});

describe('a file', () => {
  const LINES = ['# The cache', 'auth-token: secret', 'port: 1', ''];

  it.each(['\n', '\r\n', '\r'])('may have a byte order mark, and the line end %j', (end) => {
    writeFileSync(file, `\ufeff${LINES.join(end)}`);
    expect(loadConfig({ file }).config).toMatchObject({ authToken: 'secret', port: 1 });
    const keyFile = join(tempDir(), 'data.key');
    writeFileSync(keyFile, `\ufeff# Keys${end}${'ab'.repeat(32)}${end}`, { mode: 0o600 });
    expect(readKeyFile(keyFile)).toEqual([new Uint8Array(32).fill(0xab)]);
  });

  it('that is empty, or has a no-break space, is refused as such', () => {
    expect(() => load('\n', {})).toThrow('is empty. If that is intended, write {}');
    expect(() => load('zone: a\nport:\u00a01\nweight: 1', {})).toThrow('line 2 has a no-break');
  });

  it('in UTF-16 is refused as such', () => {
    writeFileSync(file, `\ufeff${LINES.join('\r\n')}`, 'utf16le');
    expect(() => loadConfig({ file })).toThrow('is UTF-16 or binary; save it as UTF-8');
  });

  it('of authorities does not stand for all of them if it is empty', () => {
    writeFileSync(file, '\n');
    expect(() => readPemFile(file, 'CA file')).toThrow(`the CA file ${file} is empty`);
  });
});
