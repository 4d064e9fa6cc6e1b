/**
 * Reports the log locations of large values to the store, so that they stay readable after
 * eviction. Locations are collected while records are packed into blocks, and reported once those
 * blocks have been written.
 */

import type { Clock } from '../../base/clock.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { OP_LOCATE } from '../../protocol/wire.js';
import { DONE, type StoreLane } from '../../store/lane.js';
import type { Store } from '../../store/store.js';
import { TIER_MIN_VALUE_BYTES } from '../format/location.js';
import type { RecordCursor } from '../format/record.js';
import { encodeTierRequest } from './locationFrame.js';

/** Target size of a request frame. */
const FRAME_BYTES = 128 * 1024;

export interface LocatorDeps {
  readonly lane: Pick<StoreLane, 'push' | 'execute' | 'next'>;
  /** Must include the MERGE permission. */
  readonly permissions: number;
  readonly nowMs: () => number;
}

export class Locator {
  readonly #deps: LocatorDeps;
  readonly #frames: FrameWriter[] = [];

  constructor(deps: LocatorDeps) {
    this.#deps = deps;
  }

  /** The locator needs exclusive use of `lane`. */
  static open(store: Store, lane: number, clock: Clock): Locator {
    const permissions = store.constant('PERMISSIONS_ALL');
    return new Locator({ lane: store.openLane(lane), permissions, nowMs: () => clock.nowMs() });
  }

  /** Queues the location of the cursor's current record: the block at `offset` in `file`. */
  add(cursor: RecordCursor, file: number, offset: number): void {
    if (cursor.kind !== 'put' || cursor.valueLength < TIER_MIN_VALUE_BYTES) return;
    let frame = this.#frames.at(-1);
    if (frame === undefined || frame.at >= FRAME_BYTES) {
      frame = new FrameWriter();
      this.#frames.push(frame);
    }
    const item = { key: cursor.key(), version: cursor.version() };
    encodeTierRequest(frame, OP_LOCATE, item, { file, offset });
  }

  /** Reports the queued locations. Call only after their blocks have been written. */
  flush(): void {
    if (this.#frames.length === 0) return;
    for (const frame of this.#frames.splice(0)) this.#execute(frame.frame());
  }

  #execute(frame: Uint8Array): void {
    const { lane, permissions, nowMs } = this.#deps;
    // If the lane is full the locations are dropped, and those values are lost on eviction.
    if (!lane.push(0, permissions, nowMs(), frame)) return;
    for (let result = -1; result !== DONE; ) {
      result = lane.execute(nowMs());
      while (lane.next());
    }
  }
}
