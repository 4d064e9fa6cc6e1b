/** Compares the change feeds of all lanes with the contents of the table. */
import type { Operation } from './history.js';
import type { World } from './world.js';

const KINDS = {
  0: 'filler',
  1: 'put',
  2: 'remove',
  3: 'clear',
  7: 'edit',
  8: 'part',
  10: 'renewal',
} as const;

interface FeedRecord {
  readonly kind: (typeof KINDS)[keyof typeof KINDS];
  readonly key: string;
  readonly version: bigint;
  readonly value: Buffer;
}

/** The records a lane has published, oldest first. */
function recordsOf(world: World, lane: number): FeedRecord[] {
  const { exports } = world.first;
  const ring = Buffer.from(world.feedRing(lane));
  const head = world.words[(exports.feedHeadAt(lane) >>> 0) >> 2] ?? 0;
  const records: FeedRecord[] = [];
  for (
    let position = world.words[(exports.feedTailAt(lane) >>> 0) >> 2] ?? 0;
    position !== head;
  ) {
    const at = position & (world.feedBytes - 1);
    const bytes = ring.readUInt32LE(at);
    const kind = KINDS[ring.readUInt8(at + 4) as keyof typeof KINDS];
    if (bytes === 0 || kind === undefined)
      throw new Error(`lane ${lane} published an invalid record`);
    if (kind !== 'filler') {
      const keyAt = at + world.constant('RECORD_HEADER_BYTES');
      const valueAt = keyAt + ring.readUInt16LE(at + 6);
      records.push({
        kind,
        key: ring.toString('latin1', keyAt, valueAt),
        version: ring.readBigUInt64LE(at + 8),
        value: ring.subarray(valueAt, valueAt + ring.readUInt32LE(at + 24)),
      });
    }
    position = (position + bytes) >>> 0;
  }
  return records;
}

/** Throws unless the edit records of a key lead to `version` without a gap, in ticket order. */
export function checkEditRecords(world: World, key: string, version: bigint | undefined): void {
  const edits = world.fibers
    .flatMap((_, lane) => recordsOf(world, lane))
    .filter((record) => record.key === key && record.kind === 'edit')
    .sort((a, b) => Number(a.value.readBigUInt64LE(0) - b.value.readBigUInt64LE(0)));
  const expected = [...edits.slice(1).map(({ value }) => value.readBigUInt64LE(8)), version];
  const versions = edits.map((record) => record.version);
  if (versions.join() !== expected.join())
    throw new Error(`the edits of "${key}" have the versions ${versions}, not ${expected}`);
}

/** Throws unless the newest record that changes a key has this version. */
export function checkNewestRecord(world: World, key: string, version: bigint | undefined): void {
  const [newest] = world.fibers
    .flatMap((_, lane) => recordsOf(world, lane))
    .filter((record) => record.key === key && record.kind !== 'part')
    .sort((a, b) => Number(b.version - a.version));
  if (newest?.version !== version)
    throw new Error(`the feeds have "${key}" at ${newest?.version}, the table at ${version}`);
}

/**
 * Throws if replaying all feeds gives a different state for a key than the table holds. Evictions
 * are not published, so `finals` must not include evicted keys.
 */
export function checkFeeds(world: World, finals: readonly Operation[]): void {
  const last = new Map<string, FeedRecord>();
  const records = world.fibers.flatMap((_, lane) => recordsOf(world, lane));
  let cleared = 0n;
  for (const { kind, version } of records) {
    if (kind === 'clear' && version > cleared) cleared = version;
  }
  for (const record of records) {
    if (record.version > (last.get(record.key)?.version ?? cleared)) last.set(record.key, record);
  }
  for (const { request, response } of finals) {
    const key = String(request.key);
    const record = last.get(key);
    const published = record === undefined || record.kind === 'remove' ? undefined : record;
    const base = published?.kind === 'renewal' && published.value.readBigUInt64LE(8);
    const put = records.find((it) => it.key === key && it.version === base) ?? published;
    const same =
      published === undefined
        ? response?.value === undefined
        : published.version === response?.version &&
          put?.value.equals(response.value ?? Buffer.alloc(0));
    if (same) continue;
    throw new Error(
      `the feeds have "${key}" at version ${published?.version}, the table at ${response?.version}`,
    );
  }
}
