/** `orlop scan`: lists keys. */
import { InputError } from '../../base/errors.js';
import { literalPrefixOf, MAX_PATTERN_BYTES, matchesGlob } from '../../protocol/resp/glob.js';
import { addConnectionFlags, addDatabaseFlag, type ListFlags } from '../connectionFlags.js';
import type { CliCommand, Shell } from '../context.js';
import { parseCountFlag } from '../numbers.js';
import { printKey } from '../printKey.js';
import { withClient } from '../withClient.js';

const EXAMPLES = `
Examples:
  orlop scan                                  every key, one per line
  orlop scan 'user:*:cart'                    the keys that match a glob pattern
  orlop scan --prefix session: --count 20
  orlop scan --json | jq -r .key

Every key that exists throughout the scan is printed; a key that moves may be printed twice.`;

const PAGE_KEYS = 1_000;
const PROGRESS_KEYS = 20_000;

/** Shows on a terminal how far a search has come, until `clear` makes room for other output. */
function progressLine({ stderr }: Shell) {
  let isShown = false;
  return {
    show(text: string): void {
      isShown = stderr.isTTY === true;
      if (isShown) stderr.write(`\r${text}`);
    },
    clear(): void {
      if (isShown) stderr.write('\r\u001b[K');
      isShown = false;
    },
  };
}

async function scan(shell: Shell<ListFlags>, glob: string | undefined): Promise<void> {
  const limit = parseCountFlag(shell.flags.count);
  const pattern = glob === undefined ? undefined : Buffer.from(glob);
  if (pattern !== undefined && pattern.length > MAX_PATTERN_BYTES)
    throw new InputError(`the pattern must be at most ${MAX_PATTERN_BYTES} bytes`);
  const prefix = shell.flags.prefix ?? literalPrefixOf(pattern);
  const pageSize = pattern === undefined ? Math.min(limit, PAGE_KEYS) : PAGE_KEYS;
  const progress = progressLine(shell);
  await withClient(shell, async (client) => {
    let scanned = 0;
    let printed = 0;
    for await (const key of client.scanBytes({ prefix, pageSize })) {
      scanned += 1;
      if (pattern !== undefined && !matchesGlob(pattern, key)) {
        if (scanned % PROGRESS_KEYS === 0) progress.show(`${scanned} keys scanned`);
        continue;
      }
      progress.clear();
      await printKey(key, shell);
      printed += 1;
      if (printed >= limit) break;
    }
  }).finally(progress.clear);
}

export function define(command: CliCommand): void {
  addDatabaseFlag(addConnectionFlags(command))
    .description('Lists keys in no particular order, without blocking other clients.')
    .argument('[pattern]', 'only keys that match it: *, ?, [a-c] and \\, as in Redis')
    .option('--prefix <text>', 'only keys with this prefix')
    .option('--count <number>', 'stop after this many keys')
    .addHelpText('after', EXAMPLES)
    .handle(scan);
}
