/**
 * A session is a source of requests and the sink of their responses: a WebSocket connection, one
 * HTTP request, a backup or the node's own client. A protocol subclasses it and passes frames to
 * `Pipeline.submit`. A stage keeps its own state by session, unless others have to read it.
 */
import type { ClientDescription } from '../../protocol/http/diagnostics.js';
import { type Response, responseMessage } from '../../protocol/response.js';
import { apiKeyIdOf, ClientPrincipal } from '../../security/clientPrincipal.js';
import type { Principal } from '../../security/principal.js';
import type { KeyScope } from '../../security/roles.js';
import type { StageWait } from '../monitoring/threadDelays.js';
import type { Protocol } from '../requestStats/requestTable.js';
import type { RequestTracker } from '../requestStats/requestTracker.js';
import { FrameQueue } from './frameQueue.js';
import type { SessionMemory } from './sessionMemory.js';
import type { TokenState } from './tokenState.js';

/** The conditions of CLIENT KILL. */
export interface KillFilter {
  /** Each must be a field of the connection's line in CLIENT LIST, such as `id=7`. */
  readonly fields: readonly string[];
  readonly type?: string;
  readonly minAgeMs?: number;
  readonly callerId: number;
  readonly skipsCaller: boolean;
}

/** Ends the wait of the Redis connection `id`, or of all: with an error, or like a timeout. */
export interface Unblocking {
  readonly id?: number;
  readonly fails: boolean;
}

/** Names an HTTP client in the slow log. */
export function labelOf(principal: Principal): string {
  return principal instanceof ClientPrincipal ? `http ${principal.caller.address}` : 'http';
}

/** Completes a connection's entry in the list of connections with what its session knows. */
export function describeConnection(
  { principal, isPeer, memoryBytes }: Session,
  connection: Omit<ClientDescription, 'user' | 'kind' | 'buffered_bytes'>,
): ClientDescription {
  return {
    ...connection,
    age_ms: Math.round(connection.age_ms),
    user: principal instanceof ClientPrincipal ? principal.userName : null,
    key_id: apiKeyIdOf(principal),
    kind: isPeer ? 'peer' : 'client',
    buffered_bytes: memoryBytes,
  };
}

/** The executor's state for one session. */
class ExecutionState {
  /** Index in the executor's table, which tags the session's frames in the lane; -1 if closed. */
  slot = -1;
  /** Frames that wait behind the lane's inbox. */
  readonly queue = new FrameQueue();
  /** The total size of the frames that the executor has been given. */
  submittedBytes = 0;
  /** Shared by the sessions whose latest frames were in the inbox together. */
  inbox: { readonly isExecuted: boolean } | undefined;
  /** New frames must go to `queue` to stay in order: the session is paused or has frames there. */
  held = false;
  /** None of the session's requests may run until the executor resumes it. */
  paused = false;
  /** The session is in the executor's backlog. */
  listed = false;
  /** The size of its requests that wait for a verdict on tags, or behind one that does. */
  awaitingTagsBytes = 0;
}

export abstract class Session {
  /** Set if its frames are requests of a client, which the pipeline then records. */
  protocol: Protocol | undefined;
  /** Set when a session with a `protocol` is opened. */
  tracker: RequestTracker | undefined;
  /** Replaced when a connection authenticates. */
  principal: Principal;
  /** Its access has ended: it gets no messages, and new frames are dropped until it is closed. */
  isRevoked = false;
  /** Set by a scan of a principal that may read only these keys. */
  scanScope: KeyScope | undefined;
  /** Set when the client has asked for read-your-writes consistency. */
  tokenState: TokenState | undefined;
  /** All its requests for keys run where CALLs do, so that a GET sees every earlier INCR. */
  routesToMaster = false;
  /** Its client follows the topology, and so is taken to send each request to the right owner. */
  watchesTopology = false;
  /**
   * Replaces `routesToMaster` for such a client. Its reads stay on the owner that it has chosen
   * while the roles are steady, and only its writes are checked (`fastPath.ts`).
   */
  choosesOwners = false;
  /** Its READ_CALLs may use another copy all the same (`localReads.ts`). */
  mayReadLocally = false;
  /** It has written to a durable database, so its acknowledgements wait for the data log. */
  writesDurably = false;
  /** The message that `Pipeline.relay` is passing through the stages. */
  relayedResponses: Uint8Array | undefined;
  /** For the slow log: set just before responses that have waited, and cleared when recorded. */
  waitedFor: StageWait | undefined;
  /** Bytes of responses that wait for replica acknowledgements or for an fsync. */
  heldBytes = 0;
  /** Bytes reserved for requests that wait for other nodes. */
  forwardedBytes = 0;
  /**
   * Set by `directAccess`: earlier requests hold their keys after a change of the routes. Later
   * ones for such a key would take a round trip each, for as long as the pipeline stays full.
   */
  shouldDrain = false;
  /** How often its queued requests have been routed again. */
  reroutes = 0;
  /** Bytes of frames that the coordinator holds until those requests have finished. */
  blockedBytes = 0;
  /** Bytes of computed writes that have not finished, and of the requests behind them. */
  deferredBytes = 0;
  /** The limit that it shares with the thread's other sessions. Set when it is opened. */
  memory: SessionMemory | undefined;
  readonly execution = new ExecutionState();

