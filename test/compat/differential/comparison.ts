/**
 * Compares the replies of Orlop and Redis. They must be equal byte for byte, except that:
 *
 * - the elements of sets and hashes may come in any order;
 * - so may those of a scan, if collections can be trees, or if a hash may have had deadlines;
 * - so may the streams in a map that has been a Lua table;
 * - of random elements, only the number and the types are compared;
 * - a score may have fewer digits, because Redis does not always find the shortest form;
 * - MEMORY USAGE measures each server's own layout, and OBJECT ENCODING names it;
 * - DELIFEQ is Valkey's, so Redis gets DELEX, which has other words for its errors;
 * - XINFO has no figures about Redis' memory (`streamReplies.ts`);
 * - times may differ by as much as the two servers ran the command apart.
 */
import type { RespCommand, RespFrame } from '../../support/respClient.js';
import { SETS_DEADLINES } from './fieldGenerators.js';
import { hasSameStreamState } from './streamReplies.js';
import { RELAY_SCRIPTS } from './workload.js';

/** The number of consecutive elements that belong together. */
const UNORDERED: Readonly<Record<string, number>> = {
  smembers: 1,
  sunion: 1,
  sinter: 1,
  sdiff: 1,
  sscan: 1,
  hkeys: 1,
  hvals: 1,
  hgetall: 2,
};
/** The encodings of each type. */
const ENCODINGS = [
  ['int', 'embstr', 'raw'],
  ['listpack', 'quicklist'],
  ['listpack', 'listpackex', 'intset', 'hashtable'],
  ['listpack', 'skiplist'],
];
const RANDOM = ['spop', 'srandmember', 'zrandmember', 'hrandfield'];
/** The unit of the reply in milliseconds. */
const TIMES: Readonly<Record<string, number>> = {
  ttl: 1000,
  expiretime: 1000,
  pttl: 1,
  pexpiretime: 1,
  httl: 1000,
  hexpiretime: 1000,
  hpttl: 1,
  hpexpiretime: 1,
};

const headerOf = ({ raw }: RespFrame): string => raw.slice(0, raw.indexOf('\n'));

function sorted(frame: RespFrame, stride: number): string {
  const { items } = frame;
  if (items === undefined) return frame.raw;
  const groups: string[] = [];
  for (let at = 0; at < items.length; at += stride) {
    const group = items.slice(at, at + stride);
    groups.push(group.map((item) => sorted(item, stride)).join(''));
  }
  return headerOf(frame) + groups.sort().join('');
}

/** The reply of a scan with its groups of `stride` elements in the order of their members. */
function sortedPage(frame: RespFrame, stride: number): RespFrame {
  const [cursor, page] = frame.items ?? [];
  if (cursor === undefined || page?.items === undefined) return frame;
  const groups: RespFrame[][] = [];
  for (let at = 0; at < page.items.length; at += stride)
    groups.push(page.items.slice(at, at + stride));
  groups.sort(([a], [b]) => (String(a?.raw) < String(b?.raw) ? -1 : 1));
  return { ...frame, items: [cursor, { ...page, items: groups.flat() }] };
}

/** A map with its pairs in order, and their values as they are. */
function sortedPairs(frame: RespFrame): string {
  const { items = [] } = frame;
  const pairs = items.flatMap(({ raw }, at) => (at % 2 === 0 ? raw + items[at + 1]?.raw : []));
  return headerOf(frame) + pairs.sort().join('');
}

function shapeOf(frame: RespFrame): string {
  if (frame.items !== undefined) return headerOf(frame) + frame.items.map(shapeOf).join('');
  return frame.text !== null && '$,'.includes(frame.type) ? frame.type : frame.raw;
}

/** Whether the frames differ only in how they write the same doubles. */
function hasSameScores(actual: RespFrame, expected: RespFrame): boolean {
  if (actual.raw === expected.raw) return true;
  if (expected.items === undefined) {
    const isLong = /^-?[\d.]{16,}(e[+-]\d+)?$/.test(expected.text ?? '');
    return (
      isLong &&
      actual.type === expected.type &&
      actual.type !== ':' &&
      Number(actual.text) === Number(expected.text)
    );
  }
  return (
    headerOf(actual) === headerOf(expected) &&
    expected.items.every((item, at) => hasSameScores(actual.items?.[at] as RespFrame, item))
  );
}

