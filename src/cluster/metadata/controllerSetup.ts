/**
 * Sets up the controller of a real node: bootstrap settings from the configuration, hard state from
 * the data directory, logging, and updates of the cluster view that the rest of the node reads.
 */

import { InputError } from '../../base/errors.js';
import { FormatError } from '../../base/fields.js';
import type { Logger } from '../../base/logger.js';
import { systemRandom } from '../../base/random.js';
import type { Runtime } from '../../base/runtime.js';
import type { Config } from '../../config/config.js';
import { savedStateFolder } from '../../config/stateFolder.js';
import { encryptedDevice, systemDevice } from '../../persistence/disk/device.js';
import { DataKeys } from '../../persistence/disk/encryption.js';
import { failFastDevice, writeBehindDevice } from '../../persistence/disk/writeBehind.js';
import type { Bootstrap } from '../../topology/bootstrap.js';
import { membersOf, type Topology } from '../../topology/topology.js';
import { clusterVersionOf } from '../../topology/versions.js';
import type { ClusterView } from '../../topology/view.js';
import { advertisedClientAddress } from '../discovery/advertisedAddress.js';
import { readJoinFile } from '../discovery/joinFile.js';
import { isDynamic } from '../discovery/loadProvider.js';
import type { Gossip } from '../membership/gossip.js';
import { isPresent } from '../membership/member.js';
import { bootstrapFor, ignoredSettings } from './bootstrap.js';
import { Controller, type ControllerDeps } from './controller.js';
import { decodeHardState, type HardState } from './hardState.js';
import type { HardStateStore } from './metadataService.js';
import type { ReconcilePolicy } from './reconcile.js';
import { startingVersion } from './startingVersion.js';
import { readStateFile, stateFile, volatileStore } from './stateFile.js';

export interface ControllerSetupDeps
  extends Pick<
      ControllerDeps,
      | 'gossip'
      | 'durableDatabases'
      | 'hasRemotes'
      | 'holdsStrongKeys'
      | 'isNameDisputed'
      | 'joinCheck'
      | 'onEmptyState'
      | 'onFailure'
      | 'onUnconfirmed'
      | 'unreachable'
    >,
    Omit<ReconcilePolicy, 'replaceAfterMs'> {
  readonly config: Config;
  readonly runtime: Runtime;
  /** Replaces the state file in the data directory. */
  readonly hardStateStore?: HardStateStore | undefined;
  /** The number of shards of the strong keys that the node brings along, if it has any. */
  readonly savedShards?: number | undefined;
  readonly log: Logger;
  readonly view: ClusterView;
  /** Called before any thread has the topology. */
  readonly beforeTopology: (topology: Topology) => void;
  /** Called when the reason why the node has no cluster changes. */
  readonly onWaitReason: (reason: string) => void;
}

/** The configured seeds or, without any, this node alone. */
function configuredBootstrap(deps: ControllerSetupDeps): Bootstrap {
  const { gossip, config, runtime } = deps;
  const { cluster: name, join, joinFile, strategy, partitioner, replicas } = config.cluster;
  const others = [...join, ...(joinFile === undefined ? [] : readJoinFile(joinFile).addresses)];
  const isAlone =
    others.length === 0 && joinFile === undefined && config.cluster.discovery === undefined;
  const id = Buffer.from(runtime.random.bytes(8)).toString('hex');
  const count = deps.savedShards ?? config.cluster.strongShards;
  const shards = { count, generation: runtime.clock.nowMs() };
  const clusterVersion = startingVersion(config);
  const { bootstrapExpect, discovery, unsharded } = config.cluster;
  const settings = { name, strategy, partitioner, replicas, unsharded, shards, clusterVersion };
  // A single node with nowhere to look for others has nothing to wait for.
  const expect = isAlone && bootstrapExpect === 1 ? undefined : bootstrapExpect;
  const dynamic = {
    expect,
    hasDynamicSeeds: isDynamic(discovery),
    isDurable: savedStateFolder(config) !== undefined,
    hasRandomPort: (config.cluster.gossipPort ?? config.port) === 0,
  };
  return bootstrapFor(gossip, isAlone ? undefined : others, id, settings, dynamic);
}

export function hardStateStoreIn(folder: string, config: Config): HardStateStore {
  const { dataKeys = [], onDiskFull } = config;
  const device = writeBehindDevice(encryptedDevice(new DataKeys(dataKeys)));
  return stateFile(device, folder, systemRandom, onDiskFull === 'continue');
}

function storeFor(config: Config): HardStateStore {
  const folder = savedStateFolder(config);
  return folder === undefined ? volatileStore : hardStateStoreIn(folder, config);
}

