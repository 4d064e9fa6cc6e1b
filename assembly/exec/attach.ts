/** Attaches an instance to a formatted arena, and tells the host where the lane's buffers are. */
import {
  H_LANES_ATTACHED, H_MAGIC, L_ATTACHED, L_COUNTERS, L_FEED_HEAD, L_FEED_PEERS_TAIL, L_FEED_TAIL,
  MAGIC, feedBytes_, inboxAt_, inboxBytes_, itemsMax, laneAt, laneBlock, outboxAt_, outboxBytes_,
  readGeometry,
} from "../base/layout";
import { refreshQuotas } from "../memory/quota";
import { resetClaims } from "../memory/segment";
import { resetCandidates } from "../policy/candidates";
import { openSketch } from "../policy/sketch";
import { resetWindow } from "../policy/window";
import { resetVictims } from "../eviction/victimSelection";
import { resetExecution } from "./execute";

/** Binds this instance to lane `n`. Only one thread may use a lane at a time. */
export function attach(n: u32): void {
  assert(load<u32>(H_MAGIC) == MAGIC);
  readGeometry(n);
  refreshQuotas();
  resetExecution();
  resetClaims();
  resetVictims();
  resetCandidates();
  resetWindow();
  openSketch(itemsMax);
  if (atomic.xchg<u32>(laneAt, 1, L_ATTACHED) == 0) atomic.add<u32>(H_LANES_ATTACHED, 1);
}

/** Lets an instance without a lane read counters and gauges. */
export function observe(): void {
  assert(load<u32>(H_MAGIC) == MAGIC);
  readGeometry(0);
}

export function inboxAt(): u32 {
  return inboxAt_;
}

export function inboxBytes(): u32 {
  return inboxBytes_;
}

export function outboxAt(): u32 {
  return outboxAt_;
}

export function outboxBytes(): u32 {
  return outboxBytes_;
}

export function feedBytes(): u32 {
  return feedBytes_;
}

export function feedHeadAt(n: u32): u32 {
  return laneBlock(n) + L_FEED_HEAD;
}

export function feedTailAt(n: u32): u32 {
  return laneBlock(n) + L_FEED_TAIL;
}

export function feedPeersTailAt(n: u32): u32 {
  return laneBlock(n) + L_FEED_PEERS_TAIL;
}

/** The offset of lane `n`'s counters: u64 words indexed by `COUNTER_*`. */
export function countersAt(n: u32): u32 {
  return laneBlock(n) + L_COUNTERS;
}
