/**
 * The read-your-writes token (Terry et al., "Session Guarantees for Weakly Consistent Replicated
 * Data"). It holds one watermark per run of each node that acknowledged one of the client's writes.
 * A replica that has applied that node's writes up to the watermark can serve the client; any other
 * replica waits briefly or forwards the request.
 *
 *    0        2       4
 *   +--------+-------+- - - - - - - - - - - - - - - - - - - - - - - - +
 *   | format | count | count x (run id u64, round u64, time u64, id)  |
 *   | u16    | u16   |                                                |
 *   +--------+-------+- - - - - - - - - - - - - - - - - - - - - - - - +
 */
import { FieldReader, FieldWriter, FormatError, tryDecode } from '../base/fields.js';
import { isMemberId } from '../base/memberId.js';

const FORMAT = 1;
/** Maximum number of watermarks in a token. */
export const MAX_WATERMARKS = 32;

/** The position of the client's last acknowledged write in one node's replication stream. */
export interface Watermark {
  readonly id: string;
  /** The node's run id, as 16 hex digits. Rounds are comparable only within one run. */
  readonly run: string;
  readonly round: number;
  /** Unix milliseconds. A clock that has reached it issues versions above those of the writes. */
  readonly timeMs: number;
}

/** A map key that identifies one run of one node. */
export const runKeyOf = ({ id, run }: Pick<Watermark, 'id' | 'run'>): string => `${id} ${run}`;

/** The watermarks of one client. */
export class SessionToken {
  readonly #watermarks = new Map<string, Watermark>();

  /** The watermarks, least recently recorded first. */
  get watermarks(): readonly Watermark[] {
    return [...this.#watermarks.values()];
  }

  /**
   * Records a watermark and returns whether it advanced the token. Watermarks of different runs of
   * a node are all kept: tokens are merged in any order, and only nodes know which run is current.
   */
  record(watermark: Watermark): boolean {
    const name = runKeyOf(watermark);
    const known = this.#watermarks.get(name);
    const round = Math.max(watermark.round, known?.round ?? 0);
    const timeMs = Math.max(watermark.timeMs, known?.timeMs ?? 0);
    this.#watermarks.delete(name);
    this.#watermarks.set(name, { ...watermark, round, timeMs });
    if (this.#watermarks.size > MAX_WATERMARKS) this.#evictOne();
    return known?.round !== round || known.timeMs !== timeMs;
  }

  /** Evicts the oldest watermark of a node that has several, or else the oldest overall. */
  #evictOne(): void {
    const { watermarks } = this;
    const duplicates = watermarks.filter((a) => watermarks.some((b) => b !== a && b.id === a.id));
    const [oldest] = [...duplicates, ...watermarks];
    if (oldest !== undefined) this.#watermarks.delete(runKeyOf(oldest));
  }

  /** Removes all watermarks. */
  clear(): void {
    this.#watermarks.clear();
  }

  /** Serializes the token. */
  encode(): Uint8Array<ArrayBuffer> {
    const writer = new FieldWriter();
    writer.u16(FORMAT);
    writer.u16(this.#watermarks.size);
    for (const { id, run, round, timeMs } of this.#watermarks.values()) {
      writer.hex64(run);
      writer.count(round);
      writer.count(timeMs);
      writer.text(id);
    }
    return writer.toBytes();
  }

  /** Parses a token. Throws `FormatError` if it is malformed. */
  static decode(bytes: Uint8Array): SessionToken {
    const reader = new FieldReader(bytes);
    const format = reader.u16();
    if (format !== FORMAT)
      throw new FormatError(`unsupported token format ${format}; expected ${FORMAT}`);
    const count = reader.u16();
    if (count > MAX_WATERMARKS)
      throw new FormatError(`the token has ${count} watermarks; the maximum is ${MAX_WATERMARKS}`);
    const token = new SessionToken();
    for (let n = 0; n < count; n++) {
      const run = reader.hex64();
      const round = reader.count();
      const timeMs = reader.count();
      const id = reader.text();
      if (!isMemberId(id)) throw new FormatError('a watermark has an invalid node id');
      token.record({ id, run, round, timeMs });
    }
    reader.end();
    return token;
  }
}

/** Parses a token, or returns undefined if it is malformed. */
export function readToken(bytes: Uint8Array): SessionToken | undefined {
  return tryDecode(() => SessionToken.decode(bytes));
}
