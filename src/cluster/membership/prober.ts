/**
 * The SWIM failure detector. Every `PROBE_INTERVAL_MS` a node pings the next member of a shuffled
 * list, so each is probed at least once in two passes. If no ack arrives in time, it pings again,
 * also over the peer link, and requests indirect pings from other members. With still no ack, the
 * probe fails.
 *
 *   0           direct timeout               probe timeout
 *   ping ------>|                            |
 *               |pings, indirect pings ----->| failed
 *
 * Helpers send a nack if the target does not respond (Lifeguard). Missing nacks suggest that this
 * node is the unhealthy one. Both timeouts scale with its `Awareness` score or its `Overload`,
 * whichever is greater, and with `--failure-timeout`.
 */
import { alignedDelayMs } from '../../base/alignedTimers.js';
import type { Random } from '../../base/random.js';
import type { Runtime } from '../../base/runtime.js';
import type { Timer } from '../../base/timers.js';
import { type DualChannel, isLinkEndpoint, linkEndpointOf } from './dualChannel.js';
import type { GossipStats } from './gossipStats.js';
import type { Awareness } from './localHealth.js';
import { endpointOfMember, type GossipMember } from './member.js';
import type { MemberList } from './memberList.js';
import type { MessageOf } from './message.js';
import type { Overload } from './overload.js';
import { encodeMessage, type PacketWriter } from './packetWriter.js';
import { LATE_MS } from './suspicion.js';

/** Interval between probes. */
export const PROBE_INTERVAL_MS = 250;
/**
 * Probes are the largest cost of an idle node. With so few other members, half the rate still
 * reaches each of them once a second, as the full rate does in a cluster of five.
 */
const FEW_MEMBERS = 2;
/** Timeout of the first, direct ping. */
export const DIRECT_TIMEOUT_MS = 200;
/** Timeout of the whole probe. */
export const PROBE_TIMEOUT_MS = 600;
/** Timeout of an indirect ping, short enough for the nack to arrive before the probe ends. */
const INDIRECT_TIMEOUT_MS = 220;
/** Members asked to ping indirectly. */
const INDIRECT_CHECKS = 3;
/** Maximum indirect pings in flight on behalf of other nodes. */
const INDIRECT_PINGS_MAX = 1_024;
const SEQ_LIMIT = 2 ** 32;

export interface ProberDeps extends Runtime {
  readonly memberList: MemberList;
  readonly packets: PacketWriter;
  readonly channel: DualChannel;
  readonly awareness: Awareness;
  readonly overload: Overload;
  readonly stats: GossipStats;
  /** `--failure-timeout` as a multiple of its default. */
  readonly timeoutScale: number;
  /** Called when a probe fails. */
  readonly onFailed: (member: GossipMember) => void;
}

interface Probe {
  readonly target: GossipMember;
  readonly sentMs: number;
  timer: Timer;
  /** The second ping and the indirect ones have numbers of their own, to tell the acks apart. */
  secondSeq?: number;
  indirectSeq?: number;
  expectedNacks: number;
  nacks: number;
}

interface PendingIndirectPing {
  readonly endpoint: string;
  readonly seq: number;
  readonly timer: Timer;
}

/** Probes members in randomized round-robin order. */
export class Prober {
  readonly #deps: ProberDeps;
  readonly #probes = new Map<number, Probe>();
  readonly #indirectPings = new Map<number, PendingIndirectPing>();
  #seq: number;
  #round: string[] = [];
  #timer: Timer | undefined;
  #dueMs = 0;

  constructor(deps: ProberDeps) {
    this.#deps = deps;
    this.#seq = deps.random.below(SEQ_LIMIT);
  }