function diskOf(config: Config): ControllerDeps['disk'] {
  const folder = savedStateFolder(config);
  return folder === undefined ? undefined : { device: failFastDevice(systemDevice), folder };
}

function logTopology(topology: Topology, self: string, log: Logger): void {
  const { cluster, version, target, previous } = topology;
  const members = target.members.map(({ id }) => id);
  const versions = { version, clusterVersion: clusterVersionOf(topology) };
  const demoted = target.members.filter((member) => member.demoted).map(({ id }) => id);
  const migrating = previous !== undefined;
  const fields = { clusterId: cluster, ...versions, members, demoted, migrating };
  const isMember = members.includes(self);
  log.info(fields, isMember ? 'topology updated' : 'topology updated; this node is not a member');
}

/** Returns a topology listener that warns once about each ignored bootstrap setting. */
function ignoredSettingsLogger(config: Config, log: Logger): (topology: Topology) => void {
  const logged = new Set<string>();
  return (topology) => {
    for (const line of ignoredSettings(config, topology)) {
      if (!logged.has(line)) log.warn({}, line);
      logged.add(line);
    }
  };
}

/** Keeps the view's down members and Redis ports up to date. */
export function watchLiveness(gossip: Gossip, view: ClusterView): void {
  const update = (): void => {
    const present = new Set(gossip.members().flatMap((it) => (isPresent(it) ? it.id : [])));
    const ids = membersOf(view.topology).map(({ id }) => id);
    const ports = gossip
      .members()
      .map((it) => [it.id, { plain: it.plainRespPort, cluster: it.respPort }] as const);
    view.setRespPorts(new Map(ports.filter(([, { plain, cluster }]) => plain ?? cluster)));
    view.setDown(ids.filter((id) => !present.has(id)));
  };
  gossip.onChange(update);
  view.onTopology(update);
}

/** Turns the errors of a corrupt state file into an `InputError`. */
export function withStateErrors<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    if (!(error instanceof FormatError)) throw error;
    throw new InputError(`cannot load the cluster state: ${error.message}`);
  }
}

/**
 * This node's name in the saved topology, if any. Throws `InputError` if the state file is corrupt.
 */
export function savedNodeName(config: Config): string | undefined {
  const saved = withStateErrors(() => storeFor(config).load());
  return saved && nodeNameIn(withStateErrors(() => decodeHardState(saved)));
}

/** Writes nothing. Returns undefined instead of throwing; the controller's start reports that. */
function peekHardState(config: Config): HardState | undefined {
  const { dataKeys = [] } = config;
  const folder = savedStateFolder(config);
  if (folder === undefined) return undefined;
  try {
    return decodeHardState(readStateFile(encryptedDevice(new DataKeys(dataKeys)), folder));
  } catch {
    return undefined;
  }
}

/** Like `savedNodeName`, but writes nothing, and returns undefined instead of throwing. */
export function peekNodeName(config: Config): string | undefined {
  const saved = peekHardState(config);
  return saved && nodeNameIn(saved);
}

function nodeNameIn({ instanceId, current }: HardState): string | undefined {
  return membersOf(current).find((member) => member.instanceId === instanceId)?.id;
}

/** Throws `InputError` if the state file is corrupt. */
export function setUpController(deps: ControllerSetupDeps): Controller {
  const { gossip, config, log, view } = deps;
  const { replaceAfterMs } = config.cluster;
  const warnIgnored = ignoredSettingsLogger(config, log);
  return withStateErrors(
    () =>
      new Controller({
        ...deps,
        ...deps.runtime,
        clientAddress: advertisedClientAddress(config.cluster, gossip.self),
        bootstrap: configuredBootstrap(deps),
        store: deps.hardStateStore ?? storeFor(config),
        disk: deps.hardStateStore === undefined ? diskOf(config) : undefined,
        policy: { replaceAfterMs, hasLostState: deps.hasLostState, isReadOnly: deps.isReadOnly },
        onTopology: (topology) => {
          logTopology(topology, gossip.self.id, log);
          warnIgnored(topology);
          deps.beforeTopology(topology);
          view.setTopology(topology);
        },
        onRejected: (change, reason) =>
          log.warn({ change: change.kind, reason }, 'topology change rejected'),
        onWaiting: (reason) => log.warn({ reason }, 'waiting to join a cluster'),
        onWaitReason: (reason, isConflict) => {
          deps.onWaitReason(reason);
          if (isConflict) log.error({ reason }, 'the settings allow no bootstrap');
          else if (config.cluster.bootstrapExpect !== undefined)
            log.info({ reason }, 'waiting to bootstrap or join a cluster');
        },
        onFailure: (error) => {
          log.error({ reason: error.message }, 'metadata consensus stopped');
          deps.onFailure(error);
        },
      }),
  );
}
