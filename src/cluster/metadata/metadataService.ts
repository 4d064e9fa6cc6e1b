/**
 * The I/O driver of the consensus state machine (`consensus.ts`): RPC, stable storage and a retry
 * timer. Events are processed one at a time. Later events wait while the hard state is being saved,
 * and no message is sent before the save is durable. If the disk is full the event is rolled back,
 * which peers see as a lost message. Any other storage failure stops the service, because the node
 * can no longer keep its Paxos promises.
 */
import { unsupportedVersionError } from '../../base/clusterVersion.js';
import { decodeIfValid } from '../../base/fieldCodec.js';
import { tryDecode } from '../../base/fields.js';
import type { Runtime } from '../../base/runtime.js';
import type { Timer } from '../../base/timers.js';
import type { Bootstrap } from '../../topology/bootstrap.js';
import type { Change } from '../../topology/change.js';
import type { Member, Topology } from '../../topology/topology.js';
import { decodeTopology, topologyDigest } from '../../topology/topologyCodec.js';
import { canRun, clusterVersionOf, isTooNew, versionsOf } from '../../topology/versions.js';
import { RPC_TOPICS, type Rpc } from '../transport/rpc.js';
import { consensusStep } from './consensus.js';
import {
  type ConsensusState,
  type Effects,
  type Event,
  includesChange,
  initialState,
  isAlone,
  isVoter,
} from './consensusState.js';
import { decodeHardState, emptyHardState, encodeHardState, isDissolved } from './hardState.js';
import { encodeMessage, type Message, messageCodec } from './message.js';

/** The hard state could not be saved on a full or hung disk; a later save may succeed. */
export class StateStoreFullError extends Error {
  override readonly name = 'StateStoreFullError';
}

/** Stable storage for the encoded hard state. */
export interface HardStateStore {
  /** The last saved state, or undefined if there is none. Throws if it is corrupt. */
  load(): Uint8Array | undefined;
  /**
   * Replaces the saved state, which has `clusterVersion` if it has a topology. `done` is called
   * once it is durable, or with the error.
   */
  save(bytes: Uint8Array, done: (error?: Error) => void, clusterVersion?: number): void;
}

export interface MetadataServiceDeps extends Pick<Runtime, 'clock' | 'timers' | 'random'> {
  readonly rpc: Rpc;
  readonly store: HardStateStore;
  /** Ids or addresses of the nodes to send join requests to. */
  readonly peers: () => readonly string[];
  /** Whether this node may propose to admit node `id` now. Default: always. */
  readonly mayAdmit?: (id: string) => boolean;
  readonly onTopology: (topology: Topology) => void;
  readonly onRejected: (change: Change, reason: string) => void;
  /** The service has stopped: storage failed, or the cluster version is not supported. */
  readonly onFailure: (error: Error) => void;
}

/** A vote includes a save, which may take seconds on a busy disk. */
const RPC_TIMEOUT_MS = 4000;
/** Mean retry interval; the actual delay is jittered. */
const RETRY_MS = 1000;
/** A retry ends the round before it, so the interval is at least this many steps of a round. */
const RETRY_STEPS = 4;
/** Events that are not replayed after a rollback: they recur, or their reason may have passed. */
const RECURRING_EVENTS: readonly Event['kind'][] = ['message', 'retry', 'reconcile', 'dissolve'];

interface QueuedEvent {
  readonly event: Event;
  /** Set if the event arrived as an RPC request. */
  readonly requester?: { readonly id: string; readonly reply: (response: Uint8Array) => void };
}

/** One node's participant in metadata consensus. */
export class MetadataService {
  readonly #deps: MetadataServiceDeps;
  #state: ConsensusState;
  readonly #queue: QueuedEvent[] = [];
  /** Local events that were rolled back on a full disk, replayed at the next retry. */
  readonly #deferred: QueuedEvent[] = [];
  readonly #idleWaiters: (() => void)[] = [];
  #saving = false;
  /** The longest that a save or a vote has taken for the pending change. */
  #stepMs = 0;
  #hasUnsavedTopology = false;
  /** The last version of which a peer has announced another topology. */
  #forkedVersion: number | undefined;
  #stopped = false;
  #timer: Timer | undefined;

