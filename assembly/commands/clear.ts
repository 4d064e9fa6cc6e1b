/**
 * CLEAR: invalidates every item of its target, one database or all, at or below its version.
 *
 * With a version, the request replays a clear from the data log, a peer or another arena, and has
 * no effect unless it is newer than the last clear. The response then carries the highest version
 * that a thread may write without having seen the clear. While that is below the clear's version,
 * no thread can be about to overwrite a cleared item with a version above the clear.
 */
import { COUNTER_CLEAR_MISS, COUNTER_CLEAR_OK, count } from "../base/counters";
import { CLEAR_ALL } from "../base/database";
import { H_CLEAR_COUNT } from "../base/layout";
import { FLAG_VERSION, RESPONSE_VERSION, STATUS_EXISTS, STATUS_OK } from "../base/wire";
import { clearUpTo, latestBesides, targetVersion, versionOfClear } from "../memory/version";
import { dropRecord, prepareClear, publishRecord, writeClear } from "../table/feed";
import { field, has, kind } from "./request";
import { DEFERRED, DONE, respond, respondStatus } from "./response";

export function clear(): u32 {
  if (!prepareClear(kind())) return DEFERRED;
  if (has(FLAG_VERSION)) return mergeClear(field(FLAG_VERSION));
  for (let retries: u32 = 0; ; retries++) {
    const version = versionOfClear(retries);
    writeClear(kind(), version);
    if (clearUpTo(kind(), version)) break;
  }
  finishClear();
  return respondStatus(STATUS_OK);
}

function mergeClear(version: u64): u32 {
  if (version <= max<u64>(targetVersion(CLEAR_ALL), targetVersion(kind()))) {
    dropRecord();
    count(COUNTER_CLEAR_MISS);
    return respondClock(STATUS_EXISTS, version);
  }
  writeClear(kind(), version);
  clearUpTo(kind(), version);
  finishClear();
  return respondClock(STATUS_OK, version);
}

/** Also wakes the host's sweeper, so that the memory is free before the store fills again. */
function finishClear(): void {
  publishRecord();
  count(COUNTER_CLEAR_OK);
  atomic.add<u32>(H_CLEAR_COUNT, 1);
  atomic.notify(H_CLEAR_COUNT, -1);
}

function respondClock(status: u32, version: u64): u32 {
  store<u64>(respond(status, RESPONSE_VERSION, 0, 0), latestBesides(kind(), version));
  return DONE;
}