  /**
   * Starts probing at a random offset within the first interval, unless it is running. Probing ends
   * when no other member is present, so call this again whenever a member changes.
   */
  start(): void {
    if (this.#timer !== undefined) return;
    this.#schedule(this.#deps.random.fraction() * PROBE_INTERVAL_MS);
  }

  /** Stops probing and cancels pending probes. */
  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    for (const { timer } of [...this.#probes.values(), ...this.#indirectPings.values()])
      timer.cancel();
    this.#probes.clear();
    this.#indirectPings.clear();
  }

  #schedule(delayMs: number): void {
    const { clock, timers } = this.#deps;
    this.#dueMs = clock.monotonicMs() + delayMs;
    this.#timer = timers.after(delayMs, () => this.#tick());
  }

  #tick(): void {
    const { clock, awareness, memberList } = this.#deps;
    const lateMs = clock.monotonicMs() - this.#dueMs;
    if (lateMs > LATE_MS) this.#discardProbes(lateMs);
    this.#timer = undefined;
    const target = this.#next();
    if (target === undefined) return;
    const factor = memberList.others().length <= FEW_MEMBERS ? 2 : 1;
    this.#schedule(alignedDelayMs(clock, awareness.scaleTimeout(factor * PROBE_INTERVAL_MS)));
    this.#probe(target);
  }

  /** This process was paused, so its pending probes say nothing about their targets. */
  #discardProbes(lateMs: number): void {
    this.#deps.overload.onDelay(lateMs);
    this.#deps.awareness.applyDelta(1);
    for (const { timer } of this.#probes.values()) timer.cancel();
    this.#probes.clear();
  }

