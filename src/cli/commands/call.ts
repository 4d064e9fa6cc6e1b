/** `orlop call`: runs a Redis command on keys. */
import type { Command } from 'commander';
import { addConnectionFlags, addDatabaseFlag, type ConnectionFlags } from '../connectionFlags.js';
import { print, type Shell } from '../context.js';
import { EXIT } from '../exitCodes.js';
import { jsonText } from '../formatValue.js';
import { withClient } from '../withClient.js';

const EXAMPLES = `
Examples:
  orlop call HSET user:7 name Ada
  orlop call LRANGE jobs 0 -1                 prints a JSON array`;

export function define(command: Command, shell: Shell): void {
  addDatabaseFlag(addConnectionFlags(command))
    .description('Runs a Redis command on keys and prints its reply. Needs no Redis port.')
    .argument('<command>', 'the name of the command')
    .argument('[arguments...]', 'its arguments')
    .addHelpText('after', EXAMPLES)
    .action((name: string, args: string[], flags: ConnectionFlags) =>
      withClient(flags, shell, async (client) => {
        const reply = await client.call(name, ...args);
        print(shell, typeof reply === 'string' && !flags.json ? reply : jsonText(reply));
        return reply === null ? EXIT.negative : EXIT.ok;
      }),
    );
}
