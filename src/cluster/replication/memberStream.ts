/**
 * The stream of writes to one member, of this cluster or a remote one: a link, a sender, and a
 * dispatcher for the writes that became hints. A subclass handles the events of the link, and
 * decides what happens to writes that are dropped.
 */
import type { Runtime } from '../../base/runtime.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STREAM_SUFFIX } from '../../security/principal.js';
import type { Member } from '../../topology/topology.js';
import type { PeerCredentials } from '../transport/peerCredentials.js';
import type { Link, LinkFactory, PeerLinkDeps } from '../transport/peerLink.js';
import type { ClockMonitor } from './clockMonitor.js';
import { HintDispatcher } from './hints/hintDispatcher.js';
import type { HintStore } from './hints/hintedHandoff.js';
import { Sender, type SenderDeps } from './sender.js';
import type { LocalStore } from './wholeValues.js';

export interface MemberStreamDeps extends Runtime, Pick<SenderDeps, 'sendLocal'> {
  /** This node's credentials. */
  readonly credentials: PeerCredentials;
  readonly hintStore: HintStore;
  readonly clocks: Pick<ClockMonitor, 'minFutureVersion'>;
}

interface MemberStreamOptions {
  /** Reconnect if the member acknowledges nothing for this long, even if the link looks healthy. */
  readonly ackTimeoutMs: number;
  readonly makeLink: LinkFactory;
  readonly link: Pick<
    PeerLinkDeps,
    'name' | 'expected' | 'isPeerBusy' | 'onWrongPeer' | 'onKeyRejected'
  >;
  readonly sender: Omit<SenderDeps, 'onDropped' | 'onFutureTimestamp' | keyof LocalStore>;
}

export abstract class MemberStream {
  /** The entry in the latest topology, with the address that this node connects to. */
  member: Member;
  readonly sender: Sender;
  readonly hintDispatcher: HintDispatcher;
  readonly #deps: MemberStreamDeps;
  readonly #ackTimeoutMs: number;
  protected readonly link: Link;
  /** When the member last responded or had nothing outstanding. */
  #lastResponseMs: number;
  protected isStopped = false;

  constructor(deps: MemberStreamDeps, member: Member, options: MemberStreamOptions) {
    const { clock, hintStore, clocks, sendLocal } = deps;
    this.#deps = deps;
    this.member = member;
    this.#ackTimeoutMs = options.ackTimeoutMs;
    this.#lastResponseMs = clock.monotonicMs();
    this.sender = new Sender({
      ...options.sender,
      clock,
      sendLocal,
      unsentBytes: () => this.link.unsentBytes,
      onDropped: (frames) => {
        this.hintDispatcher.abandonBatch();
        this.onDropped(frames);
      },
      onFutureTimestamp: (frame, minVersion) => this.deferFutureWrites(frame, minVersion),
    });
    this.hintDispatcher = new HintDispatcher({
      id: member.id,
      hints: hintStore.hints,
      sender: this.sender,
      windowBytes: options.sender.limits.window,
      clocks,
      requestRepair: (callback) => this.requestRepair(callback),
    });
    this.link = options.makeLink({
      ...deps,
      ...options.link,
      name: options.link.name + STREAM_SUFFIX,
      host: member.host,
      port: member.port,
      onUp: (send, run, maxFrameBytes) => this.onUp(send, run, maxFrameBytes),
      onDown: () => this.onDown(),
      onResponses: (responses) => {
        if (this.isStopped) return;
        this.#lastResponseMs = clock.monotonicMs();
        this.onResponses(responses, this.#lastResponseMs);
      },
    });
  }

  /** Must connect the sender. */
  protected abstract onUp(...handshake: Parameters<PeerLinkDeps['onUp']>): void;
  /** Must disconnect the sender. */
  protected abstract onDown(): void;
  protected abstract onResponses(responses: ResponseReader, nowMs: number): void;
  protected abstract onDropped(frames: readonly Uint8Array[]): void;
  /** Asks the member to fetch the writes whose hints were lost. */
  protected abstract requestRepair(callback: (isAcked: boolean) => void): void;

  /** Stores writes that the member rejected as future timestamps as hints, to retry later. */
  protected deferFutureWrites(frame: Uint8Array, minFutureVersion: bigint): void {
    const nowMs = this.#deps.clock.monotonicMs();
    this.#deps.hintStore.addFrames(this.member.id, [frame], nowMs, minFutureVersion);
    this.hintDispatcher.defer(minFutureVersion, nowMs);
  }

  protected dropLinkIfUnresponsive(nowMs: number): void {
    if (this.sender.idle || !this.up) this.#lastResponseMs = nowMs;
    else if (nowMs - this.#lastResponseMs > this.#ackTimeoutMs) this.link.drop();
  }

  /** Unacknowledged writes, including hints, but not those that are left to a repair or resync. */
  get lagRecords(): number {
    return this.sender.lag + this.#deps.hintStore.hints.countFor(this.member.id);
  }

  /** The age of the oldest queued write or hint. `nowMs` is monotonic. */
  queuedMs(nowMs: number): number {
    const hintAgeMs = this.#deps.hintStore.hints.ageMs(this.member.id, nowMs);
    return Math.max(this.sender.lagMs(nowMs), hintAgeMs);
  }

  /** See `Link.silentMs`. */
  protected get silentMs(): number {
    return this.link.silentMs ?? 0;
  }

  get up(): boolean {
    return this.link.up;
  }

  start(): void {
    this.link.start();
  }

  stop(): void {
    this.isStopped = true;
    this.link.stop();
  }
}
