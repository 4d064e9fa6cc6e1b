/** `orlop watch`: prints the changes of keys as they happen. */
import type { WatchEvent } from '../../client/index.js';
import { addConnectionFlags, addDatabaseFlag, type ListFlags } from '../connectionFlags.js';
import { type CliCommand, print, type Shell, waitForDrain, warn } from '../context.js';
import { escapeControls, jsonText } from '../formatValue.js';
import { parseCountFlag } from '../numbers.js';
import { withClient } from '../withClient.js';

const EXAMPLES = `
Examples:
  orlop watch                                 every change, until interrupted
  orlop watch --prefix session: --count 1     wait for one change
  orlop watch --json | jq -r .key

Each line is "set KEY", "delete KEY", "clear", or "reset" if changes may have been missed.
Expiry and eviction are not reported. The command reconnects by itself.`;

function lineOf(event: WatchEvent, isJson: boolean): string {
  if (!('key' in event)) return isJson ? jsonText(event) : event.type;
  if (isJson) return jsonText({ ...event, version: String(event.version) });
  // A line feed in a key could pass for another event.
  return `${event.type} ${escapeControls(event.key).replaceAll('\n', '\\x0a')}`;
}

async function watch(shell: Shell<ListFlags>): Promise<void> {
  const { flags } = shell;
  let remaining = parseCountFlag(flags.count);
  await withClient(shell, async (client, keepReconnecting) => {
    const watcher = client.watch(flags.prefix);
    await watcher.ready;
    keepReconnecting();
    warn(shell, 'watching');
    for await (const event of watcher) {
      print(shell, lineOf(event, flags.json === true));
      await waitForDrain(shell);
      if (--remaining === 0) break;
    }
  });
}

export function define(command: CliCommand): void {
  addDatabaseFlag(addConnectionFlags(command))
    .description('Prints writes and deletes on all nodes as they happen.')
    .option('--prefix <text>', 'only keys with this prefix')
    .option('--count <number>', 'stop after this many events')
    .addHelpText('after', EXAMPLES)
    .handle(watch);
}
