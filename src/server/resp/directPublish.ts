/**
 * The fast path of PUBLISH and SPUBLISH: from the parser's bytes to a native request, without
 * allocating. A command that the pipeline would not refuse in the same words is left to `dispatch`.
 */
import type { Session } from '../../pipeline/session.js';
import { errorOfStatus } from '../../protocol/errors.js';
import type { FrameWriter } from '../../protocol/frameWriter.js';
import {
  appendArgument,
  endOf,
  endRequest,
  lengthOf,
  startOf,
} from '../../protocol/resp/argumentRanges.js';
import { error } from '../../protocol/resp/reply.js';
import type { ReplyWriter } from '../../protocol/resp/replyWriter.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_SHARDED,
  MAX_KEY_BYTES,
  OP_PUBLISH,
  REQUEST_HEADER_BYTES,
} from '../../protocol/wire.js';
import { NameTable } from '../../redis/engine/nameTable.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import { UNAUTHENTICATED } from '../../security/principal.js';
import type { CommandParser } from './commandParser.js';
import { errorReplyOf, NO_CHANNEL_PERMISSION } from './errorReplies.js';

/** The state of a connection that decides how it publishes. */
interface Publisher {
  readonly session: Session;
  readonly replies: { readonly length: number };
  readonly subscriptionCount: number;
  readonly transaction: { readonly queued: unknown };
  readonly tracking: unknown;
}

const COMMANDS = new NameTable([
  { name: 'publish', flags: 0 },
  { name: 'spublish', flags: FLAG_SHARDED },
]);
const COUNTS_AS = ['publish'];
/** Messages on their way count against their thread's memory, so a connection has few. */
const MAX_UNANSWERED_MESSAGES = 256;
const MAX_UNANSWERED_BYTES = 32 * 1024;

const commandOf = (parser: CommandParser) =>
  COMMANDS.find(parser.bytes, startOf(parser, 0), endOf(parser, 0));

/** Whether the parser's current command takes this path. */
export function isDirectPublish(client: Publisher, parser: CommandParser): boolean {
  if (parser.count !== 3 || commandOf(parser) === undefined) return false;
  if (lengthOf(parser, 1) > MAX_KEY_BYTES || client.subscriptionCount > 0) return false;
  if (client.transaction.queued !== undefined || client.tracking !== undefined) return false;
  const { principal } = client.session;
  if (!(principal instanceof ClientPrincipal)) return principal !== UNAUTHENTICATED;
  return principal.privileges.checkCommand('write', COUNTS_AS) === undefined;
}

/** Whether another message may follow those that have no reply yet. */
export function hasRoomForPublish({ replies, session }: Publisher): boolean {
  return replies.length < MAX_UNANSWERED_MESSAGES && session.forwardedBytes < MAX_UNANSWERED_BYTES;
}

/** Appends the request for a command that `isDirectPublish` has accepted. */
export function encodePublish(frame: FrameWriter, parser: CommandParser, id: number): void {
  const { flags = 0 } = commandOf(parser) ?? {};
  const at = frame.extend(REQUEST_HEADER_BYTES);
  const { view } = frame;
  // Not `beginRequest`: a channel belongs to no database, so it never gets a prefix.
  view.setInt32(at + 8, OP_PUBLISH, true);
  view.setInt32(at + 12, flags | (lengthOf(parser, 1) << 16), true);
  view.setInt32(at + 16, 0, true);
  appendArgument(frame, parser, 1);
  appendArgument(frame, parser, 2);
  endRequest(frame, at, id);
}

export function writePublishReply(writer: ReplyWriter, response: ResponseReader): void {
  const { status, view, bodyAt } = response;
  if (status === STATUS.OK) writer.integer(view.getUint32(bodyAt, true));
  else if (status === STATUS.FORBIDDEN) writer.write(error(NO_CHANNEL_PERMISSION));
  else writer.write(errorReplyOf(errorOfStatus(status)));
}
