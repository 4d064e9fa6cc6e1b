/** `orlop ping`: checks that a node responds. */
import type { Command } from 'commander';
import { formatDuration } from '../../base/durations.js';
import { addConnectionFlags, type ConnectionFlags } from '../connectionFlags.js';
import { print, type Shell } from '../context.js';
import { EXIT, type ExitCode } from '../exitCodes.js';
import { jsonText } from '../formatValue.js';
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

async function ping(flags: PingFlags, shell: Shell): Promise<void> {
  const count = parseCount(flags.count, '--count', 1_000_000);
  await withClient(flags, shell, async (client): Promise<ExitCode> => {
    // The first ping includes connection setup, so it is not measured.
    await client.ping();
    for (let i = 0; i < count; i++) {
      const roundTripMs = await client.ping();
      if (flags.json) print(shell, jsonText({ round_trip_ms: roundTripMs }));
      else print(shell, `pong after ${formatDuration(roundTripMs)}`);
    }
    return EXIT.ok;
  });
}

export function define(command: Command, shell: Shell): void {
  addConnectionFlags(command)
    .description('Checks that the node responds and prints the round-trip time.')
    .option('--count <number>', 'number of pings', '1')
    .addHelpText('after', EXAMPLES)
    .action((flags: PingFlags) => ping(flags, shell));
}
