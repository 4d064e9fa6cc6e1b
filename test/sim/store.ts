import type { Quota } from '../../src/base/databases.js';
import type { Policy } from '../../src/config/config.js';
import { Store } from '../../src/store/store.js';
import type { Host } from './host.js';

const MIB = 1024 * 1024;
const KIB = 1024;

/**
 * Creates the store of a simulated node: the release core with little memory and a hash key derived
 * from the seed. Every call passes the time in, so the store sees only the host's clock.
 */
export function createStore(host: Host, lanes = 1, quotas?: readonly Quota[]): Store {
  return Store.create({
    memoryBytes: Math.max(8, 2 * lanes) * MIB * host.profile.memoryFactor,
    maxValueBytes: 64 * KIB,
    lanes,
    quotas,
    feedBytes: 256 * KIB,
    build: 'release',
    random: host.random,
  });
}

/** Creates a store that a few thousand values of 500 bytes fill. */
export function createSmallStore({ random, profile }: Host, policy: Policy): Store {
  return Store.create({
    memoryBytes: 1.5 * MIB * profile.memoryFactor,
    segmentBytes: 8 * KIB,
    maxValueBytes: 64 * KIB,
    // A writer that waits for room in the feed would keep virtual time from advancing.
    feedBytes: 8 * MIB,
    lanes: 2,
    build: 'release',
    policy,
    random,
  });
}
