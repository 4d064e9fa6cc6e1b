import { posix } from 'node:path';
import ts from 'typescript';
import { describe, expect, it } from 'vitest';
import { markdownTable, tablesOf, withTables } from '../../bench/tables/page.js';
import { packageFile } from '../../src/base/packageRoot.js';
import { EXIT } from '../../src/cli/exitCodes.js';
import { Client } from '../../src/client/client.js';
import { Keyspace, Namespace } from '../../src/client/keyspace.js';
import { SETTING_NAMES, type SettingName } from '../../src/config/settings.js';
import { STATUS, STATUSES } from '../../src/protocol/status.js';
import { describeCommands } from '../../src/redis/port/admin/introspectionCommands.js';
import { SERVER_COMMANDS } from '../../src/redis/port/serverCommandTable.js';
import { linksResolve, mentionsResolve, oneTitle } from './rules/markdown.js';
import { ansibleTables } from './support/ansibleTables.js';
import { settingsTable } from './support/settingsTable.js';
import { findings, sourceAt, sourcesMatching } from './support/sources.js';
import { nodesOf } from './support/syntax.js';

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

  it('exist where messages, alerts, templates and comments point to them', () => {
    // The canaries name pages that do not exist.
    const others = sourcesMatching(/^(?!reports\/|test\/tidy\/canary)(?!.*\.(md|png|gz|tgz)$)/);
    expect(others.map(({ path }) => path)).toContain('deploy/helm/orlop/files/alerts.yml');
    expect(findings(others, mentionsResolve)).toEqual([]);
  });
});

describe('the index', () => {
  it('lists every page', () => {
    const { text } = sourceAt('docs/README.md');
    const paths = sourcesMatching(/^docs\/(?!README).*\.md$/).map(({ path }) => path);
    expect(paths.filter((path) => !text.includes(`(${posix.relative('docs', path)})`))).toEqual([]);
  });
});

describe('the pages for developers', () => {
  it('name only source files that exist', () => {
    const paths = sourcesMatching(/\.(ts|mjs|pml|md)$/).map(({ path }) => `/${path}`);
    const names = sourcesMatching(/^(docs\/internals\/.*|CONTRIBUTING)\.md$/).flatMap(({ path }) =>
      matchesIn(path, /(?<=`(\.\.\/)?)\w[\w/.-]*\.(ts|mjs|md)(?=`)/g),
    );
    expect(names).toContain('src/pipeline/pipeline.ts');
    expect(names.filter((name) => !paths.some((path) => path.endsWith(`/${name}`)))).toEqual([]);
  });
});

