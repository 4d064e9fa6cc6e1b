/** `orlop ping`: checks that a node responds. */
import { formatDuration } from '../../base/durations.js';
import { addConnectionFlags, type ConnectionFlags } from '../connectionFlags.js';
import { type CliCommand, printResult, type Shell } from '../context.js';
import { parseCount } from '../numbers.js';
import { withClient } from '../withClient.js';

interface PingFlags extends ConnectionFlags {
  readonly count: string;
}

const EXAMPLES = `
Examples:
  orlop ping                                  exits with 0 if the node responds
  orlop ping --count 10
  until orlop ping --timeout 1s; do sleep 1; done`;

async function ping(shell: Shell<PingFlags>): Promise<void> {
  const count = parseCount(shell.flags.count, '--count', 1_000_000);
  await withClient(shell, async (client) => {
    // The first ping includes connection setup, so it is not measured.
    await client.ping();
    for (let i = 0; i < count; i++) {
      const roundTripMs = await client.ping();
      const text = `pong after ${formatDuration(roundTripMs)}`;
      printResult(shell, { round_trip_ms: roundTripMs }, text);
    }
  });
}

export function define(command: CliCommand): void {
  addConnectionFlags(command)
    .description('Checks that the node responds and prints the round-trip time.')
    .option('--count <number>', 'number of pings', '1')
    .addHelpText('after', EXAMPLES)
    .handle(ping);
}
