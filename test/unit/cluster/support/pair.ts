import { FanOut } from '../../../../src/cluster/replication/fanOut.js';
import { Sender } from '../../../../src/cluster/replication/sender.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import type { ResponseCallback } from '../../../../src/pipeline/sessions/localClient.js';
import { ResponseReader } from '../../../../src/protocol/responseReader.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { MIB, Rig } from '../../../support/rig.js';
import { firstTopology, member } from './clusters.js';

/** Default outbox limits. */
export const LIMITS = { window: 4 * MIB, capacity: 8 * MIB };

/** For a sender that never gets BEHIND. */
export const NO_LOCAL_STORE = { clock: { nowMs: () => 0 }, sendLocal: () => {} };

/** The view of `self` in a cluster of `ids` with the given replication factor. */
export function viewOf(self: string, ids: readonly string[], replicas: number): ClusterView {
  const view = new ClusterView();
  view.identify(self);
  view.setTopology(
    firstTopology(
      ids.map((id) => member(id)),
      replicas,
    ),
  );
  return view;
}

/** A node, its sender for one peer, and that peer's store. */
export class Pair {
  readonly node: Rig;
  readonly otherLane: Rig;
  readonly peer = new Rig({ feedBytes: MIB });
  readonly progress: ReplicationProgress;
  readonly row: number;
  /** The sender's requests to its own store that have no response yet. */
  readonly reads: { request: Uint8Array; callback: ResponseCallback }[] = [];
  readonly dropped: Uint8Array[] = [];
  readonly rejected: number[] = [];
  readonly deferred: Uint8Array[] = [];
  readonly sender: Sender;
  readonly view: ClusterView;
  readonly fanOut: FanOut;
  readonly feeds: ReturnType<Rig['arena']['openFeed']>[];
  nowMs = 0;

  constructor(
    limits = LIMITS,
    replicas = 2,
    ids = ['a', 'b'],
    feedBytes = MIB,
    { lanes, arenas } = { lanes: 2, arenas: 1 },
  ) {
    this.node = new Rig({ feedBytes, lanes, arenas, memoryBytes: arenas * 16 * MIB });
    this.progress = ReplicationProgress.create(lanes * arenas);
    this.row = this.progress.peers.allocateRow('b') ?? 0;
    this.otherLane = this.node.onLane(1);
    this.node.store.publish(true, 'peers');
    this.feeds = this.node.store.openAllFeeds('peers');
    this.sender = new Sender({
      limits,
      clock: { nowMs: () => this.node.nowMs },
      sendLocal: (request, callback) => this.reads.push({ request, callback }),
      onDropped: (frames) => this.dropped.push(...frames),
      onFutureTimestamp: (frame) => this.deferred.push(frame),
      onRejected: (status) => this.rejected.push(status),
    });
    this.view = viewOf('a', ids, replicas);
    const flow = { whenSent: () => true, onOverflow() {} };
    this.fanOut = new FanOut({
      feeds: this.feeds,
      arenas: this.node.store.arenas.length,
      view: this.view,
      progress: this.progress,
      clock: { nowMs: () => this.node.nowMs, monotonicMs: () => this.nowMs },
      peers: new Map([['b', { sender: this.sender, row: this.row, flow, hasRoom: true }]]),
    });
    this.peer.permissions = this.peer.arena.constant('PERMISSIONS_PEER');
  }

  /** Executes a frame on the peer and passes the responses to the sender. */
  deliver(frame: Uint8Array): void {
    this.peer.nowMs = this.node.nowMs;
    for (const { bytes } of this.peer.send(frame)) {
      const reader = new ResponseReader();
      reader.reset(bytes);
      while (reader.next()) this.sender.receive(reader, this.nowMs);
    }
  }

  /** Responds to the sender's requests to its own store, including those that follow from them. */
  finishReads(): void {
    for (let read = this.reads.shift(); read !== undefined; read = this.reads.shift()) {
      const reader = new ResponseReader();
      reader.reset(this.node.send(read.request)[0]?.bytes ?? new Uint8Array());
      read.callback(reader.next() ? reader : undefined);
    }
  }

  /** Whether the peer has acknowledged the round of the last pump. */
  get allAcked(): boolean {
    return this.progress.peers.ackedRound(this.row) === this.progress.round;
  }
}