describe('the troubleshooting guide', () => {
  const messagesOfNode = [
    'ECONNREFUSED',
    'socket hang up',
    'unable to verify the first certificate',
    "does not match certificate's altnames",
  ];

  it('quotes only messages that are in the source', () => {
    const source = sourcesMatching(/^src\/.*\.ts$/)
      .map(({ text }) => text.replace(/['"`] \+\s+['"`]/g, ''))
      .join('\n');
    const cells = matchesIn('docs/operating/troubleshooting.md', /^\| `[^|]+/gm);
    const messages = cells.flatMap((cell) => cell.split('`').filter((_, at) => at % 2 === 1));
    const parts = messages.flatMap((message) => message.split(/ ?…[:;]? ?/));
    const missing = parts.filter((part) => !source.includes(part));
    expect(missing.filter((part) => !messagesOfNode.includes(part))).toEqual([]);
    expect(parts).toEqual(expect.arrayContaining(messagesOfNode));
  });
});

/** The backticked names in the first cell of each table row; `get(key)` counts as `get`. */
function documentedNames(page: string): string[] {
  const cells = sourceAt(page).text.match(/^\| `[^|]+/gm) ?? [];
  return cells.flatMap((cell) => cell.match(/(?<= `)[\w-]+/g) ?? []);
}

function undocumented(page: string, names: readonly string[]): string[] {
  expect(names).not.toEqual([]);
  const documented = documentedNames(page);
  return names.filter((name) => !documented.includes(name));
}

/** The members of the option interfaces that a source file declares. */
function optionsIn(path: string): string[] {
  return nodesOf(sourceAt(path))
    .filter(ts.isInterfaceDeclaration)
    .filter(({ name }) => /(Options|Expiry)$/.test(name.text))
    .flatMap(({ members }) => members.map(({ name }) => name?.getText() ?? ''));
}

function matchesIn(path: string, pattern: RegExp): string[] {
  return sourceAt(path).text.match(pattern) ?? [];
}

describe('the client guide', () => {
  const page = 'docs/guides/client.md';

  it('lists every method', () => {
    const methods = [Client, Keyspace, Namespace].flatMap(({ prototype }) =>
      Object.getOwnPropertyNames(prototype),
    );
    expect(new Set(undocumented(page, methods))).toEqual(new Set(['constructor']));
  });

  it.each(['src/client/options.ts', 'src/client/client.ts', 'src/protocol/apiTypes.ts'])(
    'lists every option in %s',
    (path) => {
      expect(undocumented(page, optionsIn(path))).toEqual([]);
    },
  );

  it('lists every event', () => {
    const events = matchesIn('src/client/events.ts', /(?<=type: ')\w+/g);
    expect(undocumented(page, events)).toEqual([]);
  });

  it('lists every error code of the client', () => {
    const codes = matchesIn('src/protocol/errors.ts', /(?<=super\(\s*')\w+/g);
    expect(undocumented(page, codes)).toEqual([]);
  });

  it('lists every status except those returned as results', () => {
    const results = ['OK', 'NOT_FOUND', 'EXISTS', 'VERSION_MISMATCH'];
    expect(undocumented(page, Object.keys(STATUS))).toEqual(results);
  });
});

describe('the in-process cache guide', () => {
  it('lists every option', () => {
    const options = optionsIn('src/embedded/index.ts');
    expect(undocumented('docs/guides/embedded.md', options)).toEqual([]);
  });
});

describe('the command line guide', () => {
  it('lists every exit code', () => {
    const { text } = sourceAt('docs/reference/cli.md');
    for (const code of Object.values(EXIT)) {
      expect(text).toMatch(new RegExp(`^\\| ${code} \\|`, 'm'));
    }
  });
});

describe('the configuration guide', () => {
  const page = 'docs/reference/settings.md';

  // The script runs this test with --update, which rewrites the page.
  it('is up to date (npm run generate -- docs)', async () => {
    const expected = withTables(sourceAt(page).text, settingsTable);
    await expect(expected).toMatchFileSnapshot(packageFile(page));
  });

  it('lists every setting', () => {
    expect(undocumented(page, SETTING_NAMES)).toEqual([]);
  });
});

describe('the list of Ansible variables', () => {
  it('is up to date (npm run generate -- docs)', async () => {
    const page = 'docs/reference/ansible.md';
    const { text } = sourceAt(page);
    expect(tablesOf(text)).toEqual(['variables']);
    await expect(withTables(text, ansibleTables)).toMatchFileSnapshot(packageFile(page));
  });
});

describe('the overview of the protocols', () => {
  it('has the current status table (npm run generate -- docs)', async () => {
    const page = 'docs/reference/rpc.md';
    const rows = STATUSES.map(({ name, code, http, grpc, message }) => [
      `\`${name}\``,
      `${code}`,
      `${http}`,
      `\`${grpc}\``,
      message,
    ]);
    const table = markdownTable(['status', 'WebSocket', 'HTTP', 'gRPC', 'meaning'], rows);
    await expect(withTables(sourceAt(page).text, () => table)).toMatchFileSnapshot(
      packageFile(page),
    );
  });
});

describe('the list of Redis commands', () => {
  it('has the current command table (npm run generate -- docs)', async () => {
    const page = 'docs/reference/redis-commands.md';
    const rows = describeCommands(SERVER_COMMANDS)
      .sort((a, b) => a.group.localeCompare(b.group, 'en'))
      .map(({ name, group, category, summary }) => [
        group,
        `\`${name.replace('|', ' ').toUpperCase()}\``,
        category ?? '–',
        summary,
      ]);
    const table = markdownTable(['group', 'command', 'permission', 'what it does'], rows);
    const { text } = sourceAt(page);
    expect(tablesOf(text)).toEqual(['commands']);
    await expect(withTables(text, () => table)).toMatchFileSnapshot(packageFile(page));
  });
});

describe('the example production config', () => {
  it('lists every setting except the secrets', () => {
    const secrets: SettingName[] = [
      'auth-token',
      'cluster-key',
      'remote-key',
      'consul-token',
      'log-loki-token',
    ];
    const { text } = sourceAt('examples/config/prod.yaml');
    const shown = [...text.matchAll(/^(?:# )?([a-z-]+): \S+$/gm)].map((match) => match[1]);
    expect(
      SETTING_NAMES.filter((name) => !secrets.includes(name) && !shown.includes(name)),
    ).toEqual([]);
  });
});
