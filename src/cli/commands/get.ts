/** `orlop get`: prints the value of a key. */
import { writeFileSync } from 'node:fs';
import type { Command } from 'commander';
import { formatDuration } from '../../base/durations.js';
import type { Meta } from '../../protocol/apiTypes.js';
import { readText } from '../../protocol/text.js';
import { formatOf, type TypedValue } from '../../protocol/typedValue.js';
import type { ConnectionFlags } from '../connectionFlags.js';
import { print, type Shell, warn } from '../context.js';
import { EXIT, type ExitCode } from '../exitCodes.js';
import { decodedValue, fileBytes, formatValue, jsonText, jsonValue } from '../formatValue.js';
import { CACHE, type Keyspace } from '../keyspaces.js';
import { withClient } from '../withClient.js';

interface GetFlags extends ConnectionFlags {
  readonly out?: string;
  readonly meta?: boolean;
}

const EXAMPLES = `
Examples:
  orlop get greeting
  orlop get greeting --meta                   also version, time to live and encoding
  orlop get photo:7 --out photo.jpg           the exact bytes
  orlop get session:7 --json | jq .value
  orlop get page || echo "not cached"         exits with 1 if the key does not exist`;

function asJson(key: string, item: Meta<TypedValue> | undefined): string {
  if (item === undefined) return jsonText({ key, found: false });
  const { version, ttlMs = null } = item;
  const { encoding, typeName } = item.value;
  const value = { ...jsonValue(decodedValue(item.value)), encoding, type_name: typeName };
  return jsonText({ key, found: true, ...value, version, ttl_ms: ttlMs });
}

function describe(item: Meta<TypedValue>): string {
  const expiry = item.ttlMs === undefined ? 'never expires' : `${formatDuration(item.ttlMs)} left`;
  return `version ${item.version}, ${expiry}, ${formatOf(item.value)}`;
}

function show(item: Meta<TypedValue>, flags: GetFlags, shell: Shell): void {
  // JSON is printed as it is stored, because parsing would round large numbers.
  const isJson = item.value.encoding === 'json';
  const value = isJson ? readText(item.value.data) : decodedValue(item.value);
  if (flags.out === undefined) {
    shell.stdout.write(formatValue(value, shell.stdout.isTTY === true));
  } else {
    writeFileSync(flags.out, fileBytes(value));
  }
  if (flags.meta) warn(shell, describe(item));
}

async function get(key: string, flags: GetFlags, shell: Shell, keyspace: Keyspace): Promise<void> {
  await withClient(flags, shell, async (client): Promise<ExitCode> => {
    const item = await keyspace.keysOf(client.withSerializer('raw')).getWithMeta(key);
    if (flags.json) print(shell, asJson(key, item));
    else if (item === undefined) warn(shell, `orlop: key "${key}" not found`);
    else show(item, flags, shell);
    return item === undefined ? EXIT.negative : EXIT.ok;
  });
}

export function define(command: Command, shell: Shell, keyspace = CACHE): void {
  keyspace
    .addFlags(command)
    .description('Prints the value of a key as text or JSON, or as raw bytes when piped.')
    .argument('<key>', 'the key')
    .option('--out <file>', 'write the value to a file')
    .option('--meta', 'print version, time to live and encoding to standard error')
    .addHelpText('after', keyspace.adaptHelp(EXAMPLES))
    .action((key: string, flags: GetFlags) => get(key, flags, shell, keyspace));
}
