/** Recovery must not end while a read quorum could still miss an acknowledged write. */
import { describe, expect, test } from 'vitest';
import { type Random, seededRandom } from '../../../../../src/base/random.js';
import {
  hasRecovered,
  RepairRecord,
} from '../../../../../src/cluster/repair/rejoin/repairRecord.js';
import { seed } from '../../../../support/seed.js';

const ALL = ['a', 'b', 'c', 'd', 'e', 'f', 'g'];

function repair(record: RepairRecord, ids: string, isHealthy: boolean): void {
  for (const id of ids) record.add(id, { beganMs: 0, hasAll: true, wasPeerRecovering: !isHealthy });
}

function isComplete(
  record: RepairRecord,
  self: string,
  groups: readonly (readonly string[])[],
  gone = '',
): boolean {
  const gradeOf = (id: string) => record.gradeSince(id, 0);
  return hasRecovered({ self, groups, gradeOf, isGone: (id) => gone.includes(id) });
}

function isCompleteAfter(
  group: readonly string[],
  healthy: string,
  recovering = '',
  gone = '',
): boolean {
  const recovery = new RepairRecord();
  repair(recovery, healthy, true);
  repair(recovery, recovering, false);
  return isComplete(recovery, 'a', [group], gone);
}

describe('recovery after data loss', () => {
  test.each([
    ['alone', 'a', '', '', '', true],
    ['two owners', 'ab', '', '', '', false],
    ['two owners', 'ab', 'b', '', '', true],
    ['one of two peers', 'abc', 'b', '', '', false],
    ['both peers', 'abc', 'bc', '', '', true],
    ['both peers, one recovering', 'abc', 'b', 'c', '', true],
    ['all owners recovering', 'abc', '', 'bc', '', true],
    ['the only remaining peer', 'abc', 'b', '', 'c', true],
    ['three of four peers', 'abcde', 'bcd', '', '', true],
    ['two of four peers', 'abcde', 'bc', '', '', false],
    ['three of four peers, one recovering', 'abcde', 'bc', 'd', '', false],
    ['not an owner', 'bcd', '', '', '', true],
  ])(
    '%s: owners %s, healthy %s, recovering %s, gone %s',
    (_, group, healthy, recovering, gone, complete) => {
      expect(isCompleteAfter([...group], healthy, recovering, gone)).toBe(complete);
    },
  );

  test('completes only when every owner group is recovered', () => {
    const recovery = new RepairRecord();
    repair(recovery, 'bc', true);
    const groups = [
      ['a', 'b', 'c'],
      ['b', 'a', 'd'],
    ];
    expect(isComplete(recovery, 'a', groups)).toBe(false);
    repair(recovery, 'd', true);
    expect(isComplete(recovery, 'a', groups)).toBe(true);
  });
});

/** A model of one key's owners and the writes that each has. */
class Owners {
  readonly #random: Random;
  readonly #ids: readonly string[];
  readonly #has = new Map<string, Set<number>>();
  readonly #recovering = new Map<string, RepairRecord>();
  readonly #acknowledged: number[] = [];

  constructor(random: Random) {
    this.#random = random;
    this.#ids = ALL.slice(0, 1 + random.below(ALL.length));
    for (const id of this.#ids) this.#has.set(id, new Set());
  }

  get #majority(): number {
    return Math.floor(this.#ids.length / 2) + 1;
  }

  #pick(of: readonly string[], count: number): string[] {
    const remaining = [...of];
    return Array.from({ length: count }, () => {
      return remaining.splice(this.#random.below(remaining.length), 1)[0] as string;
    });
  }

  #setOf(id: string): Set<number> {
    return this.#has.get(id) as Set<number>;
  }

  /** Recovering owners accept writes too. */
  write(writeId: number): void {
    for (const id of this.#pick(this.#ids, this.#majority)) this.#setOf(id).add(writeId);
    this.#acknowledged.push(writeId);
  }

  /** Wipes a random owner, provided that a majority keeps its data. */
  wipe(): void {
    const [id] = this.#pick(this.#ids, 1) as [string];
    const lost = new Set([...this.#recovering.keys(), id]).size;
    if (this.#ids.length - lost < this.#majority) return;
    this.#has.set(id, new Set());
    this.#recovering.set(id, new RepairRecord());
  }

  repair(): void {
    const [id, other] = this.#pick(this.#ids, Math.min(2, this.#ids.length));
    const recovery = this.#recovering.get(id ?? '');
    if (id === undefined || other === undefined) return;
    for (const writeId of this.#setOf(other)) this.#setOf(id).add(writeId);
    if (recovery === undefined) return;
    repair(recovery, other, !this.#recovering.has(other));
    if (isComplete(recovery, id, [this.#ids])) this.#recovering.delete(id);
  }

  /** Asserts that every majority of healthy owners includes each acknowledged write. */
  check(): void {
    const healthy = this.#ids.filter((id) => !this.#recovering.has(id));
    for (const writeId of this.#acknowledged) {
      const holders = healthy.filter((id) => this.#setOf(id).has(writeId)).length;
      expect(healthy.length - holders, `SEED=${seed}`).toBeLessThan(this.#majority);
    }
  }
}

test('no read quorum misses an acknowledged write while a majority survives', () => {
  const random = seededRandom(seed);
  for (let run = 0; run < 400; run++) {
    const owners = new Owners(random);
    for (let step = 0; step < 60; step++) {
      const kind = random.below(8);
      if (kind === 0) owners.write(step);
      else if (kind === 1) owners.wipe();
      else owners.repair();
      owners.check();
    }
  }
});
