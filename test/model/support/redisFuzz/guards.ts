/** Finds writes outside the engine's areas, and reads of memory that a command has not written. */
import { constant } from '../../../../src/redis/engine/tableCore.js';
import type { Workspace } from '../../../../src/redis/engine/workspace.js';
import type { ArenaGeometry } from '../../../../src/store/geometry.js';

/** No input has it, so no reply may. */
export const SECRET = 'S3CR3T';

const GUARD_BYTE = 0xa5;
const GUARD_BYTES = 4096;
/** The `memoryBase` of asconfig.json. */
const STATIC_AT = 8192;
const REPLY_BYTES = 1 << 20;
const POISON_BYTES = 32 << 10;

/** The start of each area that input can fill, its size, and the start of the next. */
const AREAS: readonly (readonly [string, number, string])[] = [
  ['W_COUNTS', constant('ROWS_MAX') * constant('ROW_COUNTS_BYTES'), 'W_ROWS'],
  ['W_TEXT', 5119, 'W_BIG_INTEGER'],
  ['W_BIG_INTEGER', constant('BIG_INTEGER_BYTES'), 'W_BATCH'],
  ['W_BATCH', 1024, 'W_SEALED'],
  ['W_FOREIGN', constant('FOREIGN_KEY') + 0xffff, 'W_LIMITS'],
  ['W_LIMITS', constant('LIMITS_BYTES'), 'W_SLOT_PEERS'],
  ['W_FORWARD_LIST', constant('FORWARDED_MAX') * constant('LISTED_BYTES'), 'W_KEY_PEERS'],
  ['W_KEY_PEERS', constant('KEY_PEERS_BYTES'), 'W_REQUESTS'],
  ['W_REQUESTS', constant('REQUESTS_BYTES'), 'W_ARGUMENTS'],
  ['W_ARGUMENTS', constant('ARGUMENTS_BYTES'), 'W_RUN_ARGUMENTS'],
  ['W_RUN_ARGUMENTS', constant('RUN_ARGUMENTS_BYTES'), 'W_INPUT'],
  ['W_INPUT', constant('INPUT_AREA_BYTES'), 'W_STAGING_AREA'],
  ['W_STAGING_AREA', constant('STAGING_BYTES'), 'W_WAITERS'],
];

export class Guards {
  readonly #memory: Buffer;
  readonly #regions: { name: string; view: Buffer; expected: Buffer }[] = [];
  readonly #poisoned: number[];

  /** The workspace must be that of the last lane but one, and the last lane must stay unused. */
  constructor(workspace: Workspace, geometry: ArenaGeometry, largeStagingBytes: number) {
    const { inbox, outbox, reply, bytes, lane } = workspace;
    const at = (name: string): number => bytes.byteOffset + constant(name);
    const largeStagingAt = at('WORKSPACE_BYTES') + constant('WORKSPACE_BYTES');
    const scratchAt = workspace.word(constant('W_SCRATCH_AT'));
    this.#memory = Buffer.from(lane.buffer);
    for (const [name, size, next] of AREAS) this.#guard(`after ${name}`, at(name) + size, at(next));
    this.#guard('before the large staging area', largeStagingAt - GUARD_BYTES);
    this.#guard('after the large staging area', largeStagingAt + largeStagingBytes);
    this.#guard('at the end of the inbox', inbox.byteOffset + inbox.length - GUARD_BYTES);
    this.#guard('after the replies', outbox.byteOffset + REPLY_BYTES, scratchAt);
    this.#guard('after the outbox', outbox.byteOffset + outbox.length + geometry.feedBytes);
    this.#keep('of the static data', STATIC_AT, constant('STATIC_END'));
    this.#keep('of the settings', at('W_ARENA'), at('W_STATUS'));
    this.#keep('of the command table', at('W_ROWS'), at('W_TEXT'));
    const stagingEnd = at('W_STAGING_AREA') + constant('STAGING_BYTES');
    this.#poisoned = [
      outbox.byteOffset,
      reply.byteOffset,
      scratchAt,
      at('W_STAGING_AREA'),
      stagingEnd - POISON_BYTES,
    ];
  }

  #guard(name: string, from: number, to = from + GUARD_BYTES): void {
    this.#memory.fill(GUARD_BYTE, from, to);
    this.#keep(name, from, to);
  }

  #keep(name: string, from: number, to: number): void {
    const view = this.#memory.subarray(from, to);
    this.#regions.push({ name, view, expected: Buffer.from(view) });
  }

  /** Leaves the secret where another client's command could have left its data. */
  poison(): void {
    for (const at of this.#poisoned) this.#memory.fill(SECRET, at, at + POISON_BYTES);
  }

  check(): void {
    for (const { name, view, expected } of this.#regions)
      if (!view.equals(expected)) throw new Error(`the bytes ${name} have changed`);
  }
}
