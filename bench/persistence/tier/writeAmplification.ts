/**
 * Measures write amplification with a tier. Half of the writes insert new keys and half overwrite
 * recent ones, on a node whose memory and tier are full. The first half of the run reaches that
 * steady state; the second is measured.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { seededRandom } from '../../../src/base/random.js';
import { type Defer, temporaryDirectory } from '../../lib/cleanup.js';
import { writtenBytesOf } from '../../lib/processDisk.js';
import { Server } from '../../lib/servers.js';
import { KEY_BYTES } from '../../lib/workload.js';
import { TierLoad } from './load.js';

/** Memory, tier and files are small, so that they fill quickly. */
const MEMORY_MB = 64;
const FLAGS = ['--max-value', '1mb', '--data-file-size', '8mb', '--tier', 'ssd:256mb'];
const SOCKETS = 8;
const PER_FRAME = 16;
/** Bytes written per half: twice the data log's limit, which is about six times the memory. */
const HALF_BYTES = 800 * 2 ** 20;
/** Overwrites target this much recent data, only part of which is in memory. */
const RECENT_BYTES = 128 * 2 ** 20;
const SETTLE_MS = 2500;

/** Alternates between a new key and one of the last `recent` keys. */
function halfFresh(recent: number): () => number {
  const random = seededRandom(11);
  let [fresh, count] = [0, 0];
  return () => {
    if (count++ % 2 === 0) return fresh++;
    return Math.max(0, fresh - 1 - random.below(recent));
  };
}

/** Measures, prints and returns the bytes written to disk per byte of keys and values. */
export async function benchTierWrites(
  root: string,
  valueBytes: number,
  print: (text: string) => void,
  defer: Defer,
): Promise<number> {
  const directory = temporaryDirectory(defer, root);
  const data = { directory, fsync: 'everysec' } as const;
  const server = await Server.start(
    'orlop',
    { threads: 1, memoryMb: MEMORY_MB, data, flags: FLAGS },
    defer,
  );
  const load = await TierLoad.open(server.port, SOCKETS, valueBytes);
  const itemBytes = KEY_BYTES + valueBytes;
  const nextKey = halfFresh(Math.floor(RECENT_BYTES / itemBytes));
  const writes = Math.ceil(HALF_BYTES / itemBytes);
  await load.write(nextKey, writes, PER_FRAME);
  await sleep(SETTLE_MS);
  const before = writtenBytesOf(server.pid);
  await load.write(nextKey, writes, PER_FRAME);
  await sleep(SETTLE_MS);
  const ratio = (writtenBytesOf(server.pid) - before) / (writes * itemBytes);
  load.close();
  print(`bytes written per byte of user data with a tier: ${ratio.toFixed(2)}`);
  return ratio;
}
