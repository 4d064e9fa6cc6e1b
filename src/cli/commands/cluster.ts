/** `orlop cluster`: defines the subcommands that inspect and change a cluster. */
import { Argument, type Command } from 'commander';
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

/** A subcommand that connects to a node. */
interface Subcommand {
  readonly name: string;
  readonly summary: string;
  readonly description: string;
  readonly parameters: readonly (readonly [name: string, help: string])[];
  readonly option?: readonly [flags: string, help: string];
  readonly run: (
    values: readonly (string | undefined)[],
    flags: ConnectionFlags,
    shell: Shell,
  ) => Promise<void>;
}

const FORCE = ['--force', 'remove it even if keys lose a copy, or their only one'] as const;

const SUBCOMMANDS: readonly Subcommand[] = [
  {
    name: 'status',
    summary: 'show nodes, data distribution and health issues',
    description: 'Shows the cluster as seen by the node.',
    parameters: [],
    run: (_, flags, shell) => showStatus(flags, shell),
  },
  {
    name: 'nodes',
    summary: 'list the members as seen by the node',
    description: 'Lists the gossip members and their states.',
    parameters: [],
    run: (_, flags, shell) => showNodes(flags, shell),
  },
  {
    name: 'slots',
    summary: 'show partition ownership',
    description: 'Shows how many partitions each node owns, or the owners of one slot.',
    parameters: [['[slot]', 'slot number']],
    run: ([slot], flags, shell) => showSlots(slot, flags, shell),
  },
  {
    name: 'add',
    summary: 'add a standalone node to the cluster',
    description: 'Makes a standalone node dissolve its one-node cluster and join this one.',
    parameters: [['<address>', 'its gossip address, HOST:GOSSIP_PORT']],
    option: ['--discard-strong-keys', 'add it even if it has strong keys, which it sets aside'],
    run: ([address = ''], flags, shell) => addNode(address, flags, shell),
  },
  {
    name: 'set-weight',
    summary: 'set the weight of a node',
    description: 'Sets the weight of a member: its share of the data relative to the others.',
    parameters: [
      ['<node>', 'node name'],
      ['<weight>', '0 to 1000; 0 stores no data'],
    ],
    run: ([id = '', weight = ''], flags, shell) => setWeight(id, weight, flags, shell),
  },
  {
    name: 'split',
    summary: 'split a range',
    description: 'Splits a range at a key. Requires the range partitioner.',
    parameters: [['<key>', 'first key of the new range, as text']],
    run: ([key = ''], flags, shell) => splitRange(key, flags, shell),
  },
  {
    name: 'rebalance',
    summary: 'reset nodes to their configured weights',
    description: 'Resets each owner to the weight it was started with, unless that is 0.',
    parameters: [],
    run: (_, flags, shell) => rebalance(flags, shell),
  },
  {
    name: 'set-rate',
    summary: 'set the migration rate limit',
    description: 'Sets the migration rate limit of every node, until that node restarts.',
    parameters: [
      ['<rate>', 'bytes per second, 64kb to 16gb'],
      ['[threshold]', 'percent above its fair share at which a node is unbalanced, 1 to 1000'],
    ],
    run: ([rate = '', threshold], flags, shell) => setRate(rate, threshold, flags, shell),
  },
  {
    name: 'replace',
    summary: 'replace a dead node with a standby',
    description: 'Gives the partitions and weight of a member to a standby member with weight 0.',
    parameters: [
      ['<node>', 'the dead member'],
      ['<standby>', 'the standby member'],
    ],
    run: ([id = '', by = ''], flags, shell) => replaceNode(id, by, flags, shell),
  },
  {
    name: 'forget',
    summary: 'remove a permanently failed node',
    description: 'Removes a member that is down. The other nodes take over its partitions.',
    parameters: [['<node>', 'node name']],
    option: FORCE,
    run: ([id = ''], flags, shell) => forgetNode(id, flags, shell),
  },
  {
    name: 'recover',
    summary: 'continue with a surviving minority',
    description:
      'Removes the lost members of a cluster that has no majority left. Writes that only they ' +
      'have are given up. If they are still running, there are two clusters until they meet ' +
      'again. Without an argument, names the lost members and changes nothing.',
    parameters: [['[lost]', 'the names of all lost members, separated by commas']],
    run: ([lost], flags, shell) => recoverCluster(lost, flags, shell),
  },
  {
    name: 'reset-shard',
    summary: 'start shards anew that have lost their majority',
    description:
      'Deletes all strong keys and locks of a shard whose voters are gone for good, and makes it ' +
      'available again. Without --confirm, names the shards and changes nothing.',
    parameters: [['<shard>', 'a shard number, or "all" for every shard without a majority']],
    option: ['--confirm <shards>', 'the numbers of the shards to reset, separated by commas'],
    run: ([shard = ''], flags, shell) => resetShard(shard, flags, shell),
  },
  {
    name: 'raise-version',
    summary: 'finish an upgrade by raising the cluster version',
    description:
      'Turns on the formats and commands of a new release, once every member runs it. This ' +
      'cannot be undone: nodes can no longer be rolled back to an earlier release.',
    parameters: [['[version]', 'by default, the highest that any member supports']],
    run: ([version], flags, shell) => raiseVersion(version, flags, shell),
  },
  {
    name: 'leave',
    summary: 'decommission the node',
    description: 'Makes the node migrate its data to the other nodes and stop.',
    parameters: [],
    option: FORCE,
    run: (_, flags, shell) => leaveCluster(flags, shell),
  },
  {
    name: 'watch',
    summary: 'show the status continuously',
    description: 'Shows the status and migration progress every second until interrupted.',
    parameters: [],
    run: (_, flags, shell) => watchStatus(flags, shell),
  },
];

function addSubcommand(command: Command, subcommand: Subcommand, shell: Shell): void {
  const { name, summary, description, parameters, option, run } = subcommand;
  const sub = addConnectionFlags(command.command(name)).summary(summary).description(description);
  for (const [parameter, help] of parameters) sub.addArgument(new Argument(parameter, help));
  if (option !== undefined) sub.option(...option);
  sub.action(async (...args: unknown[]) => {
    const values = args.slice(0, parameters.length) as (string | undefined)[];
    await run(values, args[parameters.length] as ConnectionFlags, shell);
  });
}

export function define(command: Command, shell: Shell): void {
  command.description('Inspects and changes a cluster.').addHelpText('after', EXAMPLES);
  for (const subcommand of SUBCOMMANDS) addSubcommand(command, subcommand, shell);
  command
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
