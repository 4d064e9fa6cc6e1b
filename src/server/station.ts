/**
 * A station is everything one thread needs to serve, except the sockets themselves: the gather loop
 * over its lane, its conversations, its HTTP door and its reaper. Listeners bring the sockets.
 */

import type { Clock } from '../base/clock.js';
import { type Random, seededRandom } from '../base/random.js';
import { sleep, type Timer, type Timers } from '../base/timers.js';
import { Switchboard } from '../cluster/coordinator/switchboard.js';
import { TopologyHandler } from '../cluster/coordinator/topologyHandler.js';
import { HeatWriter } from '../cluster/rebalance/heat.js';
import type { PeersShare } from '../cluster/share.js';
import type { ClusterView } from '../cluster/topology/view.js';
import { Forwarder } from '../cluster/transport/forwarder.js';
import { ListenerSeal } from '../cluster/transport/linkSeal.js';
import { PeerGate } from '../cluster/transport/secret.js';
import type { Guests } from '../node/drain.js';
import { systemAsyncDevice } from '../persistence/disk/asyncDevice.js';
import { DataKeys } from '../persistence/disk/dataKeys.js';
import { RecordReader } from '../persistence/tier/recordReader.js';
import {
  addTo,
  type Board,
  DRAINING,
  FIGURE,
  type Figure,
  type Tally,
} from '../pipeline/counters.js';
import { Gather, type LogLink, type TierLink } from '../pipeline/executor.js';
import { commandTotals, Stopwatch } from '../pipeline/latency.js';
import type { Limits } from '../pipeline/limits.js';
import { Party } from '../pipeline/session.js';
import { CLOSE_GOING_AWAY, CLOSE_TOO_MANY } from '../protocol/wire.js';
import { TokenGate } from '../security/token.js';
import type { Store } from '../store/store.js';
import type { StoreLane } from '../store/storeLane.js';
import { Door, type Reporter } from './http/door.js';
import type { Exchange, ExchangeHost } from './http/exchange.js';
import { originMayEnter } from './http/origin.js';
import { Conversation, type ConversationDeps } from './websocket/conversation.js';
import { CLOSE_UNANSWERED, reasonOf } from './websocket/farewell.js';
import { Greeter } from './websocket/greeting.js';
import { Reaper, tickMs } from './websocket/reaper.js';
import type { Wire } from './websocket/wire.js';

/** What a station is made from. */
export interface StationDeps {
  readonly store: Store;
  readonly lane: StoreLane;
  readonly board: Board;
  readonly limits: Limits;
  /** The digest of the token, when there is one; see `TokenGate`. */
  readonly tokenDigest: Uint8Array | undefined;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly report: Reporter;
  /** The cluster as this thread knows it. */
  readonly cluster: ClusterView;
  /** The log that the store is written to, if there is one. */
  readonly log: LogLink | undefined;
  /** What other nodes are dealt with by, where there may be some. */
  readonly peers: PeersShare | undefined;
  /** Something broke that leaves this thread unable to serve. Called once. */
  readonly onFailure: (error: unknown) => void;
}

/** How often a draining station looks whether it is done. */
const DRAIN_LOOK_MS = 10;
/** How soon it is looked again whether what was let in before is carried out. */
const LEARN_MS = 2;
/** Log files that nothing was read from for so long are closed. */
const TIDY_MS = 10_000;

/** What one thread serves with; see the top of this file. */
export class Station implements ExchangeHost {
  readonly door: Door;
  readonly limits: Limits;
  readonly lane: StoreLane;
  readonly tally: Tally;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly replying = new Set<Exchange>();
  /** What other nodes are dealt with by, where there may be some. */
  readonly switchboard: Switchboard | undefined;
  readonly #deps: StationDeps;
  readonly #gather: Gather;
  readonly #shared: ConversationDeps;
  readonly #reaper: Reaper;
  readonly #gate: TokenGate;
  readonly #watch: Timer;
  #failed = false;

