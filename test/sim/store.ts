import type { Quota } from '../../src/base/databases.js';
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
