/**
 * What a storm does by chance once in a hundred seeds, on purpose, and in calm: of the three owners
 * of a key one is not told of a change that the other two have, and then one of those two loses
 * everything. Who asks at `quorum` now has to be told of the change, or nothing.
 *
 *   a ──set, quorum──▶ x      a, b cut off from each other      x loses all and is back
 *                             b reads at quorum: b and x lack it, and only a has it
 *
 * Who lost everything can't reach the one who knows: to have compared itself with the other one is
 * not enough to count.
 */
import type { DataNode } from './dataNode.js';
import type { Host } from './host.js';
import { GOSSIP_PORT } from './memberNode.js';
import type { World } from './world.js';

/** What an ambush is laid with. */
export interface AmbushDeps {
  readonly world: World;
  /** The owners of the key. */
  readonly owners: readonly Host[];
  readonly nodeOf: (host: Host) => DataNode | undefined;
  /** Writes, or reads, the key at `quorum`. */
  readonly set: (node: DataNode) => void;
  readonly get: (node: DataNode) => void;
  /** A host loses everything. */
  readonly wipe: (host: Host) => void;
  readonly restart: (host: Host) => void;
}

const TOLD_MS = 300;
const DOWN_MAX_MS = 500;
const READ_MS = 25;
const READS_MS = 2_500;

/** Lays one, and lets time pass until it is over. */
export function ambush({ world, owners, nodeOf, set, get, wipe, restart }: AmbushDeps): void {
  const first = world.random.below(owners.length);
  const [knower, reader, victim] = [...owners.slice(first), ...owners.slice(0, first)];
  const writer = knower && nodeOf(knower);
  const asked = reader && nodeOf(reader);
  if (writer === undefined || asked === undefined || victim === undefined) {
    throw new Error('an ambush takes three owners');
  }
  divide(world, knower as Host, reader as Host);
  set(writer);
  world.run(TOLD_MS);
  wipe(victim);
  divide(world, knower as Host, victim);
  world.run(1 + world.random.below(DOWN_MAX_MS));
  restart(victim);
  for (let sinceMs = 0; sinceMs < READS_MS; sinceMs += READ_MS) {
    get(asked);
    world.run(READ_MS);
  }
  world.network.mend();
}

function divide({ network }: World, a: Host, b: Host): void {
  const [here, there] = [`${a.address}:${GOSSIP_PORT}`, `${b.address}:${GOSSIP_PORT}`];
  network.cut(here, there);
  network.cut(there, here);
}
