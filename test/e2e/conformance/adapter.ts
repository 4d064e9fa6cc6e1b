/**
 * The conformance suite's interface to a protocol. Each adapter is a thin test client that uses
 * the protocol's own call for every method, and translates the response without judging it.
 */
import type { StatusName } from '../../../src/protocol/status.js';
import type { TypedValue } from '../../../src/protocol/typedValue.js';

export type Consistency = 'one' | 'quorum' | 'all';

export interface Target {
  readonly host: string;
  /** The port of the adapter's protocol. */
  readonly port: number;
  /** PEM text. Without it, the connection is plain. */
  readonly tls?: { readonly ca: string; readonly cert?: string; readonly key?: string } | undefined;
  readonly credentials?:
    | { readonly token: string }
    | { readonly user: string; readonly password: string }
    | undefined;
  /** The database of `call` and `batch`. Default: 0. */
  readonly database?: number;
  /** Whether HTTP reuses its connections. */
  readonly keepAlive?: boolean;
}

/** As `Operation` of the server. Fields that a kind does not have are absent. */
export interface Call {
  readonly kind: 'get' | 'set' | 'delete' | 'touch' | 'increment';
  readonly key: string;
  readonly value?: TypedValue;
  /** A `touch` without it removes the expiry. */
  readonly ttlMs?: number;
  readonly keepTtl?: boolean;
  readonly ifAbsent?: boolean;
  readonly ifPresent?: boolean;
  readonly ifVersion?: bigint;
  readonly delta?: bigint;
  readonly initial?: bigint;
}

/** A miss, a failed condition and an error, also of the login, are all a status here. */
export interface Outcome {
  readonly status: StatusName;
  /** Of a `get`. `typeName` is absent, not empty, if the encoding has none. */
  readonly value?: TypedValue | undefined;
  /** Of a successful `get` or `set`. */
  readonly version?: bigint | undefined;
  /** Of a `get`; absent for an item without expiry. */
  readonly ttlMs?: number | undefined;
  /** Of an `increment`. */
  readonly counter?: bigint | undefined;
}

/** The methods reject only if the transport fails. */
export interface ProtocolClient {
  /** Uses the protocol's single call. */
  call(call: Call, consistency?: Consistency): Promise<Outcome>;
  /**
   * Uses one batch call. All entries are of one kind: `get`, `set` or `delete`. If the batch is
   * refused as a whole, every entry has that status.
   */
  batch(calls: readonly Call[], consistency?: Consistency): Promise<Outcome[]>;
  /** Every key of the cluster with the prefix, in any order, read in pages of `pageSize`. */
  scan(prefix: string, pageSize: number): Promise<{ status: StatusName; keys: string[] }>;
  /** Absent if the protocol has no such call. */
  clear?(): Promise<StatusName>;
  close(): Promise<void>;
}

export interface ProtocolAdapter {
  /** For test titles, such as `Thrift (compact)`. */
  readonly name: string;
  /** Which of a node's ports it uses. */
  readonly port: 'main' | 'grpc' | 'thrift' | 'resp';
  /** May connect lazily. A refused login is the status of every later call, not a rejection. */
  connect(target: Target): Promise<ProtocolClient>;
}
