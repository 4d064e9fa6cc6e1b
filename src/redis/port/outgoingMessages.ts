/**
 * The messages that one connection has published, and that have no reply yet. They take another way
 * than its other requests, so their order is kept here:
 *
 * - A message is held until all earlier commands, other than messages, have their replies. So it
 *   never precedes a write that it announces. Later commands start meanwhile.
 * - Messages are sent in order, and the paths of pub/sub keep that order.
 * - A script waits for the replies to all earlier messages, because its own leave from the master
 *   of its keys.
 */
import type { ParsedCommand } from './parsedCommand.js';
import { type ReplyQueue, SEQUENCE_MASK } from './replyQueue.js';
import type { RespSession } from './respSession.js';

/** Messages on their way count against their thread's memory, so a connection has few. */
const MAX_UNANSWERED_MESSAGES = 256;
const MAX_UNANSWERED_BYTES = 64 * 1024;

interface Message {
  /** The sequence number of its reply. */
  readonly sequence: number;
  readonly bytes: number;
}

interface HeldMessage extends Message {
  readonly command: ParsedCommand;
}

export class OutgoingMessages {
  /** The size of the messages that have not been sent. */
  heldBytes = 0;
  readonly #session: RespSession;
  readonly #replies: ReplyQueue;
  /** Oldest first. It ends with the messages of `#held`. */
  readonly #unanswered: Message[] = [];
  readonly #held: HeldMessage[] = [];
  #unansweredBytes = 0;
  /** A sequence number. Each command before it has its reply, or is a message that was sent. */
  #checked = 0;
  /** The kind of the connection's next command, if `admits` has refused it. */
  #refused: 'message' | 'script' | undefined;

  constructor(session: RespSession, replies: ReplyQueue) {
    this.#session = session;
    this.#replies = replies;
  }

  get isEmpty(): boolean {
    return this.#unanswered.length === 0;
  }

  /** Whether the command that `admits` has refused still has to wait. */
  get blocksInput(): boolean {
    return this.#refused !== undefined && !this.admits(this.#refused);
  }

  /** Whether the connection's next command may start. */
  admits(kind: 'message' | 'script'): boolean {
    const hasRoom =
      this.#unanswered.length < MAX_UNANSWERED_MESSAGES &&
      this.#unansweredBytes < MAX_UNANSWERED_BYTES;
    const mayStart = kind === 'message' ? hasRoom : this.isEmpty;
    this.#refused = mayStart ? undefined : kind;
    return mayStart;
  }

  /** For a command that `isDirectPublish` has accepted. The session's `submit` must follow. */
  add(command: ParsedCommand): void {
    if (this.isEmpty) this.#checked = this.#replies.firstUnwritten;
    const sequence = this.#replies.reserve();
    const bytes = command.size;
    this.#unanswered.push({ sequence, bytes });
    this.#unansweredBytes += bytes;
    if (this.#held.length === 0 && this.#sendIfDue(command, sequence)) return;
    this.#held.push({ sequence, bytes, command: command.copy() });
    this.heldBytes += bytes;
    this.#session.memory?.onBuffered(bytes);
  }

  /** Takes note of new replies, and sends the messages that have waited for them. */
  advance(): void {
    const unanswered = this.#unanswered;
    while (unanswered[0] !== undefined && this.#replies.has(unanswered[0].sequence))
      this.#unansweredBytes -= (unanswered.shift() as Message).bytes;
    const held = this.#held;
    while (held[0] !== undefined && this.#sendIfDue(held[0].command, held[0].sequence))
      this.heldBytes -= (held.shift() as HeldMessage).bytes;
    this.#session.submit();
  }

  #sendIfDue(command: ParsedCommand, sequence: number): boolean {
    while (this.#checked !== sequence && this.#replies.has(this.#checked))
      this.#checked = (this.#checked + 1) & SEQUENCE_MASK;
    if (this.#checked !== sequence) return false;
    this.#checked = (sequence + 1) & SEQUENCE_MASK;
    this.#session.addPublish(command, sequence);
    return true;
  }
}
