/** `orlop ttl`: prints the remaining time to live of a key. */
import type { Command } from 'commander';
import { formatDuration } from '../../base/durations.js';
import {
  addConnectionFlags,
  addConsistencyFlags,
  type ConnectionFlags,
} from '../connectionFlags.js';
import { print, type Shell, warn } from '../context.js';
import { EXIT, type ExitCode } from '../exitCodes.js';
import { jsonText } from '../formatValue.js';
import { withClient } from '../withClient.js';

interface TtlFlags extends ConnectionFlags {
  readonly ms?: boolean;
}

const EXAMPLES = `
Examples:
  orlop ttl session:7                         prints 29.5m, or never
  orlop ttl session:7 --ms                    prints 1770000, or -1 for never`;

function formatTtl(ttlMs: number | undefined, inMs: boolean): string {
  if (inMs) return String(ttlMs ?? -1);
  return ttlMs === undefined ? 'never' : formatDuration(ttlMs);
}

async function ttl(key: string, flags: TtlFlags, shell: Shell): Promise<void> {
  await withClient(flags, shell, async (client): Promise<ExitCode> => {
    const remainingMs = await client.ttl(key);
    const found = remainingMs !== undefined;
    const ttlMs = Number.isFinite(remainingMs) ? remainingMs : undefined;
    if (flags.json) print(shell, jsonText({ key, found, ttl_ms: ttlMs ?? null }));
    else if (!found) warn(shell, `orlop: key "${key}" not found`);
    else print(shell, formatTtl(ttlMs, flags.ms === true));
    return found ? EXIT.ok : EXIT.negative;
  });
}

export function define(command: Command, shell: Shell): void {
  addConsistencyFlags(addConnectionFlags(command))
    .description('Prints the remaining time to live of a key.')
    .argument('<key>', 'the key')
    .option('--ms', 'print milliseconds')
    .addHelpText('after', EXAMPLES)
    .action((key: string, flags: TtlFlags) => ttl(key, flags, shell));
}
