/** `orlop call`: runs a Redis command on keys. */
import { addConnectionFlags, addDatabaseFlag, type ClientShell } from '../connectionFlags.js';
import { type CliCommand, printResult } from '../context.js';
import { EXIT } from '../exitCodes.js';
import { jsonText } from '../formatValue.js';
import { withClient } from '../withClient.js';

const EXAMPLES = `
Examples:
  orlop call HSET user:7 name Ada
  orlop call LRANGE jobs 0 -1                 prints a JSON array`;

export function define(command: CliCommand): void {
  addDatabaseFlag(addConnectionFlags(command))
    .description('Runs a Redis command on keys and prints its reply. Needs no Redis port.')
    .argument('<command>', 'the name of the command')
    .argument('[arguments...]', 'its arguments')
    .addHelpText('after', EXAMPLES)
    .handle((shell: ClientShell, name: string, args: string[]) =>
      withClient(shell, async (client) => {
        const reply = await client.call(name, ...args);
        printResult(shell, reply, typeof reply === 'string' ? reply : jsonText(reply));
        if (reply === null) shell.setExitCode(EXIT.negative);
      }),
    );
}
