/**
 * One thread's record of client requests (docs/reference/metrics.md). A request is counted once,
 * on the thread where it arrives, when its response is sent. The pipeline does that for sessions
 * that have a `protocol`. HTTP and the Redis port, whose requests are not native ones, do it
 * themselves:
 *
 *   const arrivalMs = recorder.clock.monotonicMs();           // once for all that a read returned
 *   recorder.delays.onArrival(arrivalMs);
 *   const weight = recorder.hotKeys.weigh(bytes, arrivalMs);  // once for them too; mostly 0
 *   if (weight > 0 && recorder.hotKeys.picks()) recorder.hotKeys.add(…);
 *   …
 *   series.count(database, outcome, requests);
 *   series.time(durationMs, requests);
 *   if (recorder.slowLog.isSlow(durationMs)) recorder.slowLog.add(…);
 *
 * The store's counters cannot serve instead: they miss quorum reads and strong keys, and show a
 * forwarded request on another node. Counting and sampling may cost 3 % of a pipelined GET, which
 * is less than a few reads of the clock.
 */
import type { Clock } from '../../base/clock.js';
import { isDatabase } from '../../base/databases.js';
import type { Random } from '../../base/random.js';
import { NO_SPACE_STATUSES, STATUS } from '../../protocol/status.js';
import { OP_HELLO } from '../../protocol/wire.js';
import type { MessageSummary } from '../../store/lane.js';
import { HotKeys } from '../monitoring/hotKeys.js';
import { type ConvertToJson, RequestMonitor } from '../monitoring/requestMonitor.js';
import { SlowLog } from '../monitoring/slowLog.js';
import { ThreadDelays } from '../monitoring/threadDelays.js';
import { NativeSeries } from './nativeSeries.js';
import {
  NO_DATABASE,
  OUTCOME,
  type Outcome,
  type Protocol,
  type RequestTable,
  type Series,
  type SeriesName,
} from './requestTable.js';

const RESULTS: readonly number[] = [
  STATUS.OK,
  STATUS.NOT_FOUND,
  STATUS.EXISTS,
  STATUS.VERSION_MISMATCH,
];
const REFUSALS: readonly number[] = [
  STATUS.UNAUTHENTICATED,
  STATUS.FORBIDDEN,
  STATUS.RATE_LIMITED,
  STATUS.TOO_LARGE,
  STATUS.TOO_MANY_SIBLINGS,
  ...NO_SPACE_STATUSES,
  STATUS.DISK_FULL,
  STATUS.BUSY,
  STATUS.SHUTTING_DOWN,
];

const OUTCOME_BY_STATUS = new Uint8Array(256).fill(OUTCOME.error);
for (const code of RESULTS) OUTCOME_BY_STATUS[code] = OUTCOME.ok;
for (const code of REFUSALS) OUTCOME_BY_STATUS[code] = OUTCOME.refused;

/** `isLookup` is for a read of one key, which is a hit or a miss. */
export function outcomeOf(status: number, isLookup: boolean): Outcome {
  if (isLookup && status === STATUS.OK) return OUTCOME.hit;
  if (isLookup && status === STATUS.NOT_FOUND) return OUTCOME.miss;
  return OUTCOME_BY_STATUS[status] as Outcome;
}

/** As much as is known of a request that was not submitted. Opcode 0 counts as `unknown`. */
export interface FailedRequest {
  readonly opcode: number;
  readonly isStrong?: boolean | undefined;
  /** Not validated. */
  readonly database?: number | undefined;
}

export interface RecorderDeps {
  readonly table: RequestTable;
  readonly clock: Clock;
  /** For sampling and hashing; it need not be cryptographically secure. */
  readonly random: Random;
  readonly slowlogThresholdMs?: number | undefined;
  readonly nextSlowLogId: () => number;
  readonly convertToJson?: ConvertToJson;
  /** See `ThreadDelays`. */
  readonly readRunDelayMs?: (() => number) | undefined;
}

export class RequestRecorder {
  readonly clock: Clock;
  readonly slowLog: SlowLog;
  readonly delays: ThreadDelays;
  readonly hotKeys: HotKeys;
  readonly monitor: RequestMonitor;
  /** See `RequestIndex`. */
  readonly hashSeed: number;
  readonly #table: RequestTable;
  readonly #native: Partial<Record<Protocol, NativeSeries>> = {};

  constructor(deps: RecorderDeps) {
    const { table, clock, random, slowlogThresholdMs, nextSlowLogId } = deps;
    this.#table = table;
    this.clock = clock;
    this.slowLog = new SlowLog(
      clock,
      slowlogThresholdMs ?? Number.POSITIVE_INFINITY,
      nextSlowLogId,
    );
    this.delays = new ThreadDelays(clock, deps.readRunDelayMs);
    this.hotKeys = new HotKeys(clock, random);
    this.monitor = new RequestMonitor(clock, random, deps.convertToJson);
    this.hashSeed = random.below(2 ** 32);
  }

  /** The counters of a command. The lookup is slow, so keep the result. */
  series(name: SeriesName): Series {
    return this.#table.series(name);
  }

  /** Whether a summary tells all that is to be recorded about its requests. */
  canRecordWhole({ databases }: MessageSummary, durationMs: number): boolean {
    return (databases & (databases - 1)) === 0 && !this.slowLog.isSlow(durationMs);
  }

  countFailure(protocol: Protocol, request: FailedRequest, status: number): void {
    const { opcode, isStrong, database } = request;
    const known = isDatabase(database) && !isStrong ? database : NO_DATABASE;
    this.native(protocol).of(opcode, isStrong).count(known, outcomeOf(status, false));
  }

  /** A login counts as `hello`. It is not timed: a password is slow to verify on purpose. */
  countLogin(protocol: Protocol, status: number): void {
    this.native(protocol).of(OP_HELLO).count(NO_DATABASE, outcomeOf(status, false));
  }

  /** The counters of the commands of the command table. */
  native(protocol: Protocol): NativeSeries {
    this.#native[protocol] ??= new NativeSeries(this.#table, protocol);
    return this.#native[protocol];
  }
}
