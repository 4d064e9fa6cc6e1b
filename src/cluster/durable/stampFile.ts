/** The file of the stamps (`stampExchange.ts`): `run,count` or, for a peer, `id,run,count` each. */
import type { Device } from '../../persistence/disk/device.js';
import { readLine, writeLine } from '../../persistence/disk/lineFile.js';

/** A moment in the life of a data directory. */
export interface Stamp {
  /** Identifies one start of the node. */
  readonly run: string;
  /** Rises while durable databases change in that run. */
  readonly count: number;
}

export interface SavedStamps {
  /** The last stamp of each of this directory's runs, oldest first. */
  readonly own: readonly Stamp[];
  /** The stamp with which each peer was last seen. */
  readonly peers: readonly (readonly [id: string, stamp: Stamp])[];
}

export interface StampStore {
  load(): SavedStamps;
  /** Calls back with whether the stamps are durable. */
  save(stamps: SavedStamps, done: (isSaved: boolean) => void): void;
}

const FILE_NAME = 'cluster.stamps';
const FIELD = /^(?:(\S+),)?([0-9a-f]{16}),(\d{1,10})$/;
export const MAX_COUNT = 2 ** 32 - 1;

const format = ({ run, count }: Stamp): string => `${run},${count}`;

/** Damage only loses stamps. At worst, the directory then counts as older than it is. */
export function stampFile(device: Device, folder: string): StampStore {
  return {
    load() {
      const own: Stamp[] = [];
      const peers: [string, Stamp][] = [];
      for (const text of readLine(device, folder, FILE_NAME)?.split(' ') ?? []) {
        const [, id, run, count] = FIELD.exec(text) ?? [];
        if (run === undefined) continue;
        const stamp = { run, count: Math.min(Number(count), MAX_COUNT) };
        if (id === undefined) own.push(stamp);
        else peers.push([id, stamp]);
      }
      return { own, peers };
    },
    save({ own, peers }, done) {
      const fields = [...own.map(format), ...peers.map(([id, it]) => `${id},${format(it)}`)];
      try {
        writeLine(device, folder, FILE_NAME, fields.join(' '));
      } catch {
        // The data log reports the state of the disk.
        return done(false);
      }
      if (device.whenWritten === undefined) done(true);
      else device.whenWritten((error) => done(error === undefined));
    },
  };
}
