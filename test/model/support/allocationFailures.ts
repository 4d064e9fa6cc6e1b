/**
 * Allocation fault injection. Replays a script once per allocation, in a fresh arena, and makes
 * that allocation fail. Every response must be correct or a clean rejection, and the accounting
 * must stay exact.
 */
import { expect } from 'vitest';
import { evictions } from '../../../bench/lib/evictions.js';
import { type Random, seededRandom } from '../../../src/base/random.js';
import type { Policy } from '../../../src/config/config.js';
import { memoryOf } from '../../explorer/arenaMap.js';
import { auditArena } from '../../explorer/audit.js';
import { Rig } from '../../support/rig.js';
import { seed, steadySeed } from '../../support/seed.js';
import { bySet } from '../../support/sets.js';
import { FLAG, OP, type Request, STATUS } from '../../support/wire.js';
import { Oracle } from './oracle.js';

const LANES = 1;
const FRAMES = 130;
const FRAME_REQUESTS = 24;
const KEYS = 2000;
/** Plain CI fails only one allocation in this many. Its seed selects which. */
const STRIDE = bySet({ ci: 17, nightly: 1 });
/** Statuses allowed for a request that gets no memory. */
const REJECTIONS = new Set<number>([STATUS.NO_SPACE, STATUS.BUSY]);

/** A random request: mostly SET, occasionally with a paged value. */
function anyRequest(random: Random): Request {
  const key = `key ${random.below(KEYS)}`;
  const roll = random.below(100);
  const value = new Uint8Array(random.below(roll === 0 ? 9000 : 300)).fill(roll);
  const ttl = random.below(4) === 0 ? { ttlMs: 1 + random.below(400) } : {};
  if (roll < 72) return { op: OP.SET, key, value, flags: FLAG.WITH_META, ...ttl };
  if (roll < 82) return { op: OP.GET, key, flags: FLAG.WITH_META };
  if (roll < 88) return { op: OP.DELETE, key, flags: FLAG.RETURN_OLD };
  if (roll < 94) return { op: OP.TOUCH, key, flags: FLAG.WITH_META, ttlMs: 500 };
  return { op: OP.INCR, key: `counter ${random.below(9)}`, flags: FLAG.WITH_META };
}

/** A rig in which allocation number `failAt` fails; 0 disables the fault. */
class Run {
  readonly #rig: Rig;
  readonly #oracle = new Oracle();
  readonly #words: Uint32Array;
  rejected = 0;

  constructor(policy: Policy, failAt: number) {
    const memory = { memoryBytes: 340_000, segmentBytes: 4096, maxValueBytes: 16_384 };
    this.#rig = new Rig({ ...memory, lanes: LANES, policy, build: 'debug' });
    this.#words = new Uint32Array(this.#rig.arena.handle.memory.buffer);
    this.#words[this.#rig.arena.constant('H_FAULT_COUNTDOWN') >> 2] = failAt;
  }

  get allocations(): number {
    return this.#words[this.#rig.arena.constant('H_ALLOCATIONS') >> 2] ?? 0;
  }

  /** Runs the script. Each response must be correct, or a rejection with no effect. */
  play(): void {
    const random = seededRandom(steadySeed);
    for (let frame = 0; frame < FRAMES; frame++) {
      this.#rig.nowMs += random.below(9);
      const requests = Array.from({ length: FRAME_REQUESTS }, () => anyRequest(random));
      const { nowMs } = this.#rig;
      const responses = this.#rig.run(requests);
      if (evictions(this.#rig.arena) > 0) this.#oracle.mayMiss = true;
      for (const [index, response] of responses.entries()) {
        if (REJECTIONS.has(response.status)) this.rejected++;
        else this.#oracle.check(requests[index] as Request, response, nowMs);
      }
    }
  }

  /** Audits the accounting and checks that all memory is still usable. */
  problems(): string[] {
    const problems = auditArena(memoryOf(this.#rig.arena), []);
    const { free, small, main, overflow, pages, total } = this.#rig.arena.stats().segments;
    if (free + small + main + overflow + pages !== total) problems.push('a segment was leaked');
    for (let n = 0; n < 200; n++) {
      const { status } = this.#rig.set(`after ${n}`, 'x'.repeat(3000));
      if (status !== STATUS.OK)
        problems.push(`write ${n} after the script returned status ${status}`);
    }
    return problems;
  }
}

/** Runs the script once per allocation, failing a different allocation each time. */
export function checkFailures(policy: Policy): void {
  const baseline = new Run(policy, 0);
  baseline.play();
  const { allocations } = baseline;
  expect(baseline.problems()).toEqual([]);
  expect(baseline.rejected).toBe(0);
  expect(allocations).toBeGreaterThan(80);
  for (let failAt = 1 + (seed % STRIDE); failAt <= allocations; failAt += STRIDE) {
    const run = new Run(policy, failAt);
    run.play();
    expect({ seed, failAt, problems: run.problems() }).toEqual({
      seed,
      failAt,
      problems: [],
    });
    expect(run.rejected).toBeLessThanOrEqual(1);
  }
}
