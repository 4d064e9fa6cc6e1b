/** `orlop touch`: changes the expiry of a key. */
import type { Command } from 'commander';
import { InputError } from '../../base/errors.js';
import type { ConnectionFlags } from '../connectionFlags.js';
import { print, type Shell, warn } from '../context.js';
import { EXIT, type ExitCode } from '../exitCodes.js';
import { jsonText } from '../formatValue.js';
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

async function touch(
  key: string,
  flags: TouchFlags,
  shell: Shell,
  keyspace: Keyspace,
): Promise<void> {
  if ((flags.ttl === undefined) === (flags.persist === undefined)) {
    throw new InputError('specify either --ttl TIME or --persist');
  }
  const ttl = parseTtlFlag(flags.ttl) ?? 'never';
  await withClient(flags, shell, async (client): Promise<ExitCode> => {
    const touched = await keyspace.keysOf(client).touch(key, ttl);
    if (flags.json) print(shell, jsonText({ key, touched }));
    else if (!touched) warn(shell, `orlop: key "${key}" not found`);
    else if (shell.stdout.isTTY) print(shell, 'OK');
    return touched ? EXIT.ok : EXIT.negative;
  });
}

export function define(command: Command, shell: Shell, keyspace = CACHE): void {
  keyspace
    .addFlags(command)
    .description('Changes the expiry of a key without changing its value.')
    .argument('<key>', 'the key')
    .option('--ttl <time>', 'new time to live, such as 10s')
    .option('--persist', 'remove the expiry')
    .addHelpText('after', keyspace.adaptHelp(EXAMPLES))
    .action((key: string, flags: TouchFlags) => touch(key, flags, shell, keyspace));
}
