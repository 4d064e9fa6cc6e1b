/**
 * When this node compares itself with which peer: when a connection has come up, when a peer is
 * back that was away, when another one has gone that may have told only one of the two, when a peer
 * says that it could not keep everything for this node, when moves are settled, once the clocks
 * have come to what was left because it comes from ahead, and every ten minutes. One at a time, and
 * nobody is to notice.
 */
import type { Clock } from '../../base/clock.js';
import type { Log } from '../../base/logger.js';
import type { Random } from '../../base/random.js';
import type { Timers } from '../../base/timers.js';
import type { Settle } from '../../pipeline/localClient.js';
import type { Ask } from '../../pipeline/scan.js';
import type { Reach } from '../replication/reach.js';
import { askGeneration } from '../replication/witness.js';
import type { Member } from '../topology/configuration.js';
import { partitionOf } from '../topology/partition.js';
import { ownedBy, placementOf } from '../topology/placement.js';
import type { ClusterView } from '../topology/view.js';
import type { Forwarder } from '../transport/forwarder.js';
import type { Links } from '../transport/rpc.js';
import { type ComparisonReport, compareWith } from './comparison.js';
import { DigestClient } from './digestClient.js';
import { DigestHandler } from './digestHandler.js';
import type { HaulOrder, ShedOrder } from './hauling.js';
import { Absence, type TouchPlace } from './rejoin/absence.js';
import { Backlog } from './rejoin/backlog.js';
import { shedOwn } from './rejoin/shed.js';
import { type GapPlace, Soundness } from './rejoin/soundness.js';
import { haulFrom, type RepairDeps } from './repair.js';
import type { Shared } from './survey.js';

/** What repairs are made with. */
export interface RepairsDeps {
  readonly view: ClusterView;
  readonly reach: Reach;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly log: Log;
  /** Questions of the main thread to other nodes. */
  readonly forwarder: () => Pick<Forwarder, 'ask'> | undefined;
  /** Asks this node's own store. */
  readonly askOwn: Ask;
  /** A peer that there is a connection to. */
  readonly connected: (id: string) => Member | undefined;
  /** Up to which version this node knows the cluster to be cleared; 0n for none. */
  readonly cleared: () => bigint;
  /** Whether this node refuses changes now: it could not keep what it gets from others. */
  readonly isRefusing: () => boolean;
  /** Whether this node begins without any key. */
  readonly isEmpty: boolean;
  /** Where it is kept when this node was in touch last; nowhere by default. */
  readonly touched?: TouchPlace | undefined;
  /** Where it is kept that this node may lack something; nowhere by default. */
  readonly gap?: GapPlace | undefined;
}

/** What comparisons have come to since the node started. */
export interface RepairFigures {
  /** Comparisons that were completed, and how many of them found nothing that differs. */
  readonly runs: number;
  readonly equal: number;
  /** Slots that differed, keys that were looked at, items that were got. */
  readonly slots: number;
  readonly keys: number;
  readonly items: number;
  readonly itemBytes: number;
  /** Digests and lists on the wire, both ways. */
  readonly toldBytes: number;
}

/** How the last comparison with a peer ended. */
export interface LastRepair {
  readonly endedMs: number;
  readonly complete: boolean;
  readonly slots: number;
  readonly items: number;
}

/** Peers are compared with so often when nothing gives cause for it. */
const EVERY_MS = 600_000;
/** After a failed or a wished one, the next comparison begins at the earliest after so long. */
const PAUSE_MS = 1_000;
/** The same as long as others can't count on this node. */
const LACKING_PAUSE_MS = 100;
/** After one that left what comes from ahead; a clock that is wrong goes on for a while. */
const AHEAD_MIN_MS = 10_000;
/** How long a question to another node's store may take. */
const QUESTION_MS = 5_000;

