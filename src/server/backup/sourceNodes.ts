/**
 * The nodes that a backup of the cluster reads. A write acknowledged at `quorum` is on a majority
 * of its key's owners, so any majority has it, unless one of them has lost data since.
 *
 * The requests for the cache are those of repair and of quorum reads, so it needs nothing new of a
 * peer, and works while the cluster is being upgraded.
 */
import { messageOf } from '../../base/errors.js';
import { runTask } from '../../base/task.js';
import { sleep } from '../../base/timers.js';
import { execute, type SendBatch } from '../../cluster/repair/batches.js';
import { isLevelMet } from '../../cluster/replication/consistencyLevel.js';
import {
  decodeReplicaResponse,
  peekRequest,
  quorumPeekRequest,
  type ReplicaResponse,
} from '../../cluster/replication/replicaRequests.js';
import type { ReplicaAccess } from '../../cluster/requests/requestContext.js';
import type { Forwarder } from '../../cluster/transport/forwarder.js';
import type { ResponseCallback } from '../../pipeline/sessions/localClient.js';
import {
  decodeWalkPage,
  type Selection as KeySelection,
  type WalkOutput,
  type WalkPage,
  walkRequest,
} from '../../pipeline/walk.js';
import { nextPartCursor, readPartRequest } from '../../protocol/parts.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { FIRST_ERROR, STATUS, statusName } from '../../protocol/status.js';
import { LEVEL_QUORUM } from '../../protocol/wire.js';
import { ownersOf, placementOf } from '../../topology/placement.js';
import type { Layout, Member, Topology } from '../../topology/topology.js';

/** Ends before the default timeout of the CLI, which can then show the reason. */
const SELECTION_TIMEOUT_MS = 3_000;
/** Outlasts a reconnect, or a pause of the node, because a failure now ends the backup. */
const REQUEST_TIMEOUT_MS = 20_000;
const RETRY_DELAY_MS = 200;
/**
 * How often the copy of an oversized collection starts again. Its snapshot ends if the reader
 * pauses for a minute, or memory is short. In a restore, the new series replaces the old.
 */
export const MAX_RESTARTS = 5;
/** A node checks its state for a peek of any key. */
const PROBE_KEY = Uint8Array.of(1);

const REFUSALS: Readonly<Record<number, string>> = {
  [STATUS.UNAVAILABLE]: 'it is recovering, or its clock is wrong',
  [STATUS.VERSION_MISMATCH]: 'it has a newer topology',
};

export interface SourceDeps extends Omit<ReplicaAccess, 'forwarder'> {
  readonly forwarder: Pick<Forwarder, 'canReach' | 'request' | 'requestBatch' | 'runOf'>;
  readonly sendLocalBatch: SendBatch;
}

/** Returns undefined if the response is a failure. */
type Decode<T> = (response: ResponseReader) => T | undefined;

/** One owner, possibly this node. Its methods reject if the backup cannot rely on it. */
export class Source {
  readonly id: string;
  readonly #deps: SourceDeps;
  readonly #member: Member;
  /** A restart may lose keys, and changes the order of a scan. */
  #run: string | undefined;

  constructor(deps: SourceDeps, member: Member) {
    this.id = member.id;
    this.#deps = deps;
    this.#member = member;
  }

  /** Resolves if the node counts for a quorum under this node's topology. */
  async check(timeoutMs?: number): Promise<void> {
    await this.versions([PROBE_KEY], timeoutMs);
  }

  page(keys: KeySelection, output: WalkOutput, cursor: bigint): Promise<WalkPage> {
    return this.call(walkRequest(keys, output, cursor), decodeWalkPage);
  }

