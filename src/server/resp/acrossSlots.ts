/**
 * Runs an MGET, MSET, DEL or EXISTS whose keys are in several slots of a cluster, from the bytes of
 * its arguments. The keys of one slot are isolated together, so they travel in a CALL.
 *
 *   command ─┬▶ a native request for a key that is alone in its slot ─┬▶ one reply
 *            └▶ a CALL for the keys that share a slot ────────────────┘
 */
import { SLOTS } from '../../base/slot.js';
import { maxUnreadBytes } from '../../pipeline/limits.js';
import { requiredPermissions } from '../../protocol/commands.js';
import {
  type ArgumentRanges,
  endOf,
  slotOfArgument,
  startOf,
} from '../../protocol/resp/argumentRanges.js';
import { encodedSizeOf, hitsOf, NOT_WATCHING } from '../../protocol/resp/call.js';
import { error } from '../../protocol/resp/reply.js';
import { replyEnd } from '../../protocol/resp/replyBounds.js';
import { copyRange, ReplyWriter } from '../../protocol/resp/replyWriter.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { FIRST_ERROR, STATUS } from '../../protocol/status.js';
import { MAX_KEY_BYTES, OP_CALL, OP_DELETE, OP_GET, OP_SET } from '../../protocol/wire.js';
import {
  type MultiKeyCommand,
  multiKeyCommandOf,
  permitsEachKey,
} from '../../redis/datatypes/multiKeyCommands.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import type { ConnectionState } from './connectionState.js';
import { partialError, statusErrorText } from './errorReplies.js';
import type { PartCollector } from './respSession.js';

const ERROR_MARK = '-'.charCodeAt(0);
const MAX_SPARE_WRITERS = 64;
const KEEP_BYTES = 16 * 1024;

/** By slot, the argument of its first key. All 0 between commands. */
const firstInSlot = new Int32Array(SLOTS);
/** Shared by a thread's commands, which hold one while their values arrive. */
const spareWriters: ReplyWriter[] = [];

function spansSlots(args: ArgumentRanges, step: number): boolean {
  const slot = slotOfArgument(args, 1);
  for (let n = 1 + step; n < args.count; n += step)
    if (slotOfArgument(args, n) !== slot) return true;
  return false;
}

/** Under range partitioning, keys of one slot can have different owners. */
const hasSlotOwners = ({ host }: ConnectionState): boolean =>
  host.thread.view.topology?.partitioner !== 'range';

function isPermitted(client: ConnectionState, command: MultiKeyCommand, args: ArgumentRanges) {
  const { principal, database } = client.session;
  if (principal instanceof ClientPrincipal)
    return permitsEachKey(principal.callLimits, command, args, database);
  return (principal.permissions & requiredPermissions(command.opcode, 0)) !== 0;
}

/** The others are refused, or need `splitBatch.ts` to count as one command or to find owners. */
function maySplitMset(client: ConnectionState): boolean {
  const { principal } = client.session;
  if (principal instanceof ClientPrincipal && principal.hasRateLimit) return false;
  const isAllowed = client.host.thread.limits.respCrossSlot !== 'refuse';
  return isAllowed && client.redirect === undefined && hasSlotOwners(client);
}

/** Returns false, and starts nothing, for any other command and for one that may be refused. */
export function startAcrossSlots(client: ConnectionState, args: ArgumentRanges): boolean {
  const command = multiKeyCommandOf(args, client.host.thread.limits.maxValueBytes);
  if (command === undefined || !spansSlots(args, command.step)) return false;
  if (!isPermitted(client, command, args)) return false;
  if (command.opcode === OP_SET && !maySplitMset(client)) return false;
  const head = { commandBytes: encodedSizeOf(args, []), watched: NOT_WATCHING };
  if (!client.session.fitsCall(MAX_KEY_BYTES, head)) return false;
  startSlotBySlot(client, command, args);
  return true;
}

/** Takes the next place among the replies. The command must be valid and authorized. */
export function startSlotBySlot(
  client: ConnectionState,
  command: MultiKeyCommand,
  args: ArgumentRanges,
): void {
  const { session } = client;
  const { step } = command;
  // Both by argument.
  const slots = new Array<number>(args.count).fill(0);
  const nextInSlot = new Array<number>(args.count).fill(0);
  const isGrouped = hasSlotOwners(client);
  for (let n = args.count - step; n > 0 && isGrouped; n -= step) {
    const slot = slotOfArgument(args, n);
    slots[n] = slot;
    nextInSlot[n] = firstInSlot[slot] as number;
    firstInSlot[slot] = n;
  }
  const parts = session.openParts(new SlotReplies(client, command, nextInSlot), args.count);
  for (let n = 1; n < args.count; n += step) {
    const slot = slots[n] as number;
    if (isGrouped && firstInSlot[slot] !== n) continue;
    firstInSlot[slot] = 0;
    if (nextInSlot[n] === 0) session.addKeyPart(parts, command, args, n);
    else session.addCallPart(parts, argumentsOfSlot(args, nextInSlot, n, step), n);
  }
}

