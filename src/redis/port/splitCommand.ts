/**
 * Joins the replies to a command that the core has split into a part for each node
 * (`assembly/redis/forwardList.ts`). A part that was refused is repeated slot by slot.
 */
import { microtasks } from '../../base/coalesce.js';
import { maxUnreadBytes } from '../../pipeline/limits.js';
import { copyBytes } from '../../protocol/bytes.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { valueOffsetOf } from '../../protocol/requestReader.js';
import { CallReader, hitsOf, type Lookups, missesOf } from '../../protocol/resp/call.js';
import { error, OK } from '../../protocol/resp/reply.js';
import { integerAt, replyEnd } from '../../protocol/resp/replyBounds.js';
import { copyRange, type ReplyWriter } from '../../protocol/resp/replyWriter.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { ID_AT, SIZE_AT } from '../../protocol/wire.js';
import type { KeyspaceCommand } from '../engine/redisCommand.js';
import { appendReply, type Workspace } from '../engine/workspace.js';
import type { ConnectionState } from './connectionState.js';
import { errorTextOf, statusErrorText } from './errorReplies.js';
import { type KeyedCommand, ParsedCommand } from './parsedCommand.js';
import { JOINS, partialErrorText, REPLY_TOO_LARGE, runSplit } from './splitBatch.js';

const LOCAL = 0;
const ERROR_MARK = '-'.charCodeAt(0);
const LF = 0x0a;
const KEEP_BYTES = 32 * 1024;
const MAX_SPARE_BYTES = 1024 * 1024;

/** Shared by a thread's commands. */
const spare: FrameWriter[] = [];
let spareBytes = 0;
/** During a join, by the number of a peer: the next value of its reply. */
const cursors = new Int32Array(256);

interface Part {
  readonly peer: number;
  readonly keys: number;
  /** Its command, and later its reply, in the command's data. */
  at: number;
  end: number;
}

export class SplitCommand {
  readonly #client: ConnectionState;
  readonly #command: KeyspaceCommand;
  readonly #sequence: number;
  /** The peer of each key, and then the parts. */
  readonly #data: FrameWriter;
  readonly #parts: Part[] = [];
  #keys = 0;
  /** Starts at 1 for `addParts`, because a closed session answers at once. */
  #unanswered = 1;
  #hits = 0;
  #misses = 0;
  /** This command's share of the client's `collectedBytes`. */
  #heldBytes = 0;
  /** The first error of a part, and the number of parts that have certainly not run. */
  #failure: string | undefined;
  #refusals = 0;

  /** Reserves its reply. */
  constructor(client: ConnectionState, command: KeyspaceCommand) {
    this.#client = client;
    this.#command = command;
    this.#sequence = client.replies.reserve();
    const data = spare.pop();
    spareBytes -= data?.bytes.length ?? 0;
    this.#data = data ?? new FrameWriter(1024);
  }

  /** Comes first. `view` has a byte for each key from `at` on. */
  setPeers(view: DataView, at: number, keys: number): void {
    this.#keys = keys;
    copyRange(view, at, at + keys, this.#data);
  }

  /** Its reply is in the outbox. */
  addLocalPart(workspace: Workspace, at: number, end: number, { hits, misses }: Lookups): void {
    const data = this.#data;
    this.#parts.push({ peer: LOCAL, keys: 0, at: data.at, end: data.at + end - at });
    appendReply(data, workspace.outbox, workspace.outboxView, end, at);
    this.#hits += hits;
    this.#misses += misses;
  }

  /** Awaits the responses to the requests from `at` to `end` in the session's frame. */
  addParts({ bytes, view }: FrameWriter, at: number, end: number): void {
    const data = this.#data;
    for (let next = at; next < end; ) {
      const requestAt = next;
      next += view.getInt32(requestAt + SIZE_AT, true);
      const part = {
        peer: view.getInt32(requestAt + ID_AT, true),
        keys: view.getUint16(next - 2, true),
        at: data.at,
        end: 0,
      };
      copyRange(view, valueOffsetOf(bytes, requestAt), next, data);
      part.end = data.at;
      this.#parts.push(part);
      this.#unanswered++;
      this.#client.session.expectPart(requestAt, part.keys, (it) => this.#onResponse(part, it));
    }
    this.#hold();
    this.#settle(0);
  }

  #hold(): void {
    const bytes = this.#data.at - this.#heldBytes;
    this.#heldBytes += bytes;
    this.#client.collectedBytes += bytes;
    this.#client.session.memory?.onBuffered(bytes);
  }