/** Compares this node with its peers; see the top of this file. */
export class Repairs {
  readonly #deps: RepairsDeps;
  readonly #handler: DigestHandler;
  /** Asks the handlers of others. */
  readonly client: DigestClient;
  /** Sees to it that nothing is kept that was deleted while this node was away for long. */
  readonly absence: Absence;
  /** Whether it counts what this node has. */
  readonly soundness: Soundness;
  readonly #backlog: Backlog;
  /** When each peer is to be compared with, on the monotonic clock. */
  readonly #dueMs = new Map<string, number>();
  readonly #last = new Map<string, LastRepair>();
  #figures = { runs: 0, equal: 0, slots: 0, keys: 0, items: 0, itemBytes: 0, toldBytes: 0 };
  /** Who is away, and the epoch in which it went. */
  #away = new Map<string, number>();
  #running = false;
  #moving = false;
  #epoch = 0;
  #stopped = false;

  constructor(deps: RepairsDeps) {
    this.#deps = deps;
    const { timers, clock, askOwn, view } = deps;
    const isConnected = (id: string): boolean => deps.connected(id) !== undefined;
    this.client = new DigestClient({ timers, isConnected });
    this.absence = new Absence({
      ...deps,
      doubts: deps.reach.doubts,
      place: deps.touched,
      isConnected,
      askKnown: (id, settle) => this.client.askKnown(id, settle),
      ask: (id, request, settle) => this.ask(id, request, settle),
    });
    this.#handler = new DigestHandler({
      timers,
      clock,
      ask: askOwn,
      sharedWith: (peer, cluster, number) => {
        return this.absence.isUnsure ? undefined : this.#sharedWith(peer, cluster, number);
      },
      onAgain: (peer) => this.soon(peer),
      // Who began with nothing has to get everything first.
      knownMs: () => (deps.isEmpty && deps.reach.doubts.hasLost ? 0 : this.absence.knownMs),
      // Where owners have roles, who leads no more may have cleared, and it does not count.
      cleared: () => (view.isLed ? 0n : deps.cleared()),
      doubts: () => deps.reach.doubts.bits,
    });
    this.#backlog = new Backlog(deps);
    this.soundness = new Soundness({ ...deps, compareAgain: () => this.allSoon() });
    this.#followLiveness();
    view.onLiveness(() => this.#followLiveness());
  }

  /** Who has gone may have told only some; who is back may tell only those that were owners. */
  #followLiveness(): void {
    const { view } = this.#deps;
    const { epoch = 0 } = view.configuration ?? {};
    const before = this.#away;
    this.#away = new Map([...view.away].map((id) => [id, before.get(id) ?? epoch]));
    const back = [...before].filter(([id]) => !this.#away.has(id));
    for (const [id] of back) this.soon(id);
    const hasGone = [...this.#away.keys()].some((id) => !before.has(id));
    if (hasGone || back.some(([, known]) => known !== epoch)) this.allSoon();
  }

  /** There is cause to compare with all; the more there are the later, lest all are at once. */
  allSoon(): void {
    const withinMs = PAUSE_MS * this.#dueMs.size;
    for (const id of this.#dueMs.keys()) this.#by(id, PAUSE_MS + this.#deps.random.below(withinMs));
  }

  /** Nodes are asked over these links, and answered. */
  serve(links: Links): void {
    this.client.links = links;
    this.#handler.serve(links);
  }

  /** What comparisons have come to. */
  get figures(): RepairFigures {
    return this.#figures;
  }

  /** Whether this node does not count as an owner yet. */
  get isLacking(): boolean {
    return this.#deps.reach.doubts.isLacking;
  }

  /** How the last comparison with a peer ended, if there was one. */
  lastOf(id: string): LastRepair | undefined {
    return this.#last.get(id);
  }

  /** The members that there are, without this node. */
  keep(ids: ReadonlySet<string>): void {
    for (const id of [...this.#dueMs.keys()]) if (!ids.has(id)) this.#dueMs.delete(id);
    const { view } = this.#deps;
    const isMoving = view.leaving !== undefined;
    const { epoch = 0 } = view.configuration ?? {};
    // Who led may have told one and not the other.
    const all = (this.#moving && !isMoving) || (view.isLed && epoch !== this.#epoch);
    this.#epoch = epoch;
    for (const id of ids) if (!this.#dueMs.has(id) || all) this.soon(id);
    this.#moving = isMoving;
  }

  /** There is cause to compare with a peer. */
  soon(id: string): void {
    this.#by(id, this.#deps.reach.doubts.isLacking ? LACKING_PAUSE_MS : PAUSE_MS);
  }

  /** A peer is to be compared with in so many milliseconds, or before. */
  #by(id: string, inMs: number): void {
    const dueMs = this.#deps.clock.monotonicMs() + inMs;
    this.#dueMs.set(id, Math.min(this.#dueMs.get(id) ?? dueMs, dueMs));
  }

  /** Begins the comparison whose turn it is. */
  tick(nowMs: number): void {
    this.absence.tick(nowMs);
    this.soundness.tick(nowMs);
    this.#backlog.tick(nowMs);
    if (this.#running || this.client.links === undefined || this.#stopped) return;
    if (this.#deps.isRefusing()) return;
    for (const [id, dueMs] of this.#dueMs) {
      this.#takeWish(id);
      if (this.#backlog.wants(id)) this.soon(id);
      if (nowMs < dueMs || this.#deps.connected(id) === undefined) continue;
      if (!this.#deps.view.mayTakeFrom(id)) continue;
      this.#dueMs.set(id, nowMs + EVERY_MS);
      this.#compare(id);
      return;
    }
  }

  /** A session waits for what a peer gave up telling this node. */
  #takeWish(id: string): void {
    const { reach } = this.#deps;
    const row = reach.rowOf(id);
    if (row !== undefined && !this.#moving && reach.takeWanted(row)) this.soon(id);
  }

  /** Compares, and notes from which generation at the peer on nothing is lacking here. */
  #compare(id: string): void {
    const { reach, view } = this.#deps;
    const row = reach.rowOf(id);
    if (row === undefined) return;
    this.#running = true;
    const mark = { id, run: reach.runOf(row), turn: 0 };
    const { number = 0 } = view.configuration ?? {};
    const question = { id: view.self, run: reach.run, mark, number };
    const ask = this.#repairParts(id).askPeer;
    askGeneration(question, QUESTION_MS, ask, (generation) => {
      // What is moving to this node is not compared.
      const coversAll = view.leaving === undefined;
      const noted = (): void => {
        const isSameRun = reach.runOf(row) === mark.run;
        if (generation !== undefined && isSameRun && coversAll) reach.setWhole(row, generation);
      };
      // A comparison may be over before `#begin` returns: the peer is gone meanwhile.
      if (!this.#begin(id, noted)) this.#running = false;
    });
  }

  /** Whether a comparison has begun. */
  #begin(id: string, done: () => void): boolean {
    const { view, clock, random } = this.#deps;
    const { cluster = '', number = 0 } = view.configuration ?? {};
    const isShared = this.#sharedWith(id, cluster, number);
    if (isShared === undefined) return false;
    const beganMs = clock.monotonicMs();
    const { round } = this.soundness;
    compareWith(
      {
        ...this.#repairParts(id),
        maxSkewMs: this.#deps.reach.maxSkewMs,
        clock,
        random,
        cluster,
        number,
        isShared,
        tell: (request, settle) => this.client.request(id, request, settle),
        wanted: () => this.#mayGoOn(id),
      },
      (report) => {
        this.#running = false;
        const counts = report.complete && round === this.soundness.round;
        if (counts) {
          this.#backlog.compared(id, beganMs);
          this.soundness.tookFrom(id);
        }
        if (counts && report.aheadMs === Number.POSITIVE_INFINITY) {
          done();
          this.soundness.compared(id, report.sound);
        }
        this.#ended(id, report);
      },
    );
    return true;
  }

  /** Whether what a peer says still counts: it may have been passed over meanwhile. */
  #mayGoOn(id: string): boolean {
    const { connected, view } = this.#deps;
    return !this.#stopped && connected(id) !== undefined && view.mayTakeFrom(id);
  }

  #ended(id: string, report: ComparisonReport): void {
    const { complete, slots, keys, repaired, bytes, toldBytes } = report;
    const { figures } = this;
    this.#figures = {
      runs: figures.runs + (complete ? 1 : 0),
      equal: figures.equal + (complete && slots === 0 ? 1 : 0),
      slots: figures.slots + slots,
      keys: figures.keys + keys,
      items: figures.items + repaired,
      itemBytes: figures.itemBytes + bytes,
      toldBytes: figures.toldBytes + toldBytes,
    };
    const { clock, log } = this.#deps;
    this.#last.set(id, { endedMs: clock.monotonicMs(), complete, slots, items: repaired });
    if (!complete && !this.#stopped) this.soon(id);
    // Else nobody would look for what was left before the next turn, ten minutes later.
    const aheadMs = Math.max(report.aheadMs - clock.nowMs(), AHEAD_MIN_MS);
    if (aheadMs < EVERY_MS) this.#by(id, aheadMs);
    if (repaired > 0) log.info({ node: id, complete, slots, repaired }, 'repaired from a peer');
  }

  /** What this node and a peer both own; nothing when this is not the configuration known here. */
  #sharedWith(peer: string, cluster: string, number: number): Shared | undefined {
    const { view } = this.#deps;
    const { configuration, self } = view;
    if (configuration?.cluster !== cluster || configuration.number !== number) return undefined;
    // Owners to be are hauled to: who has the data already are those of the layout that is left.
    const { layout, leaving = layout, partitioner } = configuration;
    const placement = placementOf(leaving, partitioner);
    const [isMine, isTheirs] = [ownedBy(placement, self), ownedBy(placement, peer)];
    const isShared = (partition: number): boolean => isMine(partition) && isTheirs(partition);
    if (partitioner === 'hash') return isShared;
    return (_, bytes, start, end) => isShared(partitionOf(leaving, partitioner, bytes, start, end));
  }

  #repairParts(id: string): RepairDeps {
    const { timers, clock, askOwn } = this.#deps;
    const askPeer: Ask = (request, settle) => this.ask(id, request, settle);
    const askCleared: RepairDeps['askCleared'] = (settle) => this.client.askCleared(id, settle);
    return { timers, askOwn, askPeer, askCleared, nowMs: () => clock.nowMs() };
  }

  /** Asks the store of a peer; settled once, later, with nothing if there is no connection. */
  ask(id: string, request: Uint8Array, settle: Settle): void {
    const { timers, clock, forwarder, connected } = this.#deps;
    const [roads, member] = [forwarder(), connected(id)];
    if (roads === undefined || member === undefined) timers.soon(() => settle(undefined));
    else roads.ask(member, request, clock.monotonicMs() + QUESTION_MS, settle);
  }

  /**
   * Gets from a peer what this node lacks of the keys that `order` is about. Never throws; a peer
   * that is not there has nothing to give.
   */
  haul(order: HaulOrder): void {
    const { source } = order;
    const goesOn = (): boolean =>
      !this.#stopped && this.#deps.connected(source) !== undefined && order.goesOn();
    haulFrom(this.#repairParts(source), { ...order, goesOn, anew: true });
  }

  /** Outdoes what this node has and who leads the key has not; never throws. */
  shed(order: ShedOrder): void {
    const { timers, clock, askOwn, reach } = this.#deps;
    const isLacking = (id: string): boolean => reach.isPeerLacking(id);
    const askPeer = (id: string): Ask => this.#repairParts(id).askPeer;
    const goesOn = (): boolean => !this.#stopped && order.goesOn();
    shedOwn(
      { timers, askOwn, askPeer, isLacking, nowMs: () => clock.nowMs() },
      { ...order, goesOn },
    );
  }

  /** Ends what is under way. */
  stop(): void {
    this.#stopped = true;
    this.absence.stop();
    this.#handler.stop();
  }
}
