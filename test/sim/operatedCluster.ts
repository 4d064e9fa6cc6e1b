/**
 * Simulated nodes with the production topology layer (`metadataNode.ts`) and the production strong
 * keyspace (`strongCluster.ts`), and the things that an operator can do to them.
 */
import type { Logger } from '../../src/base/logger.js';
import { recoveredTopology } from '../../src/cluster/metadata/forcedRecovery.js';
import { decodeHardState } from '../../src/cluster/metadata/hardState.js';
import { resign } from '../../src/cluster/metadata/resignation.js';
import { volatileStore } from '../../src/cluster/metadata/stateFile.js';
import { dropIdentityWithoutRaftFile } from '../../src/strong/openRaftStorage.js';
import type { Topology } from '../../src/topology/topology.js';
import { SILENT_LOG } from '../support/silentLog.js';
import type { Host } from './host.js';
import {
  createMetadataNode,
  hardStateStoreOf,
  type MetadataNode,
  type MetadataNodeOptions,
} from './metadataNode.js';
import { RaftDisk } from './raftDisk.js';
import { type Filter, StrongNode, type StrongOptions, type StrongPeers } from './strongCluster.js';
import type { World } from './world.js';

const RAFT_PORT = 7702;
/** Short enough for members to be removed within a run. */
const REPLACE_AFTER_MS = 20_000;

/** The flags that differ between the ways to start a cluster. */
export type Flags = Pick<MetadataNodeOptions, 'join' | 'expect' | 'hasDynamicSeeds'>;

/** A running process. */
export interface OperatedNode extends MetadataNode {
  readonly strong: StrongNode;
  readonly flags: Flags;
  readonly startedMs: number;
  readonly mayBeInOtherCluster: () => boolean;
  isStopping: boolean;
}

export class OperatedCluster implements StrongPeers {
  readonly world: World;
  readonly isDurable: boolean;
  readonly options: StrongOptions;
  readonly nodes = new Map<string, StrongNode>();
  readonly seenCalls = new Set<number>();
  readonly filter: Filter = () => true;
  readonly isLinkFailed = (_from: string, to: string): boolean => !this.nodes.has(to);
  lastCall = 0;
  readonly running = new Map<Host, OperatedNode>();
  /** The ids of the nodes that have dropped strong keys. */
  readonly droppers: string[] = [];
  readonly #disks = new Map<string, RaftDisk>();

  constructor(world: World, isDurable: boolean) {
    this.world = world;
    this.isDurable = isDurable;
    this.options = { hasDisks: isDurable };
  }

  diskOf(id: string): RaftDisk {
    const disk = this.#disks.get(id) ?? new RaftDisk(this.world.host(id));
    this.#disks.set(id, disk);
    return disk;
  }

  start(host: Host, flags: Flags): void {
    if (host.running) return;
    const { isDurable } = this;
    const directory = {
      list: () => ['cluster.memory', ...(this.diskOf(host.id).chunks ? ['cluster.raft'] : [])],
      remove: () => host.disk.crash(true),
      syncFolder: () => {},
    };
    dropIdentityWithoutRaftFile(directory, host.id, SILENT_LOG);
    let flag = false;
    const mayBeInOtherCluster = (): boolean => flag;
    const log: Logger = { ...SILENT_LOG, warn: () => void this.droppers.push(host.id) };
    const strong = new StrongNode(this, host, '', { port: RAFT_PORT, log, mayBeInOtherCluster });
    const node = createMetadataNode(host, {
      ...flags,
      isDurable,
      strong,
      store: isDurable ? hardStateStoreOf(host) : volatileStore,
      replaceAfterMs: REPLACE_AFTER_MS,
      onUnconfirmed: (value) => {
        flag = value;
      },
    });
    const startedMs = this.world.nowMs;
    this.nodes.set(host.id, strong);
    this.running.set(host, {
      ...node,
      strong,
      flags,
      startedMs,
      mayBeInOtherCluster,
      isStopping: false,
    });
    host.start(() => ({
      stop: () => {
        this.running.delete(host);
        strong.stop();
        node.stop();
      },
    }));
  }

  /** SIGKILL and, with `wipe`, a new disk. */
  kill(host: Host, wipe = false): void {
    host.crash(wipe);
    if (wipe) this.#disks.delete(host.id);
  }

  /** SIGTERM, with the steps of `src/node/runningNode.ts`. */
  stop(host: Host, onStopped: () => void): void {
    const node = this.running.get(host);
    if (node === undefined || node.isStopping) return;
    node.isStopping = true;
    const leave = (): void =>
      node.gossip.leave(() => {
        this.kill(host);
        onStopped();
      });
    node.strong.groups.handOver(!this.isDurable, () => {
      if (this.isDurable) leave();
      else resign({ ...node, timers: host.timers }, leave);
    });
  }

  /** The topology that a node has, in its memory or on its disk. */
  topologyOn(host: Host): Topology | undefined {
    const node = this.running.get(host);
    if (node !== undefined) return node.controller.metadata.topology;
    const saved = hardStateStoreOf(host).load();
    return saved && decodeHardState(saved).current;
  }

  /** `orlop cluster recover` on `node`. Throws `ChangeError` if that is refused. */
  recover({ view, controller: { metadata } }: OperatedNode): void {
    const topology = metadata.topology as Topology;
    const reports = new Map(
      [...this.running.values()].map(({ host, view: { topology: known } }) => [
        host.id,
        { cluster: known?.cluster, topologyVersion: known?.version },
      ]),
    );
    const ids = topology.target.members.map(({ id }) => id);
    const confirmed = ids.filter((id) => reports.get(id)?.cluster !== topology.cluster);
    const isAlive = (id: string): boolean => view.isAlive(id);
    metadata.force(recoveredTopology({ self: view.self, topology, isAlive, reports, confirmed }));
  }

  /** `orlop cluster reset-shard` on `node`, for the shards that have no leader. */
  resetShards({ host, view, strong, controller }: OperatedNode): void {
    const all = [...this.nodes.values()].flatMap(({ groups }) => groups.status());
    for (const { shard } of strong.groups.replicas) {
      if (all.some((status) => status.shard === shard && status.role === 'leader')) continue;
      const change = { shard, generation: host.clock.nowMs(), founder: view.instanceId };
      controller.metadata.propose({ kind: 'resetShard', ...change });
    }
  }
}
