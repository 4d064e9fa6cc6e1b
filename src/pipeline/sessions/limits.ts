/**
 * Per-connection and per-node resource limits, derived from the configuration and the process's
 * open file limit.
 */
import type { ConsistencyLevel } from '../../base/consistencyLevel.js';
import type { Quota } from '../../base/databases.js';
import { maxFrameBytes } from '../../base/frameLimit.js';
import type { WorkLimits } from '../../base/workBudget.js';
import { type Config, defaultUnsharded } from '../../config/config.js';
import { requestHeapBytes, tableBytes } from '../../config/processBudget.js';
import type { SessionMemoryLimits } from './sessionMemory.js';

/** One thread's share of the process budget. */
export interface ThreadBudget extends SessionMemoryLimits {
  /** Forwarded requests that are not sent yet. */
  readonly forwardingBytes: number;
}

/**
 * Each thread has one such object, which changes in place when a dynamic setting does. A component
 * follows such a setting by keeping the object, or its `work`, and reading the field at each use.
 */
export interface Limits {
  readonly maxValueBytes: number;
  readonly maxFrameBytes: number;
  /** The limit for the frames of peers and restores. Without it, `maxFrameBytes`. */
  readonly maxStoredFrameBytes?: number;
  /** Open connections of clients, across all threads and ports. Peers and HTTP do not count. */
  readonly maxConnections: number;
  /** Accepted sockets of any kind, across all threads and ports. */
  readonly maxSockets: number;
  /** Queued request bytes per connection. */
  readonly maxPipelinedBytes: number;
  /** Unread response bytes at which a connection is paused. */
  readonly maxBackpressureBytes: number;
  /** The time allowed for a partial frame to complete, and for a new connection's HELLO. */
  readonly frameTimeoutMs: number;
  /** Without it, the default of node:http applies. */
  readonly httpIdleTimeoutMs?: number | undefined;
  /** Without it, the defaults apply. */
  readonly work?: WorkLimits;
  /** Without it, there is no slow log. */
  readonly slowlogThresholdMs?: number;
  /** The origins whose pages may use the HTTP API. Without any, CORS is off. */
  readonly corsOrigins?: readonly string[] | undefined;
  /** Without it, `split`. */
  readonly respCrossSlot?: Config['respCrossSlot'];
  /** Without it, `master`. */
  readonly respReads?: Config['respReads'];
  /** Without it, `master`. */
  readonly routing?: Config['cluster']['routing'];
  /** For reports. Empty or absent if the node has none. */
  readonly zone?: string;
  /** The level of the requests that name none. Without it, `one`. */
  readonly consistency?: ConsistencyLevel;
  /** The mask of the unsharded databases, which a standalone node has in no topology. */
  readonly unsharded?: number | undefined;
  /** For reports; the store enforces them. */
  readonly quotas?: readonly Quota[] | undefined;
  /** Without it, only the limits per connection and per peer apply. */
  readonly budget?: ThreadBudget;
  /** The limit on each table that grows with clients. Without it, the highest one. */
  readonly tableBytes?: number;
}

/** Changes `limits` in place, and keeps the identity of its `work` and its `budget`. */
export function updateLimits(limits: Limits, next: Limits): void {
  const work = Object.assign(limits.work ?? {}, next.work);
  const budget = Object.assign(limits.budget ?? {}, next.budget);
  Object.assign(limits, next, limits.work && { work }, limits.budget && { budget });
}

/** Unread response bytes allowed before the handshake, when all responses are short. */
export const MAX_HANDSHAKE_UNREAD_BYTES = 64 * 1024;

/** Bytes of values that one session may be waiting for from the disk tier. */
export const MAX_PENDING_READ_BYTES = 8 * 1024 * 1024;

/**
 * The hard limit of a socket's output buffer, above which the connection is closed. A connection is
 * paused much earlier, but tier reads that are already in progress still deliver.
 */
export function maxUnreadBytes(limits: Limits): number {
  const framesBytes = 2 * limits.maxFrameBytes + maxStoredFrameBytes(limits);
  return Math.min(2 ** 32 - 1, limits.maxBackpressureBytes + MAX_PENDING_READ_BYTES + framesBytes);
}

