/**
 * Finds out that a node runs on an older snapshot of its data directory. Its log then looks
 * complete, but lacks writes that the node has acknowledged, and a takeover must not rely on it.
 *
 * The method is that of Active Directory against a USN rollback. A directory has a *stamp*, which
 * changes with each start, and then every few seconds while durable databases are written. A node
 * tells its peers only stamps that it has saved, and they save those too. So if a peer knows a
 * stamp that the directory does not, the directory has gone back in time.
 *
 *   request    the receiver's stamp, as the sender has last seen it
 *   response   the same about the sender, and the receiver's current stamp
 *
 * The node then marks its copies as truncated, so they count again only after a catch-up. It
 * withholds its current stamp until the log has that mark, and so its peers keep the evidence.
 */
import * as field from '../../base/fieldCodec.js';
import { tryDecode } from '../../base/fields.js';
import { SLOTS } from '../../base/slot.js';
import { runTask, suspend, type Task } from '../../base/task.js';
import type { Timer } from '../../base/timers.js';
import { CONDITION, PositionTable } from '../../persistence/wal/positionTable.js';
import { STATUS } from '../../protocol/status.js';
import { RPC_TOPICS, type Rpc } from '../transport/rpc.js';
import { type DurableContext, randomId } from './context.js';
import { comparePositions, isExact } from './partitionLogs.js';
import { MAX_COUNT, type Stamp, type StampStore } from './stampFile.js';

export interface StampExchangeDeps
  extends Pick<DurableContext, 'view' | 'timers' | 'random' | 'log' | 'logs' | 'pipeline'> {
  readonly rpc: Pick<Rpc, 'request'>;
  /** Absent without a data directory. The node then only remembers the stamps of its peers. */
  readonly stamps?: StampStore | undefined;
  readonly runId: string;
  readonly topologyDigest: () => string;
  /** A number that changes when a durable database does. */
  readonly changeSequence: () => number;
  /** Called after copies have been marked as truncated. */
  readonly onOutdated: () => void;
}

const stampCodec = field.optional(field.struct<Stamp>({ run: field.hex64, count: field.u32 }));
const responseCodec = field.struct({
  yours: stampCodec,
  mine: stampCodec,
  isOutdated: field.flag,
  digest: field.hex64,
});

export interface PeerCheck {
  /** Whether the peer has marked copies as truncated since its start. */
  readonly isOutdated: boolean;
  /** The digest of its topology. */
  readonly digest: string;
}

const INTERVAL_MS = 2_000;
const TIMEOUT_MS = 5_000;
/** A peer that has missed more starts than this causes a false alarm, which costs a catch-up. */
const MAX_RUNS = 64;
const OUTDATED_MESSAGE =
  'the data directory is an older copy; its durable databases count again after a catch-up';

export class StampExchange {
  readonly #deps: StampExchangeDeps;
  /** The positions that the node has started with. */
  readonly #loaded: PositionTable | undefined;
  /** The stamps of earlier runs that the copies account for. */
  #earlier: readonly Stamp[];
  readonly #peers: Map<string, Stamp>;
  readonly #timer: Timer;
  #count = 0;
  #saved: Stamp | undefined;
  #sequence = 0;
  #hasChanged = true;
  #isSaving = false;
  #isOutdated = false;
  #isStopped = false;

  constructor(deps: StampExchangeDeps) {
    this.#deps = deps;
    const { stamps, logs, timers } = deps;
    const { own = [], peers = [] } = stamps?.load() ?? {};
    this.#earlier = own.slice(-MAX_RUNS);
    this.#peers = new Map(peers);
    this.#loaded = stamps && new PositionTable(logs.positions.buffer.slice(0));
    this.#timer = timers.every(INTERVAL_MS, () => this.#tick()).unref();
    this.#save();
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer.cancel();
  }

