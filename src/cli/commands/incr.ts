/** `orlop incr`: increments a counter. */
import type { Command } from 'commander';
import type { ConnectionFlags } from '../connectionFlags.js';
import { print, type Shell, warn } from '../context.js';
import { EXIT, type ExitCode } from '../exitCodes.js';
import { jsonText } from '../formatValue.js';
import { CACHE, type Keyspace } from '../keyspaces.js';
import { parseInteger, parseTtlFlag } from '../numbers.js';
import { withClient } from '../withClient.js';

interface IncrFlags extends ConnectionFlags {
  readonly initial?: string;
  readonly ttl?: string;
  readonly ifPresent?: boolean;
}

const EXAMPLES = `
Examples:
  orlop incr visits                           prints the new value
  orlop incr visits 10
  orlop incr stock:7 -1 --if-present
  orlop incr limit:7 --ttl 1m                 expires one minute after the first call`;

async function incr(
  key: string,
  by: string,
  flags: IncrFlags,
  shell: Shell,
  keyspace: Keyspace,
): Promise<void> {
  const delta = parseInteger(by, 'the increment');
  const initial =
    flags.initial === undefined ? undefined : parseInteger(flags.initial, '--initial');
  const ttl = parseTtlFlag(flags.ttl);
  const { ifPresent } = flags;
  await withClient(flags, shell, async (client): Promise<ExitCode> => {
    const value = await keyspace.keysOf(client).incr(key, delta, { initial, ttl, ifPresent });
    if (flags.json) print(shell, jsonText({ key, value: value ?? null }));
    else if (value === undefined) warn(shell, `orlop: counter "${key}" not found`);
    else print(shell, String(value));
    return value === undefined ? EXIT.negative : EXIT.ok;
  });
}

export function define(command: Command, shell: Shell, keyspace = CACHE): void {
  keyspace
    .addFlags(command)
    .description('Increments a counter and prints its new value. A missing counter starts at 0.')
    .argument('<key>', 'the key')
    .argument('[delta]', 'the increment; may be negative', '1')
    .option('--initial <number>', 'starting value of a missing counter')
    .option('--ttl <time>', 'time to live, if the counter is created')
    .option('--if-present', 'only if the counter exists')
    .addHelpText('after', keyspace.adaptHelp(EXAMPLES))
    .action((key: string, by: string, flags: IncrFlags) => incr(key, by, flags, shell, keyspace));
}
