/** Takes the steps of `assembly/exec/resize.ts`, and returns the memory that they release. */
import type { Clock } from '../base/clock.js';
import { MIB } from '../base/sizes.js';
import { ExclusiveSection } from './exclusiveSection.js';
import { discardRange } from './hugePages.js';
import type { Lane } from './lane.js';

/** Other threads wait for about this long. */
const SLICE_MS = 1;
/** The work between two reads of the clock: about as many entries or items. */
const STEP_WORK = 512;
/** These bound the time of discarding, and that of a slice under a clock that stands still. */
const MAX_RELEASED_BYTES = 16 * MIB;
const MAX_STEPS = 64;

/** `blocked`: another thread has kept the lane from the exclusive section. */
export type ResizeOutcome = 'progressed' | 'blocked' | 'stuck';

/** Brings the lane's arena a little closer to its size. */
export function resizeSlice(lane: Lane, clock: Clock, maxSteps = MAX_STEPS): ResizeOutcome {
  const { core, buffer } = lane;
  const wordOf = (name: string): number => new Uint32Array(buffer, core.constant(name), 1)[0] ?? 0;
  const section = new ExclusiveSection(lane);
  if (!section.tryEnter()) {
    section.leave();
    return 'blocked';
  }
  const bucketsBefore = wordOf('H_TABLE_BUCKETS');
  const segmentBytes = 2 ** wordOf('H_SEGMENT_SHIFT');
  const endMs = clock.monotonicMs() + SLICE_MS;
  const released: number[] = [];
  let isStuck = false;
  for (let steps = 0; steps < maxSteps && !isStuck && lane.isResizing(); steps++) {
    const result = lane.resizeStep(clock.nowMs(), STEP_WORK);
    isStuck = result === core.constant('RESIZE_STUCK');
    if (!isStuck && result !== core.constant('RESIZE_PROGRESSED')) released.push(result);
    const isFull = released.length * segmentBytes >= MAX_RELEASED_BYTES || lane.defersSweep;
    if (isFull || clock.monotonicMs() >= endMs) break;
  }
  section.leave();
  for (const at of released) discardRange(buffer, at, segmentBytes);
  const bucketBytes = core.constant('BUCKET_BYTES');
  const buckets = wordOf('H_TABLE_BUCKETS');
  const tableEnd = wordOf('H_TABLE_AT') + buckets * bucketBytes;
  discardRange(buffer, tableEnd, (bucketsBefore - buckets) * bucketBytes);
  return isStuck ? 'stuck' : 'progressed';
}
