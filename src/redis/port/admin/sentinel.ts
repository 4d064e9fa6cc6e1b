/**
 * The cluster as Sentinel clients see it. Every node with a plain Redis port is a sentinel, and
 * there are no replicas. Any node serves all keys, so the sentinels need not agree on `ANY_NODE`.
 */
import { coalesce } from '../../../base/coalesce.js';
import { ALL_DATABASES, databasesIn, storedKey } from '../../../base/databases.js';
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
/** node-redis 6.4.0 misses `SWITCH_CHANNEL`, and follows the event that Sentinel sends after it. */
const REPLICA_CHANNEL = '+slave';

/** The live members that have a plain port. */
export function sentinelsOf(view: ClusterView): Instance[] {
  return membersOf(view.topology).flatMap((member) => {
    const { id } = member;
    const port = view.respPorts.get(id)?.plain;
    return port && view.isAlive(id) ? { id, host: clientHostOf(member), port } : [];
  });
}

/** With `--on-lost-majority continue`, a minority bypasses the others and serves all keys. */
function isLeftOut(view: ClusterView): boolean {
  return view.isInMinority && view.bypassed.length === 0;
}

function isReady({ router }: ProtocolHost): boolean {
  const reason = router.notReadyReason?.code;
  return reason === undefined || reason === 'NO_MAJORITY';
}

/** A node that starts has no topology, or the one that it saved before it stopped. */
function knowsTopology(thread: ProtocolHost): boolean {
  return !isLeftOut(thread.view) && (thread.view.hasConfirmedRoles || isReady(thread));
}

/**
 * Whether a member is down for certain. While a majority seems to be alive, that takes a demotion,
 * because a node that is being cut off finds the others dead one by one.
 */
function hasFailed(view: ClusterView, id: string): boolean {
  return !view.isAlive(id) && !(view.isInSync(id) && view.hasMajority);
}

/** This node if it is ready, and otherwise another one that is. */
function readyNodeOf(thread: ProtocolHost): Instance | undefined {
  const { view, progress } = thread;
  if (isLeftOut(view)) return undefined;
  const ready = sentinelsOf(view).filter(({ id }) => {
    if (view.isStopping(id)) return false;
    return id === view.self
      ? isReady(thread)
      : view.isInSync(id) && !progress?.peers.isRecovering(id);
  });
  return ready.find(({ id }) => id === view.self) ?? ready[0];
}

/**
 * The master in the agreed topology, so that all nodes name the same one. A ready node stands in
 * only for a master that clients cannot use and that will not be replaced.
 */
function databaseMasterOf(thread: ProtocolHost, database: number): Instance | undefined {
  const { view } = thread;
  const id = view.masterOf(storedKey(database, ANY_KEY))?.id;
  if (id === undefined || !knowsTopology(thread)) return undefined;
  if (!view.isAlive(id) && !hasFailed(view, id)) return undefined;
  return sentinelsOf(view).find((node) => node.id === id) ?? readyNodeOf(thread);
}

/**
 * The names that may exist, each with its node if this one knows it. A standalone node passes its
 * address, which all names lead to.
 */
export function mastersOf(thread: ProtocolHost, standalone?: Instance) {
  const { view, limits } = thread;
  const masters = new Map([[ANY_NODE, standalone ?? readyNodeOf(thread)]]);
  const unsharded = view.topology ? view.unsharded : (limits.unsharded ?? 0);
  const isCertain = standalone !== undefined || (view.topology && knowsTopology(thread));
  for (const database of databasesIn(isCertain ? unsharded : ALL_DATABASES))
    masters.set(`${ANY_NODE}-db${database}`, standalone ?? databaseMasterOf(thread, database));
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

/**
 * Tells the thread's subscribers when to leave a node, which closes no connection if it hangs.
 * go-redis repeats the commands in flight at each event, so one change must be one event.
 */
export function announceSwitches(thread: ProtocolHost): void {
  const { view, timers } = thread;
  /** By id, the nodes that may have given their own address for `ANY_NODE`. */
  const sentinels = new Map<string, Instance>();
  /** By name, the last known master of each database. */
  const masters = new Map<string, Instance>();
  const announceFailures = (to: Instance): void => {
    for (const node of sentinelsOf(view)) sentinels.set(node.id, node);
    for (const [id, from] of sentinels) {
      if (hasFailed(view, id)) publishSwitch(thread, ANY_NODE, from, to);
      if (hasFailed(view, id) || view.memberOf(id) === undefined) sentinels.delete(id);
    }
  };
  const announceMaster = (name: string, to: Instance): void => {
    const from = masters.get(name) ?? to;
    if (from.id !== to.id) publishSwitch(thread, name, from, to);
    masters.set(name, to);
  };
  const compare = (): void => {
    for (const [name, to] of mastersOf(thread)) {
      if (to === undefined) continue;
      if (name === ANY_NODE) announceFailures(to);
      else announceMaster(name, to);
    }
  };
  const compareSoon = coalesce(timers, () => thread.guard(compare));
  view.onTopology(compareSoon);
  view.onLiveness(compareSoon);
  compareSoon();
}