  /**
   * A saved instance id takes precedence over the one in `self`. Throws the store's errors,
   * `FormatError` if the saved state is malformed, and `InputError` if its version is unsupported.
   */
  constructor(deps: MetadataServiceDeps, self: Member, bootstrap: Bootstrap) {
    this.#deps = deps;
    const saved = deps.store.load();
    const hardState =
      saved === undefined ? emptyHardState(self.instanceId) : decodeHardState(saved);
    const { current } = hardState;
    if (current !== undefined && !canRun(self, current) && !isTooNew(self, current))
      throw versionError(self, current);
    this.#state = initialState(self, hardState, bootstrap);
  }

  /** This node as it appears in topologies. */
  get self(): Member {
    return this.#state.self;
  }

  /** The latest topology known to this node. */
  get topology(): Topology | undefined {
    return this.#state.hardState.current;
  }

  /** The cluster of the topology that this node has voted for and not yet learned, if any. */
  get acceptedCluster(): string | undefined {
    const { accepted } = this.#state.hardState.acceptor;
    return accepted && tryDecode(() => decodeTopology(accepted.value))?.cluster;
  }

  /** Whether this node is a member of the latest topology it knows. */
  get isMember(): boolean {
    const { current } = this.#state.hardState;
    return current !== undefined && isVoter(this.#state, current);
  }

  /** Whether this node has rolled back a newer topology because its disk is full. */
  get hasUnsavedTopology(): boolean {
    return this.#hasUnsavedTopology;
  }

  /** Starts serving requests, and bootstraps or joins a cluster if necessary. */
  start(): void {
    const { rpc, mayAdmit } = this.#deps;
    rpc.serve(RPC_TOPICS.metadata, (id, body, reply) => {
      const message = decodeIfValid(messageCodec, body);
      if (message === undefined) return;
      if (message.kind === 'join' && !this.isDissolved && mayAdmit?.(id) === false) return;
      this.#enqueue({ event: { kind: 'message', from: id, message }, requester: { id, reply } });
    });
    if (this.#hasPendingWork()) this.#retry();
    this.#schedule();
  }

  /** Stops immediately, like a crash. Saved state is unaffected. */
  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
    this.#queue.length = 0;
    this.#onIdle();
  }

  /** Resolves once no event waits for the disk: each has had its effects, or was rolled back. */
  whenIdle(): Promise<void> {
    if (!this.#saving || this.#stopped) return Promise.resolve();
    return new Promise((resolve) => this.#idleWaiters.push(resolve));
  }

  #onIdle(): void {
    for (const resolve of this.#idleWaiters.splice(0)) resolve();
  }

  /** Proposes a change and retries until it is applied or rejected. */
  propose(change: Change): void {
    this.#enqueue({ event: { kind: 'propose', change } });
  }

  /** Whether a proposed change may still be applied. During a save that is not known yet. */
  isProposing(change: Change): boolean {
    const { proposals } = this.#state;
    return this.#saving || this.#deferred.length > 0 || includesChange(proposals, change);
  }

  /** Sets the automatic changes to propose, until the next call or topology change. */
  setReconcileActions(changes: readonly Change[]): void {
    this.#enqueue({ event: { kind: 'reconcile', changes } });
  }

  /** Cancels the pending removal or demotion of a member that is alive again. */
  onMemberAlive(id: string): void {
    this.#enqueue({ event: { kind: 'alive', ids: [id] } });
  }

  /** Whether this node is the only member of its cluster. */
  get isAlone(): boolean {
    return isAlone(this.#state);
  }

  /** Whether this node has dissolved its one-node cluster, and waits to be admitted to another. */
  get isDissolved(): boolean {
    return isDissolved(this.#state.hardState);
  }

  /**
   * Sets the voters of the bootstrap, and the mask of the databases that they leave unsharded. With
   * no voters, this node does not vote in it.
   */
  setDiscoveredVoters(voters: readonly string[], unsharded = 0): void {
    const wasClosed = (this.#state.discoveredVoters ?? []).length === 0;
    this.#enqueue({ event: { kind: 'votersDiscovered', voters, unsharded } });
    if (wasClosed && voters.length > 0) this.#retry();
  }

  /** Requests a newer topology from `peer`, an id or an address. */
  fetchTopology(peer: string): void {
    const { current } = this.#state.hardState;
    if (current === undefined || this.#stopped) return;
    this.#send(peer, { kind: 'fetch', cluster: current.cluster, version: current.version });
  }

  /** Calls `onConfirmed` if `peer` responds that it knows this node's topology or a newer one. */
  confirmTopology(peer: string, onConfirmed: (theirs: Topology) => void): void {
    const { current } = this.#state.hardState;
    if (current === undefined || this.#stopped) return;
    const { rpc } = this.#deps;
    const { cluster, version } = current;
    const request = encodeMessage({ kind: 'fetch', cluster, version: version - 1 });
    rpc.request(peer, RPC_TOPICS.metadata, request, RPC_TIMEOUT_MS, (response) => {
      const message = decodeIfValid(messageCodec, response);
      if (message?.kind === 'learned' && message.topology.cluster === cluster)
        onConfirmed(message.topology);
    });
  }

  /** Fails if this node is too new for the topology of `peer`. Its own may predate a raise. */
  requireVersionOf(peer: string): void {
    this.confirmTopology(peer, (theirs) => {
      if (!this.#stopped && isTooNew(this.self, theirs))
        this.#fail(versionError(this.self, theirs));
    });
  }

  /** Adopts a topology that no majority has decided; see `forcedRecovery.ts`. */
  force(topology: Topology): void {
    const message = { kind: 'learned', topology } as const;
    this.#enqueue({ event: { kind: 'message', from: this.self.id, message } });
  }

  /** Dissolves a one-node cluster and sends join requests to the given ids or addresses. */
  dissolve(hosts: readonly string[]): void {
    this.#enqueue({ event: { kind: 'dissolve', peers: hosts } });
  }

  /** The nodes this node is trying to join after dissolving its cluster; usually empty. */
  get joinTargets(): readonly string[] {
    return this.#state.hardState.joinTargets;
  }

  /** Handles a topology version gossiped by `from`, and fetches the topology if it is newer. */
  onAnnouncement(cluster: string, version: number, digest: string, from: string): void {
    const { current } = this.#state.hardState;
    if (current?.cluster !== cluster || this.#stopped) return;
    if (version > current.version) this.fetchTopology(from);
    else if (version === current.version && digest !== topologyDigest(current))
      this.#endFork(version);
  }

  /**
   * A member that starts from an older copy of its directory has forgotten its votes, so a version
   * can be decided twice. Only the side with a majority can decide the next, which all then adopt.
   * If that has forked too, each side has members of its own, and further versions would not help.
   */
  #endFork(version: number): void {
    if (this.#forkedVersion === version - 1) return;
    this.#forkedVersion = version;
    this.propose({ kind: 'advance', version });
  }

  #schedule(): void {
    if (this.#stopped) return;
    const meanMs = Math.max(RETRY_MS, RETRY_STEPS * this.#stepMs);
    const delayMs = meanMs / 2 + this.#deps.random.below(meanMs);
    this.#timer?.cancel();
    this.#timer = this.#deps.timers.after(delayMs, () => {
      for (const pending of this.#deferred.splice(0)) this.#enqueue(pending);
      if (!this.#hasPendingWork()) this.#stepMs = 0;
      else if (!this.#saving) this.#retry();
      this.#schedule();
    });
  }

  /** A round has advanced, whether this node's or another's, so the next retry is put off. */
  #onStep(startMs: number): void {
    const tookMs = Math.ceil(this.#deps.clock.monotonicMs() - startMs);
    this.#stepMs = Math.min(RPC_TIMEOUT_MS, Math.max(this.#stepMs, tookMs));
    this.#schedule();
  }

  #retry(): void {
    const { id } = this.self;
    const peers = this.#deps.peers().filter((peer) => peer !== id);
    this.#enqueue({ event: { kind: 'retry', peers } });
  }

  #hasPendingWork(): boolean {
    const { reconcileActions, proposals } = this.#state;
    return !this.isMember || this.isDissolved || reconcileActions.length + proposals.length > 0;
  }

  #enqueue(pending: QueuedEvent): void {
    if (this.#stopped) return;
    this.#queue.push(pending);
    this.#drain();
  }

  #drain(): void {
    while (!this.#saving) {
      const pending = this.#queue.shift();
      if (pending === undefined) return;
      const before = this.#state;
      const effects = consensusStep(before, pending.event);
      this.#state = effects.state;
      if (effects.persist) this.#save(this.#announceChoice(effects, pending), pending, before);
      else this.#runEffects(effects, pending);
    }
  }

  /**
   * A topology that a peer's vote has chosen is on a majority's disks already. So the others may
   * learn it while this node saves it, which shortens the time in which their masters differ.
   */
  #announceChoice(effects: Effects, { event }: QueuedEvent): Effects {
    if (event.kind !== 'message' || event.message.kind !== 'accepted') return effects;
    const { version } = event.message.instance;
    const early = effects.sends.filter(
      ({ message }) => message.kind === 'learned' && message.topology.version === version,
    );
    for (const { to, message } of early) this.#send(to, message);
    return { ...effects, sends: effects.sends.filter((it) => !early.includes(it)) };
  }

  #save(effects: Effects, pending: QueuedEvent, before: ConsensusState): void {
    this.#saving = true;
    const startMs = this.#deps.clock.monotonicMs();
    const onSaved = (error?: Error): void => {
      this.#saving = false;
      if (this.#stopped) return;
      if (effects.learned !== undefined) this.#hasUnsavedTopology = error !== undefined;
      if (effects.learned !== undefined) this.#stepMs = 0;
      if (error === undefined) this.#onStep(startMs);
      if (error instanceof StateStoreFullError) this.#rollBack(pending, before);
      else if (error !== undefined) this.#fail(error);
      else this.#runEffects(effects, pending);
      this.#drain();
      if (!this.#saving) this.#onIdle();
    };
    const { hardState } = effects.state;
    const clusterVersion = hardState.current && clusterVersionOf(hardState.current);
    this.#deps.store.save(encodeHardState(hardState), onSaved, clusterVersion);
  }

  #rollBack(pending: QueuedEvent, before: ConsensusState): void {
    this.#state = before;
    if (!RECURRING_EVENTS.includes(pending.event.kind)) this.#deferred.push(pending);
  }

  #fail(error: Error): void {
    this.stop();
    this.#deps.onFailure(error);
  }

  /** Runs the effects of an event once its hard state is durable. */
  #runEffects(
    { sends, learned, rejected, unsupported }: Effects,
    { requester }: QueuedEvent,
  ): void {
    let reply = requester?.reply;
    for (const { to, message } of sends) {
      if (reply !== undefined && to === requester?.id) {
        reply(encodeMessage(message));
        reply = undefined;
      } else {
        this.#send(to, message);
      }
    }
    if (learned !== undefined) this.#deps.onTopology(learned);
    if (rejected !== undefined) this.#deps.onRejected(rejected.change, rejected.reason);
    if (unsupported !== undefined) this.#fail(versionError(this.self, unsupported));
  }

  #send(to: string, message: Message): void {
    const { rpc, clock } = this.#deps;
    const startMs = clock.monotonicMs();
    rpc.request(to, RPC_TOPICS.metadata, encodeMessage(message), RPC_TIMEOUT_MS, (response) => {
      const decoded = decodeIfValid(messageCodec, response);
      if (decoded?.kind === 'promised' && this.#state.attempt) this.#onStep(startMs);
      if (decoded !== undefined)
        this.#enqueue({ event: { kind: 'message', from: to, message: decoded } });
    });
  }
}

function versionError(self: Member, topology: Topology): Error {
  const subject = `the cluster ${topology.name}`;
  return unsupportedVersionError(subject, clusterVersionOf(topology), versionsOf(self));
}
