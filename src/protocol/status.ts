/** Response statuses, with their names, messages and HTTP and gRPC equivalents. */
import { DATABASE_NUMBERS } from '../base/databases.js';
import { FIRST_QUOTA_STATUS } from './wire.js';

/** A response status: its number on the wire, stable name, message, and HTTP and gRPC codes. */
export interface StatusRow {
  readonly code: number;
  readonly name: StatusName;
  readonly message: string;
  readonly http: number;
  /** The name of the gRPC code. Clients retry `UNAVAILABLE`, so it means that nothing was done. */
  readonly grpc: string;
}

/**
 * All statuses. Codes below 16 are ordinary results; 16 and above are errors. A code never changes
 * its meaning. New ones may be added, and clients treat an unknown code as an error.
 */
const TABLE = {
  OK: [0, 200, 'OK', 'done'],
  NOT_FOUND: [1, 404, 'NOT_FOUND', 'key not found'],
  EXISTS: [2, 412, 'ALREADY_EXISTS', 'the key already exists'],
  VERSION_MISMATCH: [3, 412, 'ABORTED', 'the item has a different version'],
  NOT_A_NUMBER: [4, 409, 'FAILED_PRECONDITION', 'the value is not a decimal integer'],
  OVERFLOW: [5, 409, 'OUT_OF_RANGE', 'the counter would exceed the 64-bit range'],
  WRONG_TYPE: [6, 409, 'FAILED_PRECONDITION', 'the key holds another type of item'],
  TOO_MANY_SIBLINGS: [
    7,
    409,
    'FAILED_PRECONDITION',
    'the key would have more than 32 siblings; read them and write with their context',
  ],
  BEHIND: [
    8,
    409,
    'FAILED_PRECONDITION',
    'the replica lacks the value that the edit record applies to',
  ],
  BAD_REQUEST: [16, 400, 'INVALID_ARGUMENT', 'the request is malformed'],
  UNSUPPORTED: [17, 501, 'UNIMPLEMENTED', 'the node does not support this command'],
  TOO_LARGE: [18, 413, 'RESOURCE_EXHAUSTED', 'the value exceeds the size limit'],
  UNAUTHENTICATED: [19, 401, 'UNAUTHENTICATED', 'a valid token or password is required'],
  FORBIDDEN: [20, 403, 'PERMISSION_DENIED', 'permission denied for this command'],
  BUSY: [21, 503, 'UNAVAILABLE', 'the node is temporarily out of free memory; try again'],
  TIMEOUT: [22, 504, 'DEADLINE_EXCEEDED', 'the deadline passed before the command ran'],
  NO_SPACE: [23, 507, 'RESOURCE_EXHAUSTED', 'the item does not fit in memory'],
  SHUTTING_DOWN: [24, 503, 'UNAVAILABLE', 'the node is shutting down'],
  BAD_NAMESPACE: [25, 400, 'INVALID_ARGUMENT', 'unknown namespace'],
  UNSUPPORTED_VERSION: [
    26,
    400,
    'UNIMPLEMENTED',
    'the node does not support this protocol version',
  ],
  INTERNAL: [27, 500, 'INTERNAL', 'internal error; see the node log'],
  DISK_FULL: [28, 507, 'RESOURCE_EXHAUSTED', 'the data log disk is full; writes are rejected'],
  DISK_FAILED: [
    29,
    500,
    'INTERNAL',
    'the data log disk failed or does not respond; writes are rejected',
  ],
  UNAVAILABLE: [
    30,
    503,
    'UNAVAILABLE',
    'too few owners of the key are reachable; nothing was written',
  ],
  OUTCOME_UNKNOWN: [31, 504, 'UNKNOWN', 'the write was not confirmed; it may or may not persist'],
  FUTURE_TIMESTAMP: [
    32,
    503,
    'FAILED_PRECONDITION',
    'the timestamp of the write exceeds the maximum clock skew',
  ],
  RATE_LIMITED: [
    33,
    429,
    'RESOURCE_EXHAUSTED',
    'too many requests, connections or failed logins; try again later',
  ],
  CROSS_SLOT: [
    34,
    400,
    'INVALID_ARGUMENT',
    'the keys of a transaction must be in one slot; give them the same {tag}, ' +
      'or keep cache keys in a database in --unsharded-databases',
  ],
  BAD_CONTEXT: [
    36,
    400,
    'INVALID_ARGUMENT',
    'the context is malformed or was read from another key',
  ],
  WRONG_STRATEGY: [37, 501, 'UNIMPLEMENTED', 'siblings need the multi-master replication strategy'],
  CORRUPT: [38, 500, 'DATA_LOSS', 'the stored collection is corrupt'],
  NOT_BOOTSTRAPPED: [
    39,
    503,
    'FAILED_PRECONDITION',
    'strong keys need a cluster: start this node with --join, or with --data-dir or ' +
      '--bootstrap-expect 1 if it runs alone',
  ],
  NOT_MASTER: [40, 503, 'UNAVAILABLE', 'the node is not, or not yet, the master of the key'],
  NO_MASTER: [
    41,
    503,
    'UNAVAILABLE',
    'no master of the key is confirmed by a majority of the nodes; nothing was written',
  ],
  NOT_PERSISTENT: [
    42,
    503,
    'FAILED_PRECONDITION',
    'the node has nowhere to keep strong keys, or a lock with a ttl above 15 s: set --data-dir ' +
      'or --state-dir, or for strong keys --keep-state false',
  ],
  READ_ONLY: [
    43,
    409,
    'FAILED_PRECONDITION',
    'the database follows another region: write there, or run "orlop cluster promote"',
  ],
} satisfies Record<string, [code: number, http: number, grpc: string, message: string]>;

/** The stable name of a status, such as `NOT_FOUND`. */
export type StatusName = keyof typeof TABLE;

export const STATUSES: readonly StatusRow[] = Object.entries(TABLE).map(
  ([name, [code, http, grpc, message]]) => ({
    code,
    name: name as StatusName,
    message,
    http,
    grpc,
  }),
);

/** Status codes by name. */
export const STATUS = Object.fromEntries(STATUSES.map((row) => [row.name, row.code])) as Readonly<
  Record<StatusName, number>
>;

/** The lowest error status. */
export const FIRST_ERROR = 16;

const rows: (StatusRow | undefined)[] = [];
for (const row of STATUSES) rows[row.code] = row;
for (const database of DATABASE_NUMBERS) {
  const code = FIRST_QUOTA_STATUS + database;
  const message = `the write exceeds the quota of database ${database}; delete keys or raise it`;
  rows[code] = { ...(rows[STATUS.NO_SPACE] as StatusRow), code, message };
}

/** All codes with the name `NO_SPACE`. */
export const NO_SPACE_STATUSES: readonly number[] = rows.flatMap((row) =>
  row?.name === 'NO_SPACE' ? row.code : [],
);

/** Looks up a status; undefined for an unknown code. */
export function statusOf(code: number): StatusRow | undefined {
  return rows[code];
}

/** The status name for messages and metrics, or `STATUS_<code>` for an unknown code. */
export function statusName(code: number): string {
  return rows[code]?.name ?? `STATUS_${code}`;
}
