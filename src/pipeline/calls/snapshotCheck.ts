/** Tells whether keys have changed during a read: see `assembly/exec/versionDigest.ts`. */
import { maxNameBytes } from '../../protocol/request.js';
import { rangesOf } from '../../protocol/resp/argumentRanges.js';
import { MULTI_KEY_COMMANDS, type MultiKeyCommand } from '../../protocol/resp/multiKeyCommands.js';
import type { StoreLane } from '../../store/lane.js';
import { KeyFrames } from './keyFrames.js';

const MGET = MULTI_KEY_COMMANDS.find(({ name }) => name === 'mget') as MultiKeyCommand;
const NO_NAME = new Uint8Array(0);
/** The keys of one frame, which then fits in every inbox. */
const FRAME_BYTES = 256 * 1024;
const REQUEST_BYTES = 32;

export class SnapshotCheck {
  readonly #frames: KeyFrames;

  constructor(lane: StoreLane) {
    this.#frames = new KeyFrames(lane);
  }

  /**
   * Runs `read` on the lent lane; it returns a status if it has finished. Returns undefined in
   * place of that status if one of the keys has changed meanwhile.
   */
  run<T>(database: number, keys: readonly Uint8Array[], read: () => T): T | undefined {
    // Reading any other key is an error.
    const storable = keys.filter((key) => key.length <= maxNameBytes(database, key));
    const before = this.#digest(database, storable, false);
    const result = read();
    const isValid = typeof result !== 'number' || this.#digest(database, storable, true) === before;
    return isValid ? result : undefined;
  }

  #digest(database: number, keys: readonly Uint8Array[], isRecheck: boolean): bigint {
    let digest = 0n;
    for (let from = 0, to = 0; from < keys.length; from = to) {
      for (let bytes = 0; to < keys.length && bytes < FRAME_BYTES; to++)
        bytes += REQUEST_BYTES + (keys[to] as Uint8Array).length;
      this.#frames.encode(MGET, database, rangesOf([NO_NAME, ...keys.slice(from, to)]));
      for (const frame of this.#frames.used) {
        frame.push(0);
        digest += frame.lane.versionDigest(isRecheck);
        frame.lane.discardQueued();
      }
    }
    return digest;
  }
}
