/**
 * Builds the Commander program. Only the invoked command's module is loaded, to keep startup fast.
 */
import { Command } from 'commander';
import { VERSION } from '../base/version.js';
import type { Shell } from './context.js';
import { EXIT_CODES_HELP } from './exitCodes.js';

const EXAMPLES = `
Examples:
  orlop serve &
  orlop set greeting hello
  orlop get greeting
  orlop set session:7 - --ttl 30m < session.json
  orlop scan --prefix session: --json

${EXIT_CODES_HELP}`;

interface CommandEntry {
  readonly name: string;
  readonly summary: string;
  readonly load: () => Promise<{ define(command: Command, shell: Shell): void }>;
}

/** In the order shown by the help. */
const COMMANDS: readonly CommandEntry[] = [
  { name: 'serve', summary: 'start a node', load: () => import('./commands/serve.js') },
  {
    name: 'config',
    summary: 'show, check and change settings',
    load: () => import('./commands/config.js'),
  },
  { name: 'get', summary: 'print a value', load: () => import('./commands/get.js') },
  { name: 'set', summary: 'store a value', load: () => import('./commands/set.js') },
  { name: 'del', summary: 'delete keys', load: () => import('./commands/del.js') },
  { name: 'incr', summary: 'increment a counter', load: () => import('./commands/incr.js') },
  { name: 'call', summary: 'run a Redis command', load: () => import('./commands/call.js') },
  {
    name: 'shell',
    summary: 'open a prompt for Redis commands',
    load: () => import('./commands/shell.js'),
  },
  {
    name: 'touch',
    summary: 'change the expiry of a key',
    load: () => import('./commands/touch.js'),
  },
  {
    name: 'ttl',
    summary: 'print the time to live of a key',
    load: () => import('./commands/ttl.js'),
  },
  {
    name: 'strong',
    summary: 'read and write strong keys, and run transactions',
    load: () => import('./commands/strong.js'),
  },
  {
    name: 'lock',
    summary: 'run a program under a lock',
    load: () => import('./commands/lock.js'),
  },
  { name: 'scan', summary: 'list keys', load: () => import('./commands/scan.js') },
  { name: 'watch', summary: 'print changes of keys', load: () => import('./commands/watch.js') },
  { name: 'clear', summary: 'remove every key', load: () => import('./commands/clear.js') },
  {
    name: 'ping',
    summary: 'check that the node responds',
    load: () => import('./commands/ping.js'),
  },
  {
    name: 'stats',
    summary: 'print node statistics',
    load: () => import('./commands/stats.js'),
  },
  {
    name: 'hotkeys',
    summary: 'list the most requested keys',
    load: () => import('./commands/diagnostics.js'),
  },
  {
    name: 'bigkeys',
    summary: 'list the largest values',
    load: () => import('./commands/diagnostics.js'),
  },
  {
    name: 'slowlog',
    summary: 'list recent slow requests',
    load: () => import('./commands/diagnostics.js'),
  },
  {
    name: 'clients',
    summary: 'list the open connections',
    load: () => import('./commands/diagnostics.js'),
  },
  {
    name: 'backup',
    summary: 'write all items to a backup file',
    load: () => import('./commands/backup.js'),
  },
  {
    name: 'restore',
    summary: 'restore items from a backup file',
    load: () => import('./commands/restore.js'),
  },
  {
    name: 'import',
    summary: 'copy the keys of a running Redis',
    load: () => import('./commands/import.js'),
  },
  {
    name: 'warm',
    summary: 'fill a cluster from another one or from a backup',
    load: () => import('./commands/warm.js'),
  },
  {
    name: 'log',
    summary: 'inspect and repair a data log',
    load: () => import('./commands/log.js'),
  },
  {
    name: 'cluster',
    summary: 'inspect and change a cluster',
    load: () => import('./commands/cluster.js'),
  },
  { name: 'cert', summary: 'make TLS certificates', load: () => import('./commands/cert.js') },
  {
    name: 'user',
    summary: 'manage the users file',
    load: () => import('./commands/user.js'),
  },
  {
    name: 'dev',
    summary: 'run a cluster on this machine',
    load: () => import('./commands/dev.js'),
  },
  {
    name: 'bench',
    summary: 'run benchmarks, in a clone',
    load: () => import('./commands/bench.js'),
  },
];

/** The arguments after `--` are not flags of this program. */
export function wantsJson(args: readonly string[]): boolean {
  return args.find((arg) => arg === '--json' || arg === '--') === '--json';
}

function createRootCommand(args: readonly string[], shell: Shell): Command {
  return new Command('orlop')
    .description('A distributed cache for Node.js: server, client and embedded store.')
    .version(VERSION, '-v, --version', 'print the version')
    .helpOption('-h, --help', 'show this help')
    .addHelpText('after', EXAMPLES)
    .exitOverride()
    .showHelpAfterError('(add --help for examples)')
    .configureOutput({
      writeOut: (text) => shell.stdout.write(text),
      writeErr: (text) => {
        if (!wantsJson(args)) shell.stderr.write(text);
      },
    });
}

/** The command selected by `orlop get …` or `orlop help get`. */
function selectedCommand(args: readonly string[]): string | undefined {
  return args[0] === 'help' ? args[1] : args[0];
}

/** Lists all commands, but fully defines only the one selected by `args`. */
export async function buildProgram(args: readonly string[], shell: Shell): Promise<Command> {
  const program = createRootCommand(args, shell);
  const selected = selectedCommand(args);
  for (const { name, summary, load } of COMMANDS) {
    const command = program.command(name).summary(summary);
    if (name === selected) (await load()).define(command, shell);
  }
  return program;
}
