/** `orlop del`: deletes keys. */
import { InputError } from '../../base/errors.js';
import type { ConnectionFlags } from '../connectionFlags.js';
import { type CliCommand, printResult, type Shell, warn } from '../context.js';
import { EXIT } from '../exitCodes.js';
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

async function del(shell: Shell<DelFlags>, keyspace: Keyspace, keys: string[]): Promise<void> {
  const ifVersion = parseVersion(shell.flags.ifVersion);
  if (ifVersion !== undefined && keys.length > 1) {
    throw new InputError('--if-version requires exactly one key');
  }
  await withClient(shell, async (client) => {
    const deleted = await Promise.all(
      keys.map((key) => keyspace.keysOf(client).del(key, { ifVersion })),
    );
    const count = deleted.filter(Boolean).length;
    const text = shell.stdout.isTTY || keys.length > 1 ? String(count) : undefined;
    printResult(shell, { deleted: count }, text);
    if (count > 0) return;
    if (!shell.flags.json) warn(shell, 'orlop: nothing was deleted');
    shell.setExitCode(EXIT.negative);
  });
}

export function define(command: CliCommand, keyspace = CACHE): void {
  keyspace
    .addFlags(command)
    .description('Deletes keys.')
    .argument('<keys...>', 'the keys')
    .option('--if-version <version>', 'only if the item has this version')
    .addHelpText('after', keyspace.adaptHelp(EXAMPLES))
    .handle<DelFlags>((shell, keys: string[]) => del(shell, keyspace, keys));
}
