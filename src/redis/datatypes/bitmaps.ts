/** The commands on the bits of a string. Bit 0 is the highest bit of the first byte. */
import { COST, chargeWork } from '../../base/workBudget.js';
import { type Reply, ReplyError, SYNTAX_ERROR } from '../../protocol/resp/reply.js';
import { ENCODING_RAW } from '../../protocol/wire.js';
import { argument, keyword, parseAtLeast, parseInt64, toInt64 } from './arguments.js';
import type { Keyspace } from './keyspace.js';
import { type Arguments, commandsOfGroup } from './redisCommand.js';
import { checkLength, readString } from './strings.js';

const INVALID_OFFSET = 'ERR bit offset is not an integer or out of range';
const MAX_OFFSET = 2 ** 32 - 1;
const EMPTY = new Uint8Array(0);
/** By byte, the number of bits that are set. */
const ONES = Uint8Array.from({ length: 256 }, (_, n) => n.toString(2).replaceAll('0', '').length);

const onesOf = (byte: number): number => ONES[byte & 0xff] as number;

function parseOffset(args: Arguments): { at: number; mask: number } {
  const offset = parseAtLeast(argument(args, 2), 0, INVALID_OFFSET);
  if (offset > MAX_OFFSET) throw new ReplyError(INVALID_OFFSET);
  return { at: offset >>> 3, mask: 0x80 >> (offset & 7) };
}

function getBit(keyspace: Keyspace, args: Arguments): Reply {
  const { at, mask } = parseOffset(args);
  return onesOf((readString(keyspace, argument(args, 1))?.value[at] ?? 0) & mask);
}

function setBit(keyspace: Keyspace, args: Arguments): Reply {
  const key = argument(args, 1);
  const { at, mask } = parseOffset(args);
  const bit = toInt64(argument(args, 3));
  if (bit !== 0n && bit !== 1n) throw new ReplyError('ERR bit is not an integer or out of range');
  const { value: previous = EMPTY, expiryMs } = readString(keyspace, key) ?? {};
  const length = Math.max(previous.length, at + 1);
  checkLength(keyspace, length);
  const byte = previous[at] ?? 0;
  const changed = bit === 1n ? byte | mask : byte & ~mask;
  // As in Redis, a write that changes nothing does not disturb a WATCH.
  if (changed !== previous[at]) {
    const value = Buffer.alloc(length);
    value.set(previous);
    value[at] = changed;
    keyspace.set(key, { kind: ENCODING_RAW, value, expiryMs });
  }
  return onesOf(byte & mask);
}

/** As in GETRANGE, an end before the start of the string still includes the first unit. */
function bitCount(keyspace: Keyspace, args: Arguments): Reply {
  if (args.length === 3 || args.length > 5) throw new ReplyError(SYNTAX_ERROR);
  const [start = 0n, end = -1n] = args.slice(2, 4).map((bytes) => parseInt64(bytes));
  const unit = args.length === 5 ? keyword(args[4]) : 'BYTE';
  if (unit !== 'BYTE' && unit !== 'BIT') throw new ReplyError(SYNTAX_ERROR);
  const value = readString(keyspace, argument(args, 1))?.value ?? EMPTY;
  const [bits, unitBits] = [8 * value.length, unit === 'BIT' ? 1 : 8];
  const offsetOf = (index: bigint): number =>
    Math.max(0, Number(index) * unitBits + (index < 0n ? bits : 0));
  const [first, last] = [offsetOf(start), Math.min(bits, offsetOf(end) + unitBits) - 1];
  if (first > last || (start < 0n && end < 0n && start > end)) return 0;
  const [firstAt, lastAt] = [Math.floor(first / 8), Math.floor(last / 8)];
  chargeWork((lastAt - firstAt) * COST.textByte);
  let count = 0;
  for (let at = firstAt; at <= lastAt; at++) count += onesOf(value[at] as number);
  const before = onesOf((value[firstAt] as number) >> (8 - (first % 8)));
  return count - before - onesOf((value[lastAt] as number) << ((last % 8) + 1));
}

const { read, write } = commandsOfGroup('bitmap');

export const BITMAP_COMMANDS = [
  write('setbit', 4, setBit, 'Sets or clears a bit of a string, and returns the previous one.'),
  read('getbit', 3, getBit, 'Returns a bit of a string.'),
  read('bitcount', -2, bitCount, 'Counts the bits that are set in a string, or in a range of it.'),
];