  constructor(deps: StationDeps) {
    const { lane, board, limits, clock, timers, cluster, peers } = deps;
    this.#deps = deps;
    this.lane = lane;
    this.limits = limits;
    this.clock = clock;
    this.timers = timers;
    this.tally = board.tally(lane.index);
    this.#gate = new TokenGate(deps.tokenDigest);
    this.#gather = this.#makeGather();
    this.switchboard = peers && this.#makeSwitchboard(peers);
    this.#shared = this.#makeShared();
    this.door = this.#makeDoor();
    this.#reaper = new Reaper(clock, limits.frameTimeoutMs);
    this.#watch = timers.every(tickMs(limits.frameTimeoutMs), () => this.guard(this.#tick));
    this.#watch.unref();
    peers?.pass.keys?.onChange(() => this.#rekey());
    cluster.onConfiguration(() => this.#learned());
  }

  /** What all conversations of this thread share. */
  #makeShared(): ConversationDeps {
    const { store, limits, cluster, peers, random } = this.#deps;
    const peerGate = new PeerGate(peers?.pass);
    const keys = peers?.pass.keys;
    return {
      gather: this.#gather,
      greeter: new Greeter(this.#gate, peerGate, limits, cluster, store.run),
      topology: new TopologyHandler(cluster),
      sessions: this.switchboard?.sessions,
      limits,
      tally: this.tally,
      grants: store.constant('GRANTS_CLIENT'),
      peerGrants: store.constant('GRANTS_PEER'),
      makeSeal: keys && ((tell) => new ListenerSeal({ keys, random, tell })),
    };
  }

  #makeDoor(): Door {
    const { store, board, clock, timers, random, report, log, peers, cluster } = this.#deps;
    return new Door({
      ...this.#shared,
      board,
      clock,
      timers,
      random,
      report,
      log,
      reach: peers?.reach,
      cluster,
      ownGrants: store.constant('GRANTS_ALL'),
      gate: this.#gate,
    });
  }

  /** Whoever connected with a key that is none any more has to come again. */
  #rekey(): void {
    for (const party of [...this.#gather.parties]) {
      if (party instanceof Conversation) party.rekey();
    }
  }

  /** Takes other keys of the cluster on. */
  replaceKeys(keys: readonly Uint8Array[]): void {
    this.#deps.peers?.pass.keys?.replace(keys);
  }

  /** What was let in under the configuration before is carried out before anybody is told. */
  #learned(): void {
    if (!this.#gather.idle) {
      this.timers.after(LEARN_MS, () => this.#learned()).unref();
      return;
    }
    this.#gather.readmit();
    this.tally[FIGURE.knownNumber] = this.#deps.cluster.configuration?.number ?? 0;
  }

  readonly #tick = (): void => this.#reaper.tick(this.#gather.parties);

  #makeGather(): Gather {
    const { store, lane, clock, timers, limits, log } = this.#deps;
    const { tally } = this;
    const stopwatch = new Stopwatch(commandTotals(store, lane), tally, clock);
    const { maxPipelinedBytes } = limits;
    const onFailure = (error: unknown): void => this.fail(error);
    const shared = { lane, clock, timers, tally, stopwatch, maxPipelinedBytes };
    const tier = this.#makeTier();
    const { peers, cluster } = this.#deps;
    const link = peers && { reach: peers.reach, view: cluster };
    return new Gather({ ...shared, log, tier, peers: link, onFailure });
  }

