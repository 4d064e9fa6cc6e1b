/** `orlop clear`: removes all keys. */
import type { Command } from 'commander';
import { InputError } from '../../base/errors.js';
import { addConnectionFlags, type ConnectionFlags } from '../connectionFlags.js';
import { print, type Shell } from '../context.js';
import { EXIT, type ExitCode } from '../exitCodes.js';
import { jsonText } from '../formatValue.js';
import { withClient } from '../withClient.js';

interface ClearFlags extends ConnectionFlags {
  readonly yes?: boolean;
}

const EXAMPLES = `
Examples:
  orlop clear --yes`;

async function clear(flags: ClearFlags, shell: Shell): Promise<void> {
  if (!flags.yes) throw new InputError('clear removes every key: confirm with --yes');
  await withClient(flags, shell, async (client): Promise<ExitCode> => {
    await client.clear();
    if (flags.json) print(shell, jsonText({ cleared: true }));
    else if (shell.stdout.isTTY) print(shell, 'OK');
    return EXIT.ok;
  });
}

export function define(command: Command, shell: Shell): void {
  addConnectionFlags(command)
    .description('Removes all keys.')
    .option('--yes', 'confirm the removal')
    .addHelpText('after', EXAMPLES)
    .action((flags: ClearFlags) => clear(flags, shell));
}
