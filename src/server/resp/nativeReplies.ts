/** Turns the responses to translated commands into their replies, without allocating. */
import { error } from '../../protocol/resp/reply.js';
import { copyRange, type ReplyWriter } from '../../protocol/resp/replyWriter.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { OP_EDIT } from '../../protocol/wire.js';
import { MISSING_KEY, NO_EXPIRY } from '../../redis/datatypes/expiry.js';
import { typeName } from '../../redis/datatypes/keys.js';
import { ELEMENT_ENCODERS } from './elementReplies.js';
import { statusErrorText } from './errorReplies.js';

/** Gets a response whose status is OK, NOT_FOUND or EXISTS. */
type ReplyEncoder = (writer: ReplyWriter, response: ResponseReader) => void;

const { OK, NOT_FOUND, EXISTS } = STATUS;

function copyBody(writer: ReplyWriter, { view, bodyAt, bodyEnd }: ResponseReader): void {
  copyRange(view, bodyAt, bodyEnd, writer);
}

function time(
  read: (response: ResponseReader) => number | undefined,
  unitMs: number,
): ReplyEncoder {
  return (writer, response) => {
    const ms = read(response);
    if (response.status !== OK) writer.integer(MISSING_KEY);
    else writer.integer(ms === undefined ? NO_EXPIRY : Math.round(ms / unitMs));
  };
}

const ttlOf = (response: ResponseReader): number | undefined => response.ttlMs();
const expiryOf = (response: ResponseReader): number | undefined => response.expiryMs() || undefined;

const ENCODERS = {
  bulk: (writer, { hasValue, view, bodyAt, bodyEnd }) =>
    hasValue ? writer.bulkRange(view, bodyAt, bodyEnd) : writer.null(),
  ok: (writer, { status }) => (status === OK ? writer.ascii('+OK\r\n') : writer.null()),
  count: (writer, { status }) => writer.integer(status === OK ? 1 : 0),
  /** The body is decimal text. */
  integer: (writer, response) => {
    writer.ascii(':');
    copyBody(writer, response);
    writer.ascii('\r\n');
  },
  /** The body is the reply. */
  encoded: copyBody,
  ttl: time(ttlOf, 1000),
  ttlMs: time(ttlOf, 1),
  expiry: time(expiryOf, 1000),
  expiryMs: time(expiryOf, 1),
  type: (writer, { status, encoding }) =>
    writer.ascii(`+${status === OK ? typeName(encoding) : 'none'}\r\n`),
  ...ELEMENT_ENCODERS,
} satisfies Record<string, ReplyEncoder>;

const BY_KIND: readonly ReplyEncoder[] = Object.values(ENCODERS);

/** The session handles the last two itself. */
export type ReplyKindName = keyof typeof ENCODERS | 'callback' | 'part';

/** How a response becomes a reply. The request id carries it, so nothing is kept per request. */
export const REPLY_KIND = Object.fromEntries(
  [...Object.keys(ENCODERS), 'callback', 'part'].map((name, kind) => [name, kind]),
) as Readonly<Record<ReplyKindName, number>>;
/** With a sequence number, a request id has 31 bits and is still a small integer. */
export const REPLY_KIND_BITS = 5;

/** The `KeyspaceCommand` names the limit, which the response does not have. */
function errorTextOf({ status, opcode }: ResponseReader, maxValueBytes: number): string {
  if (status !== STATUS.TOO_LARGE || opcode !== OP_EDIT) return statusErrorText(status);
  return `${statusErrorText(status)} of ${maxValueBytes} bytes`;
}

export function writeNativeReply(
  writer: ReplyWriter,
  kind: number,
  response: ResponseReader,
  maxValueBytes: number,
): void {
  const { status } = response;
  if (status === OK || status === NOT_FOUND || status === EXISTS)
    (BY_KIND[kind] as ReplyEncoder)(writer, response);
  else writer.write(error(errorTextOf(response, maxValueBytes)));
}
