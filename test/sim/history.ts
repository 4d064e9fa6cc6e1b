/**
 * Checks a history of `quorum` requests against the guarantees of that level. Each key must behave
 * like a regular register (Lamport, "On interprocess communication"): a request finds the value of
 * a write that is not superseded by another one that precedes the request.
 *
 * A request precedes another if it was acknowledged before the other began, or if it was sent
 * earlier on the same connection and succeeded. A write with an unknown outcome precedes nothing,
 * so it may take effect at any later time. Concurrent read-modify-writes may find the same value.
 * Neither clocks nor the order of versions play a part.
 */

/** The state in which a request found its key. */
export type Observation =
  | { readonly kind: 'absent' | 'present' }
  | { readonly kind: 'value'; readonly value: number }
  /** An item with this version, under which `value` had been read. */
  | { readonly kind: 'version'; readonly version: bigint; readonly value: number };

export type Command = 'get' | 'set' | 'delete' | 'incr' | 'ifAbsent' | 'ifVersion';

/** One request and its result. */
export interface Operation {
  readonly connection: number;
  readonly key: string;
  readonly command: Command;
  /** Positions in the order of all requests and responses. `end` is infinite without a response. */
  readonly start: number;
  readonly end: number;
  /** `ok` includes a failed condition; `rejected` means that nothing was written. */
  readonly outcome: 'ok' | 'rejected' | 'unknown';
  /**
   * The positive value that it stores, or `absent` for a delete. Undefined for a read, a failed
   * condition, and an `incr` without a result. An `incr` adds 1.
   */
  readonly writes?: number | 'absent' | undefined;
  readonly found?: Observation | undefined;
  /** The version in the response. */
  readonly version?: bigint | undefined;
}

export const ANOMALIES = {
  staleRead: 'a quorum read returned a superseded value',
  staleUpdate: 'a read-modify-write at quorum missed an acknowledged write',
  reordered: 'requests of one connection on one key took effect out of order',
  neverWritten: 'a request found a value that was never written, or was rejected',
} as const;

/** A request whose result breaks a guarantee. */
export interface Anomaly {
  readonly kind: keyof typeof ANOMALIES;
  readonly operation: Operation;
}

type Precedes = (a: Operation, b: Operation) => boolean;

const inRealTime: Precedes = (a, b) => a.outcome === 'ok' && a.end < b.start;
const alsoPerConnection: Precedes = (a, b) =>
  inRealTime(a, b) || (a.outcome === 'ok' && a.connection === b.connection && a.start < b.start);

/** Every key starts absent. */
const INITIAL_STATE: Operation = {
  connection: -1,
  key: '',
  command: 'delete',
  start: Number.NEGATIVE_INFINITY,
  end: Number.NEGATIVE_INFINITY,
  outcome: 'ok',
  writes: 'absent',
};

function matches({ writes, version, outcome }: Operation, found: Observation): boolean {
  if (found.kind === 'absent') return writes === 'absent';
  if (writes === 'absent') return false;
  if (found.kind === 'value') return writes === found.value;
  if (found.kind !== 'version') return true;
  // Two nodes can give different values the same version.
  return writes === found.value || version === found.version || outcome === 'unknown';
}

/** The writes of one key, under one definition of precedence. */
class Register {
  readonly #writes: readonly Operation[];
  readonly #precedes: Precedes;

  constructor(operations: readonly Operation[], precedes: Precedes) {
    const mayWrite = ({ outcome, writes, command }: Operation): boolean =>
      outcome !== 'rejected' && (writes !== undefined || command === 'incr');
    this.#writes = [INITIAL_STATE, ...operations.filter(mayWrite)];
    this.#precedes = precedes;
  }

  /** Whether some write accounts for what `reader` found. */
  explains(reader: Operation, found: Observation): boolean {
    const visible = this.#visibleTo(reader);
    if (visible.some((write) => matches(write, found))) return true;
    if (found.kind !== 'value') return false;
    // Increments with an unknown result may have counted up from any value visible to them.
    const increments = this.#writes.filter(({ writes, start }) => {
      return writes === undefined && start < reader.end;
    });
    const isInReach = ({ writes }: Operation): boolean => {
      const distance = found.value - (writes === 'absent' ? 0 : (writes ?? Number.NaN));
      return distance > 0 && distance <= increments.length;
    };
    return increments.some((increment) => this.#visibleTo(increment).some(isInReach));
  }

  #visibleTo(reader: Operation): Operation[] {
    const precedes = this.#precedes;
    const earlier = this.#writes.filter((write) => precedes(write, reader));
    const end = reader.outcome === 'ok' ? reader.end : Number.POSITIVE_INFINITY;
    return this.#writes.filter((write) => {
      if (write === reader || write.start > end || precedes(reader, write)) return false;
      return earlier.findLast((later) => precedes(write, later)) === undefined;
    });
  }
}

function checkKey(operations: readonly Operation[]): Anomaly[] {
  const ordered = new Register(operations, alsoPerConnection);
  const regular = new Register(operations, inRealTime);
  const unordered = new Register(operations, () => false);
  return operations.flatMap((operation): Anomaly[] => {
    const { found, command } = operation;
    if (found === undefined || ordered.explains(operation, found)) return [];
    if (regular.explains(operation, found)) return [{ kind: 'reordered', operation }];
    if (!unordered.explains(operation, found)) return [{ kind: 'neverWritten', operation }];
    return [{ kind: command === 'get' ? 'staleRead' : 'staleUpdate', operation }];
  });
}

/** Returns the anomalies of a history, in the order in which their requests began. */
export function checkHistory(history: readonly Operation[]): Anomaly[] {
  const byKey = new Map<string, Operation[]>();
  for (const operation of history) {
    const operations = byKey.get(operation.key) ?? [];
    operations.push(operation);
    byKey.set(operation.key, operations);
  }
  const anomalies = [...byKey.values()].flatMap(checkKey);
  return anomalies.sort((a, b) => a.operation.start - b.operation.start);
}
