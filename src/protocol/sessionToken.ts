/**
 * What a client has written, as a token that it carries from call to call: for each node that
 * acknowledged a write, and that node's run, a turn. Who has attained that one (`reach.ts`) answers
 * the client with at least its own writes; any other waits a moment, or passes the call on.
 *
 *    0        2       4
 *   +--------+-------+- - - - - - - - - - - - - - - - - +
 *   | format | count | run u64, turn u64, id, each      |
 *   | u16    | u16   |                                  |
 *   +--------+-------+- - - - - - - - - - - - - - - - - +
 */
import { FieldReader, FieldWriter, FormatError, soundly } from '../base/fields.js';
import { isMemberId } from '../cluster/topology/configuration.js';

const FORMAT = 1;
/** The most marks that a token remembers. */
export const MAX_MARKS = 32;

/** The last write that a node acknowledged. */
export interface Mark {
  readonly id: string;
  /** The run whose turns are counted, as 16 hex digits. */
  readonly run: string;
  readonly turn: number;
}

/** Names one run of one node. */
export const runNameOf = ({ id, run }: Pick<Mark, 'id' | 'run'>): string => `${id} ${run}`;

/** The marks of one client. */
export class SessionToken {
  readonly #marks = new Map<string, Mark>();

  /** The marks, the one that was written to longest ago first. */
  get marks(): readonly Mark[] {
    return [...this.#marks.values()];
  }

  /**
   * A write was acknowledged; whether that was news. Marks of several runs of a node stay side by
   * side: tokens come together in any order, and only nodes know which run is the present one.
   */
  note(mark: Mark): boolean {
    const name = runNameOf(mark);
    const known = this.#marks.get(name);
    const newer = known === undefined || known.turn < mark.turn;
    this.#marks.delete(name);
    this.#marks.set(name, newer ? mark : known);
    if (this.#marks.size > MAX_MARKS) this.#dropOne();
    return newer;
  }

  /** Drops the oldest mark of a node that has another one, or else the oldest of all. */
  #dropOne(): void {
    const { marks } = this;
    const twice = marks.filter((one) => marks.some((two) => two !== one && two.id === one.id));
    const [oldest] = [...twice, ...marks];
    if (oldest !== undefined) this.#marks.delete(runNameOf(oldest));
  }

  /** Forgets all marks. */
  clear(): void {
    this.#marks.clear();
  }

  /** The bytes of the token. */
  encode(): Uint8Array<ArrayBuffer> {
    const writer = new FieldWriter();
    writer.u16(FORMAT);
    writer.u16(this.#marks.size);
    for (const { id, run, turn } of this.#marks.values()) {
      writer.hex64(run);
      writer.count(turn);
      writer.text(id);
    }
    return writer.done();
  }

  /** The token in `bytes`. Throws `FormatError` when they are none. */
  static decode(bytes: Uint8Array): SessionToken {
    const reader = new FieldReader(bytes);
    const format = reader.u16();
    if (format !== FORMAT) throw new FormatError(`format ${format} is not ${FORMAT}`);
    const count = reader.u16();
    if (count > MAX_MARKS) throw new FormatError(`${count} marks are more than ${MAX_MARKS}`);
    const token = new SessionToken();
    for (let n = 0; n < count; n++) {
      const [run, turn, id] = [reader.hex64(), reader.count(), reader.text()];
      if (!isMemberId(id)) throw new FormatError('a mark is nobody');
      token.note({ id, run, turn });
    }
    reader.end();
    return token;
  }
}

/** The token in some bytes; nothing when they are none. */
export function readToken(bytes: Uint8Array): SessionToken | undefined {
  return soundly(() => SessionToken.decode(bytes));
}
