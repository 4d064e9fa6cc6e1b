/** Rate limit for background jobs, so that their reads do not saturate the disk. */
import type { Clock } from '../../base/clock.js';
import { TokenBucket } from '../../base/tokenBucket.js';

/** Accounts for bytes read, and sleeps if the job is ahead of its average rate. */
export type Throttle = (bytes: number) => void;

export function createThrottle(
  clock: Clock,
  pause: (ms: number) => void,
  bytesPerSecond: number,
): Throttle {
  const bucket = new TokenBucket(clock, {
    perSecond: bytesPerSecond,
    burstSeconds: Number.POSITIVE_INFINITY,
    startsEmpty: true,
  });
  return (bytes) => {
    const aheadMs = bucket.take(bytes);
    if (aheadMs >= 1) pause(aheadMs);
  };
}
