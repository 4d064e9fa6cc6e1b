/** `orlop call`: runs a Redis command on keys. */
import { isUtf8 } from 'node:buffer';
import { addConnectionFlags, addDatabaseFlag, type ClientShell } from '../connectionFlags.js';
import { type CliCommand, printResult } from '../context.js';
import { EXIT } from '../exitCodes.js';
import { formatValue, jsonText } from '../formatValue.js';
import { withClient } from '../withClient.js';

const EXAMPLES = `
Examples:
  orlop call HSET user:7 name Ada
  orlop call LRANGE jobs 0 -1                 prints a JSON array`;

/** Decodes the strings of a reply. Those that are not UTF-8 stay bytes, since they would change. */
function withText(reply: unknown): unknown {
  if (reply instanceof Uint8Array) return isUtf8(reply) ? Buffer.from(reply).toString() : reply;
  if (Array.isArray(reply)) return reply.map(withText);
  if (typeof reply !== 'object' || reply === null || reply instanceof Error) return reply;
  return Object.fromEntries(Object.entries(reply).map(([name, it]) => [name, withText(it)]));
}

export function define(command: CliCommand): void {
  addDatabaseFlag(addConnectionFlags(command))
    .description('Runs a Redis command on keys and prints its reply. Needs no Redis port.')
    .argument('<command>', 'the name of the command')
    .argument('[arguments...]', 'its arguments')
    .addHelpText('after', EXAMPLES)
    .handle((shell: ClientShell, name: string, args: string[]) =>
      withClient(shell, async (client) => {
        const reply = withText(await client.call(name, ...args, { bytes: true }));
        const isPlain = typeof reply === 'string' || typeof reply === 'bigint';
        if (reply instanceof Uint8Array && !shell.flags.json)
          shell.stdout.write(formatValue(reply, shell.stdout.isTTY === true));
        else printResult(shell, reply, isPlain ? String(reply) : jsonText(reply));
        if (reply === null) shell.setExitCode(EXIT.negative);
      }),
    );
}
