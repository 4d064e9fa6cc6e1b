/**
 * The one record of why this node may lack writes, and of the repairs that it has made. A *gap* is
 * the time since which it may lack them, and a repair that began later *closes* it for that peer.
 * No repair is ever removed, because a newer gap outdates it. The gates only read this record.
 *
 *   gap            opened by                                   closed by
 *   absence        a start, a pause, a minority, a demotion    any repair (`catchUpGate.ts`)
 *   formerMaster   a master that could not deliver its writes  any repair (`catchUpGate.ts`)
 *   lostData       a crash, or an empty start                  a quorum (`recoveryGate.ts`)
 *
 * All times are monotonic.
 */

export interface Repair {
  readonly beganMs: number;
  /** False if it has deferred writes with future timestamps, which may take hours. */
  readonly hasAll: boolean;
  readonly wasPeerRecovering: boolean;
}

/** How much a peer has given this node. Each grade includes those before it. */
export const GRADE = { none: 0, fetched: 1, complete: 2, fromHealthyPeer: 3 } as const;
export type Grade = (typeof GRADE)[keyof typeof GRADE];

function gradeOf({ hasAll, wasPeerRecovering }: Repair): Grade {
  if (!hasAll) return GRADE.fetched;
  return wasPeerRecovering ? GRADE.complete : GRADE.fromHealthyPeer;
}

export class RepairRecord {
  absenceMs = 0;
  /** A loss before the start is older than every repair. */
  lostDataMs = Number.NEGATIVE_INFINITY;
  /** By the peer that has the writes. */
  readonly formerMasterMs = new Map<string, number>();
  /** By peer and grade, when the last such repair began. */
  readonly #beganMs = new Map<string, Map<Grade, number>>();

  add(id: string, repair: Repair): void {
    const byGrade = this.#beganMs.get(id) ?? new Map<Grade, number>();
    this.#beganMs.set(id, byGrade.set(gradeOf(repair), repair.beganMs));
    if (this.gradeSince(id, this.formerMasterMs.get(id) ?? 0)) this.formerMasterMs.delete(id);
  }

  /** The best repair from a peer that closes a gap. */
  gradeSince(id: string, gapMs: number): Grade {
    let best: Grade = GRADE.none;
    for (const [grade, beganMs] of this.#beganMs.get(id) ?? [])
      if (beganMs >= gapMs && grade > best) best = grade;
    return best;
  }
}
