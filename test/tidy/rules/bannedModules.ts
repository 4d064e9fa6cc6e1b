/** Restricts socket, file, logging and CLI modules to the folders responsible for them. */
import { importsOf } from '../support/imports.js';
import type { Finding, Source } from '../support/sources.js';
import { at } from '../support/syntax.js';

/** Restricted modules, and the alternative for all other files. */
interface Ban {
  readonly modules: RegExp;
  readonly allowedIn: RegExp;
  readonly instead: string;
}

/** The files that may access the file system, or use its calls on sockets. */
const FS_ALLOWED = new RegExp(
  `^src/(${[
    'base/(invariant|packageRoot)',
    'strong/leaseFile',
    'config/readFile',
    'node/threadPriority',
    'node/logging/(file|stdout)Sink',
    'persistence/disk/(device|asyncDevice|appendFile|writeBehind|\\w*[lL]ock)',
    'persistence/backup/folderStorage',
    'server/http/consoleFiles',
    'redis/scripting/luaModule',
    'server/listeners/(socketHandOff|uws/sslApp)',
    'sockets/directSocket',
    '(store|metrics|cli|cli/commands)/\\w+',
    'cli/backup/readBackup',
    'cli/bench/report',
  ].join('|')})\\.ts$`,
);

const SOCKETS_ALLOWED = new RegExp(
  [
    '^src/(sockets|server|redis/port|client|cluster/(transport|discovery))/',
    '^src/(cli/nodeHttp|cli/import/respConnection|security/tlsFiles|testing/relay)\\.ts$',
    '^src/node/logging/\\w+Sink\\.ts$',
    '^workers/',
  ].join('|'),
);

const BANS: readonly Ban[] = [
  {
    modules: /^(node:)?(net|tls|http|https|http2|dgram)$|^#?ws$|^uWebSockets\.js$|^uws-pack$/,
    allowedIn: SOCKETS_ALLOWED,
    instead: 'sockets belong in src/{server,redis/port,client,cluster/{transport,discovery}}',
  },
  {
    modules: /^(node:)?fs(\/promises)?$/,
    allowedIn: FS_ALLOWED,
    instead: 'no file access here: take the bytes or a Device as an argument',
  },
  {
    modules: /^(node:)?timers(\/promises)?$/,
    allowedIn: /^src\/(base\/timers|client\/platform\/nodeTimers)\.ts$/,
    instead: 'take Timers (src/base/timers.ts) as an argument',
  },
  {
    modules: /^(pino|pino-pretty|prom-client)$/,
    allowedIn: /^src\/(metrics|node)\//,
    instead: 'logging and metrics belong in src/metrics and src/node',
  },
  {
    modules: /^(commander|cli-table3)$/,
    allowedIn: /^src\/(cli\/|main\.ts)/,
    instead: 'CLI libraries belong in src/cli',
  },
  {
    modules: /^(zod|yaml)$/,
    allowedIn: /^src\/(config\/|security\/\w+File\.ts|server\/http\/openApi\/|.+\/\w+Schemas\.ts)/,
    instead: 'parsing belongs in src/config, a src/security/*File.ts or a requestSchemas.ts',
  },
];

export function bannedModules(source: Source): Finding[] {
  return importsOf(source).flatMap(({ specifier, node, typeOnly }) => {
    if (typeOnly) return [];
    const ban = BANS.find(
      ({ modules, allowedIn }) => modules.test(specifier) && !allowedIn.test(source.path),
    );
    return ban === undefined ? [] : [at(source, node, `${specifier}: ${ban.instead}`)];
  });
}
