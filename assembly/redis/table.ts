/**
 * The command table. Each lane builds it in its workspace, where the host reads it too.
 *
 *   row   0 name up to a `|`, 24 bytes | 24 flags u32 | 28 arity i32 | 32 keys u32
 *         36 function u32 | 40 name | 44 group | 48 summary | 52 example, each a string u32
 *   keys  first u8 | last i8, from the end if negative | step u8 | position of `numkeys` u8
 */
import { parseNumber, parsed } from "../base/decimal";
import { isWord, wordIndex } from "./arguments";
import { noteCommandEnd, setWord, word, workspace } from "./context";
import { argumentAt, argumentCount, argumentLength, storedCount } from "./parser";
import { appendText, beginError, throwError } from "./reply";
import { ROWS_MAX, ROW_BYTES, W_ROWS, W_ROW_COUNT, W_ROW_INDEX } from "./workspace";

/** The command may write, and needs the category `write`. */
export const WRITES: u32 = 1;
/** The command's reads of keys are hits and misses, as in Redis' `keyspace_hits`. */
export const LOOKS_UP: u32 = 2;
/** Redis refuses the command when memory is full. */
export const GROWS: u32 = 4;
/** The host runs the command. */
export const IS_SCRIPT: u32 = 8;
/** Only a CALL may have the command. */
export const IS_INTERNAL: u32 = 16;
/** The command only looks its keys up, each once and in order, so it may use `readSet.ts`. */
export const OPENS_ONCE: u32 = 32;
/** The command's writes do not depend on stored data, if its only option is an expiry. */
export const IS_BLIND: u32 = 64;
/** The command waits for an element if it finds none. */
export const BLOCKS: u32 = 128;
/** The native commands whose denial by the firewall denies it too. */
export const AS_GET: u32 = 1 << 8;
export const AS_SET: u32 = 1 << 9;
export const AS_DELETE: u32 = 1 << 10;
export const AS_TOUCH: u32 = 1 << 11;
export const AS_INCR: u32 = 1 << 12;
/** The command treats each of its keys by itself, so each node can run its own. */
export const SPLITS: u32 = 1 << 13;

/** The flags of most commands. */
export const READS: u32 = LOOKS_UP | AS_GET;
export const ADDS: u32 = WRITES | GROWS | AS_SET;
export const REMOVES: u32 = WRITES | AS_SET;

export const NO_KEYS: u32 = 0;
export const ONE_KEY: u32 = 0x010101;
export const SECOND_IS_KEY: u32 = 0x010202;
export const TWO_KEYS: u32 = 0x010201;
export const ALL_KEYS: u32 = 0x01ff01;
export const KEYS_FROM_SECOND: u32 = 0x01ff02;
export const KEYS_AND_TIMEOUT: u32 = 0x01fe01;
export const KEYS_WITH_VALUES: u32 = 0x02ff01;
export const COUNTED_KEYS: u32 = 0x01010000;
export const COUNTED_KEYS_WITH_VALUES: u32 = 0x01020000;
export const SCRIPT_KEYS: u32 = 0x02010000;
export const TIMEOUT_AND_COUNTED_KEYS: u32 = SCRIPT_KEYS;
export const DESTINATION_AND_COUNTED_KEYS: u32 = 0x02010001;
/** The first argument, and the one after the option STORE of SORT. */
export const KEY_AND_STORE: u32 = 0xfe010101;
/** The first half of the arguments after the word STREAMS. */
export const KEYS_AFTER_STREAMS: u32 = 0x7f010000;

const NAME_BYTES: u32 = 24;
export const ROW_FLAGS: u32 = 24;
export const ROW_ARITY: u32 = 28;
export const ROW_KEYS: u32 = 32;
const ROW_FUNCTION: u32 = 36;
export const ROW_NAME: u32 = 40;
export const ROW_GROUP: u32 = 44;
export const ROW_SUMMARY: u32 = 48;
export const ROW_EXAMPLE: u32 = 52;
const ROW_NAME_LENGTH: u32 = 56;
/** Whether its name has at most eight letters, and no `|`. */
const ROW_IS_SHORT: u32 = 60;
/** The index has a u16 per position: the number of a row plus 1, or 0. */
const INDEX_BITS: u32 = 10;
const LOWER_CASE: u64 = 0x2020202020202020;
const BAR: u32 = 0x7c;

