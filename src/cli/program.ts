/**
 * Builds the Commander program. Only the invoked command's module is loaded, to keep startup fast.
 */
import { VERSION } from '../base/version.js';
import { CliCommand, type Shell } from './context.js';
import { EXIT_CODES_HELP } from './exitCodes.js';

const EXAMPLES = `
Examples:
  orlop serve &
  orlop set greeting hello
  orlop get greeting
  orlop set session:7 - --ttl 30m < session.json
  orlop scan --prefix session: --json

${EXIT_CODES_HELP}`;

type Load = () => Promise<{ define(command: CliCommand): void }>;
type Entry = readonly [name: string, summary: string, load: Load];

/** By group, in the order shown by the help. */
const COMMANDS: Readonly<Record<string, readonly Entry[]>> = {
  'Run nodes': [
    ['serve', 'start a node', () => import('./commands/serve.js')],
    ['dev', 'run a cluster on this machine', () => import('./commands/dev.js')],
    ['config', 'show, check and change settings', () => import('./commands/config.js')],
    ['cert', 'make TLS certificates', () => import('./commands/cert.js')],
    ['user', 'manage the users file', () => import('./commands/user.js')],
  ],
  'Read and write keys': [
    ['get', 'print a value', () => import('./commands/get.js')],
    ['set', 'store a value', () => import('./commands/set.js')],
    ['del', 'delete keys', () => import('./commands/del.js')],
    ['incr', 'increment a counter', () => import('./commands/incr.js')],
    ['touch', 'change the expiry of a key', () => import('./commands/touch.js')],
    ['ttl', 'print the time to live of a key', () => import('./commands/ttl.js')],
    ['scan', 'list keys', () => import('./commands/scan.js')],
    ['watch', 'print changes of keys', () => import('./commands/watch.js')],
    ['clear', 'remove every key', () => import('./commands/clear.js')],
    ['call', 'run a Redis command', () => import('./commands/call.js')],
    ['shell', 'open a prompt for Redis commands', () => import('./commands/shell.js')],
    [
      'strong',
      'read and write strong keys, and run transactions',
      () => import('./commands/strong.js'),
    ],
    ['lock', 'run a program under a lock', () => import('./commands/lock.js')],
  ],
  'Administer and move data': [
    ['cluster', 'inspect and change a cluster', () => import('./commands/cluster.js')],
    ['backup', 'write all items to a backup file', () => import('./commands/backup.js')],
    ['restore', 'restore items from a backup file', () => import('./commands/restore.js')],
    ['import', 'copy the keys of a running Redis', () => import('./commands/import.js')],
    ['export', 'copy the keys to a running Redis', () => import('./commands/export.js')],
    [
      'warm',
      'fill a cluster from another one or from a backup',
      () => import('./commands/warm.js'),
    ],
    ['log', 'inspect and repair a data log', () => import('./commands/log.js')],
  ],
  'Observe and measure': [
    ['ping', 'check that the node responds', () => import('./commands/ping.js')],
    ['stats', 'print node statistics', () => import('./commands/stats.js')],
    ['monitor', 'print requests as they arrive', () => import('./commands/monitor.js')],
    ['hotkeys', 'list the most requested keys', () => import('./commands/diagnostics.js')],
    ['bigkeys', 'list the largest values', () => import('./commands/diagnostics.js')],
    ['slowlog', 'list recent slow requests', () => import('./commands/diagnostics.js')],
    ['clients', 'list the open connections', () => import('./commands/diagnostics.js')],
    ['bench', 'measure throughput and latency', () => import('./commands/bench.js')],
  ],
};

function createRootCommand(shell: Shell): CliCommand {
  return new CliCommand('orlop', shell)
    .description('A distributed cache for Node.js: server, client and embedded store.')
    .version(VERSION, '-v, --version', 'print the version')
    .helpOption('-h, --help', 'show this help')
    .addHelpText('after', EXAMPLES)
    .exitOverride()
    .showHelpAfterError('(add --help for examples)')
    .configureOutput({
      writeOut: (text) => shell.stdout.write(text),
      writeErr: (text) => {
        if (!shell.flags.json) shell.stderr.write(text);
      },
    });
}

/** The command selected by `orlop get …` or `orlop help get`. */
function selectedCommand(args: readonly string[]): string | undefined {
  return args[0] === 'help' ? args[1] : args[0];
}

/** Lists all commands, but fully defines only the one selected by `args`. */
export async function buildProgram(args: readonly string[], shell: Shell): Promise<CliCommand> {
  const program = createRootCommand(shell);
  const selected = selectedCommand(args);
  for (const [group, entries] of Object.entries(COMMANDS)) {
    program.commandsGroup(`${group}:`);
    for (const [name, summary, load] of entries) {
      const command = program.command(name).summary(summary);
      if (name === selected) (await load()).define(command);
    }
  }
  program
    .commandsGroup('Help:')
    .helpCommand('help [command]', "show a command's flags and examples");
  return program;
}
