/** `orlop cluster`: defines the subcommands that inspect and change a cluster. */
import { slotOf } from '../../base/slot.js';
import { textBytes } from '../../protocol/text.js';
import { defineChanges, subcommand } from '../cluster/changes.js';
import { showNodes, showSlots, showStatus, watchStatus } from '../cluster/views.js';
import { type CliCommand, printResult, type Shell } from '../context.js';

const EXAMPLES = `
Examples:
  orlop cluster status                      nodes, data distribution and health issues
  orlop cluster status --check              the same, and exits with 1 unless it is healthy
  orlop cluster watch                       the status, refreshed every second
  orlop cluster slots 866                   the owners of a slot
  orlop cluster keyslot user:7              the slot of a key, as in Redis Cluster
  orlop cluster keyslot '{user:7}:cart'     keys with the same hash tag share a slot
  orlop cluster leave --url node-3:7700     migrates its data and stops
  orlop cluster forget node-3               removes a permanently failed node`;

function keyslot(shell: Shell, key: string): void {
  const slot = slotOf(textBytes(key));
  printResult(shell, { key, slot }, String(slot));
}

export function define(cluster: CliCommand): void {
  cluster.description('Inspects and changes a cluster.').addHelpText('after', EXAMPLES);
  subcommand(cluster, 'status', 'show nodes, data distribution and health issues')
    .description('Shows the cluster as seen by the node.')
    .option('--check', 'exit with 1 unless the cluster is healthy')
    .handle(showStatus);
  subcommand(cluster, 'nodes', 'list the members as seen by the node')
    .description('Lists the gossip members and their states.')
    .handle(showNodes);
  subcommand(cluster, 'slots', 'show partition ownership')
    .description('Shows how many partitions each node owns, or the owners of one slot.')
    .argument('[slot]', 'slot number')
    .handle(showSlots);
  defineChanges(cluster);
  subcommand(cluster, 'watch', 'show the status continuously')
    .description('Shows the status and migration progress every second until interrupted.')
    .handle(watchStatus);
  cluster
    .command('keyslot')
    .summary('print the slot of a key')
    .description(
      'Prints which of the 16384 slots a key belongs to. Does not connect to a node. ' +
        '"orlop cluster status --json" has the slot of each unsharded database.',
    )
    .argument('<key>', 'the key, as text')
    .option('--json', 'print JSON')
    .handle(keyslot);
}
