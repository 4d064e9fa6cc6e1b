/**
 * The elements of a sorted set. Each is a score, as a little-endian float64, followed by a member.
 * They are in the order of their scores, and then of their members' bytes.
 */
import { double, pairs, type Reply, ReplyError } from '../../protocol/resp/reply.js';
import { applyEdits, CORRUPT, Cursor, type Edit, pack } from './packed.js';

const SCORE_BYTES = 8;

export interface Entry {
  readonly member: Buffer;
  readonly score: number;
}

/** A cursor whose `bytes`, `text` and `equals` refer to the member alone. */
export class EntryCursor extends Cursor {
  override next(): boolean {
    if (!super.next()) return false;
    this.start += SCORE_BYTES;
    if (this.start > this.end) throw new ReplyError(CORRUPT);
    return true;
  }

  score(): number {
    return this.packed.readDoubleLE(this.start - SCORE_BYTES);
  }

  /** Negative if the current member sorts before `member`. */
  compareMember(member: Buffer): number {
    return this.packed.compare(member, 0, member.length, this.start, this.end);
  }

  isBefore({ score, member }: Entry): boolean {
    const own = this.score();
    return own === score ? this.compareMember(member) < 0 : own < score;
  }
}

export function compareEntries(a: Entry, b: Entry): number {
  if (a.score === b.score) return Buffer.compare(a.member, b.member);
  return a.score < b.score ? -1 : 1;
}

function encodeEntry({ score, member }: Entry): Buffer {
  const element = Buffer.allocUnsafe(SCORE_BYTES + member.length);
  // Redis stores -0 as 0, at least in a small sorted set.
  element.writeDoubleLE(score === 0 ? 0 : score);
  element.set(member, SCORE_BYTES);
  return element;
}

/** `entries` must be in order. */
export function packEntries(entries: readonly Entry[]): Buffer {
  return pack(entries.map(encodeEntry));
}

/** The entries at the ranks `from` up to but excluding `to`. */
export function unpackEntries(packed: Buffer, from = 0, to = Infinity): Entry[] {
  const cursor = new EntryCursor(packed).seek(from - 1);
  const entries: Entry[] = [];
  while (cursor.index + 1 < to && cursor.next()) {
    entries.push({ member: cursor.bytes(), score: cursor.score() });
  }
  return entries;
}

/** A copy without the elements at the offsets `removed`, and with `added` at their ranks. */
export function replaceEntries(
  packed: Buffer,
  removed: ReadonlySet<number>,
  added: readonly Entry[],
): Buffer {
  const cursor = new EntryCursor(packed);
  const pending = added.toSorted(compareEntries);
  const edits: Edit[] = [];
  let placed = 0;
  let unremoved = removed.size;
  while (placed < pending.length || unremoved > 0) {
    const isEnd = !cursor.next();
    const first = placed;
    while (placed < pending.length && (isEnd || !cursor.isBefore(pending[placed] as Entry))) {
      placed++;
    }
    const isRemoved = unremoved > 0 && removed.has(cursor.offset);
    if (isRemoved) unremoved--;
    if (isRemoved || placed > first) {
      const inserted = pending.slice(first, placed).map(encodeEntry);
      const to = isRemoved ? cursor.end : cursor.offset;
      edits.push({ from: cursor.offset, to, removed: Number(isRemoved), inserted });
    }
    if (isEnd) break;
  }
  return applyEdits(packed, edits);
}

export function entriesReply(entries: readonly Entry[], withScores: boolean): Reply {
  if (!withScores) return entries.map(({ member }) => member);
  return pairs(entries.flatMap(({ member, score }) => [member, double(score)]));
}
