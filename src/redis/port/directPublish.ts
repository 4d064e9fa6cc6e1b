/**
 * The fast path of PUBLISH and SPUBLISH: from the input's bytes to a native request, without
 * an object for each argument. A command that the pipeline would not refuse in the same words is
 * left to `dispatch`.
 */

import type { Session } from '../../pipeline/sessions/session.js';
import { errorOfStatus } from '../../protocol/errors.js';
import type { FrameWriter } from '../../protocol/frameWriter.js';
import { error } from '../../protocol/resp/reply.js';
import type { ReplyWriter } from '../../protocol/resp/replyWriter.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_SHARDED,
  MAX_KEY_BYTES,
  OP_PUBLISH,
  REQUEST_HEADER_BYTES,
  writeRequestHeader,
} from '../../protocol/wire.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import { UNAUTHENTICATED } from '../../security/principal.js';
import { errorReplyOf, NO_CHANNEL_PERMISSION } from './errorReplies.js';
import type { ParsedCommand } from './parsedCommand.js';

/** The state of a connection that decides how it publishes. */
interface Publisher {
  readonly session: Session;
  readonly subscriptionCount: number;
  readonly transaction: { readonly queued: unknown };
  readonly tracking: unknown;
}

const COUNTS_AS = ['publish'];

/** Whether a PUBLISH or SPUBLISH takes this path. */
export function isDirectPublish(client: Publisher, parsed: ParsedCommand): boolean {
  if (parsed.count !== 3 || client.subscriptionCount > 0) return false;
  const reader = parsed.read();
  if (!reader.next() || reader.end - reader.at > MAX_KEY_BYTES) return false;
  if (client.transaction.queued !== undefined || client.tracking !== undefined) return false;
  const { principal } = client.session;
  if (!(principal instanceof ClientPrincipal)) return principal !== UNAUTHENTICATED;
  return principal.privileges.checkCommand('write', COUNTS_AS) === undefined;
}

/** Appends the request for a command that `isDirectPublish` has accepted. */
export function encodePublish(frame: FrameWriter, parsed: ParsedCommand, id: number): void {
  const reader = parsed.read();
  const flags = reader.end - reader.at > 'publish'.length ? FLAG_SHARDED : 0;
  const at = frame.extend(REQUEST_HEADER_BYTES);
  reader.next();
  const channelBytes = reader.end - reader.at;
  do parsed.appendTo(frame, reader.at, reader.end);
  while (reader.next());
  writeRequestHeader(frame.view, at, frame.at - at, id, OP_PUBLISH, flags, channelBytes);
}

export function writePublishReply(writer: ReplyWriter, response: ResponseReader): void {
  const { status, view, bodyAt } = response;
  if (status === STATUS.OK) writer.integer(view.getUint32(bodyAt, true));
  else if (status === STATUS.FORBIDDEN) writer.write(error(NO_CHANNEL_PERMISSION));
  else writer.write(errorReplyOf(errorOfStatus(status)));
}
