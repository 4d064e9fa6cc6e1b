/** Random elements of hashes, sets and sorted sets. */
import { COST, chargeObjects, chargeWork } from '../../base/workBudget.js';
import { ReplyError, SYNTAX_ERROR } from '../../protocol/resp/reply.js';
import { argument, INT64_MAX, keyword, parseInt64, parseNegatable } from './arguments.js';
import type { Elements } from './elements.js';
import type { Keyspace } from './keyspace.js';
import { concatenate } from './packed.js';
import { boundsOfMembers, memberAt } from './packedElements.js';
import type { Arguments } from './redisCommand.js';

export const REPLY_TOO_LARGE = 'ERR the reply would exceed the maximum value size';

/** The least that an element adds to a reply: `$0\r\n\r\n`. */
const FRAMING_BYTES = 6;
/** Reading an element of a tree by its rank takes as long as reading this many in one range. */
const RANDOM_READ_FACTOR = 16;

/** The count of HRANDFIELD or ZRANDMEMBER, and whether `option` follows it. */
export function parseSampleCount(args: Arguments, option: string): [number, boolean] {
  const count = parseNegatable(argument(args, 2));
  const hasOption = args.length === 4 && keyword(args[3]) === option;
  if (args.length > 3 && !hasOption) throw new ReplyError(SYNTAX_ERROR);
  if (hasOption && parseInt64(argument(args, 2)) * BigInt(Math.sign(count)) > INT64_MAX / 2n) {
    throw new ReplyError('ERR value is out of range');
  }
  return [count, hasOption];
}

export function randomMember({ random }: Keyspace, elements: Elements): Buffer | null {
  return elements.count === 0 ? null : memberAt(elements, random.below(elements.count));
}

/**
 * Picks up to `count` distinct elements, or with a negative count exactly that many with
 * repetition. Returns a packed value, and the `boundsOfMembers` of those elements in it.
 */
export function sample(
  keyspace: Keyspace,
  elements: Elements,
  count: number,
  withValues = false,
): [packed: Buffer, bounds: Uint32Array] {
  const isFew = elements.isTree && Math.abs(count) * RANDOM_READ_FACTOR <= elements.count;
  const packed = isFew ? readRandomRanks(keyspace, elements, count) : elements.value;
  const bounds = boundsOfMembers(elements.kind, packed, withValues);
  return [packed, isFew ? bounds : pickBounds(keyspace, bounds, count, withValues ? 2 : 1)];
}

/** It draws again after a repetition, so `count` must be a small part of the elements. */
function readRandomRanks({ random }: Keyspace, elements: Elements, count: number): Buffer {
  const drawn = new Set<number>();
  const parts: Buffer[] = [];
  while (parts.length < Math.abs(count)) {
    const rank = random.below(elements.count);
    if (drawn.has(rank)) continue;
    if (count > 0) drawn.add(rank);
    chargeObjects(1);
    parts.push(elements.range(rank, rank + 1));
  }
  return concatenate(parts);
}

/**
 * With a negative count, the client chooses the size of the reply, so it is limited like a value.
 * An entry is `width` strings of `bounds`, which are reordered.
 */
function pickBounds(
  { random, maxValueBytes }: Keyspace,
  bounds: Uint32Array,
  count: number,
  width: number,
): Uint32Array {
  const stride = 2 * width;
  const entries = bounds.length / stride;
  if (count >= entries || entries === 0) return bounds;
  if (-count * FRAMING_BYTES > maxValueBytes) throw new ReplyError(REPLY_TOO_LARGE);
  chargeWork(Math.abs(count) * 8 * COST.step);
  const picked = new Uint32Array(stride * Math.abs(count));
  for (let n = 0, bytes = 0; n < Math.abs(count); n++) {
    // With a positive count, this is a partial Fisher-Yates shuffle.
    const left = count < 0 ? entries : entries - n;
    const from = stride * random.below(left);
    for (let k = 0; k < stride; k++) {
      const bound = bounds[from + k] as number;
      picked[stride * n + k] = bound;
      bytes += k % 2 === 0 ? -bound : bound;
      if (count > 0) bounds[from + k] = bounds[stride * (left - 1) + k] as number;
    }
    bytes += FRAMING_BYTES;
    if (count < 0 && bytes > maxValueBytes) throw new ReplyError(REPLY_TOO_LARGE);
  }
  return picked;
}
