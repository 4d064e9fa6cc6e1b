/**
 * Tracks conflicting bytes: those that several lanes access and at least one writes. All other
 * accesses commute, so the scheduler only needs to switch lanes before accesses to these bytes.
 *
 * The set is discovered dynamically. It grows while schedules run, and a search restarts when it
 * does.
 */

/** Maximum lanes per scenario: one byte holds a read bit and a write bit for each. */
export const LANES_MAX = 4;
const LANE_MASK = (1 << LANES_MAX) - 1;

/** Lookup table from a byte's access bits to whether they conflict. */
const CONFLICT = Uint8Array.from({ length: 256 }, (_, touched) => {
  const writers = touched >> LANES_MAX;
  const lanes = (touched | writers) & LANE_MASK;
  return writers !== 0 && (lanes & (lanes - 1)) !== 0 ? 1 : 0;
});

export class Conflicts {
  /** The number of conflicting bytes. A search restarts when it grows. */
  size = 0;
  readonly #touched: Uint8Array;

  constructor(memoryBytes: number) {
    this.#touched = new Uint8Array(memoryBytes);
  }

  /** Records an access and returns whether it conflicts with another lane. */
  record(lane: number, address: number, bytes: number, writes: boolean): boolean {
    const bit = writes ? (1 << LANES_MAX) << lane : 1 << lane;
    const touched = this.#touched;
    let found = 0;
    for (let at = address; at < address + bytes; at++) {
      const before = touched[at] as number;
      if ((before & bit) === 0) this.#add(at, before, bit);
      found |= CONFLICT[touched[at] as number] as number;
    }
    return found !== 0;
  }

  #add(at: number, before: number, bit: number): void {
    const after = before | bit;
    this.#touched[at] = after;
    if (CONFLICT[after] !== CONFLICT[before]) this.size++;
  }
}
