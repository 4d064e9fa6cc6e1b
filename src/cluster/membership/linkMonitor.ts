/**
 * Finds the live members that this node cannot reach over TCP, where all data flows. Gossip cannot
 * tell, because it succeeds by any path. Every second, each peer is probed on a `ControlLink`:
 *
 *   working ─ no response for 3 s ─▶ broken ─ a response ─▶ mended ─ 5 s without a delay ─▶ working
 *
 * A node reports its broken links to their other ends, and to the *collector*: the in-sync member
 * with the lowest id to which it has no broken link. The collector has one end of each link
 * demoted (`metadata/unreachable.ts`), and that is restored only when its links are working.
 *
 * An I/O thread that runs a long call answers nothing. Its node then reports to all members that it
 * is *busy*, and they wait: they neither judge nor reset its links, nor give up on its responses.
 *
 * The same links carry gossip when UDP fails (`dualChannel.ts`).
 */
import * as field from '../../base/fieldCodec.js';
import { endpointOf } from '../../base/hosts.js';
import { invariant } from '../../base/invariant.js';
import type { Logger } from '../../base/logger.js';
import type { Runtime } from '../../base/runtime.js';
import type { Timer } from '../../base/timers.js';
import { FAILURE_TIMEOUT_MS } from '../../config/config.js';
import { type Member, NO_DIGEST } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import { ControlLink, type LinkDatagram } from '../transport/controlLink.js';
import type { ForwarderDeps } from '../transport/forwarder.js';
import { createWebSocketLink } from '../transport/peerLink.js';
import { RPC_TOPICS } from '../transport/rpc.js';
import type { GossipLinks } from './dualChannel.js';
import type { Gossip } from './gossip.js';
import { endpointOfMember, isPresent } from './member.js';
import { sample } from './prober.js';

export interface LinkMonitorDeps extends Runtime, Pick<ForwarderDeps, 'credentials' | 'makeLink'> {
  readonly view: ClusterView;
  readonly log: Logger;
  /** Whether the link for replication to a member is up. */
  readonly isReplicating: (id: string) => boolean;
  /** See `SharedState.hasBusyThread`. */
  readonly hasBusyThread: () => boolean;
  /** Tells the threads whether a member, which may be this node, is busy. */
  readonly setBusy: (id: string, isBusy: boolean) => void;
  readonly gossip: Gossip;
  /** Called when a further link is known to be broken, and when `hasAllReports` becomes true. */
  readonly onChange: () => void;
  /** While this is true, the links carry no gossip. */
  readonly isSilent: () => boolean;
}

/** The node `from` cannot reach the node `to`. */
export interface BrokenLink {
  readonly from: string;
  readonly to: string;
}

/** Time is counted in ticks, because a pause of this process says nothing of its peers. */
const TICK_MS = 1_000;
/** A link is broken after so many unanswered probes. `--failure-timeout` scales both limits. */
const BROKEN_TICKS = 3;
/** After a fault has ended, a link can take a connect timeout and a backoff to come up. */
const UNCONNECTED_TICKS = 6;
/** A mended link must respond in time for this long, so that a lossy one moves no role back. */
const MENDED_TICKS = 5;
/** The wait doubles up to this whenever a link breaks again within as many ticks. */
const MENDED_TICKS_MAX = 40;
/** Shorter than `MENDED_TICKS`, so that no old report can demote a member that is restored. */
const REPORT_LIFETIME_MS = 3_000;
/** The reports of one fault arrive within so many ticks, because the nodes' ticks differ. */
const REPORTING_TICKS = 2;
/** A member stays busy for this long after its last report, so that it can work off its backlog. */
const BUSY_TICKS = 5;
/** So many probes of each tick are padded, whatever the size of the cluster. */
const PADDED_PER_TICK = 4;

export const linkReportCodec = field.struct({
  cluster: field.hex64,
  unreachable: field.list(field.u16, field.text()),
  isBusy: field.flag,
});

