/** `orlop scan`: lists keys. */
import type { Command } from 'commander';
import type { Client } from '../../client/client.js';
import { addConnectionFlags, addDatabaseFlag, type ConnectionFlags } from '../connectionFlags.js';
import { print, type Shell, waitForDrain } from '../context.js';
import { EXIT, type ExitCode } from '../exitCodes.js';
import { escapeControls, jsonText } from '../formatValue.js';
import { parseCountFlag } from '../numbers.js';
import { withClient } from '../withClient.js';

interface ScanFlags extends ConnectionFlags {
  readonly prefix?: string;
  readonly count?: string;
}

const EXAMPLES = `
Examples:
  orlop scan                                  every key, one per line
  orlop scan --prefix session: --count 20
  orlop scan --json | jq -r .key

Every key that exists throughout the scan is printed; a key that moves may be printed twice.`;

const PAGE_KEYS = 1_000;

export async function printKeys(
  flags: ScanFlags,
  shell: Shell,
  scan: (client: Client, pageSize: number) => AsyncIterable<string>,
): Promise<void> {
  const limit = parseCountFlag(flags.count);
  const isTerminal = shell.stdout.isTTY === true;
  await withClient(flags, shell, async (client): Promise<ExitCode> => {
    let printed = 0;
    const pageSize = Math.min(limit, PAGE_KEYS);
    for await (const key of scan(client, pageSize)) {
      print(shell, flags.json ? jsonText({ key }) : isTerminal ? escapeControls(key) : key);
      await waitForDrain(shell);
      printed += 1;
      if (printed >= limit) break;
    }
    return EXIT.ok;
  });
}

export function define(command: Command, shell: Shell): void {
  addDatabaseFlag(addConnectionFlags(command))
    .description('Lists keys in no particular order, without blocking other clients.')
    .option('--prefix <text>', 'only keys with this prefix')
    .option('--count <number>', 'stop after this many keys')
    .addHelpText('after', EXAMPLES)
    .action((flags: ScanFlags) =>
      printKeys(flags, shell, (client, pageSize) =>
        client.scan({ prefix: flags.prefix, pageSize }),
      ),
    );
}