/** The row of the current command. */
export let row: u32 = 0;
export let rowFlags: u32 = 0;
/** The argument that is its first key, or 0 if there is none. */
export let firstKey: u32 = 0;
/** The sequence of its keys, which a destination may precede. */
let keysFrom: u32 = 0;
let keysTo: u32 = 0;
let keyStep: u32 = 0;
/** The number of arguments for which those hold, or 0 if they depend on more than that. */
let selectedCount: u32 = 0;
/** The last short name that was found, as `lettersAt` has it, and its row. */
let lastName: u64 = 0;
let lastRow: u32 = 0;
let group: string = "";

export function clearTable(): void {
  setWord(W_ROW_COUNT, 0);
  lastName = 0;
  memory.fill(workspace + W_ROW_INDEX, 0, 2 << INDEX_BITS);
}

export function beginGroup(name: string): void {
  group = name;
}

/**
 * Adds a command. `name` is in lower case, and a subcommand is `parent|name`. `arity` counts the
 * name, and is the minimum if negative. `example` is what `bench/commands/` measures.
 */
export function command(
  name: string, arity: i32, flags: u32, keys: u32, run: () => void, summary: string,
  example: string,
): void {
  assert((flags & OPENS_ONCE) == 0 || (flags & WRITES) == 0);
  const index = word(W_ROW_COUNT);
  // MULTI and EXEC are counted like two further rows.
  if (index + 2 == ROWS_MAX) unreachable();
  const at = workspace + W_ROWS + index * ROW_BYTES;
  let length: u32 = 0;
  for (; length < u32(name.length) && letterOf(name, length) != BAR; length++) {
    store<u8>(at + length, u8(letterOf(name, length)));
  }
  store<u32>(at, length, ROW_NAME_LENGTH);
  store<bool>(at, length <= 8 && length == u32(name.length), ROW_IS_SHORT);
  store<u32>(at, flags, ROW_FLAGS);
  store<i32>(at, arity, ROW_ARITY);
  store<u32>(at, keys, ROW_KEYS);
  store<u32>(at, run.index, ROW_FUNCTION);
  store<u32>(at, changetype<u32>(name), ROW_NAME);
  store<u32>(at, changetype<u32>(group), ROW_GROUP);
  store<u32>(at, changetype<u32>(summary), ROW_SUMMARY);
  store<u32>(at, changetype<u32>(example), ROW_EXAMPLE);
  let position = hashOfName(at, length);
  while (load<u16>(indexAt(position)) != 0) position++;
  store<u16>(indexAt(position), u16(index + 1));
  setWord(W_ROW_COUNT, index + 1);
}

@inline
function letterOf(text: string, n: u32): u32 {
  return u32(load<u8>(changetype<usize>(text) + (n << 1)));
}

@inline
function indexAt(position: u32): u32 {
  return workspace + W_ROW_INDEX + ((position & ((1 << INDEX_BITS) - 1)) << 1);
}

/** Up to eight letters in lower case. `length` is not 0. */
@inline
function lettersAt(at: u32, length: u32): u64 {
  return (load<u64>(at) | LOWER_CASE) << u64(64 - 8 * min<u32>(length, 8));
}

@inline
function hashOfName(at: u32, length: u32): u32 {
  return u32(((lettersAt(at, length) + length) * 0x9e3779b97f4a7c15) >> (64 - INDEX_BITS));
}

/** For a name that has the length and the first eight letters of the row's. */
function hasRestOfName(candidate: u32, at: u32, length: u32): bool {
  for (let n: u32 = 8; n < length; n += 8) {
    if (lettersAt(candidate + n, length - n) != lettersAt(at + n, length - n)) return false;
  }
  const name = changetype<string>(load<u32>(candidate, ROW_NAME));
  if (u32(name.length) == length) return true;
  if (storedCount < 2 || argumentLength(1) != u32(name.length) - length - 1) return false;
  for (let n: u32 = 0; n < argumentLength(1); n++) {
    if ((u32(load<u8>(argumentAt(1) + n)) | 0x20) != letterOf(name, length + 1 + n)) return false;
  }
  return true;
}

/** The row that the current command names, or 0. */
export function findRow(): u32 {
  const at = argumentAt(0);
  const length = argumentLength(0);
  // A pipeline mostly repeats a command.
  return length - 1 < 8 && lettersAt(at, length) == lastName ? lastRow : searchRow(at, length);
}

