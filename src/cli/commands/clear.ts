/** `orlop clear`: removes the keys of one database, or of all. */
import { type Command, Option } from 'commander';
import { InputError } from '../../base/errors.js';
import { addConnectionFlags, addDatabaseFlag, type ConnectionFlags } from '../connectionFlags.js';
import { print, type Shell } from '../context.js';
import { EXIT, type ExitCode } from '../exitCodes.js';
import { jsonText } from '../formatValue.js';
import { withClient } from '../withClient.js';

interface ClearFlags extends ConnectionFlags {
  readonly yes?: boolean;
  readonly all?: boolean;
}

const EXAMPLES = `
Examples:
  orlop clear --yes                           database 0
  orlop clear --yes --database 1
  orlop clear --yes --all`;

async function clear(flags: ClearFlags, shell: Shell): Promise<void> {
  if (!flags.yes) throw new InputError('clear removes every key: confirm with --yes');
  await withClient(flags, shell, async (client): Promise<ExitCode> => {
    await client.clear({ all: flags.all });
    if (flags.json) print(shell, jsonText({ cleared: true }));
    else if (shell.stdout.isTTY) print(shell, 'OK');
    return EXIT.ok;
  });
}

export function define(command: Command, shell: Shell): void {
  addDatabaseFlag(addConnectionFlags(command))
    .description('Removes all keys of a database.')
    .addOption(new Option('--all', 'clear all databases').conflicts('database'))
    .option('--yes', 'confirm the removal')
    .addHelpText('after', EXAMPLES)
    .action((flags: ClearFlags) => clear(flags, shell));
}
