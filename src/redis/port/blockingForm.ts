/** How a blocking command (`blockingCommand.ts`) names its keys, and what its replies mean. */
import { FrameWriter } from '../../protocol/frameWriter.js';
import { writeCommand } from '../../protocol/resp/command.js';
import type { ConnectionState } from './connectionState.js';
import { routedKey } from './keyedCommands.js';
import { type KeyedCommand, ParsedCommand } from './parsedCommand.js';

const RESP3_NULL = '_'.charCodeAt(0);
const MINUS = '-'.charCodeAt(0);

/** Its values are only meaningful for a command that the core accepts. */
export interface BlockingForm {
  /** The `TYPE_…` that it waits for. */
  readonly type: number;
  readonly keys: readonly Buffer[];
  /** Infinity for no timeout, and 0 if it does not wait. */
  readonly timeoutMs: number;
  /** Whether it runs for each key by itself, because they are in several slots. */
  readonly isSplit: boolean;
  /** Whether the core has already made its first try. */
  readonly isTried: boolean;
  /** See `CallHead`; for a try before the wait. */
  readonly mayBlock: boolean;
  /** The command for key `n`: in a try before the wait, or in that key's turn. */
  commandFor(n: number, isTurn: boolean): KeyedCommand;
  /** Takes the reply to that command. Returns the one for the client, if there is one yet. */
  accept(reply: Uint8Array, n: number, isTurn: boolean): Uint8Array | undefined;
  /** The reply in place of an error, if earlier tries have taken something. */
  partialReply?(): Uint8Array | undefined;
  /** See `Waiter`; for key `n`, once the tries have found nothing. */
  awaited?(n: number): Uint8Array;
}

export const isNull = (reply: Uint8Array): boolean => reply[0] === RESP3_NULL || reply[1] === MINUS;

/** The command with other arguments, of which the one at `keyAt` routes it. */
export function withArguments(
  client: ConnectionState,
  { command }: KeyedCommand,
  args: readonly Buffer[],
  keyAt: number,
): KeyedCommand {
  const key = args[keyAt] as Buffer;
  const writer = new FrameWriter(64 + key.length);
  writeCommand(writer, args.slice(0, keyAt + 1), args.length);
  const keyEnd = writer.at - 2;
  writer.truncate(0);
  writeCommand(writer, args);
  const changed = new ParsedCommand() as KeyedCommand;
  changed.reset(writer.bytes, 0, writer.at);
  const { slot } = routedKey(client, key);
  const count = args.length;
  return Object.assign(changed, { command, count, slot, keyAt: keyEnd - key.length, keyEnd });
}
