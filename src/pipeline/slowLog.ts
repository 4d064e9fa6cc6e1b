/**
 * One thread's latest slow requests. The core executes the frames of a tick together, so the batch
 * is timed, at one clock read, and its most expensive request is logged for it. A response that is
 * held for replica acknowledgements or an fsync is timed separately, and has no key. A call runs
 * outside the batches, and is timed by itself.
 */
import type { Clock } from '../base/clock.js';
import { commandOf, isRouted, isWrite } from '../protocol/commands.js';
import { RequestReader } from '../protocol/requestReader.js';
import { ResponseReader } from '../protocol/responseReader.js';
import { FLAG_PEEK, OP_MERGE } from '../protocol/wire.js';
import type { StoreLane } from '../store/lane.js';
import { sampledKey } from './sampledKey.js';

export const SLOW_LOG_ENTRIES = 128;

export interface SlowRequest {
  readonly time_ms: number;
  readonly duration_ms: number;
  readonly phase: 'execution' | 'commit';
  readonly command: string;
  readonly batch: number;
  readonly client: string;
  /** See `sampledKey`. */
  readonly key?: string;
}

/** The part of a session that the log reads. */
interface Source {
  readonly principal: { readonly kind: string };
  readonly label: string;
}

interface Candidate {
  readonly cost: number;
  readonly source: Source;
  readonly bytes: Uint8Array;
  readonly opcode: number;
  readonly keyAt: number;
  readonly valueAt: number;
}

/** The request's size, unless it visits many keys; 0 if it is not to be logged. */
function costOf({ opcode, flags, at, end }: RequestReader): number {
  if ((commandOf(opcode)?.access ?? 'none') === 'none' || flags & FLAG_PEEK) return 0;
  return isRouted(opcode) || opcode === OP_MERGE ? end - at : Number.POSITIVE_INFINITY;
}

export class SlowLog {
  readonly clock: Clock;
  thresholdMs: number;
  readonly #entries: SlowRequest[] = [];

  constructor(clock: Clock, thresholdMs: number) {
    this.clock = clock;
    this.thresholdMs = thresholdMs;
  }

  /** The oldest first. */
  get entries(): readonly SlowRequest[] {
    return this.#entries;
  }

  reset(): void {
    this.#entries.length = 0;
  }

  /**
   * Call after `lane.execute(executedMs)` and before anything is pushed. `sessions` is indexed by
   * connection, and the times are Unix milliseconds.
   */
  onExecuted(
    lane: StoreLane,
    sessions: readonly (Source | undefined)[],
    arrivalMs: number,
    executedMs: number,
  ): void {
    const durationMs = this.clock.nowMs() - arrivalMs;
    if (durationMs >= this.thresholdMs) this.#logBatch(lane, sessions, executedMs, durationMs);
  }

  #logBatch(
    lane: StoreLane,
    sessions: readonly (Source | undefined)[],
    executedMs: number,
    durationMs: number,
  ): void {
    let chosen: Candidate | undefined;
    let batch = 0;
    // A saturated thread logs every tick, so nothing is allocated per frame.
    for (const arena of lane.arenaLanes) {
      const bytes = arena.memory;
      const request = new RequestReader(bytes);
      arena.forEachExecutedFrame(executedMs, (connection, at, end) => {
        const source = sessions[connection];
        for (request.reset(at, end); request.next(); batch++) {
          const cost = costOf(request);
          if (cost <= (chosen?.cost ?? 0) || !source || source.principal.kind === 'node') continue;
          const { opcode, keyAt, valueAt } = request;
          chosen = { cost, source, bytes, opcode, keyAt, valueAt };
        }
      });
    }
    if (chosen === undefined) return;
    const { source, bytes, opcode, keyAt, valueAt } = chosen;
    const key = keyAt < valueAt && { key: sampledKey(bytes, keyAt, valueAt) };
    this.#add(source, opcode, { duration_ms: durationMs, phase: 'execution', batch, ...key });
  }

  /** Call when the current request of `frame`, a CALL, has run without a pause for `elapsedMs`. */
  onCall(source: Source, frame: Uint8Array, request: RequestReader, elapsedMs: number): void {
    if (elapsedMs < this.thresholdMs || source.principal.kind === 'node') return;
    const key = sampledKey(frame, request.keyAt, request.valueAt);
    const duration_ms = Math.floor(elapsedMs);
    this.#add(source, request.opcode, { duration_ms, phase: 'execution', batch: 1, key });
  }

  /** Call when responses are released that have been held since `heldMs` on the monotonic clock. */
  onReleased(source: Source, responses: Uint8Array, heldMs: number): void {
    const durationMs = Math.floor(this.clock.monotonicMs() - heldMs);
    if (durationMs < this.thresholdMs || source.principal.kind === 'node') return;
    const reader = new ResponseReader();
    let opcode: number | undefined;
    let batch = 0;
    for (reader.reset(responses); reader.next(); batch++) {
      if (isWrite(reader.opcode)) opcode ??= reader.opcode;
    }
    if (opcode !== undefined)
      this.#add(source, opcode, { duration_ms: durationMs, phase: 'commit', batch });
  }

  #add(
    { label: client }: Source,
    opcode: number,
    fields: Omit<SlowRequest, 'time_ms' | 'command' | 'client'>,
  ): void {
    const command = commandOf(opcode)?.name ?? '';
    this.#entries.push({ time_ms: this.clock.nowMs(), command, client, ...fields });
    if (this.#entries.length > SLOW_LOG_ENTRIES) this.#entries.shift();
  }
}
