/**
 * A simulated node that takes part in a cluster, put together as `src/cluster` does it for a real
 * one: membership, its council, and what operators tell it to do. It has no data, so what is to
 * move has arrived at once.
 */

import type { Gossip } from '../../src/cluster/membership/gossip.js';
import { isPresent } from '../../src/cluster/membership/member.js';
import { type SeatedCouncil, startCouncil } from '../../src/cluster/metadata/controller.js';
import type { MemoryStore } from '../../src/cluster/metadata/council.js';
import { Departure } from '../../src/cluster/metadata/departure.js';
import { foundingFor } from '../../src/cluster/metadata/founders.js';
import { Invitations } from '../../src/cluster/metadata/invitations.js';
import type { Strategy } from '../../src/cluster/topology/configuration.js';
import { ClusterView } from '../../src/cluster/topology/view.js';
import { Calls } from '../../src/cluster/transport/calls.js';
import type { Host } from './host.js';
import { addressOf, type MemberOptions, memberNode } from './memberNode.js';

const FILE = 'cluster.memory';
const SETTLE_MS = 500;

/** How a node takes part. */
export interface SeatOptions extends Partial<MemberOptions> {
  readonly strategy?: Strategy;
  readonly replaceAfterMs?: number;
}

/** A node that takes part in a cluster. */
export interface SeatedNode {
  readonly host: Host;
  readonly gossip: Gossip;
  readonly view: ClusterView;
  readonly seat: SeatedCouncil;
  readonly invitations: Invitations;
  readonly departure: Departure;
  /** What it said about having no cluster. */
  readonly waits: readonly string[];
  /** In which clusters it was told that it may lack what it had acknowledged there. */
  readonly lacks: readonly string[];
}

/** The memory of a host's disk. */
export function storeOf({ disk }: Host): MemoryStore {
  return {
    load: () => disk.read(FILE),
    save: (bytes, done) => disk.write(FILE, bytes, () => done()),
  };
}

function watchLiveness(gossip: Gossip, view: ClusterView): void {
  const look = (): void => {
    const present = gossip.members().filter(isPresent);
    const members = view.configuration?.layout.members ?? [];
    const away = members.filter(({ id }) => !present.some((one) => one.id === id));
    view.setAway(away.map(({ id }) => id));
  };
  gossip.onChange(look);
  view.onConfiguration(look);
}

/** Starts a node; without addresses to join it is told to found a cluster alone. */
export function startSeated(host: Host, options: SeatOptions = {}): SeatedNode {
  const { join = [], strategy = 'multi-master', replaceAfterMs = 600_000 } = options;
  let node: SeatedNode | undefined;
  host.start(() => {
    const { gossip, discovery } = memberNode(host, { ...options, join });
    const { clock, timers, random } = host;
    const view = new ClusterView();
    view.identify(host.id);
    watchLiveness(gossip, view);
    const waits: string[] = [];
    const lacks: string[] = [];
    let isLacking = false;
    const cluster = Buffer.from(random.bytes(8)).toString('hex');
    const terms = { name: 'sim', strategy, partitioner: 'hash', replicas: 3 } as const;
    const seat = startCouncil({
      gossip,
      founding: foundingFor(gossip, join.length > 0 ? join : undefined, cluster, terms),
      clock,
      timers,
      random,
      store: storeOf(host),
      custody: { replaceAfterMs, hasCaughtUp: () => true },
      blank: () => {
        isLacking = true;
      },
      learned: (configuration) => {
        if (isLacking) lacks.push(configuration.cluster);
        isLacking = false;
        view.learn(configuration);
      },
      refused: () => undefined,
      waiting: (why) => waits.push(why),
      failed: (error) => {
        throw error;
      },
    });
    view.identify(host.id, seat.council.me.boot);
    const calls = new Calls(gossip.links);
    const { council } = seat;
    const invitations = new Invitations({ calls, view, council, discovery, own: addressOf(host) });
    const departure = new Departure({ view, seat, timers, hasDelivered: () => true });
    timers.every(SETTLE_MS, () => {
      const { leaving, number = 0 } = view.configuration ?? {};
      if (leaving !== undefined && seat.isSteward) council.wish({ kind: 'settle', number });
    });
    node = { host, gossip, view, seat, invitations, departure, waits, lacks };
    gossip.start();
    return {
      stop: () => {
        seat.stop();
        gossip.stop();
      },
    };
  });
  return node as unknown as SeatedNode;
}

/** The members that a node knows of, after the first digits of its cluster: `3f2a a b`. */
export function clusterSeenBy({ view }: SeatedNode): string {
  const { cluster = 'none', layout } = view.configuration ?? {};
  const ids = layout?.members.map(({ id }) => id) ?? [];
  return [cluster.slice(0, 4), ...ids].join(' ');
}