/** The name, and the arguments for the slot whose first key is argument `first`. */
function argumentsOfSlot(
  args: ArgumentRanges,
  nextInSlot: readonly number[],
  first: number,
  step: number,
): ArgumentRanges {
  const bounds = [startOf(args, 0), endOf(args, 0)];
  for (let key = first; key !== 0; key = nextInSlot[key] as number)
    for (let n = key; n < key + step; n++) bounds.push(startOf(args, n), endOf(args, n));
  return { bytes: args.bytes, view: args.view, bounds, count: bounds.length / 2 };
}

/** Joins the responses of the slots. If any fails, its error is the whole reply. */
class SlotReplies implements PartCollector {
  readonly #client: ConnectionState;
  readonly #command: MultiKeyCommand;
  readonly #nextInSlot: readonly number[];
  readonly #sequence: number;
  /** The encoded values in the order of their arrival, and their bounds by argument. */
  readonly #values: ReplyWriter | undefined;
  readonly #bounds: number[];
  #pendingKeys: number;
  /** The keys that a read has found, or that were deleted. */
  #found = 0;
  #failure: string | undefined;
  #mayHaveRun = false;

  constructor(client: ConnectionState, command: MultiKeyCommand, nextInSlot: readonly number[]) {
    const hasValues = command.reply === 'values';
    this.#client = client;
    this.#command = command;
    this.#nextInSlot = nextInSlot;
    this.#sequence = client.replies.reserve();
    this.#values = hasValues ? (spareWriters.pop() ?? new ReplyWriter(2, 2048)) : undefined;
    this.#bounds = new Array<number>(hasValues ? 2 * nextInSlot.length : 0).fill(0);
    this.#pendingKeys = (nextInSlot.length - 1) / command.step;
  }

  collect(first: number, response: ResponseReader): boolean {
    const client = this.#client;
    const { status, size } = response;
    const heldBytes = this.#values?.at ?? 0;
    this.#mayHaveRun ||= status < FIRST_ERROR || status === STATUS.OUTCOME_UNKNOWN;
    if (status >= FIRST_ERROR) this.#failure ??= statusErrorText(status);
    else if (heldBytes + size > maxUnreadBytes(client.host.thread.limits))
      this.#failure ??= 'ERR the reply exceeds the size limit';
    else if (response.opcode === OP_CALL) this.#collectCall(first, response);
    else if (status === STATUS.OK) this.#collectKey(first, response);
    const addedBytes = (this.#values?.at ?? 0) - heldBytes;
    client.collectedBytes += addedBytes;
    if (addedBytes > 0) client.session.memory?.onBuffered(addedBytes);
    for (let n = first; n !== 0; n = this.#nextInSlot[n] as number) this.#pendingKeys--;
    if (this.#pendingKeys > 0) return false;
    this.#finish();
    return true;
  }

  #collectKey(n: number, { view, bodyAt, bodyEnd }: ResponseReader): void {
    const values = this.#values;
    this.#found++;
    if (values === undefined) return;
    this.#bounds[2 * n] = values.at;
    values.bulkRange(view, bodyAt, bodyEnd);
    this.#bounds[2 * n + 1] = values.at;
  }

  #collectCall(first: number, response: ResponseReader): void {
    const reply = Buffer.from(response.body().buffer);
    const values = this.#values;
    if (reply[0] === ERROR_MARK) this.#failure ??= reply.toString('utf8', 1).trimEnd();
    else if (this.#command.reply === 'count') this.#found += Number(reply.toString('latin1', 1));
    else if (values !== undefined) {
      this.#found += hitsOf(response);
      let at = reply.indexOf('\n') + 1;
      for (let n = first; n !== 0; n = this.#nextInSlot[n] as number) {
        this.#bounds[2 * n] = values.at + at;
        at = replyEnd(reply, at);
        this.#bounds[2 * n + 1] = values.at + at;
      }
      values.data(reply);
    }
  }

  #finish(): void {
    const { replies } = this.#client;
    const values = this.#values;
    const writer = replies.begin(this.#sequence);
    if (this.#failure !== undefined) writer.write(error(this.#errorText(this.#failure)));
    else if (values !== undefined) this.#writeValues(writer, values);
    else if (this.#command.reply === 'ok') writer.ascii('+OK\r\n');
    else writer.integer(this.#found);
    this.#client.collectedBytes -= values?.at ?? 0;
    const misses = this.#nextInSlot.length - 1 - this.#found;
    if (this.#failure !== undefined) replies.commit(this.#sequence, writer);
    else replies.commit(this.#sequence, writer, this.#found, misses);
    values?.clear(KEEP_BYTES);
    if (values !== undefined && spareWriters.length < MAX_SPARE_WRITERS) spareWriters.push(values);
  }

  #writeValues(writer: ReplyWriter, values: ReplyWriter): void {
    const bounds = this.#bounds;
    writer.arrayHeader(this.#nextInSlot.length - 1);
    for (let at = 2; at < bounds.length; at += 2) {
      const start = bounds[at] as number;
      const end = bounds[at + 1] as number;
      if (start === end) writer.null();
      else copyRange(values.view, start, end, writer);
    }
  }

  /** The errors that clients retry promise that nothing was done, but other slots may have run. */
  #errorText(failure: string): string {
    const { opcode } = this.#command;
    if (opcode === OP_DELETE) return `ERR not all keys were deleted: ${failure}`;
    return opcode === OP_GET || !this.#mayHaveRun ? failure : partialError(failure);
  }
}
