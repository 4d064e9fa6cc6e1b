/** `orlop cluster`: defines the subcommands that inspect and change a cluster. */
import type { Command } from 'commander';
import { slotOf } from '../../base/slot.js';
import { textBytes } from '../../protocol/text.js';
import {
  addNode,
  forgetNode,
  leaveCluster,
  raiseVersion,
  rebalance,
  recoverCluster,
  replaceNode,
  resetShard,
  setRate,
  setWeight,
  splitRange,
} from '../cluster/changes.js';
import { showNodes, showSlots, showStatus, watchStatus } from '../cluster/views.js';
import { addConnectionFlags, type ConnectionFlags } from '../connectionFlags.js';
import { print, type Shell } from '../context.js';
import { jsonText } from '../formatValue.js';

const EXAMPLES = `
Examples:
  orlop cluster status                      nodes, data distribution and health issues
  orlop cluster watch                       the same, refreshed every second
  orlop cluster slots 866                   the owners of a slot
  orlop cluster keyslot user:7              the slot of a key, as in Redis Cluster
  orlop cluster keyslot '{user:7}:cart'     keys with the same hash tag share a slot
  orlop cluster leave --url node-3:7700     migrates its data and stops
  orlop cluster forget node-3               removes a permanently failed node`;

interface KeyslotFlags {
  readonly json?: boolean;
}

function keyslot(key: string, flags: KeyslotFlags, shell: Shell): void {
  const slot = slotOf(textBytes(key));
  print(shell, flags.json === true ? jsonText({ key, slot }) : String(slot));
}

const FORCE = ['--force', 'remove it even if keys lose a copy, or their only one'] as const;

/** Adds a subcommand that connects to a node. */
function subcommand(cluster: Command, name: string, summary: string): Command {
  return addConnectionFlags(cluster.command(name)).summary(summary);
}

function defineChanges(cluster: Command, shell: Shell): void {
  subcommand(cluster, 'add', 'add a standalone node to the cluster')
    .description('Makes a standalone node dissolve its one-node cluster and join this one.')
    .argument('<address>', 'its gossip address, HOST:GOSSIP_PORT')
    .option('--discard-strong-keys', 'add it even if it has strong keys, which it sets aside')
    .action((address: string, flags: ConnectionFlags) => addNode(address, flags, shell));
  subcommand(cluster, 'set-weight', 'set the weight of a node')
    .description('Sets the weight of a member: its share of the data relative to the others.')
    .argument('<node>', 'node name')
    .argument('<weight>', '0 to 1000; 0 stores no data')
    .action((id: string, weight: string, flags: ConnectionFlags) =>
      setWeight(id, weight, flags, shell),
    );
  subcommand(cluster, 'split', 'split a range')
    .description('Splits a range at a key. Requires the range partitioner.')
    .argument('<key>', 'first key of the new range, as text')
    .action((key: string, flags: ConnectionFlags) => splitRange(key, flags, shell));
  subcommand(cluster, 'rebalance', 'reset nodes to their configured weights')
    .description('Resets each owner to the weight it was started with, unless that is 0.')
    .action((flags: ConnectionFlags) => rebalance(flags, shell));
  subcommand(cluster, 'set-rate', 'set the migration rate limit')
    .description('Sets the migration rate limit of every node, until that node restarts.')
    .argument('<rate>', 'bytes per second, 64kb to 16gb')
    .argument(
      '[threshold]',
      'percent above its fair share at which a node is unbalanced, 1 to 1000',
    )
    .action((rate: string, threshold: string | undefined, flags: ConnectionFlags) =>
      setRate(rate, threshold, flags, shell),
    );
  subcommand(cluster, 'replace', 'replace a dead node with a standby')
    .description('Gives the partitions and weight of a member to a standby member with weight 0.')
    .argument('<node>', 'the dead member')
    .argument('<standby>', 'the standby member')
    .action((id: string, by: string, flags: ConnectionFlags) => replaceNode(id, by, flags, shell));
  subcommand(cluster, 'forget', 'remove a permanently failed node')
    .description('Removes a member that is down. The other nodes take over its partitions.')
    .argument('<node>', 'node name')
    .option(...FORCE)
    .action((id: string, flags: ConnectionFlags) => forgetNode(id, flags, shell));
  subcommand(cluster, 'recover', 'continue with a surviving minority')
    .description(
      'Removes the lost members of a cluster that has no majority left. Writes that only they ' +
        'have are given up. If they are still running, there are two clusters until they meet ' +
        'again. Without an argument, names the lost members and changes nothing.',
    )
    .argument('[lost]', 'the names of all lost members, separated by commas')
    .action((lost: string | undefined, flags: ConnectionFlags) =>
      recoverCluster(lost, flags, shell),
    );
  subcommand(cluster, 'reset-shard', 'start shards anew that have lost their majority')
    .description(
      'Deletes all strong keys and locks of a shard whose voters are gone for good, and makes it ' +
        'available again. Without --confirm, names the shards and changes nothing.',
    )
    .argument('<shard>', 'a shard number, or "all" for every shard without a majority')
    .option('--confirm <shards>', 'the numbers of the shards to reset, separated by commas')
    .action((shard: string, flags: ConnectionFlags) => resetShard(shard, flags, shell));
  subcommand(cluster, 'raise-version', 'finish an upgrade by raising the cluster version')
    .description(
      'Turns on the formats and commands of a new release, once every member runs it. This ' +
        'cannot be undone: nodes can no longer be rolled back to an earlier release.',
    )
    .argument('[version]', 'by default, the highest that any member supports')
    .action((version: string | undefined, flags: ConnectionFlags) =>
      raiseVersion(version, flags, shell),
    );
}

export function define(cluster: Command, shell: Shell): void {
  cluster.description('Inspects and changes a cluster.').addHelpText('after', EXAMPLES);
  subcommand(cluster, 'status', 'show nodes, data distribution and health issues')
    .description('Shows the cluster as seen by the node.')
    .action((flags: ConnectionFlags) => showStatus(flags, shell));
  subcommand(cluster, 'nodes', 'list the members as seen by the node')
    .description('Lists the gossip members and their states.')
    .action((flags: ConnectionFlags) => showNodes(flags, shell));
  subcommand(cluster, 'slots', 'show partition ownership')
    .description('Shows how many partitions each node owns, or the owners of one slot.')
    .argument('[slot]', 'slot number')
    .action((slot: string | undefined, flags: ConnectionFlags) => showSlots(slot, flags, shell));
  defineChanges(cluster, shell);
  subcommand(cluster, 'leave', 'decommission the node')
    .description('Makes the node migrate its data to the other nodes and stop.')
    .option(...FORCE)
    .action((flags: ConnectionFlags) => leaveCluster(flags, shell));
  subcommand(cluster, 'watch', 'show the status continuously')
    .description('Shows the status and migration progress every second until interrupted.')
    .action((flags: ConnectionFlags) => watchStatus(flags, shell));
  cluster
    .command('keyslot')
    .summary('print the slot of a key')
    .description(
      'Prints which of the 16384 slots a key belongs to. Does not connect to a node. ' +
        '"orlop cluster status" has the slot of each unsharded database.',
    )
    .argument('<key>', 'the key, as text')
    .option('--json', 'print JSON')
    .action((key: string, flags: KeyslotFlags) => keyslot(key, flags, shell));
}
