/** The commands that set and read a key's expiry, and the expiry options of other commands. */
import { sumOverflows } from "../../base/decimal";
import { nowMs } from "../../memory/version";
import { integerArgument, optionBit } from "../arguments";
import { READ, WRITE, exists, expire, expiryMs, open } from "../keyspace";
import { argumentAt, argumentCount, argumentLength } from "../parser";
import { appendQuoted, beginError, fail, replyInteger, throwError } from "../reply";
import { AS_TOUCH, ONE_KEY, READS, WRITES, beginGroup, command, failNaming } from "../table";

/** Seconds or milliseconds, from now or from the Unix epoch. */
export const EX: u32 = 1;
export const PX: u32 = 2;
export const EXAT: u32 = 4;
export const PXAT: u32 = 8;
export const TIME_OPTIONS: u32 = 15;

export const NX: u32 = 1;
export const XX: u32 = 2;
export const GT: u32 = 4;
export const LT: u32 = 8;
export const INVALID_TIME = "ERR invalid expire time in";
/** Redis quotes no more of an argument in most of its errors. */
export const QUOTED_BYTES: u32 = 1024;

export function toUnixMs(time: i64, unit: u32): i64 {
  if (unit & (EX | EXAT)) {
    if (time > i64.MAX_VALUE / 1000 || time < i64.MIN_VALUE / 1000) failNaming(INVALID_TIME);
    time *= 1000;
  }
  const base: i64 = unit & (EX | PX) ? nowMs : 0;
  if (sumOverflows(time, base)) failNaming(INVALID_TIME);
  return time + base;
}

/** The Unix milliseconds of an option such as SET's `EX 10`. Its number must be positive. */
export function parseExpiry(n: u32, unit: u32): u64 {
  const time = integerArgument(n);
  if (time <= 0) failNaming(INVALID_TIME);
  return u64(toUnixMs(time, unit));
}

function parseConditions(): u32 {
  let conditions: u32 = 0;
  for (let n: u32 = 3; n < argumentCount; n++) {
    const condition = optionBit(n, "NX XX GT LT");
    conditions |= condition;
    if (condition != 0) continue;
    beginError("ERR Unsupported option ");
    appendQuoted(argumentAt(n), argumentLength(n), QUOTED_BYTES);
    throwError("");
  }
  if ((conditions & NX) != 0 && conditions != NX) {
    fail("ERR NX and XX, GT or LT options at the same time are not compatible");
  }
  if ((~conditions & (GT | LT)) == 0) {
    fail("ERR GT and LT options at the same time are not compatible");
  }
  return conditions;
}

function setExpiry(unit: u32): void {
  const conditions = parseConditions();
  const expiry = toUnixMs(integerArgument(2), unit);
  let refusing: u32 = 0;
  open(1, conditions & (GT | LT) ? READ : WRITE);
  if (expiryMs == 0) refusing = XX | GT;
  else refusing = NX | (expiry <= i64(expiryMs) ? GT : 0) | (expiry >= i64(expiryMs) ? LT : 0);
  const isSet = exists && (conditions & refusing) == 0;
  if (isSet) expire(u64(max<i64>(expiry, 1)));
  replyInteger(i64(isSet));
}

function getExpiry(unit: u32): void {
  if (!open(1, READ) || expiryMs == 0) {
    replyInteger(exists ? -1 : -2);
    return;
  }
  const ms = unit & (EX | PX) ? expiryMs - nowMs : expiryMs;
  replyInteger(i64(unit & (EX | EXAT) ? (ms + 500) / 1000 : ms));
}

function persist(): void {
  const isExpiring = open(1, WRITE) && expiryMs != 0;
  if (isExpiring) expire(0);
  replyInteger(i64(isExpiring));
}

export function addExpiryCommands(): void {
  beginGroup("generic");
  command("expire", -3, WRITES | AS_TOUCH, ONE_KEY, () => setExpiry(EX),
    "Sets a key's time to live in seconds.", "EXPIRE string 3600");
  command("pexpire", -3, WRITES | AS_TOUCH, ONE_KEY, () => setExpiry(PX),
    "Sets a key's time to live in milliseconds.", "PEXPIRE string 3600000");
  command("expireat", -3, WRITES | AS_TOUCH, ONE_KEY, () => setExpiry(EXAT),
    "Sets a key's expiry in Unix seconds.", "EXPIREAT string 4000000000");
  command("pexpireat", -3, WRITES | AS_TOUCH, ONE_KEY, () => setExpiry(PXAT),
    "Sets a key's expiry in Unix milliseconds.", "PEXPIREAT string 4000000000000");
  command("ttl", 2, READS, ONE_KEY, () => getExpiry(EX), "Returns a key's time to live in seconds.",
    "TTL string");
  command("pttl", 2, READS, ONE_KEY, () => getExpiry(PX),
    "Returns a key's time to live in milliseconds.", "PTTL string");
  command("expiretime", 2, READS, ONE_KEY, () => getExpiry(EXAT),
    "Returns a key's expiry in Unix seconds.", "EXPIRETIME string");
  command("pexpiretime", 2, READS, ONE_KEY, () => getExpiry(PXAT),
    "Returns a key's expiry in Unix milliseconds.", "PEXPIRETIME string");
  command("persist", 2, WRITES | AS_TOUCH, ONE_KEY, persist, "Removes a key's expiry.",
    "PERSIST string; EXPIRE string 3600");
}
