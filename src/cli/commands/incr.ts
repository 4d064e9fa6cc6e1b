/** `orlop incr`: increments a counter. */
import type { ConnectionFlags } from '../connectionFlags.js';
import { type CliCommand, printNegative, printResult, type Shell } from '../context.js';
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

async function incr(shell: Shell<IncrFlags>, keyspace: Keyspace, key: string, by: string) {
  const { flags } = shell;
  const delta = parseInteger(by, 'the increment');
  const initial =
    flags.initial === undefined ? undefined : parseInteger(flags.initial, '--initial');
  const ttl = parseTtlFlag(flags.ttl);
  const { ifPresent } = flags;
  await withClient(shell, async (client) => {
    const value = await keyspace.keysOf(client).incr(key, delta, { initial, ttl, ifPresent });
    if (value !== undefined) printResult(shell, { key, value }, String(value));
    else printNegative(shell, { key, value: null }, `counter "${key}" not found`);
  });
}

export function define(command: CliCommand, keyspace = CACHE): void {
  keyspace
    .addFlags(command)
    .description('Increments a counter and prints its new value. A missing counter starts at 0.')
    .argument('<key>', 'the key')
    .argument('[delta]', 'the increment; may be negative', '1')
    .option('--initial <number>', 'starting value of a missing counter')
    .option('--ttl <time>', 'time to live, if the counter is created')
    .option('--if-present', 'only if the counter exists')
    .addHelpText('after', keyspace.adaptHelp(EXAMPLES))
    .handle<IncrFlags>((shell, key: string, by: string) => incr(shell, keyspace, key, by));
}
