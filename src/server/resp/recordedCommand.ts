/** The Redis commands as the record of requests knows them. */
import type { RequestRecorder } from '../../pipeline/requests/recorder.js';
import type { Series, SeriesName } from '../../pipeline/requests/requestTable.js';
import type { CommandBytes } from '../../protocol/resp/call.js';

export interface RecordedCommand extends SeriesName {
  /** Its place in the table. */
  readonly index: number;
  readonly hasDatabase: boolean;
  /** The reads of keys that count as its hits and misses: its `own`, or those `nested` in it. */
  readonly lookups: 'own' | 'nested' | 'none';
  /** False if it waits on purpose. */
  readonly isTimed: boolean;
  /** Its work does not grow with the stored data. */
  readonly isCheap: boolean;
  /** The position of its first key, or 0 if these arguments have none. */
  firstKeyIn(args: CommandBytes): number;
  /** The positions of its keys; of a very long command, at most the first. */
  keysIn(args: CommandBytes): readonly number[];
}

/** One thread's series of the commands, which are added as they are used. */
export class CommandSeries {
  readonly recorder: RequestRecorder;
  readonly #commands: readonly RecordedCommand[];
  readonly #series: (Series | undefined)[];

  constructor(recorder: RequestRecorder, commands: readonly RecordedCommand[]) {
    this.recorder = recorder;
    this.#commands = commands;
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
