import { InputError, messageOf } from '../../base/errors.js';
import type { FailedCondition } from '../../protocol/apiTypes.js';
import { toStoredValue, VALUE_ENCODINGS } from '../../protocol/typedValue.js';
import { PackedValue } from '../../protocol/value.js';
import { checkValue } from '../../server/operations/operations.js';
import type { ConnectionFlags } from '../connectionFlags.js';
import { type CliCommand, printNegative, printResult, type Shell } from '../context.js';
import { inexactNumberIn } from '../formatValue.js';
import { CACHE, type Keyspace } from '../keyspaces.js';
import { parseTtlFlag, parseVersion } from '../numbers.js';
import { readInput, withoutByteOrderMark } from '../readInput.js';
import { withClient } from '../withClient.js';

interface SetFlags extends ConnectionFlags {
  readonly file?: string;
  readonly as?: string;
  readonly type?: string;
  readonly ttl?: string;
  readonly keepTtl?: boolean;
  readonly ifAbsent?: boolean;
  readonly ifPresent?: boolean;
  readonly ifVersion?: string;
}

const EXAMPLES = `
Examples:
  orlop set greeting hello
  orlop set session:7 '{"user":7}' --as data --ttl 30m
  orlop set photo:7 --file photo.jpg
  orlop set user:7 --file user.bin --as protobuf --type shop.v1.User
  date | orlop set now - --as text
  orlop set theme dark --if-absent --ttl 10s || echo "already set"

A value from a file or standard input (-) is stored as bytes; an argument is stored as text.`;

const REFUSALS: Readonly<Record<FailedCondition, string>> = {
  exists: 'the key already exists',
  absent: 'the key does not exist',
  version: 'the version does not match',
};

const FORMS = `${VALUE_ENCODINGS.join(', ')} or data`;

/** A value that is stored byte for byte in the encoding `as`. */
function encodedValue(data: Buffer, as: string, typeName: string | undefined): PackedValue {
  const encoding = VALUE_ENCODINGS.find((name) => name === as);
  if (encoding === undefined) throw new InputError(`--as must be ${FORMS}, not "${as}"`);
  try {
    checkValue({ encoding, data });
    const stored = toStoredValue({ encoding, data, typeName });
    return new PackedValue(stored.value, stored.encoding);
  } catch (error) {
    throw new InputError(messageOf(error));
  }
}

function convertValue(bytes: Buffer, as: string, typeName: string | undefined): unknown {
  if ((as === 'protobuf' || as === 'custom') !== (typeName !== undefined))
    throw new InputError('--type NAME goes with --as protobuf or --as custom, which need it');
  if (as !== 'text' && as !== 'data') return encodedValue(bytes, as, typeName);
  let text: string;
  let value: unknown;
  try {
    text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
    if (as === 'text') return text;
    value = JSON.parse(text);
  } catch (error) {
    const form = as === 'text' ? 'UTF-8 text: store it --as bytes' : `JSON: ${messageOf(error)}`;
    throw new InputError(`the value is not ${form}`);
  }
  const number = inexactNumberIn(text);
  if (number === undefined) return value;
  throw new InputError(`--as data would round ${number}: quote it, or store the value --as json`);
}

async function set(shell: Shell<SetFlags>, keyspace: Keyspace, key: string, argument?: string) {
  const { flags } = shell;
  const { keepTtl, ifAbsent, ifPresent } = flags;
  const ttl = parseTtlFlag(flags.ttl);
  const options = { ttl, keepTtl, ifAbsent, ifPresent, ifVersion: parseVersion(flags.ifVersion) };
  const bytes = await readInput('a value', argument, flags.file, shell);
  const as = flags.as ?? (argument === undefined || argument === '-' ? 'bytes' : 'text');
  const isJson = as === 'json' || as === 'data';
  const value = convertValue(isJson ? withoutByteOrderMark(bytes) : bytes, as, flags.type);
  await withClient(shell, async (client) => {
    const result = await keyspace.keysOf(client).setWithMeta(key, value, options);
    const { stored, reason, version, ttlMs = null } = result;
    const json = { key, stored, reason, version, ttl_ms: ttlMs };
    if (reason === undefined) printResult(shell, json, shell.stdout.isTTY ? 'OK' : undefined);
    else printNegative(shell, json, `not stored: ${REFUSALS[reason]}`);
  });
}

export function define(command: CliCommand, keyspace = CACHE): void {
  keyspace
    .addFlags(command)
    .description('Stores a value under a key.')
    .argument('<key>', 'the key')
    .argument('[value]', 'the value, or - to read it from standard input')
    .option('--file <file>', 'read the value from a file')
    .option('--as <form>', `store as ${FORMS} (JSON converted to msgpack)`)
    .option('--type <name>', 'the protobuf message type, or the name of the custom serializer')
    .option('--ttl <time>', 'time to live, such as 10s; by default the item never expires')
    .option('--keep-ttl', 'keep the time to live of an existing item')
    .option('--if-absent', 'only if the key does not exist')
    .option('--if-present', 'only if the key exists')
    .option('--if-version <version>', 'only if the item has this version')
    .addHelpText('after', keyspace.adaptHelp(EXAMPLES))
    .handle<SetFlags>((shell, key: string, value?: string) => set(shell, keyspace, key, value));
}
