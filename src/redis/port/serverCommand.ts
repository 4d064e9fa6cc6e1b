/** The Redis commands that run on the thread of the client's connection, and their context. */

import type { Socket } from 'node:net';
import type { Request } from '../../protocol/request.js';
import type { Lookups } from '../../protocol/resp/call.js';
import type { Reply, RespVersion } from '../../protocol/resp/reply.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import type { ClientPrincipal } from '../../security/clientPrincipal.js';
import type { Principal } from '../../security/principal.js';
import type { Mailbox, ProtocolHost } from '../../server/ports/protocolServer.js';
import type { Arguments, CommandInfo } from '../engine/redisCommand.js';
import type { ThreadScripts } from '../scripting/threadScripts.js';

/** Above four times the number of lanes, so that a client id's low digits name thread and port. */
export const ID_STEP = 1000;

/** The channel of the invalidations that are redirected to a RESP2 connection. */
export const INVALIDATION_CHANNEL = '__redis__:invalidate';
/** The channel on which Sentinel clients learn of a new master. */
export const SWITCH_CHANNEL = '+switch-master';

export interface Redirect {
  /** The error that redirects a command on the key `bytes[at, end)`, such as `MOVED …`. */
  errorFor(bytes: Uint8Array, at: number, end: number): string | undefined;
  /**
   * Whether it may redirect even the commands that this node serves. The first call in a batch
   * decides for all of it, and must precede its commands.
   */
  mayAnnounce(): boolean;
}

/** The RESP server of one thread. */
export interface RespHost {
  /** The thread's services, which its servers of all protocols share. */
  readonly thread: ProtocolHost;
  readonly mailbox: Mailbox;
  /** Where its connections come from. Only `clusterPort` presents itself as a Redis Cluster. */
  readonly kind: 'port' | 'clusterPort' | 'http';
  /** Whether the node has peers, so that a command's keys must share a slot. */
  readonly hasPeers: boolean;
  readonly scripts: ThreadScripts;
}

/** One connection. */
export interface RespClient {
  readonly host: RespHost;
  /** Unique on the node. */
  readonly id: number;
  /** For its addresses. Do not read or write it. */
  readonly socket: Socket;
  /** The login under the current policy. Read it again after waiting. */
  readonly principal: Principal;
  /** On the monotonic clock. */
  readonly openedMs: number;
  readonly isClosed: boolean;
  /** The client takes no more commands or pushes, as after QUIT. Its socket may still be open. */
  readonly isClosing: boolean;
  version: RespVersion;
  name: string;
  /** The selected database. The keys of its commands and requests are names in it. */
  database: number;
  /** While it is above 0, a RESP2 client may send only commands with `isAllowedWhenSubscribed`. */
  subscriptionCount: number;
  /** If set, it is asked about the first key of every keyed command and transaction. */
  redirect: Redirect | undefined;
  /**
   * Sends a message that is not a reply: a `push`, or its bytes encoded for `version`. It never
   * precedes the reply of a command that is running. A client that does not read is disconnected.
   */
  push(message: Reply | EncodedReplies): void;
  /**
   * Says that the running command may wait without a limit. If the client ends its side or exceeds
   * its buffer before the reply, the connection closes, and the commands behind it do not run.
   */
  onBlocked(): void;
  /** Calls back once, at the next RESET or when the connection closes. */
  onReset(listener: () => void): void;
  /**
   * Submits a native request to the pipeline as this client. Resolves to a reader that is
   * positioned on a copy of the response. Rejects with `ReplyError` if the connection closes.
   */
  request(request: Omit<Request, 'id'>): Promise<ResponseReader>;
}

/** Bytes that are sent as they are. */
export class EncodedReplies {
  readonly bytes: Uint8Array;
  /** The hits and misses of the CALLs that the replies came from. */
  readonly lookups: Lookups | undefined;

  constructor(bytes: Uint8Array, lookups?: Lookups) {
    this.bytes = bytes;
    this.lookups = lookups;
  }
}

/** Several replies to one command, as SUBSCRIBE sends. */
export class SeveralReplies {
  readonly replies: readonly Reply[];

  constructor(replies: readonly Reply[]) {
    this.replies = replies;
  }
}

export const NO_REPLY = new SeveralReplies([]);

export type Outcome = Reply | SeveralReplies | EncodedReplies;

/**
 * Starts when the connection's earlier commands have their replies; later commands wait for it. By
 * then the arity, the login, the rate limit, `category` and `countsAs` have been checked. A
 * subcommand is a row of its own, named `parent|name`; a row for the parent, if any, runs when it
 * has no arguments.
 */
export interface ServerCommand extends CommandInfo {
  /** A role needs `write` for all keys of the selected database. */
  readonly writesDatabase?: boolean;
  readonly isAllowedBeforeLogin?: boolean;
  readonly isAllowedWhenSubscribed?: boolean;
  /** By default it is `queued` after MULTI, and EXEC runs it. */
  readonly inTransaction?: 'queued' | 'immediate' | 'refused';
  /** `run` only submits pipeline requests, which are rate limited and audited there. */
  readonly isAuthorizedByPipeline?: boolean;
  /** Whether the role refuses a channel that it names. */
  refusesChannel?(principal: ClientPrincipal, args: Arguments): boolean;
  /** `args` includes the names, and may be kept. Throws `ReplyError` or `StatusError`. */
  run(client: RespClient, args: Arguments): Outcome | Promise<Outcome>;
}
