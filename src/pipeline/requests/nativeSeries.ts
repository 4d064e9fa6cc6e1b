/** The series of the commands of the command table, for one protocol. */
import { type Command, commandOf } from '../../protocol/commands.js';
import { OP_CALL } from '../../protocol/wire.js';
import type { Protocol, RequestTable, Series } from './requestTable.js';

const OPCODES = 256;

/** The name of a command in the metrics. Strong keys share opcodes with the cache. */
export function countedName({ name, handler }: Command, isStrong: boolean): string {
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

  #find(command: Command | undefined, isStrong: boolean): Series {
    return this.#table.series({
      protocol: this.#protocol,
      command: command === undefined ? 'unknown' : countedName(command, isStrong),
      access: command?.countsAs ?? 'none',
    });
  }
}
