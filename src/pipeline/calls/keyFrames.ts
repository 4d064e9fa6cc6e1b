/** One native request for each key of a command, in a frame for each arena, on a lent lane. */
import { slotOfName } from '../../base/slot.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { type ArgumentRanges, endOf, startOf } from '../../protocol/resp/argumentRanges.js';
import { appendKeyRequest, type MultiKeyCommand } from '../../protocol/resp/multiKeyCommands.js';
import { ResponseReader } from '../../protocol/responseReader.js';
import { LOCAL_WRITER } from '../../security/principal.js';
import type { Lane, StoreLane } from '../../store/lane.js';
import { arenaOfSlot } from '../../store/multi/placement.js';

/** No session has this slot. */
const CONNECTION = 0xffff_ffff;
const KEEP_BYTES = 64 * 1024;

/** The requests for one arena. */
export class KeyFrame {
  readonly lane: Lane;
  readonly requests = new FrameWriter();
  readonly #response = new ResponseReader();

  constructor(lane: Lane) {
    this.lane = lane;
  }

  push(nowMs: number): void {
    const { lane } = this;
    this.#response.reset(lane.memory, 0, 0);
    if (!lane.push(CONNECTION, LOCAL_WRITER.permissions, nowMs, this.requests.frame()))
      throw new Error('a frame of keys does not fit in the empty inbox');
  }

  /** The next response in the outbox, if there is one. */
  nextResponse(): ResponseReader | undefined {
    const { lane } = this;
    const response = this.#response;
    while (!response.next()) {
      if (!lane.next()) return undefined;
      response.reset(lane.memory, lane.messageAt, lane.messageLength);
    }
    return response;
  }
}

export class KeyFrames {
  /** The frames that have requests. */
  used: KeyFrame[] = [];
  readonly #frames: readonly KeyFrame[];

  constructor({ arenaLanes }: StoreLane) {
    this.#frames = arenaLanes.map((lane) => new KeyFrame(lane));
  }

  /** The frame for the key that is argument `n`. */
  frameOf(args: ArgumentRanges, n: number): KeyFrame {
    const { length } = this.#frames;
    const slot = length === 1 ? 0 : slotOfName(args.bytes, startOf(args, n), endOf(args, n));
    return this.#frames[arenaOfSlot(slot, length)] as KeyFrame;
  }

  /** Replaces the requests with those for the command's keys, from argument 1 on. */
  encode(command: MultiKeyCommand, database: number, args: ArgumentRanges): void {
    for (const { requests } of this.used) requests.clear(KEEP_BYTES);
    this.used = [];
    for (let n = 1; n < args.count; n += command.step) {
      const frame = this.frameOf(args, n);
      if (frame.requests.at === 0) this.used.push(frame);
      appendKeyRequest(frame.requests, n, command, database, args, n);
    }
  }
}