  #onResponse(part: Part, response: ResponseReader | undefined): void {
    const status = response?.status ?? STATUS.OUTCOME_UNKNOWN;
    if (status === STATUS.UNAVAILABLE) {
      // The pipeline must not be entered from a delivery.
      microtasks.soon(() => void this.#repeat(part));
      return;
    }
    if (response === undefined || status !== STATUS.OK) {
      this.#failure ??= statusErrorText(status);
      if (status !== STATUS.OUTCOME_UNKNOWN) this.#refusals++;
    } else if (this.#hasRoom(response.size)) {
      part.at = this.#data.at;
      copyRange(response.view, response.bodyAt, response.bodyEnd, this.#data);
      this.#keepReply(part, hitsOf(response), missesOf(response));
    }
    this.#settle(part.keys);
  }

  #hasRoom(bytes: number): boolean {
    const hasRoom = this.#data.at + bytes <= maxUnreadBytes(this.#client.host.thread.limits);
    if (!hasRoom) this.#failure ??= REPLY_TOO_LARGE;
    return hasRoom;
  }

  /** The reply is at the end of the data. */
  #keepReply(part: Part, hits: number, misses: number): void {
    const { bytes, at: end } = this.#data;
    part.end = end;
    this.#hits += hits;
    this.#misses += misses;
    this.#hold();
    if (bytes[part.at] === ERROR_MARK)
      this.#failure ??= Buffer.from(bytes.subarray(part.at + 1, end - 2)).toString();
  }

  async #repeat(part: Part): Promise<void> {
    const client = this.#client;
    const call = new CallReader(this.#data.bytes, part.at, part.end);
    call.next();
    const command = copyBytes(call.bytes, call.commandAt, call.commandEnd);
    const parsed = new ParsedCommand();
    parsed.reset(command, 0, command.length);
    parsed.command = this.#command;
    parsed.count = parsed.read().count;
    try {
      const { bytes, lookups } = await runSplit(client, this.#command.name, [
        parsed as KeyedCommand,
      ]);
      if (this.#hasRoom(bytes.length)) {
        part.at = this.#data.at;
        this.#data.data(bytes);
        this.#keepReply(part, lookups?.hits ?? 0, lookups?.misses ?? 0);
      }
    } catch (thrown) {
      this.#failure ??= errorTextOf(thrown);
      this.#refusals++;
    }
    this.#settle(part.keys);
    client.onProgress();
  }

  #settle(keys: number): void {
    const client = this.#client;
    client.session.onPartSettled(keys);
    if (--this.#unanswered > 0) return;
    const data = this.#data;
    const writer = client.replies.begin(this.#sequence);
    this.#join(writer);
    client.replies.commit(this.#sequence, writer, this.#hits, this.#misses);
    client.collectedBytes -= this.#heldBytes;
    data.clear(KEEP_BYTES);
    if (spareBytes + data.bytes.length > MAX_SPARE_BYTES) return;
    spareBytes += data.bytes.length;
    spare.push(data);
  }

  #join(writer: ReplyWriter): void {
    const { name, category } = this.#command;
    const { bytes, view } = this.#data;
    const parts = this.#parts;
    const join = JOINS.get(name);
    if (this.#failure !== undefined) {
      const hasChangedNothing = category === 'read' || this.#refusals === parts.length;
      writer.write(
        error(hasChangedNothing ? this.#failure : partialErrorText(name, this.#failure)),
      );
    } else if (join === 'ok') writer.write(OK);
    else if (join === 'sum')
      writer.integer(parts.reduce((sum, { at }) => sum + integerAt(bytes, at), 0));
    else {
      for (const { peer, at } of parts) {
        let valuesAt = at;
        while (bytes[valuesAt++] !== LF && valuesAt < bytes.length);
        cursors[peer] = valuesAt;
      }
      writer.arrayHeader(this.#keys);
      for (let key = 0; key < this.#keys; key++) {
        const peer = bytes[key] as number;
        const at = cursors[peer] as number;
        const end = replyEnd(bytes, at);
        cursors[peer] = end;
        copyRange(view, at, end, writer);
      }
    }
  }
}
