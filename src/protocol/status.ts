/** Response statuses, with their names, messages and HTTP and gRPC equivalents. */

/** A response status: its number on the wire, stable name, message, and HTTP and gRPC codes. */
export interface StatusRow {
  readonly code: number;
  readonly name: string;
  readonly message: string;
  readonly http: number;
  /** The name of the gRPC code. Clients retry `UNAVAILABLE`, so it means that nothing was done. */
  readonly grpc: string;
}

/**
 * All statuses. Codes below 16 are ordinary results; 16 and above are errors. A code never changes
 * its meaning. New ones may be added, and clients treat an unknown code as an error.
 */
export const STATUSES = [
  { code: 0, name: 'OK', message: 'done', http: 200, grpc: 'OK' },
  { code: 1, name: 'NOT_FOUND', message: 'key not found', http: 404, grpc: 'NOT_FOUND' },
  { code: 2, name: 'EXISTS', message: 'the key already exists', http: 412, grpc: 'ALREADY_EXISTS' },
  {
    code: 3,
    name: 'VERSION_MISMATCH',
    message: 'the item has a different version',
    http: 412,
    grpc: 'ABORTED',
  },
  {
    code: 4,
    name: 'NOT_A_NUMBER',
    message: 'the value is not a decimal integer',
    http: 409,
    grpc: 'FAILED_PRECONDITION',
  },
  {
    code: 5,
    name: 'OVERFLOW',
    message: 'the counter would exceed the 64-bit range',
    http: 409,
    grpc: 'OUT_OF_RANGE',
  },
  {
    code: 6,
    name: 'WRONG_TYPE',
    message: 'the key holds another type of item',
    http: 409,
    grpc: 'FAILED_PRECONDITION',
  },
  {
    code: 7,
    name: 'TOO_MANY_SIBLINGS',
    message: 'the key would have more than 32 siblings; read them and write with their context',
    http: 409,
    grpc: 'FAILED_PRECONDITION',
  },
  {
    code: 8,
    name: 'BEHIND',
    message: 'the replica lacks the value that the edit record applies to',
    http: 409,
    grpc: 'FAILED_PRECONDITION',
  },
  {
    code: 16,
    name: 'BAD_REQUEST',
    message: 'the request is malformed',
    http: 400,
    grpc: 'INVALID_ARGUMENT',
  },
  {
    code: 17,
    name: 'UNSUPPORTED',
    message: 'the node does not support this command',
    http: 501,
    grpc: 'UNIMPLEMENTED',
  },
  {
    code: 18,
    name: 'TOO_LARGE',
    message: 'the value exceeds the size limit',
    http: 413,
    grpc: 'RESOURCE_EXHAUSTED',
  },
  {
    code: 19,
    name: 'UNAUTHENTICATED',
    message: 'a valid token or password is required',
    http: 401,
    grpc: 'UNAUTHENTICATED',
  },
  {
    code: 20,
    name: 'FORBIDDEN',
    message: 'permission denied for this command',
    http: 403,
    grpc: 'PERMISSION_DENIED',
  },
  {
    code: 21,
    name: 'BUSY',
    message: 'the node is temporarily out of free memory; try again',
    http: 503,
    grpc: 'UNAVAILABLE',
  },
  {
    code: 22,
    name: 'TIMEOUT',
    message: 'the deadline passed before the command ran',
    http: 504,
    grpc: 'DEADLINE_EXCEEDED',
  },
  {
    code: 23,
    name: 'NO_SPACE',
    message: 'the item does not fit in memory',
    http: 507,
    grpc: 'RESOURCE_EXHAUSTED',
  },
  {
    code: 24,
    name: 'SHUTTING_DOWN',
    message: 'the node is shutting down',
    http: 503,
    grpc: 'UNAVAILABLE',
  },
  {
    code: 25,
    name: 'BAD_NAMESPACE',
    message: 'unknown namespace',
    http: 400,
    grpc: 'INVALID_ARGUMENT',
  },
  {
    code: 26,
    name: 'UNSUPPORTED_VERSION',
    message: 'the node does not support this protocol version',
    http: 400,
    grpc: 'UNIMPLEMENTED',
  },
  {
    code: 27,
    name: 'INTERNAL',
    message: 'internal error; see the node log',
    http: 500,
    grpc: 'INTERNAL',
  },
  {
    code: 28,
    name: 'DISK_FULL',
    message: 'the data log disk is full; writes are rejected',
    http: 507,
    grpc: 'RESOURCE_EXHAUSTED',
  },
  {
    code: 29,
    name: 'DISK_FAILED',
    message: 'the data log disk failed; writes are rejected until the node restarts',
    http: 500,
    grpc: 'INTERNAL',
  },
  {
    code: 30,
    name: 'UNAVAILABLE',
    message: 'too few owners of the key are reachable; nothing was written',
    http: 503,
    grpc: 'UNAVAILABLE',
  },
  {
    code: 31,
    name: 'OUTCOME_UNKNOWN',
    message: 'the write was not confirmed; it may or may not persist',
    http: 504,
    grpc: 'UNKNOWN',
  },
  {
    code: 32,
    name: 'FUTURE_TIMESTAMP',
    message: 'the timestamp of the write exceeds the maximum clock skew',
    http: 503,
    grpc: 'FAILED_PRECONDITION',
  },
  {
    code: 33,
    name: 'RATE_LIMITED',
    message: 'too many requests, connections or failed logins; try again later',
    http: 429,
    grpc: 'RESOURCE_EXHAUSTED',
  },
  {
    code: 34,
    name: 'CROSS_SLOT',
    message:
      'the keys of a transaction must be in one slot; give them the same {tag}, ' +
      'or keep cache keys in a database in --unsharded-databases',
    http: 400,
    grpc: 'INVALID_ARGUMENT',
  },
  {
    code: 36,
    name: 'BAD_CONTEXT',
    message: 'the context is malformed or was read from another key',
    http: 400,
    grpc: 'INVALID_ARGUMENT',
  },
  {
    code: 37,
    name: 'WRONG_STRATEGY',
    message: 'siblings need the multi-master replication strategy',
    http: 501,
    grpc: 'UNIMPLEMENTED',
  },
  {
    code: 38,
    name: 'CORRUPT',
    message: 'the stored collection is corrupt',
    http: 500,
    grpc: 'DATA_LOSS',
  },
  {
    code: 39,
    name: 'NOT_BOOTSTRAPPED',
    message:
      'strong keys need a cluster: start this node with --join, or with --data-dir or ' +
      '--bootstrap-expect 1 if it runs alone',
    http: 503,
    grpc: 'FAILED_PRECONDITION',
  },
  {
    code: 40,
    name: 'NOT_MASTER',
    message: 'the node is not, or not yet, the master of the key',
    http: 503,
    grpc: 'UNAVAILABLE',
  },
] as const satisfies readonly StatusRow[];

/** The stable name of a status, such as `NOT_FOUND`. */
export type StatusName = (typeof STATUSES)[number]['name'];

/** Status codes by name. */
export const STATUS = Object.fromEntries(STATUSES.map((row) => [row.name, row.code])) as Readonly<
  Record<StatusName, number>
>;

/** The lowest error status. */
export const FIRST_ERROR = 16;

const rows: (StatusRow | undefined)[] = [];
for (const row of STATUSES) rows[row.code] = row;

/** Looks up a status; undefined for an unknown code. */
export function statusOf(code: number): StatusRow | undefined {
  return rows[code];
}

/** The status name for messages and metrics, or `STATUS_<code>` for an unknown code. */
export function statusName(code: number): string {
  return rows[code]?.name ?? `STATUS_${code}`;
}