const nameAt = (command: RespCommand): number =>
  RELAY_SCRIPTS.includes(String(command[1])) ? 3 + Number(command[2]) : 0;

/** The name of the command that produces the reply, which a script may only relay. */
export function nameOf(command: RespCommand): string {
  return String(command[nameAt(command)]).toLowerCase();
}

/** The command that does the same in Redis. */
export function forRedis(command: RespCommand): RespCommand {
  if (nameOf(command) !== 'delifeq') return command;
  const args = command.slice(nameAt(command) + 1);
  const valid = args.length === 2 ? args.toSpliced(1, 0, 'IFEQ') : [];
  return [...command.slice(0, nameAt(command)), 'DELEX', ...valid];
}

const asInValkey = (reply: string): string =>
  reply
    .replace("'delex'", "'delifeq'")
    .replace(
      /ERR Key should .*/,
      'WRONGTYPE Operation against a key holding the wrong kind of value',
    );

/** Takes the replies of one connection in order. */
export class Comparison {
  /** The longest time between the two servers' runs of any one command so far. */
  skewMs = 0;
  #queued: RespCommand[] = [];
  readonly #hasTrees: boolean;
  /** The keys whose fields may be ordered by their deadlines. */
  readonly #reordered = new Set<string>();

  constructor(hasTrees = false) {
    this.#hasTrees = hasTrees;
  }

  isEqual(command: RespCommand, actual: RespFrame, expected: RespFrame): boolean {
    const name = nameOf(command);
    if (name === 'multi') this.#queued = [];
    if (expected.raw === '+QUEUED\r\n') this.#queued.push(command);
    const [key = '', target = ''] = command.slice(nameAt(command) + 1).map(String);
    if (SETS_DEADLINES.test(name)) this.#reordered.add(key);
    if (/^(rename|copy)/.test(name) && this.#reordered.has(key)) this.#reordered.add(target);
    if (actual.raw === expected.raw) return true;
    if (name === 'exec') return this.#isTransactionEqual(actual, expected);
    if (RANDOM.includes(name)) return shapeOf(actual) === shapeOf(expected);
    if (name === 'xinfo' || name === 'xpending')
      return hasSameStreamState(actual, expected, this.skewMs);
    // In RESP2, a script's map is a flat array, so only its first element tells it from pairs.
    if (name.startsWith('xread') && nameAt(command) > 0 && expected.items?.[0]?.type === '$')
      return sortedPairs(actual) === sortedPairs(expected);
    if (name === 'memory') return actual.type === ':' && expected.type === ':';
    if (name === 'delifeq') return actual.raw === asInValkey(expected.raw);
    if (name === 'object')
      return ENCODINGS.some((names) =>
        [actual, expected].every((it) => names.includes(`${it.text}`)),
      );
    if ((this.#hasTrees || this.#reordered.has(key)) && (name === 'hscan' || name === 'zscan')) {
      const stride = command.includes('NOVALUES') ? 1 : 2;
      return hasSameScores(sortedPage(actual, stride), sortedPage(expected, stride));
    }
    if (/^b?z/.test(name)) return hasSameScores(actual, expected);
    const [stride, unitMs] = [UNORDERED[name], TIMES[name]];
    if (stride !== undefined) return sorted(actual, stride) === sorted(expected, stride);
    return unitMs !== undefined && this.#hasSameTimes(actual, expected, unitMs);
  }

  #hasSameTimes(actual: RespFrame, expected: RespFrame, unitMs: number): boolean {
    if (actual.raw === expected.raw) return true;
    if (expected.items !== undefined && headerOf(actual) === headerOf(expected))
      return expected.items.every((item, at) =>
        this.#hasSameTimes(actual.items?.[at] as RespFrame, item, unitMs),
      );
    if (![actual, expected].every(({ raw }) => /^:\d/.test(raw))) return false;
    // Both the command that set the expiry and the one that reads it ran apart.
    const toleranceMs = 2 * this.skewMs + unitMs;
    return Math.abs(Number(actual.text) - Number(expected.text)) * unitMs <= toleranceMs;
  }

  #isTransactionEqual(actual: RespFrame, expected: RespFrame): boolean {
    if (expected.items === undefined || headerOf(actual) !== headerOf(expected)) return false;
    return expected.items.every((item, at) =>
      this.isEqual(this.#queued[at] ?? [], actual.items?.[at] as RespFrame, item),
    );
  }
}
