/**
 * The elements of a sorted set. Each is a score, as a little-endian float64, followed by a member.
 * They are in the order of their scores, and then of their members' bytes.
 */
import { COST, chargeObjects, chargeWork } from '../../base/workBudget.js';
import { type Ranges, ReplyError } from '../../protocol/resp/reply.js';
import {
  applyEdits,
  boundsOf,
  CORRUPT,
  Cursor,
  type Edit,
  elementsReply,
  pack,
  reverseBounds,
} from './packed.js';

const SCORE_BYTES = 8;

export interface Entry {
  readonly member: Buffer;
  readonly score: number;
}

/** A cursor whose `bytes`, `mapKey` and `equals` refer to the member alone. */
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
    chargeComparison(member);
    return this.packed.compare(member, 0, member.length, this.start, this.end);
  }

  isBefore({ score, member }: Entry): boolean {
    const own = this.score();
    return own === score ? this.compareMember(member) < 0 : own < score;
  }
}

/** A comparison of members is a call into the runtime. */
function chargeComparison(member: Buffer): void {
  chargeWork(8 * COST.step + member.length * COST.byte);
}

export function compareEntries(a: Entry, b: Entry): number {
  chargeWork(3 * COST.step);
  if (a.score !== b.score) return a.score < b.score ? -1 : 1;
  chargeComparison(a.member);
  return Buffer.compare(a.member, b.member);
}

function encodeEntry({ score, member }: Entry, isStored = true): Buffer {
  chargeObjects(1);
  const element = Buffer.allocUnsafe(SCORE_BYTES + member.length);
  // Redis stores -0 as 0, at least in a small sorted set.
  element.writeDoubleLE(isStored && score === 0 ? 0 : score);
  element.set(member, SCORE_BYTES);
  return element;
}

/** `entries` must be in order. */
export function packEntries(entries: readonly Entry[], isStored = true): Buffer {
  return pack(entries.map((entry) => encodeEntry(entry, isStored)));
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
      const inserted = pending.slice(first, placed).map((entry) => encodeEntry(entry));
      const to = isRemoved ? cursor.end : cursor.offset;
      edits.push({ from: cursor.offset, to, removed: Number(isRemoved), inserted });
    }
    if (isEnd) break;
  }
  return applyEdits(packed, edits);
}

/** The reply with all elements of `packed`. */
export function entriesReply(packed: Buffer, withScores: boolean, isReversed = false): Ranges {
  const bounds = boundsOf(new EntryCursor(packed));
  if (isReversed) reverseBounds(bounds);
  return elementsReply(withScores ? 'pairs' : 'array', packed, bounds, withScores);
}
