/** `orlop get`: prints the value of a key. */
import { writeFileSync } from 'node:fs';
import type { Command } from 'commander';
import { formatDuration } from '../../base/durations.js';
import type { Meta } from '../../protocol/apiTypes.js';
import type { ConnectionFlags } from '../connectionFlags.js';
import { print, type Shell, warn } from '../context.js';
import { EXIT, type ExitCode } from '../exitCodes.js';
import { fileBytes, formatValue, jsonText, jsonValue } from '../formatValue.js';
import { CACHE, type Keyspace } from '../keyspaces.js';
import { withClient } from '../withClient.js';

interface GetFlags extends ConnectionFlags {
  readonly out?: string;
  readonly meta?: boolean;
}

const EXAMPLES = `
Examples:
  orlop get greeting
  orlop get greeting --meta                   also the version and time to live
  orlop get photo:7 --out photo.jpg           the exact bytes
  orlop get session:7 --json | jq .value
  orlop get page || echo "not cached"         exits with 1 if the key does not exist`;

function asJson(key: string, item: Meta<unknown> | undefined): string {
  if (item === undefined) return jsonText({ key, found: false });
  const { version, ttlMs = null } = item;
  return jsonText({ key, found: true, ...jsonValue(item.value), version, ttl_ms: ttlMs });
}

function describe(item: Meta<unknown>): string {
  const expiry = item.ttlMs === undefined ? 'never expires' : `${formatDuration(item.ttlMs)} left`;
  return `version ${item.version}, ${expiry}`;
}

function show(item: Meta<unknown>, flags: GetFlags, shell: Shell): void {
  if (flags.out === undefined) {
    shell.stdout.write(formatValue(item.value, shell.stdout.isTTY === true));
  } else {
    writeFileSync(flags.out, fileBytes(item.value));
  }
  if (flags.meta) warn(shell, describe(item));
}

async function get(key: string, flags: GetFlags, shell: Shell, keyspace: Keyspace): Promise<void> {
  await withClient(flags, shell, async (client): Promise<ExitCode> => {
    const item = await keyspace.keysOf(client).getWithMeta(key);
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
    .option('--meta', 'print version and time to live to standard error')
    .addHelpText('after', keyspace.adaptHelp(EXAMPLES))
    .action((key: string, flags: GetFlags) => get(key, flags, shell, keyspace));
}
