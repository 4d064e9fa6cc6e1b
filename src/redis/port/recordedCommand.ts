/** The Redis commands as the record of requests knows them. */

import type { RequestRecorder } from '../../pipeline/requestStats/recorder.js';
import type { Series, SeriesName } from '../../pipeline/requestStats/requestTable.js';
import { ROWS } from '../engine/commandTable.js';

/** The fields of a *tag*, which is all that is kept of a command in progress. A push has 0. */
export const TAG = {
  /** The command's place in the table. */
  INDEX_MASK: 0x3ff,
  DATABASE_SHIFT: 10,
  DATABASE_MASK: 0x1f,
  TO_COUNT: 1 << 15,
  /** Not set for a command that waits on purpose. */
  TO_TIME: 1 << 16,
  RUNS_QUEUED: 1 << 17,
  /** The command's reads of keys count as hits and misses. */
  OWN_LOOKUPS: 1 << 18,
  /** The reads of the commands that this command runs count as hits and misses. */
  NESTED_LOOKUPS: 1 << 19,
  /** The command has read one key, which is a hit unless `IS_MISS` is set too. */
  IS_LOOKUP: 1 << 20,
  IS_MISS: 1 << 21,
  /** The tag stands for a run of commands that the core has served, and names the costliest. */
  IS_SERVED: 1 << 22,
} as const;

export interface RecordedCommand extends SeriesName {
  /** The command's tag when it begins in database 0. */
  readonly tag: number;
  readonly hasDatabase: boolean;
  /** The command's work does not grow with the stored data. */
  readonly isCheap: boolean;
}

/** One thread's series of the commands, which are added as they are used. */
export class CommandSeries {
  readonly recorder: RequestRecorder;
  readonly #commands: readonly RecordedCommand[];
  /** By the index of its row in the core's table, after which it counts MULTI and EXEC. */
  readonly ofRow: readonly RecordedCommand[];
  readonly #series: (Series | undefined)[];

  constructor(recorder: RequestRecorder, commands: readonly RecordedCommand[]) {
    this.recorder = recorder;
    this.#commands = commands;
    this.ofRow = [...ROWS.map(({ name }) => name), 'multi', 'exec'].map(
      (name) => commands.find(({ command }) => command === name) ?? this.commandAt(0),
    );
    this.#series = commands.map(() => undefined);
  }

  commandAt(index: number): RecordedCommand {
    return this.#commands[index] as RecordedCommand;
  }

  seriesAt(index: number): Series {
    return this.#series[index] ?? this.#add(index);
  }

  #add(index: number): Series {
    this.#series[index] = this.recorder.series(this.commandAt(index));
    return this.#series[index];
  }
}
