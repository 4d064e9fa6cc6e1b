/**
 * The jobs that save and read the resident set. Its file has the format of a log file, and so the
 * same checksums and encryption. The first record describes the store, and the others hold entries.
 */
import { join } from 'node:path';
import { maskOfModes } from '../../base/databases.js';
import { requestFrame } from '../../protocol/request.js';
import { ResponseReader } from '../../protocol/responseReader.js';
import * as wire from '../../protocol/wire.js';
import { Store, type StoreHandle } from '../../store/store.js';
import { TEMP_SUFFIX } from '../disk/atomicFile.js';
import { closing, type Device, removeFiles } from '../disk/device.js';
import { NO_KEYS } from '../disk/encryption.js';
import { RESIDENT_SET } from '../disk/fileNames.js';
import { upgradePolicy } from '../format/earlierLayouts.js';
import { FileScan } from '../format/fileScan.js';
import { LogFile, type NewFileHeader } from '../format/logFile.js';
import { encodeRecord } from '../format/record.js';
import { scanBlocks } from '../format/verify.js';
import type { LoadDeps } from './load.js';
import { entriesOf, ResidentSet, type Residents, SLOT_BYTES } from './residentSet.js';

/** The file is synced in steps of this size, so that a sync of the log never waits for long. */
const SYNC_BYTES = 1 << 20;
const PAGE_KEYS = 1000;
const SLOTS_PER_KEY = 1.4;
const MAX_SLOTS = 2 ** 28;
const FIELDS = { kind: 'put', encoding: 0, expiryMs: 0, key: new Uint8Array(0) } as const;
const LISTING = wire.FLAG_PEEK | wire.FLAG_WITH_META | wire.FLAG_WITH_RANK;
const SCAN = { id: 0, opcode: wire.OP_SCAN, flags: LISTING | wire.FLAG_CURSOR | wire.FLAG_LIMIT };

/** Below this size of the log, the set delays a restart by less than a second or two. */
const LARGE_LOG_BYTES = 128 << 20;

/**
 * Whether a restart should take the time to save and read the set, which is as long as loading the
 * log takes. A store with half of its memory to spare loads every key, and can learn the ranks anew
 * before it has to evict. A database with a quota may have to evict at once.
 */
export function isWorthRestoring(
  { quotas, storeBytes }: Pick<Store, 'quotas' | 'storeBytes'>,
  logBytes: number,
): boolean {
  return logBytes < LARGE_LOG_BYTES || logBytes > storeBytes / 2 || quotas.length > 0;
}

/** The databases that may lose any of their keys to eviction. */
export function evictableOf({ quotas }: Pick<Store, 'quotas'>, databases: number): number {
  return databases & ~maskOfModes(quotas, 'noeviction', 'volatile');
}

/** The databases whose evicted keys a later start must leave out. */
export function evictingOf(store: Store): number {
  const incomplete = store.arenas.reduce((mask, { quotas }) => mask | quotas.incomplete, 0);
  return evictableOf(store, incomplete);
}

/** A job that writes a file from the contents of the store. */
export interface SaveTask {
  readonly folder: string;
  /** Header of the output file. */
  readonly header: NewFileHeader;
  readonly store: StoreHandle;
  /** A lane reserved for this job. */
  readonly lane: number;
  /** Cancellation flag: a nonzero first word stops the job. */
  readonly stop: SharedArrayBuffer;
}

export function isCancelled({ stop }: Pick<SaveTask, 'stop'>): boolean {
  return Atomics.load(new Int32Array(stop), 0) !== 0;
}

/** Replaces the file. Throws on an I/O error or if it is cancelled, and then keeps the old one. */
export function saveResidents(task: SaveTask, { device, pause }: LoadDeps): void {
  const path = join(task.folder, RESIDENT_SET);
  const store = Store.attach(task.store);
  const sink = device.create(path + TEMP_SUFFIX);
  try {
    const file = new LogFile(sink, task.header, device.keys ?? NO_KEYS);
    const word = (name: string): number | undefined => store.arenas[0]?.headerWord(name)[0];
    const policy = word('H_POLICY');
    const recencyQuantum = word('H_RECENCY_QUANTUM');
    const { databases } = store.stats();
    const state = JSON.stringify({
      policy,
      recencyQuantum,
      databases,
      evicting: evictingOf(store),
    });
    file.add(encodeRecord({ ...FIELDS, version: store.highestVersion, value: Buffer.from(state) }));
    for (const entries of listEntries(store, task, pause)) {
      if (isCancelled(task)) throw new Error('no time is left');
      file.add(encodeRecord({ ...FIELDS, version: 0n, value: entries }));
      if (file.pendingBytes < SYNC_BYTES) continue;
      file.flush();
      file.sync();
    }
    file.finish();
    device.rename(path + TEMP_SUFFIX, path);
  } finally {
    sink.close();
    removeFiles(device, [path + TEMP_SUFFIX]);
  }
}

/** Scans the store, and yields the entries of each page. */
function* listEntries(store: Store, task: SaveTask, pause: LoadDeps['pause']) {
  const lane = store.openLane(task.lane);
  const page = new ResponseReader();
  const nowMs = task.header.createdMs;
  const permissions = store.constant('PERMISSIONS_ALL');
  for (let cursor: bigint | undefined = 0n; cursor !== undefined; ) {
    lane.push(0, permissions, nowMs, requestFrame({ ...SCAN, cursor, limit: PAGE_KEYS }));
    // The request waits only while another lane is in the exclusive section.
    for (lane.execute(nowMs); !lane.next(); lane.execute(nowMs)) pause(1);
    page.reset(lane.memory, lane.messageAt, lane.messageLength);
    page.next();
    cursor = page.cursor() || undefined;
    yield entriesOf(page.body());
  }
}

export interface ReadTask {
  readonly folder: string;
  /** If not, the set is read only if it keeps evicted keys from being loaded. */
  readonly isWanted: boolean;
}

/** Returns undefined if there is no file. Throws if it is damaged or its key is missing. */
export function readResidents(
  folder: string,
  device: Device,
  isWanted = true,
): Residents | undefined {
  if (!device.list(folder).includes(RESIDENT_SET)) return undefined;
  return closing(new FileScan(device, join(folder, RESIDENT_SET)), (scan) => {
    let residents: Residents | undefined;
    let footerBytes = 0;
    const count = Math.ceil((scan.fileBytes / SLOT_BYTES) * SLOTS_PER_KEY);
    // The keys that found no slot would count as evicted.
    if (count > MAX_SLOTS) throw new Error('it has too many keys');
    const slots = new SharedArrayBuffer(count * SLOT_BYTES);
    const isNeedless = (): boolean => !isWanted && residents !== undefined && !residents.evicting;
    scanBlocks(scan, (cursor) => {
      while (cursor.next()) {
        if (cursor.kind === 'footer') footerBytes = cursor.valueLength;
        if (cursor.kind !== 'put') return;
        const { buffer } = cursor.value().slice();
        if (residents !== undefined) new ResidentSet(residents).add(new Int32Array(buffer));
        const highestVersion = cursor.version();
        residents ??= { ...JSON.parse(Buffer.from(buffer).toString()), highestVersion, slots };
      }
      if (isNeedless()) scan.abort('');
    });
    if (isNeedless()) return undefined;
    if (scan.ended !== 'last') throw new Error(scan.problem || 'the footer is missing');
    if (residents?.policy === undefined) return residents;
    return { ...residents, policy: upgradePolicy(residents.policy, footerBytes) };
  });
}
