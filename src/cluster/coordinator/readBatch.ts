/**
 * A batch of reads at `quorum` or `all` of keys with the same owners, this node among them. As in
 * Cassandra's digest reads, only one owner reads the values.
 *
 *   one frame of version-only peeks to just enough peers ─▶ one local frame, with the values
 *      ├─ all report the same version, or that they have none ─▶ respond
 *      └─ they differ, one fails, or the time is up ─▶ fall back to a read per key (`quorumRead.ts`)
 *
 * Owners that agree are a quorum with nothing to resolve or repair, so `quorumRead.ts` would give
 * the same response if they were the first to respond. The local frame runs last, so that no value
 * is held in memory while the batch waits for the network.
 */
import type { Timer } from '../../base/timers.js';
import type { FrameCallback } from '../../pipeline/localClient.js';
import { MemoryReservation, REQUEST_OVERHEAD_BYTES } from '../../pipeline/memoryBudget.js';
import type { Session } from '../../pipeline/session.js';
import { u32At } from '../../protocol/bytes.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { requestFrame } from '../../protocol/request.js';
import type { RequestReader } from '../../protocol/requestReader.js';
import { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_NO_VALUE,
  FLAG_WITH_META,
  ID_AT,
  LEVEL_ALL,
  OP_GET,
  REQUEST_FLAGS_AT,
  RESPONSE_FIELD_FLAGS,
  RESPONSE_FLAGS_AT,
  RESPONSE_HEADER_BYTES,
  SIZE_AT,
} from '../../protocol/wire.js';
import { copyShared } from '../../store/sharedMemoryCopy.js';
import type { Member } from '../topology/topology.js';
import type { OwnerSet, OwnerSets } from './ownerSets.js';
import { appendPeek, PEEK_FLAGS, PEEK_KEY_AT, type PeekHeader } from './peekFrame.js';
import type { ReplicaAccess } from './quorumRead.js';
import { VersionAgreement } from './versionAgreement.js';

export interface ReadBatchDeps extends Omit<ReplicaAccess, 'callLocal'> {
  /** The limit on one session's waiting request bytes. */
  readonly maxWaitingBytes: number;
  /** Executes a frame on this node's store as a replica. Returns a function that ends the call. */
  readonly callLocalFrame: (frame: Uint8Array, callback: FrameCallback) => () => void;
  readonly deliver: (session: Session, responses: Uint8Array) => void;
  /** Takes over a read that its batch has not responded to. */
  readonly fallBack: (read: UnresolvedRead) => void;
}

export interface UnresolvedRead {
  readonly session: Session;
  /** The GET, with its original id, level, flags and deadline. */
  readonly request: Uint8Array;
  /** The monotonic time from which its deadline counts. */
  readonly arrivalMs: number;
  /** The callback with which the read was added. */
  readonly done: (() => void) | undefined;
}

export interface ReadBatchOptions {
  readonly ownerSets: OwnerSets;
  readonly owners: OwnerSet;
  /** `LEVEL_QUORUM` or `LEVEL_ALL`. */
  readonly level: number;
  /** The time after which the remaining reads fall back. */
  readonly waitMs: number;
  /** Called once, when every read has been responded to or has fallen back. */
  readonly onFinished: () => void;
}

/** With one more request of any size, this still fits into a frame between nodes. */
const FULL_BYTES = 64 * 1024;
const INITIAL_BYTES = 512;
/** After this time, the forwarder forgets a batch that a peer has not responded to. */
const PEER_TIMEOUT_MS = 5000;

export class ReadBatch {
  readonly level: number;
  readonly waitMs: number;
  readonly #deps: ReadBatchDeps;
  readonly #options: ReadBatchOptions;
  readonly #header: PeekHeader;
  readonly #arrivalMs: number;
  /** One peek per read. Its id is the read's index in the arrays below. */
  readonly #peeks = new FrameWriter(INITIAL_BYTES);
  readonly #peekOffsets: number[] = [];
  /** Undefined once the read has been responded to. */
  readonly #sessions: (Session | undefined)[] = [];
  readonly #ids: number[] = [];
  readonly #flags: number[] = [];
  readonly #deadlinesMs: number[] = [];
  readonly #callbacks: ((() => void) | undefined)[] = [];
  /** One per run of consecutive reads of a session. */
  readonly #reservations: MemoryReservation[] = [];
  #runBytes = 0;
  readonly #awaitedPeers = new Set<Member>();
  #awaitedLocal = 0;
  #timer: Timer | undefined;
  #endLocalCall: (() => void) | undefined;
  #isFinished = false;