  #tick(): void {
    const { view, changeSequence } = this.#deps;
    const sequence = changeSequence();
    if (sequence !== this.#sequence) {
      this.#sequence = sequence;
      this.#count++;
      this.#hasChanged = true;
    }
    this.#save();
    for (const id of view.livePeerIds) runTask(this.exchange(id));
  }

  #save(): void {
    const { stamps, view, runId } = this.#deps;
    if (stamps === undefined || !this.#hasChanged || this.#isSaving || this.#isStopped) return;
    const stamp = { run: runId, count: this.#count };
    for (const id of this.#peers.keys()) if (!view.memberOf(id)) this.#peers.delete(id);
    this.#hasChanged = false;
    this.#isSaving = true;
    stamps.save({ own: [...this.#earlier, stamp], peers: [...this.#peers] }, (isSaved) => {
      this.#isSaving = false;
      if (isSaved) this.#saved = stamp;
      else this.#hasChanged = true;
    });
  }

  /** Has this node and a peer check each other's directory. Returns undefined if that fails. */
  *exchange(id: string): Task<PeerCheck | undefined> {
    const known = this.#peers.get(id);
    const request = field.encode(stampCodec, known);
    const body = yield* suspend<Uint8Array | undefined>((resume) =>
      this.#deps.rpc.request(id, RPC_TOPICS.durable, request, TIMEOUT_MS, resume),
    );
    const response = field.decodeIfValid(responseCodec, body);
    if (response === undefined || this.#isStopped) return undefined;
    const { yours, mine } = response;
    // The peer vouches only for the stamp in the request, which another exchange may have replaced.
    if (mine !== undefined && this.#peers.get(id) === known) this.#notePeer(id, mine);
    return this.#check(yours, id) ? response : undefined;
  }

  #notePeer(id: string, stamp: Stamp): void {
    const known = this.#peers.get(id);
    if (known?.run === stamp.run && known.count >= stamp.count) return;
    this.#peers.set(id, stamp);
    this.#hasChanged = true;
    if (known?.run !== stamp.run) this.#save();
  }

  /** The other side of `exchange`. Returns false if `body` is a request of another kind. */
  serve(from: string, body: Uint8Array, reply: (response: Uint8Array) => void): boolean {
    const request = tryDecode(() => ({ seen: field.decode(stampCodec, body) }));
    if (request === undefined) return false;
    if (this.#isStopped || !this.#check(request.seen, from)) return true;
    const mine = this.#knows(request.seen) ? this.#saved : undefined;
    const yours = this.#peers.get(from);
    const digest = this.#deps.topologyDigest();
    reply(field.encode(responseCodec, { yours, mine, isOutdated: this.#isOutdated, digest }));
    return true;
  }

  #knows(seen: Stamp | undefined): boolean {
    if (seen === undefined || seen.run === this.#deps.runId) return true;
    return this.#earlier.some(({ run, count }) => run === seen.run && count >= seen.count);
  }

  /** Checks a stamp of this node that a peer has seen. Returns false if that must be repeated. */
  #check(seen: Stamp | undefined, peer: string): boolean {
    if (seen === undefined || this.#loaded === undefined || this.#knows(seen)) return true;
    if (!this.#markTruncated(this.#loaded, peer)) return false;
    this.#deps.pipeline.whenLogged((status) => {
      if (status !== STATUS.OK) return;
      // The mark covers all that the lost run has done.
      const others = this.#earlier.filter(({ run }) => run !== seen.run);
      this.#earlier = [...others, { run: seen.run, count: MAX_COUNT }].slice(-MAX_RUNS);
      this.#hasChanged = true;
    });
    return true;
  }

  /**
   * Marks the copies that have had no catch-up or takeover since the start, each of which leads to
   * an exact position. Returns false while a batch is being applied to one of them.
   */
  #markTruncated(loaded: PositionTable, peer: string): boolean {
    const { logs, random, log, onOutdated } = this.#deps;
    const isAsLoaded = (partition: number): boolean => {
      const position = logs.positionOf(partition);
      if (position.condition !== CONDITION.complete) return false;
      return !isExact(position) || comparePositions(position, loaded.get(partition)) === 0;
    };
    const partitions = [...new Array(SLOTS).keys()].filter(isAsLoaded);
    if (partitions.length === 0) return true;
    // This claim also interrupts a takeover of this node that has counted its copies as complete.
    const claim = randomId(random);
    if (!logs.claim(partitions, claim) || !logs.lock(partitions, claim)) return false;
    logs.change(() => {
      for (const it of partitions.filter(isAsLoaded))
        logs.positions.set(it, { ...logs.positionOf(it), condition: CONDITION.truncated });
    });
    logs.unlock(partitions, claim);
    this.#isOutdated = true;
    log.warn({ peer, partitions: partitions.length }, OUTDATED_MESSAGE);
    onOutdated();
    return true;
  }
}
