/** `orlop del`: deletes keys. */
import type { Command } from 'commander';
import { InputError } from '../../base/errors.js';
import type { ConnectionFlags } from '../connectionFlags.js';
import { print, type Shell, warn } from '../context.js';
import { EXIT, type ExitCode } from '../exitCodes.js';
import { jsonText } from '../formatValue.js';
import { CACHE, type Keyspace } from '../keyspaces.js';
import { parseVersion } from '../numbers.js';
import { withClient } from '../withClient.js';

interface DelFlags extends ConnectionFlags {
  readonly ifVersion?: string;
}

const EXAMPLES = `
Examples:
  orlop del greeting
  orlop del session:7 session:8
  orlop scan --prefix session: | tr '\\n' '\\0' | xargs -0 orlop del --

Prints the number of keys deleted; exits with 1 if none existed.`;

async function del(
  keys: readonly string[],
  flags: DelFlags,
  shell: Shell,
  keyspace: Keyspace,
): Promise<void> {
  const ifVersion = parseVersion(flags.ifVersion);
  if (ifVersion !== undefined && keys.length > 1) {
    throw new InputError('--if-version requires exactly one key');
  }
  await withClient(flags, shell, async (client): Promise<ExitCode> => {
    const deleted = await Promise.all(
      keys.map((key) => keyspace.keysOf(client).del(key, { ifVersion })),
    );
    const count = deleted.filter(Boolean).length;
    if (flags.json) print(shell, jsonText({ deleted: count }));
    else if (shell.stdout.isTTY || keys.length > 1) print(shell, String(count));
    if (count > 0) return EXIT.ok;
    if (!flags.json) warn(shell, 'orlop: nothing was deleted');
    return EXIT.negative;
  });
}

export function define(command: Command, shell: Shell, keyspace = CACHE): void {
  keyspace
    .addFlags(command)
    .description('Deletes keys.')
    .argument('<keys...>', 'the keys')
    .option('--if-version <version>', 'only if the item has this version')
    .addHelpText('after', keyspace.adaptHelp(EXAMPLES))
    .action((keys: string[], flags: DelFlags) => del(keys, flags, shell, keyspace));
}
