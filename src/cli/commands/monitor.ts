/** `orlop monitor`: prints the requests of all clients as they arrive. */
import { systemRandom } from '../../base/random.js';
import { sleep, systemTimers } from '../../base/timers.js';
import { inOrder, livePath, POLL_MS, quotedWords, skippedIn } from '../../prompt/liveRequests.js';
import type { LiveRequest, LiveRequests } from '../../protocol/http/diagnostics.js';
import {
  addConnectionFlags,
  addDatabaseFlag,
  type ClientShell,
  type ListFlags,
  scopeOption,
} from '../connectionFlags.js';
import { type CliCommand, print, type Shell, waitForDrain, warn } from '../context.js';
import { jsonText, printable } from '../formatValue.js';
import { fetchFromNode, tryEachNode } from '../nodeHttp.js';
import { parseCountFlag } from '../numbers.js';

interface MonitorFlags extends ListFlags {
  readonly scope: string;
  readonly client?: string;
}

const EXAMPLES = `
Examples:
  orlop monitor
  orlop monitor --prefix session: --client checkout --count 10
  orlop monitor --json | jq -r .key

Keys and values are shown only if your role may read them.`;

function lineOf(request: LiveRequest & { node: string }): string {
  const { time_ms, node, protocol, client, database = 0, strong } = request;
  const source = printable(
    `${node} ${protocol} [${strong ? 'strong' : database} ${client.trim()}]`,
  );
  return `${new Date(time_ms).toISOString()} ${source} ${quotedWords(request)}`;
}

async function monitor(shell: Shell<MonitorFlags>): Promise<void> {
  const { scope, prefix, client, database } = shell.flags;
  const path = livePath({ id: systemRandom.below(2 ** 32), scope, prefix, client, database });
  let remaining = parseCountFlag(shell.flags.count);
  let unreachable: readonly string[] = [];
  let current: ClientShell | undefined;
  const poll = (node: ClientShell): Promise<LiveRequests> => {
    current = node;
    return fetchFromNode(path, node);
  };
  const pollAny = () => tryEachNode(shell, poll);
  for (;;) {
    // The subscriptions would expire if each poll waited for a first address that hangs.
    const page = await (current ? poll(current).catch(pollAny) : pollAny());
    const started = page.nodes.filter((it) => it.started).map((it) => it.node);
    if (started.length > 0) warn(shell, `monitoring ${started.join(', ')} from now on`);
    const lost = page.unreachable.filter((node) => !unreachable.includes(node));
    if (lost.length > 0) warn(shell, `no response from ${lost.join(', ')}`);
    unreachable = page.unreachable;
    for (const request of inOrder(page)) {
      print(shell, shell.flags.json ? jsonText(request) : lineOf(request));
      if (--remaining === 0) return;
    }
    if (skippedIn(page) > 0) warn(shell, `skipped ${skippedIn(page)} requests; a filter may help`);
    await waitForDrain(shell);
    await sleep(systemTimers, POLL_MS);
  }
}

export function define(command: CliCommand): void {
  addDatabaseFlag(addConnectionFlags(command), 'all')
    .description('Prints the requests of all protocols as they arrive, or a sample at high rates.')
    .option('--prefix <text>', 'only requests for keys with this prefix')
    .option('--client <text>', 'only clients whose name or address contains this')
    .option('--count <number>', 'stop after this many requests')
    .addOption(scopeOption())
    .addHelpText('after', EXAMPLES)
    .handle(monitor);
}
