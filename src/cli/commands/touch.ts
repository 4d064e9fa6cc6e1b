/** `orlop touch`: changes the expiry of a key. */
import { InputError } from '../../base/errors.js';
import type { ConnectionFlags } from '../connectionFlags.js';
import { type CliCommand, printNegative, printResult, type Shell } from '../context.js';
import { CACHE, type Keyspace } from '../keyspaces.js';
import { parseTtlFlag } from '../numbers.js';
import { withClient } from '../withClient.js';

interface TouchFlags extends ConnectionFlags {
  readonly ttl?: string;
  readonly persist?: boolean;
}

const EXAMPLES = `
Examples:
  orlop touch session:7 --ttl 30m
  orlop touch session:7 --persist             never expires`;

async function touch(shell: Shell<TouchFlags>, keyspace: Keyspace, key: string): Promise<void> {
  const { flags } = shell;
  if ((flags.ttl === undefined) === (flags.persist === undefined)) {
    throw new InputError('specify either --ttl TIME or --persist');
  }
  const ttl = parseTtlFlag(flags.ttl) ?? 'never';
  await withClient(shell, async (client) => {
    const touched = await keyspace.keysOf(client).touch(key, ttl);
    if (touched) printResult(shell, { key, touched }, shell.stdout.isTTY ? 'OK' : undefined);
    else printNegative(shell, { key, touched }, `key "${key}" not found`);
  });
}

export function define(command: CliCommand, keyspace = CACHE): void {
  keyspace
    .addFlags(command)
    .description('Changes the expiry of a key without changing its value.')
    .argument('<key>', 'the key')
    .option('--ttl <time>', 'new time to live, such as 10s')
    .option('--persist', 'remove the expiry')
    .addHelpText('after', keyspace.adaptHelp(EXAMPLES))
    .handle<TouchFlags>((shell, key: string) => touch(shell, keyspace, key));
}