/** Twice as much, and the offsets into it, must stay below 2^31. */
const MAX_BLOCKED_INPUT_BYTES = 512 * 1024 * 1024;

/**
 * The input that a Redis client may send while it does not read its replies. The buffer for it
 * doubles as it grows, and both the old and the new one must fit into the thread's share.
 */
export function maxInputBeforeReading({ budget, maxPipelinedBytes }: Limits): number {
  const affordable = Math.min((budget?.connectionBytes ?? 0) / 3, MAX_BLOCKED_INPUT_BYTES);
  return Math.max(maxPipelinedBytes, affordable);
}

/** The size of a frame with the largest value that the node may have. */
export function maxStoredFrameBytes(limits: Limits): number {
  return limits.maxStoredFrameBytes ?? limits.maxFrameBytes;
}

/** File descriptors reserved for the node itself, including its data log. */
const NODE_FILES = 64;
/** Reserved per thread, for its event loop and its links to other nodes. */
const THREAD_FILES = 24;
/** Reserved per thread for reading the disk tier. */
const TIER_FILES = 64;
/** Allowed regardless of the open file limit. */
const MIN_SOCKETS = 16;
/** The share of the sockets that is kept for peers, health checks and administrators. */
export const RESERVED_SHARE = 1 / 8;

export function maxClientSockets(maxSockets: number): number {
  return Math.floor(maxSockets * (1 - RESERVED_SHARE));
}

function socketBudget({ tierBytes }: Config, threads: number, openFiles: number): number {
  const threadFiles = THREAD_FILES + (tierBytes === undefined ? 0 : TIER_FILES);
  return Math.max(MIN_SOCKETS, openFiles - NODE_FILES - (threads + 1) * threadFiles);
}

/** Each share holds at least two of the largest frames, or no client could use `max-value`. */
function threadBudget({ budget, maxValueBytes }: Config, threads: number): ThreadBudget {
  const share = (bytes: number): number =>
    Math.max(2 * maxFrameBytes(maxValueBytes), Math.floor(bytes / Math.max(1, threads)));
  return {
    connectionBytes: share(budget.connectionBytes),
    waitingBytes: share(budget.waitingBytes),
    forwardingBytes: share(budget.forwardingBytes),
  };
}

/**
 * Socket limits stay below `openFiles`, because a process that runs out of file descriptors can
 * neither respond nor report why.
 */
export function limitsOf(config: Config, threads: number, openFiles: number): Limits {
  const sockets = socketBudget(config, threads, openFiles);
  return {
    maxValueBytes: config.maxValueBytes,
    maxFrameBytes: maxFrameBytes(config.maxValueBytes),
    maxStoredFrameBytes: maxFrameBytes(config.maxStoredBytes),
    maxConnections: Math.min(config.maxConnections, maxClientSockets(sockets)),
    maxSockets: sockets,
    maxPipelinedBytes: config.maxPipelinedBytes,
    maxBackpressureBytes: config.maxBackpressureBytes,
    frameTimeoutMs: config.frameTimeoutMs,
    httpIdleTimeoutMs: config.httpIdleTimeoutMs,
    work: {
      maxWork: config.maxWork,
      maxHeapBytes: requestHeapBytes(config.budget),
      // The other half is for its commit, so that its thread does not count as stuck.
      maxCallMs: config.threadTimeoutMs / 2,
    },
    slowlogThresholdMs: config.slowlogThresholdMs,
    corsOrigins: config.corsOrigins,
    respCrossSlot: config.respCrossSlot,
    respReads: config.respReads,
    routing: config.cluster.routing,
    zone: config.cluster.zone,
    consistency: config.cluster.consistency,
    unsharded:
      config.cluster.unsharded ??
      defaultUnsharded(config.cluster.partitioner, [config.protocolPorts ?? {}]),
    quotas: config.quotas,
    budget: threadBudget(config, threads),
    tableBytes: tableBytes(config.budget, threads),
  };
}

/** Whether clients' requests for keys run on their masters, instead of on the nearest owner. */
export function routesToMaster({ routing }: Pick<Limits, 'routing'>): boolean {
  return routing !== 'nearest';
}
