/**
 * Keeps a decommissioned node out of its cluster until an operator adds it. Its supervisor may
 * restart it at once, and it would then ask for admission like any new node.
 *
 * A node with a data directory remembers this in the empty file `cluster.left`. One without looks
 * like a new node even to itself, so it leaves its name in a list that gossip spreads, and the
 * members ignore its requests. That list lasts for as long as any node runs. A node changes only
 * its own entry, and does so again if a concurrent change has won.
 */
import { messageOf } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import type { Random } from '../../base/random.js';
import { removeFile, replaceFile } from '../../persistence/disk/atomicFile.js';
import type { Device } from '../../persistence/disk/device.js';
import { readText, textBytes } from '../../protocol/text.js';
import type { Gossip } from '../membership/gossip.js';
import { APP_STATE_MAX } from '../membership/message.js';

const FILE_NAME = 'cluster.left';
/** The topic of the list in gossip's application state. */
const TOPIC = 128;
/** A version grows by a random step, so that concurrent changes of the list seldom tie. */
const MAX_VERSION_STEP = 2 ** 20;

export const DEPARTED_REASON =
  'this node was decommissioned, and joins again only after "orlop cluster add"';

export interface DeparturesDeps {
  readonly gossip: Pick<Gossip, 'self' | 'publishState' | 'onAppState'>;
  readonly random: Random;
  readonly log?: Logger | undefined;
  /** Absent without a data directory. */
  readonly disk?: { readonly device: Device; readonly folder: string } | undefined;
}

export class Departures {
  readonly #deps: DeparturesDeps;
  /** The oldest first. */
  #names: readonly string[] = [];
  #version = 0;
  /** Whether this node has left. Undefined while only the list can tell. */
  #hasLeft: boolean | undefined;

  /** Call before gossip starts. */
  constructor(deps: DeparturesDeps) {
    this.#deps = deps;
    const { gossip, disk } = deps;
    if (disk?.device.list(disk.folder).includes(FILE_NAME)) this.#hasLeft = true;
    gossip.onAppState(TOPIC, (version, bytes) => {
      this.#version = version;
      this.#names = readText(bytes).split(' ').filter(Boolean);
      this.#updateOwnEntry();
    });
  }

  /** Whether this node must not ask for admission. */
  get hasLeft(): boolean {
    return this.#hasLeft ?? this.isListed(this.#deps.gossip.self.id);
  }

  /** Whether the members must ignore the join requests of node `id`. */
  isListed(id: string): boolean {
    return this.#names.includes(id);
  }

  setHasLeft(hasLeft: boolean): void {
    if (hasLeft !== (this.#hasLeft ?? false)) this.#save(hasLeft);
    this.#hasLeft = hasLeft;
    this.#updateOwnEntry();
  }

  #save(hasLeft: boolean): void {
    const { disk, log } = this.#deps;
    if (disk === undefined) return;
    const { device, folder } = disk;
    try {
      if (hasLeft) replaceFile(device, folder, FILE_NAME, new Uint8Array(0));
      else removeFile(device, folder, FILE_NAME);
    } catch (error) {
      // A node with a broken disk must still be able to leave.
      log?.warn({ hasLeft, reason: messageOf(error) }, `cannot update the file ${FILE_NAME}`);
    }
  }

  #updateOwnEntry(): void {
    const { gossip, random, disk } = this.#deps;
    const { id } = gossip.self;
    const belongs = this.hasLeft && (disk === undefined || this.#hasLeft === undefined);
    if (belongs === this.isListed(id)) return;
    const names = belongs ? [...this.#names, id] : this.#names.filter((name) => name !== id);
    while (names.join(' ').length > APP_STATE_MAX) names.shift();
    this.#names = names;
    this.#version += 1 + random.below(MAX_VERSION_STEP);
    gossip.publishState(TOPIC, this.#version, textBytes(names.join(' ')));
  }
}