  constructor(deps: ReadBatchDeps, options: ReadBatchOptions) {
    const { level, waitMs, owners } = options;
    this.#deps = deps;
    this.#options = options;
    this.level = level;
    this.waitMs = waitMs;
    // Without WITH_META, it counts as an access, so the peers do not evict keys that are read.
    const flags = PEEK_FLAGS | FLAG_NO_VALUE;
    this.#header = { level, flags, topologyVersion: owners.topology?.version ?? 0 };
    this.#arrivalMs = deps.clock.monotonicMs();
  }

  get isFull(): boolean {
    return this.#peeks.at >= FULL_BYTES;
  }

  /** Adds the reader's current request. Returns false if the session's budget is exhausted. */
  add(session: Session, frame: Uint8Array, request: RequestReader, done?: () => void): boolean {
    if (!this.#reserve(session, frame, request)) return false;
    this.#peekOffsets.push(this.#peeks.at);
    appendPeek(this.#peeks, this.#header, this.#ids.length, frame, request.keyAt, request.valueAt);
    this.#sessions.push(session);
    this.#ids.push(request.id);
    this.#flags.push(request.flags);
    this.#deadlinesMs.push(request.deadlineMs);
    this.#callbacks.push(done);
    return true;
  }

  /** Charges a read as much as its fallback would, so that the fallback finds room. */
  #reserve(session: Session, frame: Uint8Array, { at, end }: RequestReader): boolean {
    if (session === this.#sessions.at(-1)) {
      const runBytes = this.#runBytes + REQUEST_OVERHEAD_BYTES + end - at;
      if (!this.#reservations.at(-1)?.tryReserve(runBytes)) return false;
      this.#runBytes = runBytes;
      return true;
    }
    const request = frame.subarray(at, end);
    const reservation = MemoryReservation.open(session, request, this.#deps.maxWaitingBytes);
    if (reservation === undefined) return false;
    this.#reservations.push(reservation);
    this.#runBytes = request.length;
    return true;
  }

  start(): void {
    const { ownerSets, owners } = this.#options;
    const level = this.level === LEVEL_ALL ? 'all' : 'quorum';
    const mayStart = this.#ids.length > 0 && this.#countsLocally;
    const peers = mayStart ? ownerSets.choosePeers(owners, level) : undefined;
    if (peers === undefined) {
      this.#finish();
      return;
    }
    const { timers } = this.#deps;
    // If it was this thread that stalled, the responses have arrived and only need to be read.
    this.#timer = timers.after(this.waitMs, () => timers.soon(() => this.#finish()));
    const agreement = new VersionAgreement(this.#ids.length);
    for (const peer of peers) this.#requestVersions(peer, agreement);
    if (peers.length === 0) this.#readLocally(agreement);
  }

  /** The checks that a peer applies to a peek, for this node's own copy. */
  get #countsLocally(): boolean {
    const { view, progress } = this.#deps;
    if (view.topology !== this.#options.owners.topology) return false;
    return this.level === LEVEL_ALL || progress.countsForQuorum;
  }

  #requestVersions(peer: Member, agreement: VersionAgreement): void {
    let isRejected = false;
    this.#awaitedPeers.add(peer);
    this.#deps.forwarder.requestBatch(peer, {
      frame: this.#peeks.frame(),
      deadlineMs: this.#arrivalMs + PEER_TIMEOUT_MS,
      onResponse: (index, response) => {
        isRejected ||= response.status !== STATUS.OK && response.status !== STATUS.NOT_FOUND;
        agreement.record(index, response);
      },
      done: (isComplete) => {
        if (this.#isFinished) return;
        this.#awaitedPeers.delete(peer);
        if (isRejected || !isComplete) {
          this.#options.ownerSets.avoid(peer);
          this.#awaitedPeers.clear();
          this.#finish();
        } else if (this.#awaitedPeers.size === 0) this.#readLocally(agreement);
      },
    });
  }

  #readLocally(agreement: VersionAgreement): void {
    if (!this.#countsLocally) {
      this.#finish();
      return;
    }
    const { view } = this.#peeks;
    this.#peekOffsets.forEach((at, index) => {
      const flags = (this.#flags[index] as number) & FLAG_NO_VALUE || FLAG_WITH_META;
      view.setUint16(at + REQUEST_FLAGS_AT, PEEK_FLAGS | flags, true);
    });
    this.#awaitedLocal = this.#ids.length;
    this.#endLocalCall = this.#deps.callLocalFrame(this.#peeks.frame(), (responses) => {
      if (this.#countsLocally) this.#respond(responses, agreement);
      else this.#awaitedLocal = 0;
      if (this.#awaitedLocal === 0) this.#finish();
    });
  }

  /** Rewrites a message of local responses for the clients, and sends each run as one message. */
  #respond(responses: Uint8Array, agreement: VersionAgreement): void {
    const bytes = new Uint8Array(responses.length);
    copyShared(bytes, 0, responses);
    const view = new DataView(bytes.buffer);
    const response = new ResponseReader();
    response.reset(bytes);
    const run: number[] = [];
    let [runAt, end] = [0, 0];
    while (response.next()) {
      const index = response.id;
      this.#awaitedLocal--;
      if (!agreement.record(index, response)) continue;
      if (run.length > 0 && this.#sessions[index] !== this.#sessions[run[0] as number]) {
        this.#deliver(run.splice(0), bytes.subarray(runAt, end));
        runAt = end;
      }
      run.push(index);
      const size = moveResponse(response, end, this.#flags[index] !== 0);
      view.setUint32(end + SIZE_AT, size, true);
      view.setUint32(end + ID_AT, this.#ids[index] as number, true);
      end += size;
    }
    if (run.length > 0) this.#deliver(run, bytes.subarray(runAt, end));
  }

  #deliver(run: readonly number[], responses: Uint8Array): void {
    const session = this.#sessions[run[0] as number] as Session;
    // The fallback charges values to the memory budget, and so limits a client that does not read.
    if (session.paused && session.isBackpressured) return;
    this.#deps.deliver(session, responses);
    for (const index of run) {
      this.#sessions[index] = undefined;
      this.#callbacks[index]?.();
    }
  }

  /** Ends the batch. The reads that have no response yet fall back. */
  #finish(): void {
    if (this.#isFinished) return;
    this.#isFinished = true;
    this.#timer?.cancel();
    this.#endLocalCall?.();
    for (const peer of this.#awaitedPeers) this.#options.ownerSets.avoid(peer);
    for (const reservation of this.#reservations) reservation.close();
    this.#sessions.forEach((session, index) => {
      if (session !== undefined) this.#fallBack(session, index);
    });
    this.#options.onFinished();
  }

  #fallBack(session: Session, index: number): void {
    const done = this.#callbacks[index];
    if (session.slot < 0) {
      done?.();
      return;
    }
    const { bytes } = this.#peeks;
    const at = this.#peekOffsets[index] as number;
    const request = requestFrame({
      id: this.#ids[index] as number,
      opcode: OP_GET,
      level: this.level,
      flags: this.#flags[index] as number,
      deadlineMs: this.#deadlinesMs[index] as number,
      key: bytes.subarray(at + PEEK_KEY_AT, at + u32At(bytes, at + SIZE_AT)),
    });
    this.#deps.fallBack({ session, request, arrivalMs: this.#arrivalMs, done });
  }
}

/**
 * Moves the response to a peek down to `to` in its own buffer, without the fields that the client
 * must not get: those of a miss, and those of a hit unless `withMeta`. Returns its new size.
 */
function moveResponse(response: ResponseReader, to: number, withMeta: boolean): number {
  const { bytes, at, bodyAt, bodyEnd, flags } = response;
  if (withMeta && response.status === STATUS.OK) {
    bytes.copyWithin(to, at, bodyEnd);
    return bodyEnd - at;
  }
  for (let n = 0; n < RESPONSE_HEADER_BYTES; n++) bytes[to + n] = bytes[at + n] as number;
  bytes[to + RESPONSE_FLAGS_AT] = flags & ~RESPONSE_FIELD_FLAGS;
  bytes.copyWithin(to + RESPONSE_HEADER_BYTES, bodyAt, bodyEnd);
  return RESPONSE_HEADER_BYTES + bodyEnd - bodyAt;
}
