/**
 * The follower's side of durable replication: serves a master's claims, fetches and batches
 * (`messages.ts`), on whichever thread has its link.
 */
import * as field from '../../base/fieldCodec.js';
import { invariant } from '../../base/invariant.js';
import { suspend, type Task } from '../../base/task.js';
import {
  CONDITION,
  inexact,
  type PositionTable,
  UNKNOWN,
} from '../../persistence/wal/positionTable.js';
import type { Pipeline } from '../../pipeline/pipeline.js';
import type { Session } from '../../pipeline/sessions/session.js';
import type { Service } from '../../pipeline/stages/services.js';
import { u32At } from '../../protocol/bytes.js';
import type { RequestReader } from '../../protocol/requestReader.js';
import { STATUS } from '../../protocol/status.js';
import { OP_DURABLE, RESPONSE_HAS_VALUE, RESPONSE_STATUS_AT } from '../../protocol/wire.js';
import type { StoreLane } from '../../store/lane.js';
import type { Store } from '../../store/store.js';
import type { Topology } from '../../topology/topology.js';
import type { NodeContext } from '../replication/nodeContext.js';
import type { DurableContext } from './context.js';
import {
  type Batch,
  claimCodec,
  clearRequests,
  decodeBatch,
  decodePartKey,
  encodeBatch,
  KIND,
  type Message,
  NO_BYTES,
} from './messages.js';
import {
  createEntry,
  type Entry,
  isDamaged,
  isExact,
  isSamePosition,
  PartitionLogs,
  recordsOf,
} from './partitionLogs.js';

export interface ReplicaServiceDeps extends Pick<NodeContext, 'view' | 'progress'> {
  readonly pipeline: Pick<Pipeline, 'applyBatch' | 'whenLogged'>;
  readonly positions: PositionTable;
  readonly lane: Pick<StoreLane, 'index' | 'arenaLanes'>;
  readonly store: Pick<Store, 'clearVersions'>;
}

type Respond = (status: number, batch?: Batch) => void;

/**
 * The status of the first record of a batch that the store has refused, if any. In the stream,
 * NOT_FOUND is ignored: a follower that was linked in the middle of a collection's parts lacks the
 * draft for the early ones. It refuses the last part with another status, which does count.
 */
function firstRefusal(responses: Uint8Array, isStream: boolean): number | undefined {
  for (let at = 0; at < responses.length; at += u32At(responses, at)) {
    const status = responses[at + RESPONSE_STATUS_AT];
    if (status === STATUS.NOT_FOUND && isStream) continue;
    if (status !== STATUS.OK && status !== STATUS.EXISTS) return status;
  }
  return undefined;
}

/**
 * Moves the partitions to the positions of entries that the store has applied. Returns BEHIND if
 * one of them needs a comparison of its keys, or else OK.
 */
function advance(logs: PartitionLogs, entries: readonly Entry[]): number {
  let status: number = STATUS.OK;
  for (const entry of entries) {
    const { partition, previous, position } = entry;
    const own = logs.positionOf(partition);
    // A damaged copy keeps its position until the last part, since a takeover may still need it.
    if (isDamaged(own) && position.condition === CONDITION.partial) continue;
    if (!isExact(previous) || isSamePosition(previous, own)) {
      logs.append(entry);
      continue;
    }
    invariant(!isExact(own), "an entry's previous position is unknown, or is this store's");
    // An empty position means that the partition has ceased to be durable on this node, while its
    // last master is still delivering. There is nothing to track.
    if (logs.positions.isEmpty(partition)) continue;
    logs.reset(partition, inexact(position, own.condition));
    status = STATUS.BEHIND;
  }
  return status;
}

/** Applies a batch unless another master has claimed one of its partitions since `claim`. */
export function applyEntries(
  pipeline: Pick<Pipeline, 'applyBatch'>,
  logs: PartitionLogs,
  claim: number,
  { preamble, entries }: Batch,
  done: (status: number) => void,
): void {
  const partitions = [...new Set(entries.map(({ partition }) => partition))];
  if (!logs.lock(partitions, claim)) {
    done(STATUS.NOT_MASTER);
    return;
  }
  let result: number = STATUS.OK;
  const beforeEnd = (responses: Uint8Array): void => {
    const refusal = firstRefusal(responses, entries.length > 0);
    result = refusal ?? advance(logs, entries);
    // If one record was refused, the store has still applied the others, and so perhaps a part of a
    // transaction. The copies are then no longer whole.
    for (const it of refusal === undefined ? [] : partitions)
      if (!isDamaged(logs.positionOf(it))) logs.markInexact(it, CONDITION.partial);
  };
  const finish = (status: number): void => {
    // BEHIND means that the store lacks a value which the batch builds on, and has applied nothing.
    // The same entries would fail again, so inexact positions make the master compare the keys.
    if (status === STATUS.BEHIND)
      logs.change(() => {
        for (const partition of partitions) logs.markInexact(partition);
      });
    logs.unlock(partitions, claim);
    done(status === STATUS.OK ? result : status);
  };
  if (preamble.length + entries.length === 0) finish(STATUS.OK);
  else pipeline.applyBatch(Buffer.concat([preamble, ...entries.map(recordsOf)]), finish, beforeEnd);
}

