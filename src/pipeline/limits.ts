import { maxFrameBytes } from '../base/frameLimit.js';
import type { Config } from '../config/config.js';

/** What one connection, and all of them together, may ask of a node. */
export interface Limits {
  readonly maxValueBytes: number;
  readonly maxFrameBytes: number;
  /** Open connections of the whole node, over all threads. */
  readonly maxConnections: number;
  /** Open sockets of one thread, also those of HTTP and those that have said nothing yet. */
  readonly maxSockets: number;
  /** Bytes of requests that may wait behind the ones in work, per connection. */
  readonly maxPipelinedBytes: number;
  /** Bytes of unread answers at which a connection is not served any further. */
  readonly maxBackpressureBytes: number;
  /** How long a started frame, and the hello of a new connection, may take to arrive. */
  readonly frameTimeoutMs: number;
}

/** Bytes that may be left unread before the hello, when all that is answered is short. */
export const MAX_STRANGE_UNREAD_BYTES = 64 * 1024;

/** Bytes of values that one party may be waiting for from the disk. */
export const MAX_SOUGHT_BYTES = 8 * 1024 * 1024;

/**
 * The bytes that a socket holds for a reader at most; what is more is dropped, and the connection
 * ends. A `Conversation` stops answering long before, but for what was being got from the disk.
 */
export function mostUnreadBytes({ maxBackpressureBytes, maxFrameBytes }: Limits): number {
  return Math.min(2 ** 32 - 1, maxBackpressureBytes + MAX_SOUGHT_BYTES + 3 * maxFrameBytes);
}

/** Files that a node has open for itself, its log among them ... */
const OWN_FILES = 64;
/** ... and for each thread: its event loop, connections to other nodes, ... */
const THREAD_FILES = 24;
/** ... and the files of a tier that it reads from. */
const TIER_FILES = 64;
/** A node serves at least so many sockets, whatever it may open. */
const SOCKETS_MIN = 16;
/** The part of all sockets that WebSockets may take: health has to be asked for, too. */
const WEBSOCKETS_SHARE = 7 / 8;

/** How many sockets there is room for in a process that may have `openFiles` files open. */
function socketsMax({ tierBytes }: Config, threads: number, openFiles: number): number {
  const threadFiles = THREAD_FILES + (tierBytes === undefined ? 0 : TIER_FILES);
  return Math.max(SOCKETS_MIN, openFiles - OWN_FILES - (threads + 1) * threadFiles);
}

/**
 * The limits of a node with so many I/O threads. A process that may open no more files neither
 * answers nor says why, so it does not let it come to that.
 */
export function limitsOf(config: Config, threads: number, openFiles: number): Limits {
  const sockets = socketsMax(config, threads, openFiles);
  return {
    maxValueBytes: config.maxValueBytes,
    maxFrameBytes: maxFrameBytes(config.maxValueBytes),
    maxConnections: Math.min(config.maxConnections, Math.floor(sockets * WEBSOCKETS_SHARE)),
    maxSockets: Math.ceil(sockets / Math.max(1, threads)),
    maxPipelinedBytes: config.maxPipelinedBytes,
    maxBackpressureBytes: config.maxBackpressureBytes,
    frameTimeoutMs: config.frameTimeoutMs,
  };
}