function searchRow(at: u32, length: u32): u32 {
  if (length - 1 >= NAME_BYTES) return 0;
  for (let position = hashOfName(at, length); load<u16>(indexAt(position)) != 0; position++) {
    const candidate = workspace + W_ROWS + (u32(load<u16>(indexAt(position))) - 1) * ROW_BYTES;
    if (load<u32>(candidate, ROW_NAME_LENGTH) != length) continue;
    if (lettersAt(candidate, length) != lettersAt(at, length)) continue;
    if (load<u8>(candidate, ROW_IS_SHORT)) {
      lastName = lettersAt(at, length);
      return lastRow = candidate;
    }
    if (hasRestOfName(candidate, at, length)) return candidate;
  }
  return 0;
}

/** Sets the row of the current command, and finds its keys. Returns false for a wrong arity. */
@inline
export function selectRow(at: u32): bool {
  const isWhole = storedCount == argumentCount;
  return (at == row && argumentCount == selectedCount && isWhole) || loadRow(at);
}

function loadRow(at: u32): bool {
  selectedCount = 0;
  row = at;
  rowFlags = load<u32>(at, ROW_FLAGS);
  const arity = load<i32>(at, ROW_ARITY);
  if (arity < 0 ? i32(argumentCount) < -arity : i32(argumentCount) != arity) return false;
  const keys = load<u32>(at, ROW_KEYS);
  const last = i32(i8(keys >> 8));
  firstKey = keysFrom = keys & 0xff;
  keysTo = min<u32>(last < 0 ? argumentCount + last : last, storedCount - 1);
  keyStep = (keys >> 16) & 0xff;
  if (keys == KEY_AND_STORE) findStoreKey();
  else if (keys == KEYS_AFTER_STREAMS) findStreamKeys();
  else if (keys >> 24) findCountedKeys(keys >> 24);
  else if (storedCount == argumentCount) selectedCount = argumentCount;
  return true;
}

/** The last STORE counts. The operands of other options may look like one. */
function findStoreKey(): void {
  for (let n: u32 = 2; n + 1 < storedCount; n++) {
    const option = wordIndex(n, "STORE BY GET LIMIT");
    if (option == 0) keysFrom = keysTo = n + 1;
    if (option >= 0) n += option == 3 ? 2 : 1;
  }
}

/** An invalid `numkeys` names no keys; the command reports it when it runs. */
function findCountedKeys(countAt: u32): void {
  const isNumber = countAt < storedCount
    && parseNumber(argumentAt(countAt), argumentLength(countAt));
  const count = isNumber && u64(parsed) < u64(argumentCount) ? u32(parsed) : 0;
  const last = countAt + count * keyStep;
  const isValid = count != 0 && last < argumentCount;
  keysFrom = countAt + 1;
  keysTo = isValid ? min<u32>(last, storedCount - 1) : 0;
  if (firstKey == 0 && isValid) firstKey = keysFrom;
}

/** Skips the options of XREAD and XREADGROUP, whose operands may be any words. */
function findStreamKeys(): void {
  let n: u32 = 1;
  while (n < storedCount && !isWord(n, "STREAMS")) {
    n += isWord(n, "GROUP") ? 3 : isWord(n, "NOACK") ? 1 : 2;
  }
  const isValid = n + 1 < storedCount && ((argumentCount - n) & 1) != 0;
  keysFrom = n + 1;
  keysTo = isValid ? min<u32>(n + ((argumentCount - n) >> 1), storedCount - 1) : 0;
  if (isValid) firstKey = keysFrom;
}

/** The key after argument `n`, or 0. It leaves out those that are not in the parser's table. */
@inline
export function nextKey(n: u32): u32 {
  const next = max<u32>(n + keyStep, keysFrom);
  return next <= keysTo ? next : 0;
}

@inline
export function hasSeveralKeys(): bool {
  return nextKey(firstKey) != 0;
}

/** The first argument after the keys and the other required ones. */
export function firstOption(): u32 {
  return max<u32>(abs<i32>(load<i32>(row, ROW_ARITY)), keysTo + 1);
}

@inline
export function rowIndex(): u32 {
  return (row - workspace - W_ROWS) / ROW_BYTES;
}

@inline
export function runRow(): void {
  call_indirect<void>(load<u32>(row, ROW_FUNCTION));
  noteCommandEnd();
}

/** Fails with an error that ends with the quoted name of the command. */
export function failNaming(before: string): void {
  beginError(before);
  appendText(" '");
  appendText(changetype<string>(load<u32>(row, ROW_NAME)));
  throwError("' command");
}

export function failArity(): void {
  failNaming("ERR wrong number of arguments for");
}