/** `applyEntries` as a task, which returns the status. */
export function applyLocally(
  { pipeline, logs }: DurableContext,
  claim: number,
  batch: Batch,
): Task<number> {
  return suspend((done) => applyEntries(pipeline, logs, claim, batch, done));
}

/**
 * Claims the partitions on this node, once the ranges of this topology have positions. Returns
 * false while a batch is being applied to one of them.
 */
export function claimAll(
  logs: PartitionLogs,
  { target }: Topology,
  partitions: readonly number[],
  claim: number,
): boolean {
  // A claim without partitions only asks whether this node has settled. It must void no claim,
  // because the previous master may still be delivering.
  if (partitions.length === 0) return true;
  return logs.inheritPositions(target.ranges, claim) && logs.claim(partitions, claim);
}

export class ReplicaService implements Service {
  readonly opcodes = [OP_DURABLE];
  readonly #deps: ReplicaServiceDeps;
  readonly #logs: PartitionLogs;
  /** The parts of each session's unfinished message. */
  readonly #received = new WeakMap<Session, { readonly parts: Buffer[]; bytes: number }>();

  constructor(deps: ReplicaServiceDeps) {
    this.#deps = deps;
    this.#logs = new PartitionLogs(deps.progress.durable.logMemory, deps.positions, deps.lane);
    this.#logs.recover();
  }

  handle(session: Session, request: RequestReader): void {
    const { id, opcode } = request;
    const respond: Respond = (status, batch) => {
      const value = batch && { flags: RESPONSE_HAS_VALUE, body: encodeBatch(batch) };
      session.respond({ id, opcode, status, ...value });
    };
    const part = decodePartKey(request.key());
    const earlier = part?.offset === 0 ? undefined : this.#received.get(session);
    const received = earlier ?? { parts: [], bytes: 0 };
    this.#received.delete(session);
    if (!session.isPeer || part?.offset !== received.bytes) {
      respond(session.isPeer ? STATUS.BAD_REQUEST : STATUS.FORBIDDEN);
      return;
    }
    const value = Buffer.from(request.value());
    received.parts.push(value);
    received.bytes += value.length;
    if (received.bytes < part.size) {
      this.#received.set(session, received);
      respond(STATUS.OK);
    } else {
      const body = earlier ? Buffer.concat(received.parts) : value;
      this.#serve({ kind: part.kind, claim: part.claim, body }, respond);
    }
  }

  #serve({ kind, claim, body }: Message, respond: Respond): void {
    const batch = kind === KIND.claim ? undefined : decodeBatch(body);
    if (kind === KIND.claim) this.#claim(claim, body, respond);
    else if (kind === KIND.fetch && batch) this.#fetch(claim, batch, respond);
    else if (kind === KIND.append && batch) this.#append(claim, batch, respond);
    else respond(STATUS.BAD_REQUEST);
  }

  /**
   * Accepts a claim, and responds with this node's positions. The sender must have the topology
   * version in which this node has settled, so a deposed master cannot claim its partitions back.
   */
  #claim(claim: number, body: Uint8Array, respond: Respond): void {
    const { view, progress, store } = this.#deps;
    const request = field.decodeIfValid(claimCodec, body);
    if (request === undefined) {
      respond(STATUS.BAD_REQUEST);
      return;
    }
    const { cluster, version, partitions } = request;
    const { topology } = view;
    const isCurrent = (): boolean =>
      cluster === topology?.cluster &&
      version === topology.version &&
      version === progress.durable.settledVersion;
    const isClaimed = isCurrent() && claimAll(this.#logs, topology as Topology, partitions, claim);
    const entries = (isClaimed ? partitions : []).map((partition) =>
      createEntry(partition, UNKNOWN, this.#logs.positionOf(partition)),
    );
    // The version is checked again, because the main thread may have installed another topology
    // while this thread made the claim.
    if (!isClaimed || !isCurrent()) respond(STATUS.UNAVAILABLE);
    else
      respond(STATUS.OK, { preamble: clearRequests(store.clearVersions, view.durable), entries });
  }

  #fetch(claim: number, { entries: wanted }: Batch, respond: Respond): void {
    const partitions = wanted.map(({ partition }) => partition);
    if (!this.#logs.lock(partitions, claim)) {
      respond(STATUS.NOT_MASTER);
      return;
    }
    const entries = wanted.flatMap(
      (it) => this.#logs.entriesAfter(it.partition, it.position) ?? [],
    );
    this.#logs.unlock(partitions, claim);
    respond(STATUS.OK, { preamble: NO_BYTES, entries });
  }

  #append(claim: number, batch: Batch, respond: Respond): void {
    const { pipeline } = this.#deps;
    applyEntries(pipeline, this.#logs, claim, batch, (status) => {
      if (status === STATUS.OK) pipeline.whenLogged((status) => respond(status));
      else respond(status);
    });
  }
}
