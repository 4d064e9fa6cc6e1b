/**
 * The slot table: the placement of a topology in finished form, for clients that do not compute
 * it. It is sent as JSON, so that they can skip what they do not know (`docs/reference/wire.md`).
 *
 * It lists the owners that have the data, which during a migration are the previous ones. It
 * follows from the topology alone, so one version has the same table on every node.
 */
import { DATABASES, isInMask } from '../base/databases.js';
import { slotOfDatabase } from '../base/slot.js';
import { byOwners, placementOf } from './placement.js';
import { lastInSync, rulesOf } from './roles.js';
import { clientAddressOf, durableDatabasesOf, membersOf, type Topology } from './topology.js';

/** Property names are the JSON keys on the wire. */
export interface SlotTable {
  readonly cluster: string;
  readonly version: number;
  readonly nodes: readonly TableNode[];
  readonly databases: readonly TableDatabase[];
  /** With the `hash` partitioner. */
  readonly slots?: readonly TableRow<number>[];
  /** With the `range` partitioner. The first keys are in hex, which sorts like their bytes. */
  readonly ranges?: readonly TableRow<string>[];
}

interface TableNode {
  readonly name: string;
  readonly address: string;
  readonly zone: string;
}

interface TableDatabase {
  /** Which of a row's owners serves reads without forwarding them. */
  readonly read: 'any' | 'first' | 'last';
  /** The routing slot of all keys, if the database is unsharded. */
  readonly slot?: number;
}

/** The slots or keys from `from` up to the next row. */
interface TableRow<Start> {
  readonly from: Start;
  /** Indexes into `nodes`, with the master first. */
  readonly owners: readonly number[];
}

function databasesOf(topology: Topology): TableDatabase[] {
  const durable = durableDatabasesOf(topology);
  const read = rulesOf(topology.strategy).reads === 'tail' ? 'last' : 'any';
  return Array.from({ length: DATABASES }, (_, database) => ({
    read: isInMask(durable, database) ? 'first' : read,
    ...(isInMask(topology.target.unsharded ?? 0, database) && { slot: slotOfDatabase(database) }),
  }));
}

function hexOf(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('');
}

export function slotTableOf(topology: Topology): SlotTable {
  const { cluster, version, partitioner, target, previous: layout = target } = topology;
  const members = membersOf(topology);
  const indexes = new Map(members.map(({ id }, index) => [id, index]));
  const placement = placementOf(layout, partitioner);
  const ownersOf = byOwners(placement, (owners) =>
    lastInSync(owners).map(({ id }) => indexes.get(id) as number),
  );
  const nodes = members.map((member) => ({
    name: member.id,
    address: clientAddressOf(member),
    zone: member.zone,
  }));
  const table = { cluster, version, nodes, databases: databasesOf(topology) };
  if (partitioner === 'range') {
    const ranges = layout.ranges.map(({ from }, at) => ({
      from: hexOf(from),
      owners: ownersOf(at),
    }));
    return { ...table, ranges };
  }
  const runs = placement.runs.map(({ from }) => ({ from, owners: ownersOf(from) }));
  const slots = runs.filter(({ owners }, at) => owners.join() !== runs[at - 1]?.owners.join());
  return { ...table, slots };
}
