/** `orlop get`: prints the value of a key. */

import { writeFileSync } from 'node:fs';
import type { Command } from 'commander';
import { systemClock } from '../../base/clock.js';
import { storedKey } from '../../base/databases.js';
import { formatDuration } from '../../base/durations.js';
import type { Meta } from '../../protocol/apiTypes.js';
import { collectionTypeOf } from '../../protocol/collections.js';
import { WrongTypeError } from '../../protocol/errors.js';
import { jsonElements } from '../../protocol/packed.js';
import { readText } from '../../protocol/text.js';
import { formatOf, type TypedValue } from '../../protocol/typedValue.js';
import { type ConnectionFlags, resolveConnection } from '../connectionFlags.js';
import { print, type Shell, warn } from '../context.js';
import { EXIT, type ExitCode } from '../exitCodes.js';
import { decodedValue, fileBytes, formatValue, jsonText, jsonValue } from '../formatValue.js';
import { ItemReader } from '../itemReader.js';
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

function describe(version: bigint, ttlMs: number | undefined, format: string): string {
  const expiry = ttlMs === undefined ? 'never expires' : `${formatDuration(ttlMs)} left`;
  return `version ${version}, ${expiry}, ${format}`;
}

function show(value: unknown, flags: GetFlags, shell: Shell): void {
  if (flags.out === undefined) {
    shell.stdout.write(formatValue(value, shell.stdout.isTTY === true));
  } else {
    writeFileSync(flags.out, fileBytes(value));
  }
}

function showValue(
  { value, version, ttlMs }: Meta<TypedValue>,
  flags: GetFlags,
  shell: Shell,
): void {
  // JSON is printed as it is stored, because parsing would round large numbers.
  show(value.encoding === 'json' ? readText(value.data) : decodedValue(value), flags, shell);
  if (flags.meta) warn(shell, describe(version, ttlMs, formatOf(value)));
}

/** Returns false if the key holds no collection. */
async function showCollection(key: string, flags: GetFlags, shell: Shell): Promise<boolean> {
  const reader = new ItemReader(resolveConnection(flags, shell), flags.level);
  const [item] = await reader
    .read([storedKey(flags.database ?? 0, Buffer.from(key))])
    .finally(() => reader.close());
  const type = item && collectionTypeOf(item.fields.encoding);
  if (item === undefined || type === undefined) return false;
  const { version, expiryMs } = item.fields;
  const ttlMs = expiryMs ? Math.max(1, expiryMs - systemClock.nowMs()) : undefined;
  const value = jsonElements(type, item.value);
  if (flags.json) {
    print(shell, jsonText({ key, found: true, type, value, version, ttl_ms: ttlMs ?? null }));
    return true;
  }
  show(value, flags, shell);
  if (flags.meta) warn(shell, describe(version, ttlMs, type));
  return true;
}

async function get(key: string, flags: GetFlags, shell: Shell, keyspace: Keyspace): Promise<void> {
  await withClient(flags, shell, async (client): Promise<ExitCode> => {
    let item: Meta<TypedValue> | undefined;
    try {
      item = await keyspace.keysOf(client.withSerializer('raw')).getWithMeta(key);
    } catch (error) {
      if (error instanceof WrongTypeError && (await showCollection(key, flags, shell)))
        return EXIT.ok;
      throw error;
    }
    if (flags.json) print(shell, asJson(key, item));
    else if (item === undefined) warn(shell, `orlop: key "${key}" not found`);
    else showValue(item, flags, shell);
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
