/** `orlop clear`: removes the keys of one database, or of all. */
import { Option } from 'commander';
import { InputError } from '../../base/errors.js';
import { addConnectionFlags, addDatabaseFlag, type ConnectionFlags } from '../connectionFlags.js';
import { type CliCommand, printResult, type Shell } from '../context.js';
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

async function clear(shell: Shell<ClearFlags>): Promise<void> {
  if (!shell.flags.yes) throw new InputError('clear removes every key: confirm with --yes');
  await withClient(shell, async (client) => {
    await client.clear({ all: shell.flags.all });
    printResult(shell, { cleared: true }, shell.stdout.isTTY ? 'OK' : undefined);
  });
}

export function define(command: CliCommand): void {
  addDatabaseFlag(addConnectionFlags(command))
    .description('Removes all keys of a database.')
    .addOption(new Option('--all', 'clear all databases').conflicts('database'))
    .option('--yes', 'confirm the removal')
    .addHelpText('after', EXAMPLES)
    .handle(clear);
}
