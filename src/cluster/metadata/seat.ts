/**
 * The seat of a real node in its council: what it is told by settings, its memory in the data
 * folder, and the view of the cluster that the rest of the node goes by.
 */
import { systemClock } from '../../base/clock.js';
import { InputError } from '../../base/errors.js';
import { FormatError } from '../../base/fields.js';
import type { Log } from '../../base/logger.js';
import { systemRandom } from '../../base/random.js';
import { systemTimers } from '../../base/timers.js';
import type { Config } from '../../config/config.js';
import { DataKeys } from '../../persistence/disk/dataKeys.js';
import { encryptedDevice } from '../../persistence/disk/device.js';
import type { Gossip } from '../membership/gossip.js';
import { isPresent } from '../membership/member.js';
import { type Configuration, membersOf } from '../topology/configuration.js';
import type { Founding } from '../topology/founding.js';
import type { ClusterView } from '../topology/view.js';
import { type SeatedCouncil, startCouncil } from './controller.js';
import type { MemoryStore } from './council.js';
import { foundingFor } from './founders.js';
import { decodeMemory } from './memory.js';
import { MemoryDamagedError, memoryFile, noMemoryFile } from './memoryFile.js';
import { vainTerms } from './vainTerms.js';

/** What a seat is made from. */
export interface SeatDeps {
  readonly gossip: Gossip;
  readonly config: Config;
  /** What the file of nodes to join lists. */
  readonly listed: readonly string[];
  readonly log: Log;
  readonly view: ClusterView;
  /** The memory of agreements can't be written any more. */
  readonly failed: (error: Error) => void;
  /** There is no memory of any cluster: what this node may have had before is lost. */
  readonly blank: () => void;
  /** Whether a member that was passed over has what its successors have. */
  readonly hasCaughtUp: (id: string) => boolean;
}

/** The founding as settings have it: with all that are listed to be joined, or else alone. */
function foundingOf({ gossip, listed, config }: SeatDeps): Founding {
  const { cluster: name, join, joinFile, strategy, partitioner, replicas } = config.cluster;
  const others = [...join, ...listed];
  const isAlone = others.length === 0 && joinFile === undefined;
  const id = Buffer.from(systemRandom.bytes(8)).toString('hex');
  const terms = { name, strategy, partitioner, replicas };
  return foundingFor(gossip, isAlone ? undefined : others, id, terms);
}

function storeFor({ dataDir, dataKeys = [] }: Config): MemoryStore {
  if (dataDir === undefined) return noMemoryFile;
  return memoryFile(encryptedDevice(new DataKeys(dataKeys)), dataDir, systemRandom);
}

function logLearned(configuration: Configuration, self: string, log: Log): void {
  const { cluster, number, layout, leaving } = configuration;
  const members = layout.members.map(({ id }) => id);
  const facts = { cluster, number, members, moving: leaving !== undefined };
  const belongs = members.includes(self);
  log.info(facts, belongs ? 'configuration learned' : 'configuration learned, this node is not in');
}

/** Tells once which settings have no effect: each step of the cluster is learned anew. */
function vainTeller({ cluster }: Config, log: Log): (configuration: Configuration) => void {
  const told = new Set<string>();
  return (configuration) => {
    for (const line of vainTerms(cluster, configuration)) {
      if (!told.has(line)) log.warn({}, line);
      told.add(line);
    }
  };
}

/** Keeps the view informed of who can't be reached. */
function watchLiveness(gossip: Gossip, view: ClusterView): void {
  const look = (): void => {
    const present = new Set(
      gossip
        .members()
        .filter(isPresent)
        .map(({ id }) => id),
    );
    const ids = membersOf(view.configuration).map(({ id }) => id);
    view.setAway(ids.filter((id) => !present.has(id)));
  };
  gossip.onChange(look);
  view.onConfiguration(look);
}

/** Runs what reads the memory of agreements. Throws `InputError` when that is damaged. */
function remembering<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    if (!(error instanceof MemoryDamagedError || error instanceof FormatError)) throw error;
    throw new InputError(`the memory of the cluster is of no use: ${error.message}`);
  }
}

/**
 * The name by which the configuration in the data folder knows this node, if there is one. Throws
 * `InputError` when the memory is damaged.
 */
export function rememberedName(config: Config): string | undefined {
  const kept = remembering(() => storeFor(config).load());
  if (kept === undefined) return undefined;
  const { boot, current } = remembering(() => decodeMemory(kept));
  return membersOf(current).find((member) => member.boot === boot)?.id;
}

/** Seats a node whose gossip is about to start. Throws `InputError` when its memory is damaged. */
export function seatCouncil(deps: SeatDeps): SeatedCouncil {
  const { gossip, config, log, view } = deps;
  watchLiveness(gossip, view);
  const { replaceAfterMs } = config.cluster;
  const tellVain = vainTeller(config, log);
  return remembering(() =>
    startCouncil({
      gossip,
      clock: systemClock,
      timers: systemTimers,
      random: systemRandom,
      founding: foundingOf(deps),
      store: storeFor(config),
      custody: { replaceAfterMs, hasCaughtUp: deps.hasCaughtUp },
      blank: deps.blank,
      learned: (configuration) => {
        logLearned(configuration, gossip.self.id, log);
        tellVain(configuration);
        view.learn(configuration);
      },
      refused: (change, why) => log.warn({ change: change.kind, why }, 'a change was refused'),
      waiting: (why) => log.warn({ why }, 'this node has no cluster yet'),
      failed: (error) => {
        log.error({ reason: error.message }, 'this node votes no more');
        deps.failed(error);
      },
    }),
  );
}
