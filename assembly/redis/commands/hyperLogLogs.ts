/** The commands on HyperLogLogs, which are strings in the format of `../hyperLogLog.ts`. */
import { ENCODING_RAW } from "../../base/wire";
import { nameEvent } from "../events";
import {
  addElement, countRegisters, countSketch, mergeInto, newRegisters, openEmptySketch, openSketch,
  packDense, packSparse, sketchAt, sketchBytes, storeCount,
} from "../hyperLogLog";
import { AGAIN, READ, WRITE, exists, open } from "../keyspace";
import { argumentAt, argumentCount, argumentLength } from "../parser";
import { replyInteger, replyOk } from "../reply";
import { openString, stringLength, stringValue, updateString } from "../stringValue";
import {
  ADDS, ALL_KEYS, LOOKS_UP, ONE_KEY, OPENS_ONCE, READS, beginGroup, command,
} from "../table";

/** Set by `mergeKeys`. */
let hasDenseInput: bool = false;

/** Opens a key, and makes its value the current one. Returns whether it exists. */
function openHyperLogLog(n: u32, access: u32): bool {
  if (openString(n, access)) openSketch(stringValue(), stringLength());
  return exists;
}

function putSketch(): void {
  storeCount();
  nameEvent("pfadd");
  updateString(ENCODING_RAW, sketchAt, sketchBytes);
}

/** Returns the registers of the union of all keys. */
function mergeKeys(): u32 {
  const registers = newRegisters();
  hasDenseInput = false;
  for (let n: u32 = 1; n < argumentCount; n++) {
    if (openHyperLogLog(n, READ) && mergeInto(registers)) hasDenseInput = true;
  }
  return registers;
}

function pfAdd(): void {
  let isChanged = !openHyperLogLog(1, WRITE);
  if (isChanged) openEmptySketch();
  for (let n: u32 = 2; n < argumentCount; n++) {
    if (addElement(argumentAt(n), argumentLength(n))) isChanged = true;
  }
  if (isChanged) putSketch();
  replyInteger(i64(isChanged));
}

function pfCount(): void {
  if (argumentCount > 2) replyInteger(countRegisters(mergeKeys()));
  else replyInteger(openHyperLogLog(1, READ) ? countSketch() : 0);
}

function pfMerge(): void {
  const registers = mergeKeys();
  open(1, AGAIN);
  if (hasDenseInput || !packSparse(registers)) packDense(registers);
  putSketch();
  replyOk();
}

export function addHyperLogLogCommands(): void {
  beginGroup("hyperloglog");
  command("pfadd", -2, ADDS, ONE_KEY, pfAdd, "Adds elements to a HyperLogLog.",
    "PFADD visitors m1; PFADD other m1; PFADD other m2; DEL other");
  command("pfcount", -2, READS | OPENS_ONCE, ALL_KEYS, pfCount,
    "Estimates the number of distinct elements in one or more HyperLogLogs.", "PFCOUNT visitors");
  command("pfmerge", -2, ADDS | LOOKS_UP, ALL_KEYS, pfMerge,
    "Adds the elements of other HyperLogLogs to the first.", "PFMERGE visitors visitors2");
}
