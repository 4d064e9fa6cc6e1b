/**
 * A scripted fault that random faults produce in only about one seed in a hundred: one of a key's
 * three owners misses a write, and then one of the other two loses all its data. A quorum read must
 * return the write or fail.
 *
 *   a ──set, quorum──▶ x      a and b are partitioned      x is wiped and restarts
 *                             b reads at quorum: b and x lack the write, only a has it
 *
 * The wiped node cannot reach `a`, and repairing from `b` alone must not complete its recovery.
 */
import type { FullNode } from './fullNode.js';
import type { Host } from './host.js';
import type { World } from './world.js';

export interface WipeAfterWriteDeps {
  readonly world: World;
  /** The owners of the key. */
  readonly owners: readonly Host[];
  readonly nodeOf: (host: Host) => FullNode | undefined;
  /** `set` and `get` access the key at `quorum`. */
  readonly set: (node: FullNode) => void;
  readonly get: (node: FullNode) => void;
  /** Crashes a host and erases its data. */
  readonly wipe: (host: Host) => void;
  readonly restart: (host: Host) => void;
}

const REPLICATE_MS = 300;
const DOWN_MAX_MS = 500;
const READ_INTERVAL_MS = 25;
const READ_DURATION_MS = 2_500;

/** Runs the script to its end and heals the network. */
export function wipeAfterWrite({
  world,
  owners,
  nodeOf,
  set,
  get,
  wipe,
  restart,
}: WipeAfterWriteDeps): void {
  const first = world.random.below(owners.length);
  const [writerHost, readerHost, victim] = [...owners.slice(first), ...owners.slice(0, first)];
  const writerNode = writerHost && nodeOf(writerHost);
  const readerNode = readerHost && nodeOf(readerHost);
  if (writerNode === undefined || readerNode === undefined || victim === undefined) {
    throw new Error('a wipe after a write needs three owners');
  }
  world.cut(writerHost as Host, readerHost as Host);
  set(writerNode);
  world.run(REPLICATE_MS);
  wipe(victim);
  world.cut(writerHost as Host, victim);
  world.run(1 + world.random.below(DOWN_MAX_MS));
  restart(victim);
  for (let elapsedMs = 0; elapsedMs < READ_DURATION_MS; elapsedMs += READ_INTERVAL_MS) {
    get(readerNode);
    world.run(READ_INTERVAL_MS);
  }
  world.network.heal();
}
