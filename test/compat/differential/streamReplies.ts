/** Compares the replies of XINFO and XPENDING, which have times and figures about Redis' memory. */
import type { RespFrame } from '../../support/respClient.js';

const TIMES = /^(idle|inactive|seen-time|active-time)$/;
const OF_REDIS = /^(radix-tree-|idmp-)/;
/** Orlop stores the time of a poll that finds nothing once a second. */
const SEEN_INTERVAL_MS = 1000;

/** A pending entry is its id, perhaps its consumer, a time and a count. */
function isPendingTime(items: readonly RespFrame[], at: number): boolean {
  return at === items.length - 2 && /^\d+-\d+$/.test(items[0]?.text ?? '');
}

export function hasSameStreamState(
  actual: RespFrame,
  expected: RespFrame,
  skewMs: number,
): boolean {
  const { items } = expected;
  if (items === undefined) return actual.raw === expected.raw;
  if (actual.type !== expected.type || actual.items?.length !== items.length) return false;
  return items.every((item, at) => {
    const own = actual.items?.[at] as RespFrame;
    const name = items[at - 1]?.text ?? '';
    if (item.type !== ':' || own.type !== ':') return hasSameStreamState(own, item, skewMs);
    if (OF_REDIS.test(name)) return true;
    const isTime = TIMES.test(name) || isPendingTime(items, at);
    if (!isTime || item.text === '-1' || own.text === '-1') return own.raw === item.raw;
    return Math.abs(Number(own.text) - Number(item.text)) <= 2 * skewMs + SEEN_INTERVAL_MS + 2;
  });
}