interface Peer {
  readonly member: Member;
  readonly link: ControlLink;
  /** The process that gossip takes for alive at this address, if any. */
  bootId: string | undefined;
  unconnectedTicks: number;
  /** Whether it has responded by another path since its link became late. */
  isHeardElsewhere: boolean;
  isBroken: boolean;
  /** The ticks until a link that was broken counts as working. */
  mendingTicks: number;
  /** The value from which `mendingTicks` counts down. */
  holdTicks: number;
  /** The ticks since the link was last broken or mending. */
  workingTicks: number;
}

const NO_FAULT = {
  unconnectedTicks: 0,
  isHeardElsewhere: false,
  isBroken: false,
  mendingTicks: 0,
  holdTicks: MENDED_TICKS,
  workingTicks: MENDED_TICKS_MAX,
};

/** One unanswered probe is normal, because the latest may still be on its way. */
const responds = ({ link }: Peer): boolean => link.isVerified && link.unanswered <= 1;

export class LinkMonitor implements GossipLinks {
  readonly #deps: LinkMonitorDeps;
  readonly #peers = new Map<string, Peer>();
  /** The latest report of each peer that has broken links. */
  readonly #reports = new Map<string, { unreachable: readonly string[]; atMs: number }>();
  /** By member, the ticks for which it still counts as busy. */
  readonly #busyTicks = new Map<string, number>();
  #nextPadded = 0;
  /** The ticks since this node last learned of another broken link. */
  #quietTicks = REPORTING_TICKS + 1;
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(deps: LinkMonitorDeps) {
    this.#deps = deps;
    deps.view.onTopology(() => this.#syncLinks());
    const { gossip } = deps;
    gossip.setLinks(this);
    gossip.onChange(() => this.#syncLinks());
    gossip.rpc.serve(RPC_TOPICS.links, (from, body, reply) => {
      this.#onReport(from, body);
      reply(new Uint8Array(0));
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    for (const { link } of this.#peers.values()) link.stop();
    this.#peers.clear();
  }

  /** Whether this node's link to a member has been tested, and has not been broken lately. */
  reaches(id: string): boolean {
    const peer = this.#peers.get(id);
    return peer !== undefined && responds(peer) && peer.mendingTicks === 0;
  }

  /** Whether `from`, which may be this node, is known to be unable to reach `to`. */
  isBroken(from: string, to: string): boolean {
    const { view } = this.#deps;
    if (from === view.self) return this.#peers.get(to)?.isBroken === true;
    return this.#reports.get(from)?.unreachable.includes(to) === true;
  }

  /** Whether the link between this node and a member is broken in either direction. */
  isCutFrom(id: string): boolean {
    const { self } = this.#deps.view;
    return this.isBroken(self, id) || this.isBroken(id, self);
  }

  /** The broken links between live members that this node knows of, if it is a collector. */
  collected(): BrokenLink[] {
    const { view } = this.#deps;
    if (this.#collector !== view.self) return [];
    const reports = [...this.#reports].map(
      ([from, { unreachable }]) => [from, unreachable] as const,
    );
    return [[view.self, this.#unreachable] as const, ...reports]
      .flatMap(([from, ids]) => ids.map((to) => ({ from, to })))
      .filter(({ from, to }) => [from, to].every((id) => view.memberOf(id) && view.isAlive(id)));
  }

  /** Whether no further reports of the present fault are expected. */
  get hasAllReports(): boolean {
    return this.#quietTicks >= REPORTING_TICKS;
  }

  get #unreachable(): string[] {
    return [...this.#peers].flatMap(([id, { isBroken }]) => (isBroken ? id : []));
  }

  get #collector(): string | undefined {
    const { view } = this.#deps;
    return view.inSyncMembers.find(({ id }) => view.isAlive(id) && !this.isCutFrom(id))?.id;
  }

  /** The `HOST:PORT` of each member whose link is broken, or has not worked for long since. */
  get failures(): ReadonlyMap<string, string> {
    const failed = [...this.#peers.values()].filter(({ mendingTicks }) => mendingTicks > 0);
    return new Map(failed.map(({ member: { id, host, port } }) => [id, endpointOf(host, port)]));
  }

  /** A new process, or one that returns to life, gets a new link, which has no backoff to await. */
  #syncLinks(): void {
    const { view, timers } = this.#deps;
    if (this.#isStopped) return;
    const members = new Map(view.peers.map((member) => [member.id, member]));
    for (const [id, peer] of this.#peers) {
      const { host, port, instanceId } = members.get(id) ?? {};
      const known = peer.member;
      const isSame = host === known.host && port === known.port && instanceId === known.instanceId;
      const bootId = this.#bootIdOf(id);
      if (isSame && bootId === peer.bootId) continue;
      this.#reports.delete(id);
      this.#setBusyTicks(id, 0);
      if (isSame && (bootId === undefined || peer.link.isVerified)) {
        Object.assign(peer, { bootId, ...NO_FAULT });
        continue;
      }
      peer.link.stop();
      this.#peers.delete(id);
    }
    for (const [id, member] of members) if (!this.#peers.has(id)) this.#open(member);
    if (members.size > 0) this.#timer ??= timers.every(TICK_MS, () => this.#tick()).unref();
  }

  #bootIdOf(id: string): string | undefined {
    const member = this.#deps.gossip.member(id);
    return member !== undefined && isPresent(member) ? member.bootId : undefined;
  }

  #open(member: Member): void {
    const { view, makeLink = createWebSocketLink } = this.#deps;
    const { id, host, port } = member;
    const target = { host, port, name: `peer ${view.self}`, expected: () => member };
    const isPeerBusy = (): boolean => this.#busyTicks.has(id);
    const link = new ControlLink({ ...this.#deps, ...target, makeLink, isPeerBusy });
    this.#peers.set(id, { member, link, bootId: this.#bootIdOf(id), ...NO_FAULT });
  }

  #tick(): void {
    const { clock, view, gossip, hasBusyThread, onChange } = this.#deps;
    const isBusy = hasBusyThread();
    for (const [id, ticks] of this.#busyTicks) this.#setBusyTicks(id, ticks - 1);
    if (isBusy) this.#setBusyTicks(view.self, BUSY_TICKS);
    const peers = [...this.#peers.values()];
    const before = this.#unreachable;
    for (const peer of peers) this.#judge(peer, gossip);
    // One lost probe may be the first sign of a fault of this node, which all links then share.
    const padsAll = peers.some(({ bootId, link }) => bootId !== undefined && link.unanswered === 1);
    for (const [at, { link }] of peers.entries())
      link.probe(padsAll || (at + this.#nextPadded) % peers.length < PADDED_PER_TICK);
    this.#nextPadded = (this.#nextPadded + PADDED_PER_TICK) % Math.max(1, peers.length);
    for (const [id, { atMs }] of this.#reports)
      if (clock.monotonicMs() - atMs > REPORT_LIFETIME_MS) this.#reports.delete(id);
    this.#report(gossip, isBusy);
    if (++this.#quietTicks === REPORTING_TICKS) onChange();
    this.#noteGrowth(before, this.#unreachable);
  }

  #setBusyTicks(id: string, ticks: number): void {
    if (ticks > 0) this.#busyTicks.set(id, ticks);
    else this.#busyTicks.delete(id);
    this.#deps.setBusy(id, ticks > 0);
  }

  #noteGrowth(before: readonly string[], after: readonly string[]): void {
    if (after.every((id) => before.includes(id))) return;
    this.#quietTicks = 0;
    this.#deps.onChange();
  }

  #judge(peer: Peer, gossip: Gossip): void {
    const { log, isReplicating } = this.#deps;
    const { link, member } = peer;
    const { id, host, port } = member;
    if (peer.bootId === undefined) {
      // Without UDP, a node that has just started would not find its peers otherwise.
      if (link.isVerified && link.unanswered === 0) gossip.syncOverLink(id);
      return;
    }
    if (this.#busyTicks.has(id) && !peer.isBroken) return;
    peer.unconnectedTicks = isReplicating(id) ? 0 : peer.unconnectedTicks + 1;
    // While gossip is slow too, the cause is an overload, and a demotion would add to it.
    const scale = (gossip.overloadFactor * gossip.failureTimeoutMs) / FAILURE_TIMEOUT_MS;
    const isLate = link.unanswered > 0 || peer.unconnectedTicks > 0;
    if (!isLate) peer.isHeardElsewhere = false;
    peer.workingTicks++;
    // A member that responds by no path has failed, which gossip is about to find.
    if (!peer.isHeardElsewhere && !peer.isBroken && peer.mendingTicks === 0) return;
    const wasBroken = peer.isBroken;
    peer.isBroken = wasBroken
      ? isLate
      : link.unanswered >= scale * BROKEN_TICKS ||
        peer.unconnectedTicks > scale * UNCONNECTED_TICKS;
    if (peer.isBroken && !wasBroken) {
      const isRelapse = peer.workingTicks < MENDED_TICKS_MAX;
      peer.holdTicks = isRelapse ? Math.min(2 * peer.holdTicks, MENDED_TICKS_MAX) : MENDED_TICKS;
      log.warn({ peer: id, host, port }, 'cannot reach a live member over TCP');
    }
    if (peer.isBroken || peer.mendingTicks > 0) peer.workingTicks = 0;
    if (peer.isBroken || (isLate && peer.mendingTicks > 0)) peer.mendingTicks = peer.holdTicks;
    else if (peer.mendingTicks > 0 && --peer.mendingTicks === 0)
      log.info({ peer: id }, 'a member is reachable over TCP again');
    invariant(!peer.isBroken || peer.mendingTicks > 0, 'a broken link does not count as working');
  }

  /** A member whose link is about to count as broken gets the report too, to see if it responds. */
  #report({ rpc }: Gossip, isBusy: boolean): void {
    const { view } = this.#deps;
    const unreachable = this.#unreachable;
    // Reports go on after a link is mended, so that the old ones are replaced at once.
    const collector = this.failures.size > 0 ? this.#collector : undefined;
    let body: Uint8Array | undefined;
    for (const [id, peer] of this.#peers) {
      const lateTicks = Math.max(peer.link.unanswered, peer.unconnectedTicks);
      const isInDoubt =
        peer.bootId !== undefined && lateTicks >= BROKEN_TICKS && !peer.isHeardElsewhere;
      if (!isBusy && !isInDoubt && peer.mendingTicks === 0 && id !== collector) continue;
      body ??= field.encode(linkReportCodec, {
        cluster: view.topology?.cluster ?? NO_DIGEST,
        unreachable,
        isBusy,
      });
      rpc.request(id, RPC_TOPICS.links, body, TICK_MS, (response) => {
        if (isInDoubt && response !== undefined) peer.isHeardElsewhere = true;
      });
    }
  }

  #onReport(from: string, body: Uint8Array): void {
    const { view, clock } = this.#deps;
    const report = field.decodeIfValid(linkReportCodec, body);
    if (report === undefined || report.cluster !== view.topology?.cluster) return;
    if (!this.#peers.has(from)) return;
    if (report.isBusy) this.#setBusyTicks(from, BUSY_TICKS);
    const before = this.#reports.get(from)?.unreachable ?? [];
    this.#reports.set(from, { unreachable: report.unreachable, atMs: clock.monotonicMs() });
    this.#noteGrowth(before, report.unreachable);
  }

  // Gossip over the links.

  memberAt(endpoint: string): string | undefined {
    for (const [id, { member }] of this.#peers)
      if (endpointOfMember(member) === endpoint) return id;
    return undefined;
  }

  /** A live member whose link does not respond gets the datagram through a third node. */
  send(to: string, body: Uint8Array): void {
    const { view, random } = this.#deps;
    const peer = this.#peers.get(to);
    if (peer === undefined || this.#deps.isSilent()) return;
    const datagram = { to, from: view.self, bootId: this.#deps.gossip.self.bootId, body };
    const isDirect = responds(peer) || peer.bootId === undefined;
    const [via = peer] = isDirect
      ? []
      : sample([...this.#peers.values()].filter(responds), 1, random);
    via.link.sendGossip(datagram);
  }

  /** Takes a datagram that one of this node's threads has received. */
  receive(datagram: LinkDatagram): void {
    const { to, from, bootId, body } = datagram;
    if (this.#isStopped || this.#deps.isSilent()) return;
    if (to === this.#deps.view.self) this.#deps.gossip.receiveOverLink(bootId, from, body);
    else this.#peers.get(to)?.link.sendGossip(datagram);
  }
}
