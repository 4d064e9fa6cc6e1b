/** `orlop get`: prints the value of a key. */

import { writeFileSync } from 'node:fs';
import { systemClock } from '../../base/clock.js';
import { storedKey } from '../../base/databases.js';
import { formatDuration } from '../../base/durations.js';
import type { Meta } from '../../protocol/apiTypes.js';
import { collectionTypeOf, packedFormOf } from '../../protocol/collections.js';
import { errorOfStatus, WrongTypeError } from '../../protocol/errors.js';
import { jsonElements } from '../../protocol/packed.js';
import { STATUS } from '../../protocol/status.js';
import { readText } from '../../protocol/text.js';
import { formatOf, type TypedValue } from '../../protocol/typedValue.js';
import { type ConnectionFlags, resolveConnection } from '../connectionFlags.js';
import { type CliCommand, print, printNegative, type Shell, warn } from '../context.js';
import {
  decodedValue,
  exactValue,
  fileBytes,
  formatValue,
  jsonText,
  jsonValue,
} from '../formatValue.js';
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

function asJson(key: string, item: Meta<TypedValue>): string {
  const { version, ttlMs = null } = item;
  const { encoding, typeName } = item.value;
  const value = { ...jsonValue(exactValue(item.value)), encoding, type_name: typeName };
  return jsonText({ key, found: true, ...value, version, ttl_ms: ttlMs });
}

function describe(version: bigint, ttlMs: number | undefined, format: string): string {
  const expiry = ttlMs === undefined ? 'never expires' : `${formatDuration(ttlMs)} left`;
  return `version ${version}, ${expiry}, ${format}`;
}

function show(value: unknown, shell: Shell<GetFlags>): void {
  if (shell.flags.out === undefined) {
    shell.stdout.write(formatValue(value, shell.stdout.isTTY === true));
  } else {
    writeFileSync(shell.flags.out, fileBytes(value));
  }
}

function showValue({ value, version, ttlMs }: Meta<TypedValue>, shell: Shell<GetFlags>): void {
  // JSON is printed as it is stored, because parsing would round large numbers.
  show(value.encoding === 'json' ? readText(value.data) : decodedValue(value), shell);
  if (shell.flags.meta) warn(shell, describe(version, ttlMs, formatOf(value)));
}

/** Returns false if the key holds no collection. */
async function showCollection(key: string, shell: Shell<GetFlags>): Promise<boolean> {
  const { flags } = shell;
  const reader = new ItemReader(resolveConnection(shell), flags.level);
  const [item] = await reader
    .read([storedKey(flags.database ?? 0, Buffer.from(key))])
    .finally(() => reader.close());
  if (item?.isChanging) throw errorOfStatus(STATUS.TOO_LARGE);
  const type = item && collectionTypeOf(item.fields.encoding);
  if (item === undefined || type === undefined) return false;
  const { version, expiryMs } = item.fields;
  const ttlMs = expiryMs ? Math.max(1, expiryMs - systemClock.nowMs()) : undefined;
  const value = jsonElements(packedFormOf(item.fields.encoding) ?? type, item.value).filter(
    (element) => (element.expiry_ms ?? Infinity) > systemClock.nowMs(),
  );
  if (flags.json) {
    print(shell, jsonText({ key, found: true, type, value, version, ttl_ms: ttlMs ?? null }));
    return true;
  }
  show(value, shell);
  if (flags.meta) warn(shell, describe(version, ttlMs, type));
  return true;
}

async function get(shell: Shell<GetFlags>, keyspace: Keyspace, key: string): Promise<void> {
  await withClient(shell, async (client) => {
    let item: Meta<TypedValue> | undefined;
    try {
      item = await keyspace.keysOf(client.withSerializer('raw')).getWithMeta(key);
    } catch (error) {
      if (error instanceof WrongTypeError && (await showCollection(key, shell))) return;
      throw error;
    }
    if (item === undefined) printNegative(shell, { key, found: false }, `key "${key}" not found`);
    else if (shell.flags.json) print(shell, asJson(key, item));
    else showValue(item, shell);
  });
}

export function define(command: CliCommand, keyspace = CACHE): void {
  keyspace
    .addFlags(command)
    .description('Prints the value of a key as text or JSON, or as raw bytes when piped.')
    .argument('<key>', 'the key')
    .option('--out <file>', 'write the value to a file')
    .option('--meta', 'print version, time to live and encoding to standard error')
    .addHelpText('after', keyspace.adaptHelp(EXAMPLES))
    .handle<GetFlags>((shell, key: string) => get(shell, keyspace, key));
}
