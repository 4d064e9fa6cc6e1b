/**
 * The requests by which a command uses a *foreign* key, one of another arena. `keyspace.ts` sends
 * them, and that arena's instance serves them (`foreignResponse.ts`). The key and the response are
 * in W_FOREIGN, and values travel in scratch space.
 */
import { scratchEnd } from "../commands/collectionAccess";
import { scratchAt } from "../commands/response";
import { SERVE_FOREIGN_KEY, linked, send, takeFrom } from "./arenas";
import { charge, chargeBytes, hasStaged, noteCommandEnd, noteWrite, workspace } from "./context";
import { FOREIGN_KEY, FOREIGN_WORK, W_FOREIGN } from "./workspace";

/** The operations. The response to those up to OPEN_TREE describes the key. */
export const OPEN: u32 = 0;
export const GET_VALUE: u32 = 1;
export const OPEN_TREE: u32 = 2;
export const PUT: u32 = 3;
export const EDIT: u32 = 4;
export const EXPIRE: u32 = 5;
export const REMOVE: u32 = 6;
export const OPEN_DRAFT: u32 = 7;
export const ADD_FIRST_PART: u32 = 8;
export const ADD_PART: u32 = 9;
export const CHECK_ABSENCE: u32 = 10;

/** Runs an operation in another arena, copies the response here, and charges the work. */
@inline
export function sendRequest(
  arena: u32, keyAt: u32, keyLength: u32, hash: u64, operation: u32, option: u32, at: u32,
  bytes: u32, expiry: u64,
): void {
  const response = workspace + W_FOREIGN;
  chargeBytes(bytes);
  if (bytes > scratchEnd() - scratchAt()) unreachable();
  send(arena, response + FOREIGN_KEY, keyAt, keyLength);
  send(arena, scratchAt(), at, bytes);
  // If the other arena interrupts the command, this instance does not learn of its end.
  const hadStaged = !ASC_NO_ASSERT && hasStaged;
  noteCommandEnd();
  call_indirect<void>(
    linked(arena, SERVE_FOREIGN_KEY), operation, option, keyLength, hash, bytes, expiry,
  );
  if (hadStaged) noteWrite(true);
  takeFrom(arena, response, response, FOREIGN_KEY);
  charge(load<u32>(response, FOREIGN_WORK));
}
