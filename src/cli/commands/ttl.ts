/** `orlop ttl`: prints the remaining time to live of a key. */
import { formatDuration } from '../../base/durations.js';
import type { ConnectionFlags } from '../connectionFlags.js';
import { type CliCommand, printNegative, printResult, type Shell } from '../context.js';
import { CACHE } from '../keyspaces.js';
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

async function ttl(shell: Shell<TtlFlags>, key: string): Promise<void> {
  await withClient(shell, async (client) => {
    const remainingMs = await client.ttl(key);
    const found = remainingMs !== undefined;
    const ttlMs = Number.isFinite(remainingMs) ? remainingMs : undefined;
    const json = { key, found, ttl_ms: ttlMs ?? null };
    if (found) printResult(shell, json, formatTtl(ttlMs, shell.flags.ms === true));
    else printNegative(shell, json, `key "${key}" not found`);
  });
}

export function define(command: CliCommand): void {
  CACHE.addFlags(command)
    .description('Prints the remaining time to live of a key.')
    .argument('<key>', 'the key')
    .option('--ms', 'print milliseconds')
    .addHelpText('after', EXAMPLES)
    .handle(ttl);
}
