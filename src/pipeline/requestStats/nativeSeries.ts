/** The series of the commands of the command table, for one protocol. */
import { type Command, commandOf } from '../../protocol/commands.js';
import { OP_CALL, OP_GET } from '../../protocol/wire.js';
import type { MessageSummary } from '../../store/lane.js';
import { OUTCOME, type Protocol, type RequestTable, type Series } from './requestTable.js';

const OPCODES = 256;
const { hit: HIT, miss: MISS, ok: OK } = OUTCOME;

/** The name of a command in the metrics. Strong keys share opcodes with the cache. */
function countedName({ name, handler }: Command, isStrong: boolean): string {
  return isStrong && handler === 'core' ? `strong_${name}` : name;
}

export class NativeSeries {
  readonly #table: RequestTable;
  readonly #protocol: Protocol;
  /** By opcode, first for the cache and then for strong keys. */
  readonly #series = new Array<Series | undefined>(2 * OPCODES).fill(undefined);
  #readOnlyCall: Series | undefined;

  constructor(table: RequestTable, protocol: Protocol) {
    this.#table = table;
    this.#protocol = protocol;
  }

  of(opcode: number, isStrong = false): Series {
    const at = isStrong ? OPCODES + opcode : opcode;
    this.#series[at] ??= this.#find(commandOf(opcode), isStrong);
    return this.#series[at];
  }

  /** Only its response tells that a CALL has been a read. */
  get readOnlyCall(): Series {
    this.#readOnlyCall ??= this.#table.series({ ...this.of(OP_CALL), access: 'read' });
    return this.#readOnlyCall;
  }

  /** Records the requests of a summary, which must be of one database. */
  recordWhole({ databases, misses, counts }: MessageSummary, durationMs: number): void {
    const database = 31 - Math.clz32(databases);
    for (let n = 0; n < counts.length; n++) {
      const count = counts[n] as number;
      if (count === 0) continue;
      const series = this.of(OP_GET + n);
      series.time(durationMs, count);
      if (n > 0) series.count(database, OK, count);
      else {
        series.count(database, HIT, count - misses);
        series.count(database, MISS, misses);
      }
    }
  }

  #find(command: Command | undefined, isStrong: boolean): Series {
    return this.#table.series({
      protocol: this.#protocol,
      command: command === undefined ? 'unknown' : countedName(command, isStrong),
      access: command?.countsAs ?? 'none',
    });
  }
}
