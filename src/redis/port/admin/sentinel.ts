/**
 * The cluster as Sentinel clients see it. Every node with a plain Redis port is a sentinel, and
 * there are no replicas. Any node serves all keys, so the sentinels need not agree on a master.
 */
import { coalesce } from '../../../base/coalesce.js';
import { databasesIn, storedKey } from '../../../base/databases.js';
import { ENCODING_RAW } from '../../../protocol/wire.js';
import type { ProtocolHost } from '../../../server/ports/protocolServer.js';
import { membersOf } from '../../../topology/topology.js';
import type { ClusterView } from '../../../topology/view.js';
import { SWITCH_CHANNEL } from '../serverCommand.js';
import { clientHostOf } from './slotMap.js';

export interface Instance {
  /** The node's name. */
  readonly id: string;
  readonly host: string;
  readonly port: number;
}

/** The name that leads to any ready node. */
const ANY_NODE = 'orlop';
const ANY_KEY = Buffer.from('k');
/** node-redis misses `SWITCH_CHANNEL`, and follows the event that Sentinel sends after it. */
const REPLICA_CHANNEL = '+slave';

/** The live members that have a plain port. */
export function sentinelsOf(view: ClusterView): Instance[] {
  return membersOf(view.topology).flatMap((member) => {
    const { id } = member;
    const port = view.respPorts.get(id)?.plain;
    return port && view.isAlive(id) ? { id, host: clientHostOf(member), port } : [];
  });
}

/** The nodes to which clients may be sent, starting with this one. */
function readyNodesOf({ view, router, progress }: ProtocolHost): Instance[] {
  // With `--on-lost-majority continue`, a minority bypasses the other members and serves all keys.
  if (view.isInMinority && view.bypassed.length === 0) return [];
  const reason = router.notReadyReason?.code;
  const isReady = ({ id }: Instance): boolean =>
    id === view.self
      ? reason === undefined || reason === 'NO_MAJORITY'
      : view.isInSync(id) && !progress?.isPeerRecovering(id);
  return sentinelsOf(view)
    .filter((node) => isReady(node) && !view.isStopping(node.id))
    .sort((a, b) => Number(b.id === view.self) - Number(a.id === view.self));
}

/** The node for each name. Empty if none is ready, so that a client asks its next sentinel. */
export function mastersOf(thread: ProtocolHost, ready = readyNodesOf(thread)) {
  const { view, limits } = thread;
  const masters = new Map<string, Instance>();
  const [first] = ready;
  if (first === undefined) return masters;
  masters.set(ANY_NODE, first);
  for (const database of databasesIn(view.topology ? view.unsharded : (limits.unsharded ?? 0))) {
    const master = view.masterOf(storedKey(database, ANY_KEY));
    masters.set(`${ANY_NODE}-db${database}`, ready.find(({ id }) => id === master?.id) ?? first);
  }
  return masters;
}

/** Only to those who name the channel: an application's `PSUBSCRIBE *` expects no such events. */
function publish({ pubSub: { subscriptions } }: ProtocolHost, name: string, text: string): void {
  const channel = Buffer.from(name);
  const message = { channel, payload: Buffer.from(text), encoding: ENCODING_RAW, isSharded: false };
  for (const subscriber of subscriptions.subscribers) {
    if (subscriber.principal() === undefined) continue;
    if (subscriptions.of(subscriber, 'channel').has(name)) subscriber.send(message, undefined);
    if (subscriptions.of(subscriber, 'pattern').has(name)) subscriber.send(message, channel);
  }
}

function publishSwitch(thread: ProtocolHost, name: string, from: Instance, to: Instance): void {
  const [old, next] = [from, to].map(({ host, port }) => `${host} ${port}`);
  publish(thread, SWITCH_CHANNEL, `${name} ${old} ${next}`);
  publish(thread, REPLICA_CHANNEL, `slave ${from.host}:${from.port} ${old} @ ${name} ${next}`);
}

/** Tells the thread's subscribers when to leave a node, which closes no connection if it hangs. */
export function announceSwitches(thread: ProtocolHost): void {
  const { view, timers } = thread;
  let live: readonly Instance[] = [];
  let masters = new Map<string, Instance>();
  const compare = (): void => {
    const current = mastersOf(thread);
    if (current.size === 0) return;
    for (const [name, to] of current) {
      // Each node has given its own address for `ANY_NODE`.
      const left =
        name === ANY_NODE ? live.filter(({ id }) => !view.isAlive(id)) : [masters.get(name) ?? to];
      for (const from of left) if (from.id !== to.id) publishSwitch(thread, name, from, to);
    }
    live = sentinelsOf(view);
    masters = current;
  };
  const compareSoon = coalesce(timers, () => thread.guard(compare));
  view.onTopology(compareSoon);
  view.onLiveness(compareSoon);
  compareSoon();
}
