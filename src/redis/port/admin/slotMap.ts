/**
 * The cluster as Redis Cluster clients see it: each slot has one master, the node on which the
 * requests for its keys run. Every node is a master, so none is listed as a replica.
 */
import { createHash } from 'node:crypto';
import type { Socket } from 'node:net';
import { parseHostPort } from '../../../base/hosts.js';
import { SLOTS } from '../../../base/slot.js';
import type { NodeAddress } from '../../../cluster/discovery/advertisedAddress.js';
import { masterAmong } from '../../../topology/masters.js';
import { ownersFor } from '../../../topology/roles.js';
import { type Member, membersOf } from '../../../topology/topology.js';
import type { ClusterView } from '../../../topology/view.js';

export interface Master extends NodeAddress {
  /** The node's name. */
  readonly name: string;
  /** 40 hex digits, as in Redis. */
  readonly id: string;
  readonly isAlive: boolean;
}

export interface SlotRange {
  readonly first: number;
  /** Inclusive. */
  readonly last: number;
  readonly master: Master;
}

export interface SlotMap {
  readonly self: Master;
  /** The members that have a cluster port. */
  readonly masters: readonly Master[];
  readonly bySlot: readonly Master[];
  readonly ranges: readonly SlotRange[];
  /** The number of slots whose owners are all down. */
  readonly failedSlots: number;
  readonly epoch: number;
}

export function nodeIdOf(name: string): string {
  return createHash('sha1').update(name).digest('hex');
}

export function clientHostOf({ host, clientAddress }: Member): string {
  return parseHostPort(clientAddress ?? '')?.host ?? host;
}

/** The address of a standalone node, which advertises none. */
export function localAddressOf({ localAddress = '', localPort = 0 }: Socket) {
  return { host: localAddress.replace(/^::ffff:(?=\d+\.)/, ''), port: localPort };
}

function rangesOf(bySlot: readonly Master[]): SlotRange[] {
  const ranges: SlotRange[] = [];
  let first = 0;
  for (const [slot, master] of bySlot.entries()) {
    if (bySlot[slot + 1] === master) continue;
    ranges.push({ first, last: slot, master });
    first = slot + 1;
  }
  return ranges;
}

export function standaloneSlotMap(name: string, host: string, port: number): SlotMap {
  const self = { name, id: nodeIdOf(name), host, port, gossipPort: 0, isAlive: true };
  const bySlot = new Array<Master>(SLOTS).fill(self);
  return { self, masters: [self], bySlot, ranges: rangesOf(bySlot), failedSlots: 0, epoch: 0 };
}

function mastersOf(view: ClusterView): Map<string, Master> {
  const masters = new Map<string, Master>();
  for (const member of membersOf(view.topology)) {
    const { id: name, gossipPort } = member;
    const port = view.respPorts.get(name)?.cluster;
    if (port === undefined) continue;
    const host = clientHostOf(member);
    const isAlive = view.isAlive(name);
    masters.set(name, { name, id: nodeIdOf(name), host, port, gossipPort, isAlive });
  }
  return masters;
}

/**
 * Prefers the owners as `route.ts` does. If none is alive and has a cluster port, any other
 * node stands in for them and forwards. Undefined until this node is a member.
 */
export function buildSlotMap(view: ClusterView): SlotMap | undefined {
  const masters = mastersOf(view);
  const self = masters.get(view.self);
  if (self === undefined || view.topology === undefined) return undefined;
  const { strategy, version } = view.topology;
  const substitute = [...masters.values()].find(({ isAlive }) => isAlive) ?? self;
  const isListed = ({ id }: Member): boolean => masters.get(id)?.isAlive === true;
  const bySlot: Master[] = [];
  let failedSlots = 0;
  for (const holders of view.holders()) {
    const owners = ownersFor('write', strategy, holders).filter(isListed);
    const leader = masterAmong(owners, view.bypassed) ?? owners[0];
    bySlot.push(masters.get(leader?.id ?? '') ?? substitute);
    if (!holders.some(({ id }) => view.isAlive(id))) failedSlots++;
  }
  const ranges = rangesOf(bySlot);
  return { self, masters: [...masters.values()], bySlot, ranges, failedSlots, epoch: version };
}
