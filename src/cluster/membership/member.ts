/**
 * Member records and their states. Every update about a node carries an incarnation number, which
 * only that node increments. The update with the higher incarnation wins, and ties are broken by
 * state precedence:
 *
 *   alive < suspect < dead < left
 *
 * So only the node itself can refute a suspicion or its death, by raising its incarnation.
 */

import { endpointOf } from '../../base/hosts.js';
import type { ResolvedSeed } from '../discovery/discovery.js';

/** Member states in increasing precedence. The indexes are used on the wire. */
export const MEMBER_STATES = ['alive', 'suspect', 'dead', 'left'] as const;
/** A member's state in the SWIM protocol. */
export type MemberState = (typeof MEMBER_STATES)[number];

/** A state's precedence, which is also its wire value. */
export function precedenceOf(state: MemberState): number {
  return MEMBER_STATES.indexOf(state);
}

/** The attributes that a node advertises. They change only with its incarnation. */
export interface NodeInfo {
  /** The node name, unique in its cluster: 1 to 64 characters of `A-Z a-z 0-9 . _ -`. */
  readonly id: string;
  /** Random for each process start: 16 hex digits. */
  readonly bootId: string;
  /** The advertised DNS name or IP address, without brackets. */
  readonly host: string;
  /** The advertised TCP port. */
  readonly port: number;
  /** The advertised UDP port for gossip. */
  readonly gossipPort: number;
  /** The port for Redis Cluster clients, if the node has one. */
  readonly respPort?: number;
  /** The port for plain Redis clients, if the node has one. */
  readonly plainRespPort?: number;
  /** Failure domain; may be empty. */
  readonly zone: string;
  /** Relative share of the data: 0 to 1000. */
  readonly weight: number;
  /** The Orlop version that the node runs. */
  readonly version: string;
}

/** A membership update. */
export interface MemberRecord extends NodeInfo {
  readonly incarnation: number;
  readonly state: MemberState;
  /** The node that reported it suspect or dead; otherwise empty. */
  readonly suspectedBy: string;
}

/** An entry of the local member list. */
export interface GossipMember extends MemberRecord {
  /** Monotonic time of the last state change. */
  readonly sinceMs: number;
}

/** The status of a seed address. */
export interface Seed extends ResolvedSeed {
  /** The node that last responded at this address. */
  readonly id: string | undefined;
  /** Whether the address refers only to this node. */
  readonly self: boolean;
}

/** A member's gossip endpoint. */
export function endpointOfMember({
  host,
  gossipPort,
}: Pick<NodeInfo, 'host' | 'gossipPort'>): string {
  return endpointOf(host, gossipPort);
}

/** Whether a member is alive or suspect. */
export function isPresent({ state }: MemberRecord): boolean {
  return state === 'alive' || state === 'suspect';
}

/** Whether two boots of a node are alive with the same incarnation, so neither update wins. */
export function areTied(a: MemberRecord, b: MemberRecord): boolean {
  const areAlive = a.state === 'alive' && b.state === 'alive';
  return areAlive && a.incarnation === b.incarnation && a.bootId !== b.bootId;
}
