/** Puts the rows of all commands together. */
import { openOutbox, scratchAt } from "../commands/response";
import { findWorkspace, setWord, workspace } from "./context";
import { argumentAt, argumentCount, argumentLength } from "./parser";
import { REPLY_BYTES, appendText, replyBulk } from "./reply";
import {
  IS_SCRIPT, NO_KEYS, SCRIPT_KEYS, WRITES, beginGroup, clearTable, command, failArity,
} from "./table";
import { W_SCRATCH_AT } from "./workspace";
import { addBitFieldCommands } from "./commands/bitFields";
import { addBitmapCommands } from "./commands/bitmaps";
import { addCounterCommands } from "./commands/counters";
import { addExpiryCommands } from "./commands/expiry";
import { addFieldExpiryCommands } from "./commands/fieldExpiry";
import { addHashCommands } from "./commands/hashes";
import { addHyperLogLogCommands } from "./commands/hyperLogLogs";
import { addInternalCommands } from "./commands/internal";
import { addKeyCommands } from "./commands/keys";
import { addListCommands } from "./commands/lists";
import { addAlgebraCommands } from "./commands/setAlgebra";
import { addSetCommands } from "./commands/sets";
import { addSortCommands } from "./commands/sort";
import { addSortedSetRangeCommands } from "./commands/sortedSetRanges";
import { addSortedSetCommands } from "./commands/sortedSets";
import { addStreamConsumerCommands } from "./commands/streamConsumers";
import { addStreamInfoCommands } from "./commands/streamInfo";
import { addStreamReadCommands } from "./commands/streamReads";
import { addStreamCommands } from "./commands/streams";
import { addStringCommands } from "./commands/strings";

function ping(): void {
  if (argumentCount > 2) failArity();
  if (argumentCount == 1) appendText("+PONG\r\n");
  else replyBulk(argumentAt(1), argumentLength(1));
}

function addScript(name: string, flags: u32, summary: string): void {
  command(name, -3, IS_SCRIPT | flags, SCRIPT_KEYS, (): void => unreachable(), summary, "");
}

/** Builds the table in this lane's workspace, and returns the offset of that. */
export function attachWorkspace(): u32 {
  findWorkspace();
  openOutbox(REPLY_BYTES);
  setWord(W_SCRATCH_AT, scratchAt());
  clearTable();
  addStringCommands();
  addCounterCommands();
  addBitmapCommands();
  addBitFieldCommands();
  addHyperLogLogCommands();
  addKeyCommands();
  addExpiryCommands();
  addHashCommands();
  addFieldExpiryCommands();
  addListCommands();
  addSetCommands();
  addSortedSetCommands();
  addSortedSetRangeCommands();
  addAlgebraCommands();
  addSortCommands();
  addStreamCommands();
  addStreamReadCommands();
  addStreamConsumerCommands();
  addStreamInfoCommands();
  addInternalCommands();
  beginGroup("scripting");
  addScript("eval", WRITES, "Runs a Lua script atomically.");
  addScript("evalsha", WRITES, "Like EVAL, with the SHA-1 of a cached script.");
  addScript("eval_ro", 0, "Runs a Lua script that may only read.");
  addScript("evalsha_ro", 0, "Like EVAL_RO, with the SHA-1 of a cached script.");
  beginGroup("connection");
  command("ping", -1, 0, NO_KEYS, ping, "Replies with PONG, or with its argument.", "PING");
  command("echo", 2, 0, NO_KEYS, ping, "Replies with its argument.", "ECHO value");
  return workspace;
}