  #next(): GossipMember | undefined {
    const { memberList, random } = this.#deps;
    const others = memberList.others();
    if (others.length === 0) return undefined;
    // Skip members that have gone since the shuffle. New ones wait for the next pass.
    for (;;) {
      const id = this.#round.pop();
      if (id === undefined) this.#round = shuffled(others, random);
      const member = id === undefined ? undefined : memberList.get(id);
      if (member !== undefined && others.includes(member)) return member;
    }
  }

  #nextSeq(): number {
    this.#seq = (this.#seq + 1) % SEQ_LIMIT;
    return this.#seq;
  }

  #probe(target: GossipMember): void {
    const { clock, timers, overload } = this.#deps;
    const seq = this.#nextSeq();
    const directMs = this.#scale(DIRECT_TIMEOUT_MS);
    overload.onProbe(seq, target.id);
    const sentMs = clock.monotonicMs();
    const timer = timers.after(directMs, () => this.#onDirectTimeout(seq, sentMs + directMs));
    this.#probes.set(seq, { target, sentMs, timer, expectedNacks: 0, nacks: 0 });
    this.#ping(target, seq);
  }

  #scale(timeoutMs: number): number {
    const { awareness, overload, timeoutScale } = this.#deps;
    return timeoutScale * Math.max(awareness.scaleTimeout(timeoutMs), overload.factor * timeoutMs);
  }

  #pingFor(target: GossipMember, seq: number): MessageOf<'ping'> {
    const { state, incarnation, id } = this.#deps.memberList.get(target.id) ?? target;
    return { kind: 'ping', seq, state, incarnation, target: id };
  }

  #ping(target: GossipMember, seq: number): void {
    this.#deps.packets.send(endpointOfMember(target), this.#pingFor(target, seq));
  }

  /** Pings a member without awaiting an ack, so that it learns its state and can refute. */
  remind(member: GossipMember): void {
    this.#ping(member, this.#nextSeq());
  }

  /** The direct ping timed out. */
  #onDirectTimeout(seq: number, dueMs: number): void {
    const { clock, timers } = this.#deps;
    const probe = this.#timedOutProbe(seq, dueMs);
    if (probe === undefined) return;
    const nowMs = clock.monotonicMs();
    const restMs = this.#scale(PROBE_TIMEOUT_MS - DIRECT_TIMEOUT_MS);
    probe.timer = timers.after(restMs, () => this.#onProbeTimeout(seq, nowMs + restMs));
    probe.secondSeq = this.#nextSeq();
    this.#ping(probe.target, probe.secondSeq);
    // Broadcasts are not piggybacked, because they would be spent on a target that is likely down.
    const ping = encodeMessage(this.#pingFor(probe.target, probe.secondSeq));
    this.#deps.channel.send(linkEndpointOf(probe.target.id), ping);
    this.#requestIndirectPings(probe);
  }

  /** A late timer means that this process was paused, so its probe is abandoned. */
  #timedOutProbe(seq: number, dueMs: number): Probe | undefined {
    const { clock, awareness } = this.#deps;
    if (clock.monotonicMs() - dueMs <= LATE_MS) return this.#probes.get(seq);
    if (this.#probes.delete(seq)) awareness.applyDelta(1);
    return undefined;
  }

  #requestIndirectPings(probe: Probe): void {
    const { memberList, packets, random } = this.#deps;
    const endpoint = endpointOfMember(probe.target);
    probe.indirectSeq = this.#nextSeq();
    const ping = this.#pingFor(probe.target, probe.indirectSeq);
    const helpers = memberList
      .others()
      .filter(({ id, state }) => id !== probe.target.id && state === 'alive');
    for (const helper of sample(helpers, INDIRECT_CHECKS, random)) {
      probe.expectedNacks++;
      packets.send(endpointOfMember(helper), { ...ping, kind: 'indirectPing', endpoint });
    }
  }

  /** The probe timed out. */
  #onProbeTimeout(seq: number, dueMs: number): void {
    const { awareness, onFailed } = this.#deps;
    const probe = this.#timedOutProbe(seq, dueMs);
    if (probe === undefined) return;
    this.#probes.delete(seq);
    const { expectedNacks, nacks } = probe;
    // A helper that is asked on both paths responds twice.
    awareness.applyDelta(expectedNacks === 0 ? 1 : Math.max(0, expectedNacks - nacks));
    onFailed(probe.target);
  }

  /** Handles an ack or nack for a local probe or for an indirect ping. */
  handleAck(endpoint: string, { kind, seq }: MessageOf<'ack' | 'nack'>): void {
    const { clock, awareness, overload, packets, channel, stats } = this.#deps;
    // A link delivers what a fault has held up, which says nothing of the present.
    if (kind === 'ack' && !isLinkEndpoint(endpoint)) overload.onAck(seq);
    const indirect = this.#indirectPings.get(seq);
    if (indirect !== undefined && kind === 'ack') {
      indirect.timer.cancel();
      this.#indirectPings.delete(seq);
      packets.send(indirect.endpoint, { kind: 'ack', seq: indirect.seq });
      return;
    }
    const [firstSeq = seq, probe] =
      [...this.#probes].find(([key, it]) => [key, it.secondSeq, it.indirectSeq].includes(seq)) ??
      [];
    const isDirectUdp = probe?.indirectSeq !== seq && !isLinkEndpoint(endpoint);
    if (probe === undefined) {
      if (isDirectUdp && kind === 'ack') channel.onLateUdpAck(seq);
      return;
    }
    if (kind === 'nack') {
      probe.nacks++;
      return;
    }
    probe.timer.cancel();
    this.#probes.delete(firstSeq);
    if (isDirectUdp) channel.forgetMisses(probe.target.id);
    else channel.onUdpMissed(probe.target.id, firstSeq);
    awareness.applyDelta(-1);
    stats.recordProbe(clock.monotonicMs() - probe.sentMs);
  }

  /** Pings a target on behalf of the node at `endpoint`. */
  handleIndirectPing(
    endpoint: string,
    { seq: originSeq, state, incarnation, target, endpoint: to }: MessageOf<'indirectPing'>,
  ): void {
    const { packets, timers, overload, timeoutScale } = this.#deps;
    if (this.#indirectPings.size >= INDIRECT_PINGS_MAX) return;
    const seq = this.#nextSeq();
    const timer = timers.after(timeoutScale * overload.factor * INDIRECT_TIMEOUT_MS, () => {
      this.#indirectPings.delete(seq);
      packets.send(endpoint, { kind: 'nack', seq: originSeq });
    });
    this.#indirectPings.set(seq, { endpoint, seq: originSeq, timer });
    const path = isLinkEndpoint(endpoint) ? linkEndpointOf(target) : to;
    packets.send(path, { kind: 'ping', seq, state, incarnation, target });
  }
}

function shuffled(members: readonly GossipMember[], random: Random): string[] {
  const ids = members.map(({ id }) => id);
  for (let at = ids.length - 1; at > 0; at--) {
    const other = random.below(at + 1);
    [ids[at], ids[other]] = [ids[other] as string, ids[at] as string];
  }
  return ids;
}

/** Picks up to `count` distinct items at random. */
export function sample<T>(items: readonly T[], count: number, random: Random): T[] {
  if (items.length <= count) return [...items];
  const chosen = new Set<number>();
  while (chosen.size < count) chosen.add(random.below(items.length));
  return [...chosen].map((at) => items[at] as T);
}