  constructor(principal: Principal) {
    this.principal = principal;
  }

  /** Names the client in the slow log. A client's session without a connection is an HTTP call. */
  get label(): string {
    return labelOf(this.principal);
  }

  /** Its entry in the list of connections, if it has one. `nowMs` is monotonic. */
  describe(_nowMs: number): ClientDescription | undefined {
    return undefined;
  }

  /** Closes a Redis connection if it matches, and returns whether it did. */
  kill(_filter: KillFilter): boolean {
    return false;
  }

  /** Returns whether it is a blocked Redis connection that matches. */
  unblock(_unblocking: Unblocking): boolean {
    return false;
  }

  /** The client's own name for the command of a request in progress, if it was translated. */
  commandNameOf(_id: number): string | undefined {
    return undefined;
  }

  /** Another node has executed one of its writes. The response has not been delivered yet. */
  onWrittenBy(_peer: string): void {
    // Only the Redis port has a command that waits for earlier writes.
  }

  /** Whether its reads may use another copy while their master does not respond. */
  get mayReadCopies(): boolean {
    return true;
  }

  /** True from `Pipeline.open` until `Pipeline.close`. */
  get isOpen(): boolean {
    return this.execution.slot >= 0;
  }

  get isPaused(): boolean {
    return this.execution.paused;
  }

  get isPeer(): boolean {
    return this.principal.kind === 'peer';
  }

  /**
   * A near cache keeps what it reads with `WITH_META` until the key changes, which an invalidation
   * does not do. So such a read gets no value of an entry without its tags.
   */
  get mayHaveNearCache(): boolean {
    return this.protocol === 'websocket' && !this.isPeer;
  }

  /** False only if all frames that were submitted for local execution have run. */
  get hasUnexecutedFrames(): boolean {
    return this.deferredBytes > 0 || this.hasFramesInExecutor;
  }

  /** False only if the executor has run all frames that it was given. */
  get hasFramesInExecutor(): boolean {
    const { held, inbox, awaitingTagsBytes } = this.execution;
    return held || inbox?.isExecuted === false || awaitingTagsBytes > 0;
  }

  /** The bytes of its requests that wait in the pipeline for their turn. */
  get queuedBytes(): number {
    const tokenBytes = this.tokenState?.waiting?.bytes ?? 0;
    const { queue, awaitingTagsBytes } = this.execution;
    return tokenBytes + this.blockedBytes + this.deferredBytes + queue.bytes + awaitingTagsBytes;
  }

  /** The bytes that the stages buffer for it, except `forwardedBytes`, which has its own budget. */
  get pipelineBytes(): number {
    return this.queuedBytes + this.heldBytes + (this.tracker?.pending.memoryBytes ?? 0);
  }

  /**
   * False only if every request without a response is certain not to run once the session is
   * closed. That holds for frames that wait for a token, so they do not count.
   */
  get owesResponses(): boolean {
    return this.hasUnexecutedFrames || this.heldBytes + this.forwardedBytes + this.blockedBytes > 0;
  }

  /** Whether shutdown need not wait for it. By default, it is busy until it is closed. */
  get isIdle(): boolean {
    return false;
  }

  /** Whether the output buffer is too full for the session to be resumed. */
  get isBackpressured(): boolean {
    return false;
  }

  /**
   * The bytes that `evict` would free: `pipelineBytes` and the protocol's own buffers. A session
   * that reports none is never evicted.
   */
  get memoryBytes(): number {
    return 0;
  }

  /** Ends the session because the thread's sessions buffer too much together. */
  evict(): void {
    this.overflow();
  }

  /** Stops executing the session's requests; further frames are queued. */
  pause(): void {
    this.execution.paused = true;
    this.execution.held = true;
  }

  /** Sends responses at once, ahead of any that a stage is holding. Used by services. */
  send(responses: Uint8Array): void {
    this.tracker?.onResponses(responses);
    if (this.deliver(responses, 0)) this.pause();
  }

  /** Sends one response, unless the session has closed since its request. */
  respond(response: Response): void {
    if (this.isOpen) this.send(responseMessage(response));
  }

  /** A stage released the last response it held. A session that paused for it should resume. */
  resumeIfWritable(): void {
    // A session that applies no backpressure has nothing to resume.
  }

  /**
   * Receives one message of responses. The bytes are valid only during the call. A `closeCode`
   * other than 0 ends the session after them. Returns true to be paused.
   */
  abstract deliver(responses: Uint8Array, closeCode: number): boolean;

  /** The session has more request bytes waiting than the limit allows. */
  abstract overflow(): void;
}
