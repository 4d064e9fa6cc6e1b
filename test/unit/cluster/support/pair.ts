import { Distributor } from '../../../../src/cluster/replication/distributor.js';
import { Reach } from '../../../../src/cluster/replication/reach.js';
import { Sender } from '../../../../src/cluster/replication/sender.js';
import { ClusterView } from '../../../../src/cluster/topology/view.js';
import { ResponseReader } from '../../../../src/protocol/answerReader.js';
import { MIB, Rig } from '../../../support/rig.js';
import { founding, member } from './clusters.js';

/** What a sender holds and sends, unless a test says otherwise. */
export const LIMITS = { window: 4 * MIB, capacity: 8 * MIB };

/** The view of `self` in a cluster of these nodes, each key with so many owners. */
export function viewOf(self: string, ids: readonly string[], replicas: number): ClusterView {
  const view = new ClusterView();
  view.identify(self);
  view.learn(
    founding(
      ids.map((id) => member(id)),
      replicas,
    ),
  );
  return view;
}

/** A node that has changes, its sender for one peer, and the peer's store. */
export class Pair {
  readonly node: Rig;
  readonly beside: Rig;
  readonly peer = new Rig();
  readonly reach = Reach.create(2);
  readonly row = this.reach.open('b') ?? 0;
  readonly givenUp: Uint8Array[] = [];
  readonly refused: number[] = [];
  readonly ahead: Uint8Array[] = [];
  readonly sender: Sender;
  readonly view: ClusterView;
  readonly distributor: Distributor;
  readonly feeds: ReturnType<Rig['arena']['openFeed']>[];
  nowMs = 0;

  constructor(limits = LIMITS, replicas = 2, ids = ['a', 'b'], feedBytes = MIB) {
    this.node = new Rig({ feedBytes, lanes: 2 });
    this.beside = this.node.beside(1);
    this.node.arena.publish(true, 'peers');
    this.feeds = [0, 1].map((lane) => this.node.arena.openFeed(lane, 'peers'));
    this.sender = new Sender({
      limits,
      givenUp: (frames) => this.givenUp.push(...frames),
      ahead: (frame) => this.ahead.push(frame),
      refused: (status) => this.refused.push(status),
    });
    this.view = viewOf('a', ids, replicas);
    this.distributor = new Distributor({
      feeds: this.feeds,
      view: this.view,
      reach: this.reach,
      clock: { nowMs: () => this.node.nowMs, monotonicMs: () => this.nowMs },
      senderOf: (id) => (id === 'b' ? this.sender : undefined),
      senders: () => [['b', this.sender] as const],
    });
    this.peer.grants = this.peer.arena.constant('GRANTS_PEER');
  }

  /** Has the peer carry a frame out, and its answers come back. */
  response(frame: Uint8Array): void {
    this.peer.nowMs = this.node.nowMs;
    for (const { bytes } of this.peer.send(frame)) {
      const reader = new ResponseReader();
      reader.reset(bytes);
      while (reader.next()) this.sender.answered(reader.id, reader.status, this.nowMs);
    }
  }

  /** Whether the peer has told that it has everything of both lanes. */
  get told(): boolean {
    const { exports } = this;
    return [0, 1].every((lane) => this.reach.has(this.row, lane, exports(lane)));
  }

  readonly exports = (lane: number): number => this.feeds[lane]?.position ?? 0;
}