  /** Repeats a request until `decode` accepts its response. */
  async call<T>(request: Uint8Array, decode: Decode<T>): Promise<T> {
    return (await this.#call([request], () => request, decode))[0] as T;
  }

  /** Sends a frame of offers, and resolves to the statuses, which may be failures. */
  async compare(offers: Uint8Array): Promise<Uint8Array> {
    const { view, clock, forwarder, sendLocalBatch } = this.#deps;
    const deadlineMs = clock.monotonicMs() + REQUEST_TIMEOUT_MS;
    const sendToPeer: SendBatch = (it) =>
      forwarder.requestBatch(this.#member, { ...it, deadlineMs });
    const task = execute(this.id === view.self ? sendLocalBatch : sendToPeer, offers);
    const statuses = new Promise<Uint8Array>((resolve) => runTask(task, resolve));
    // A node responds to offers even while it does not count for a quorum.
    if (offers.length > 0) await this.check();
    return statuses;
  }

  /** The node's copies of the keys without their values, in order. */
  versions(keys: readonly Uint8Array[], timeoutMs?: number): Promise<ReplicaResponse[]> {
    const build = (key: Uint8Array): Uint8Array =>
      quorumPeekRequest(key, LEVEL_QUORUM, this.#deps.view.topology?.version ?? 0, false);
    return this.#call(keys, build, this.#decode, timeoutMs);
  }

  /** Like `versions`, with the values. Neither counts as an access for eviction. */
  values(keys: readonly Uint8Array[]): Promise<ReplicaResponse[]> {
    return this.#call(keys, (key) => peekRequest(key, true), this.#decode);
  }

  /** The parts of an oversized collection or, if the key has changed, its new state. */
  async *parts(key: Uint8Array): AsyncGenerator<ReplicaResponse> {
    let cursor = 0n;
    let restarts = 0;
    const decode: Decode<ReplicaResponse> = (response) => {
      if (response.status === STATUS.TIMEOUT && restarts++ < MAX_RESTARTS) cursor = 0n;
      if (response.status >= FIRST_ERROR) return undefined;
      cursor = nextPartCursor(response);
      return this.#decode(response);
    };
    do {
      yield* await this.#call([key], () => readPartRequest(key, cursor), decode);
    } while (cursor !== 0n);
  }

  readonly #decode: Decode<ReplicaResponse> = (response) =>
    decodeReplicaResponse(this.id, response);

  /** Sends a request for each input, and repeats them until all succeed. */
  async #call<Input, T>(
    inputs: readonly Input[],
    build: (input: Input) => Uint8Array,
    decode: Decode<T>,
    timeoutMs = REQUEST_TIMEOUT_MS,
  ): Promise<T[]> {
    const { view, clock, timers } = this.#deps;
    if (inputs.length === 0) return [];
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    for (;;) {
      const outcome =
        this.#knownProblem ?? (await this.#send(inputs.map(build), decode, deadlineMs));
      if (typeof outcome !== 'string') {
        this.#checkRun();
        return outcome;
      }
      const isOver = clock.monotonicMs() + RETRY_DELAY_MS >= deadlineMs;
      // Gossip only ends the retries: it can take a busy node for dead that does respond.
      if (isOver || !view.isAlive(this.id)) throw this.#unusable(outcome);
      await sleep(timers, RETRY_DELAY_MS);
    }
  }

  /** The problems that no response would show. */
  get #knownProblem(): string | undefined {
    const { view, progress } = this.#deps;
    if (!view.countsCopyOf(this.id)) return 'it is demoted';
    const isRefused = this.id === view.self && !progress.countsForQuorum;
    return isRefused ? REFUSALS[STATUS.UNAVAILABLE] : undefined;
  }

  /** Resolves to the results, or to the reason why some are missing. */
  #send<T>(requests: Uint8Array[], decode: Decode<T>, deadlineMs: number): Promise<T[] | string> {
    const { view, forwarder, callLocal } = this.#deps;
    const results = new Array<T>(requests.length);
    let remaining = requests.length;
    let problem: string | undefined;
    return new Promise((resolve) => {
      for (const [at, request] of requests.entries()) {
        const callback: ResponseCallback = (response) => {
          const result = response && decode(response);
          if (result === undefined) problem ??= describeFailure(response);
          else results[at] = result;
          if (--remaining === 0) resolve(problem ?? results);
        };
        if (this.id === view.self) callLocal(request, callback);
        else forwarder.request(this.#member, request, deadlineMs, callback);
      }
    });
  }

  #checkRun(): void {
    const run = this.#deps.forwarder.runOf(this.id);
    this.#run ??= run;
    if (run !== this.#run) throw this.#unusable('it has restarted');
  }

  #unusable(reason: string): Error {
    return new Error(`node ${this.id} is unusable: ${reason}`);
  }
}

function describeFailure(response: ResponseReader | undefined): string {
  if (response === undefined) return 'it does not respond';
  return REFUSALS[response.status] ?? `it responds with ${statusName(response.status)}`;
}

function layoutsOf({ previous, target }: Topology): Layout[] {
  return previous === undefined ? [target] : [previous, target];
}

/** The members that own partitions, before or after a migration in progress. */
export function ownersInBothLayouts(topology: Topology): Member[] {
  const members = layoutsOf(topology).flatMap((layout) => layout.members);
  const owners = members.filter(({ weight }) => weight > 0);
  return [...new Map(owners.map((member) => [member.id, member])).values()];
}

/** Whether every partition has a majority of usable owners, in both layouts of a migration. */
export function hasQuorumEverywhere(
  topology: Topology,
  isUsable: (id: string) => boolean,
): boolean {
  return layoutsOf(topology).every((layout) => {
    const placement = placementOf(layout, topology.partitioner);
    for (let partition = 0; partition < placement.partitions; partition++) {
      const owners = ownersOf(placement, partition).map(({ id }) => id);
      if (!isLevelMet([owners], 'quorum', isUsable)) return false;
    }
    return true;
  });
}

export interface Selection {
  /** The topology under which the sources are enough. */
  readonly topology: Topology;
  /** This node comes last, so that most values are read from its own store. */
  readonly sources: readonly Source[];
  /** The ids of the other owners. */
  readonly skipped: readonly string[];
}

/** Resolves to the usable owners or, if those are too few, to the reason. */
export async function selectSources(deps: SourceDeps): Promise<Selection | string> {
  const { topology, self } = deps.view;
  if (topology === undefined) return 'this node has not joined a cluster yet';
  const owners = ownersInBothLayouts(topology)
    .sort((a, b) => Number(a.id === self) - Number(b.id === self))
    .map((member) => new Source(deps, member));
  const checks = await Promise.allSettled(owners.map((it) => it.check(SELECTION_TIMEOUT_MS)));
  const sources = owners.filter((_, at) => checks[at]?.status === 'fulfilled');
  const skipped = owners.filter((it) => !sources.includes(it)).map(({ id }) => id);
  if (hasQuorumEverywhere(topology, (id) => !skipped.includes(id)))
    return { topology, sources, skipped };
  const problems = checks.flatMap((it) => (it.status === 'rejected' ? [messageOf(it.reason)] : []));
  return `the backup needs a majority of the owners of every key, but ${problems.join('; ')}`;
}