  #makeSwitchboard({ reach, heat, pass }: PeersShare): Switchboard {
    const { cluster: view, store, clock, timers, random, limits } = this.#deps;
    const gather = this.#gather;
    const self = (): string => view.self;
    const switchboard = new Switchboard({
      view,
      reach,
      clock,
      timers,
      heat: new HeatWriter(heat, this.lane.index, seededRandom(random.below(2 ** 32))),
      maxWaitingBytes: limits.maxPipelinedBytes,
      forwarder: new Forwarder({ self, pass, clock, timers, random }),
      grants: store.constant('GRANTS_PEER'),
      join: (party) => gather.join(party),
      submit: (party, frame) => gather.submit(party, frame),
      deliver: (party, responses) => gather.response(party, responses),
    });
    gather.admit = (party, frame) => switchboard.admit(party, frame);
    return switchboard;
  }

  /** What this thread reads values with that only the disk has. */
  #makeTier(): TierLink | undefined {
    const { store, log, timers } = this.#deps;
    if (log?.tier === undefined) return undefined;
    const { folder } = log.tier;
    const keys = new DataKeys(log.secrets);
    const reader = new RecordReader({ device: systemAsyncDevice, folder, keys });
    timers.every(TIDY_MS, () => reader.tidy()).unref();
    return { reader, grants: store.constant('GRANTS_ALL') };
  }

  /** Whether a page from `origin` may connect; with a token, the token decides. */
  admitsOrigin(origin: string): boolean {
    return this.#gate.closed || originMayEnter(origin);
  }

  /** A new socket; nothing, and it is closed, when there is no room or no time left for it. */
  open(wire: Wire): Conversation | undefined {
    const { board, limits, clock } = this.#deps;
    if (board.state === DRAINING || this.#failed) {
      wire.end(CLOSE_GOING_AWAY, reasonOf(CLOSE_GOING_AWAY));
      return undefined;
    }
    if (!board.admit(limits.maxConnections)) {
      this.#count('turnedAway');
      wire.end(CLOSE_TOO_MANY, reasonOf(CLOSE_TOO_MANY));
      return undefined;
    }
    this.#count('opened');
    const conversation = new Conversation(this.#shared, wire, clock.monotonicMs());
    this.#gather.join(conversation);
    return conversation;
  }

  /** The socket of a conversation is closed; called once for each. */
  close(conversation: Conversation): void {
    conversation.closed();
    this.#count('closed');
    this.#deps.board.release(1);
  }

  #count(figure: Figure): void {
    addTo(this.tally, FIGURE[figure]);
  }

  /** Runs `work`, for example a socket's event; what it throws is a failure of this thread. */
  guard(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.fail(error);
    }
  }

  /** Reports, once, that this thread can serve no longer. */
  fail(error: unknown): void {
    if (this.#failed) return;
    this.#failed = true;
    this.#watch.cancel();
    this.#deps.onFailure(error);
  }

  /** Waits until everything asked is answered and read, for at most `drainMs`; see `drain.ts`. */
  async drain(drainMs: number, whom: Guests): Promise<void> {
    const { clock, timers } = this.#deps;
    const endMs = clock.monotonicMs() + drainMs;
    while (!this.#quiet() && clock.monotonicMs() < endMs) await sleep(timers, DRAIN_LOOK_MS);
    // Clients take the first for a promise: what has no answer was not carried out.
    const code = this.#isAnswered && !this.#failed ? CLOSE_GOING_AWAY : CLOSE_UNANSWERED;
    if (whom === 'all') this.endAll(code);
    else this.#end(code, ({ isPeer }) => !isPeer);
  }

  /** Whether all that was carried out has its answer. */
  get #isAnswered(): boolean {
    return this.#gather.done && (this.switchboard?.idle ?? true);
  }

  #quiet(): boolean {
    const done = this.#isAnswered && this.replying.size === 0;
    return this.#failed || (done && this.#gather.parties.every(isQuiet));
  }

  /** Looks after nobody any more. */
  stop(): void {
    this.#watch.cancel();
    this.#gather.stop();
    this.switchboard?.stop();
  }

  /** Ends every conversation with a close code. */
  endAll(closeCode: number): void {
    this.stop();
    this.#end(closeCode, () => true);
  }

  #end(closeCode: number, isMeant: (party: Conversation) => boolean): void {
    for (const party of [...this.#gather.parties]) {
      if (party instanceof Conversation && isMeant(party)) party.end(closeCode);
    }
  }
}

/** Whether a party has nothing waiting; an HTTP request is quiet when it is gone. */
function isQuiet(party: unknown): boolean {
  if (party === undefined) return true;
  if (party instanceof Party && party.isNode) return true;
  if (!(party instanceof Conversation)) return false;
  if (party.queue.length > 0) return false;
  return (party.wire?.getBufferedAmount() ?? 0) === 0;
}
