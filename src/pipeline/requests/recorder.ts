/**
 * One thread's record of client requests (ADR 65). A request is counted once, on the thread where
 * it arrives, when its response is sent. The pipeline does that for the sessions that have a
 * `protocol`. The Redis port, whose commands are not native requests, does it itself:
 *
 *   const arrivalMs = recorder.clock.monotonicMs();           // once for all that a read returned
 *   const weight = recorder.hotKeys.weigh();                  // once for them too; mostly 0
 *   if (weight > 0) recorder.hotKeys.add(…);
 *   …
 *   series.count(database, outcome, requests);
 *   series.time(durationMs, requests);
 *   if (recorder.slowLog.isSlow(durationMs)) recorder.slowLog.add(…);
 */
import type { Clock } from '../../base/clock.js';
import type { Random } from '../../base/random.js';
import { STATUS, STATUSES } from '../../protocol/status.js';
import { HotKeys } from '../hotKeys.js';
import { SlowLog } from '../slowLog.js';
import {
  OUTCOME,
  type Outcome,
  type RequestTable,
  type Series,
  type SeriesName,
} from './requestTable.js';

const RESULTS: readonly number[] = [STATUS.OK, STATUS.NOT_FOUND, STATUS.EXISTS];
const REFUSALS: readonly number[] = [
  STATUS.UNAUTHENTICATED,
  STATUS.FORBIDDEN,
  STATUS.RATE_LIMITED,
  STATUS.TOO_LARGE,
  STATUS.TOO_MANY_SIBLINGS,
  STATUS.NO_SPACE,
  STATUS.DISK_FULL,
  STATUS.BUSY,
  STATUS.SHUTTING_DOWN,
];

const OUTCOME_BY_STATUS = new Uint8Array(256).fill(OUTCOME.error);
for (const { code } of STATUSES) {
  if (RESULTS.includes(code) || code === STATUS.VERSION_MISMATCH)
    OUTCOME_BY_STATUS[code] = OUTCOME.ok;
  else if (REFUSALS.includes(code)) OUTCOME_BY_STATUS[code] = OUTCOME.refused;
}

/** `isLookup` is for a read of one key, which is a hit or a miss. */
export function outcomeOf(status: number, isLookup: boolean): Outcome {
  if (isLookup && status === STATUS.OK) return OUTCOME.hit;
  if (isLookup && status === STATUS.NOT_FOUND) return OUTCOME.miss;
  return OUTCOME_BY_STATUS[status] as Outcome;
}

export interface RecorderDeps {
  readonly table: RequestTable;
  readonly clock: Clock;
  /** For sampling; it need not be cryptographically secure. */
  readonly random: Random;
  readonly slowlogThresholdMs?: number | undefined;
}

export class RequestRecorder {
  readonly clock: Clock;
  readonly slowLog: SlowLog;
  readonly hotKeys: HotKeys;
  readonly #table: RequestTable;

  constructor({ table, clock, random, slowlogThresholdMs }: RecorderDeps) {
    this.#table = table;
    this.clock = clock;
    this.slowLog = new SlowLog(clock, slowlogThresholdMs ?? Number.POSITIVE_INFINITY);
    this.hotKeys = new HotKeys(clock, random);
  }

  /** The counters of a command. The lookup is slow, so keep the result. */
  series(name: SeriesName): Series {
    return this.#table.series(name);
  }
}
