import type { Runtime as BaseRuntime } from '../base/runtime.js';
import type { BatchScope } from '../loading/batchScope.js';
import type { SocketFactory } from './connection/socket.js';
import type { Settings } from './options.js';
import type { Tracer } from './telemetry/tracing.js';

export type MaybePromise<T> = T | Promise<T>;

/** Neither function throws or rejects, nor reads `data` after it has returned. */
export interface Gzip {
  /** May give undefined if the result would be larger than `data`. */
  compress(data: Uint8Array): MaybePromise<Uint8Array | undefined>;
  /** Undefined unless `data` is gzip of exactly `length` bytes. It stops soon after as many. */
  decompress(data: Uint8Array, length: number): MaybePromise<Uint8Array | undefined>;
}

/** The client's platform dependencies, injected for browsers and tests. */
export interface Runtime extends BaseRuntime {
  readonly openSocket: SocketFactory;
  /** Without it, values pass as they are stored, as a backup needs them. */
  readonly gzip?: Gzip;
  readonly createTracer?: (url: string) => Tracer;
  readonly batchScope?: BatchScope;
  /** For `orlop/testing`: changes when the node's clock jumps ahead of the monotonic one. */
  readonly countTimeJumps?: () => number;
}

/** The settings and the platform of one client, which all of its parts get. */
export type ClientContext = Settings & Runtime;
