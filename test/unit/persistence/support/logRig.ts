/** Test harness: a store, its feeds and a WAL writer on real files, with a manual clock. */

import type { Clock } from '../../../../src/base/clock.js';
import { seededRandom } from '../../../../src/base/random.js';
import type { DiskFullPolicy, FsyncPolicy } from '../../../../src/config/config.js';
import { type Device, systemDevice } from '../../../../src/persistence/disk/device.js';
import { logPath } from '../../../../src/persistence/disk/fileNames.js';
import { FileScan } from '../../../../src/persistence/format/fileScan.js';
import type { Manifest } from '../../../../src/persistence/format/manifest.js';
import { readManifest, replaceManifest } from '../../../../src/persistence/format/manifest.js';
import { scanBlocks } from '../../../../src/persistence/format/verify.js';
import { Replayer } from '../../../../src/persistence/recovery/replayer.js';
import type { Locator } from '../../../../src/persistence/tier/locator.js';
import type { PositionTable } from '../../../../src/persistence/wal/positionTable.js';
import { WalState } from '../../../../src/persistence/wal/walState.js';
import { type WalEvent, WalWriter } from '../../../../src/persistence/wal/writeAheadLog.js';
import type { FeedReader } from '../../../../src/store/feedReader.js';
import { MIB, Rig } from '../../../support/rig.js';
import { headerOf, newFolder } from './files.js';

export interface LogRigOptions {
  readonly lanes?: number;
  readonly fsync?: FsyncPolicy;
  readonly onDiskFull?: DiskFullPolicy | undefined;
  readonly fileBytes?: number;
  readonly feedBytes?: number;
  readonly device?: Device;
  readonly folder?: string;
  readonly memoryBytes?: number;
  readonly maxValueBytes?: number;
  readonly locator?: Locator;
  readonly positions?: PositionTable;
  /** Reuses an existing store. */
  readonly rig?: Rig;
}

export class LogRig {
  readonly rig: Rig;
  readonly rigs: readonly Rig[];
  readonly folder: string;
  readonly walState = WalState.create();
  readonly events: WalEvent[] = [];
  /** One per lane and arena. */
  readonly feeds: readonly FeedReader[];
  readonly writer: WalWriter;
  /** The writer's clock, for other components that work on the same log. */
  readonly clock: Clock;
  clockMs = 0;

  constructor(options: LogRigOptions = {}) {
    const lanes = options.lanes ?? 1;
    this.rig = options.rig ?? freshRig(options, lanes);
    const others = Array.from({ length: lanes - 1 }, (_, n) => this.rig.onLane(n + 1));
    this.rigs = [this.rig, ...others];
    this.rig.store.publish(true);
    this.folder = options.folder ?? newFolder();
    const clock: Clock = { nowMs: () => this.rig.nowMs, monotonicMs: () => this.clockMs };
    this.clock = clock;
    this.feeds = this.rig.store.arenas.flatMap((arena) =>
      this.rigs.map((_, lane) => arena.openFeed(lane)),
    );
    this.walState.fsync = options.fsync ?? 'always';
    this.writer = new WalWriter(
      {
        device: options.device ?? systemDevice,
        clock,
        random: seededRandom(7),
        folder: this.folder,
        feeds: this.feeds,
        walState: this.walState,
        positions: options.positions,
        onDiskFull: options.onDiskFull,
        fileBytes: options.fileBytes ?? 1 << 30,
        existingBytes: 0,
        locator: options.locator,
        setReadOnly: (status) => this.rig.arena.rejectWrites(status),
        notify: (events) => this.events.push(events),
      },
      startingManifest(this.folder),
    );
  }
}

/** Simulates a thread preempted between a write and its publication. Returns a resume function. */
export function preemptDuring(log: LogRig, lane: number, write: () => void): () => void {
  const words = new Uint32Array(log.rig.arena.handle.memory.buffer);
  const core = (name: string): number => log.rig.arena.constant(name);
  const lanesAt = words[core('H_LANES_AT') / 4] ?? 0;
  const headAt = (lanesAt + lane * core('LANE_BYTES') + core('L_FEED_HEAD')) / 4;
  const before = words[headAt] ?? 0;
  write();
  const after = words[headAt] ?? 0;
  words[headAt] = before;
  return () => {
    words[headAt] = after;
  };
}

function freshRig(options: LogRigOptions, lanes: number): Rig {
  const { memoryBytes = 16 * MIB, maxValueBytes = MIB, feedBytes = MIB } = options;
  return new Rig({ lanes, feedBytes, memoryBytes, maxValueBytes, build: 'release' });
}

/** Reads the folder's manifest, creating it if there is none. */
export function startingManifest(folder: string): Manifest {
  const known = readManifest(systemDevice, folder);
  if (known !== undefined) return known;
  const manifest: Manifest = { node: headerOf(1).node, next: 1, floor: 0n, files: [] };
  replaceManifest(systemDevice, folder, manifest);
  return manifest;
}

/** Replays the folder's files in order into a new store. */
export function replay(folder: string, nowMs: number, device = systemDevice): Rig {
  const rig = new Rig({ build: 'release' });
  rig.nowMs = nowMs;
  const replayer = new Replayer({
    lane: rig.lane,
    permissions: rig.permissions,
    fingerprintPrefixBytes: rig.store.constant('FINGERPRINT_PREFIX_BYTES'),
    nowMs,
    pause: () => undefined,
  });
  for (const { number } of readManifest(systemDevice, folder)?.files ?? []) {
    const scan = new FileScan(device, logPath(folder, number));
    scanBlocks(scan, (cursor) => {
      while (cursor.next()) {
        if (cursor.kind === 'put') replayer.put(scan.bytes, cursor);
        else if (cursor.kind === 'remove') replayer.remove(cursor);
      }
    });
    scan.close();
  }
  replayer.flush();
  return rig;
}
