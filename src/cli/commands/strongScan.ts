/** `orlop strong scan` and `orlop strong locks`. */
import { formatDuration } from '../../base/durations.js';
import type { HeldLock } from '../../protocol/strongScan.js';
import { addConnectionFlags, type ListFlags } from '../connectionFlags.js';
import { type CliCommand, print, type Shell } from '../context.js';
import { jsonText, printable } from '../formatValue.js';
import { parseCountFlag } from '../numbers.js';
import { printKey } from '../printKey.js';
import { formatTable } from '../table.js';
import { withClient } from '../withClient.js';

const SCAN_EXAMPLES = `
Examples:
  orlop strong scan --prefix config:
  orlop strong scan '*:balance' --count 20`;

const LOCKS_EXAMPLES = `
Examples:
  orlop strong locks
  orlop strong locks 'job:*' --json | jq .waiters`;

const PAGE_KEYS = 1_000;

function rowOf({ name, holder, token, ttlMs, waiters, waiterCount }: HeldLock): string[] {
  const unlisted = waiterCount > waiters.length ? [`${waiterCount - waiters.length} more`] : [];
  const left = ttlMs === undefined ? '-' : formatDuration(1000 * Math.ceil(ttlMs / 1000));
  const queue = [...waiters, ...unlisted].join(', ');
  return [name, holder || '-', `${token}`, left, queue || '-'].map(printable);
}

function listLocks(shell: Shell<ListFlags>, match: string | undefined): Promise<void> {
  const { flags } = shell;
  const limit = parseCountFlag(flags.count);
  return withClient(shell, async (client) => {
    const locks: HeldLock[] = [];
    for await (const lock of client.strong.locks({ prefix: flags.prefix, match }))
      if (locks.push(lock) >= limit) break;
    locks.sort((a, b) => (a.name < b.name ? -1 : 1));
    const head = ['LOCK', 'HOLDER', 'TOKEN', 'LEFT', 'WAITERS'];
    if (!flags.json) return print(shell, formatTable([head, ...locks.map(rowOf)]));
    for (const { ttlMs, waiterCount, ...lock } of locks)
      print(shell, jsonText({ ...lock, ttl_ms: ttlMs, waiter_count: waiterCount }));
  });
}

function listKeys(shell: Shell<ListFlags>, match: string | undefined): Promise<void> {
  const limit = parseCountFlag(shell.flags.count);
  const options = { prefix: shell.flags.prefix, match, pageSize: Math.min(limit, PAGE_KEYS) };
  return withClient(shell, async (client) => {
    let printed = 0;
    for await (const key of client.strong.scanBytes(options)) {
      await printKey(key, shell);
      if (++printed >= limit) break;
    }
  });
}

function addListFlags(command: CliCommand): CliCommand {
  return addConnectionFlags(command)
    .argument('[pattern]', 'only names that match it: *, ?, [a-c] and \\, as in Redis')
    .option('--prefix <text>', 'only names with this prefix')
    .option('--count <number>', 'stop after this many');
}

export function defineLists(strong: CliCommand): void {
  addListFlags(strong.command('scan'))
    .summary('list keys')
    .description('Lists the strong keys in no particular order. Locks are left out.')
    .addHelpText('after', SCAN_EXAMPLES)
    .handle(listKeys);
  addListFlags(strong.command('locks'))
    .summary('list held locks')
    .description('Lists the held locks, with their holders and their waiters in order.')
    .addHelpText('after', LOCKS_EXAMPLES)
    .handle(listLocks);
}
