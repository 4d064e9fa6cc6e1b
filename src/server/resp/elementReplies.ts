/** The replies that are made from responses to ELEMENTS and EDIT: see `nativeReplies.ts`. */
import { error } from '../../protocol/resp/reply.js';
import type { ReplyWriter } from '../../protocol/resp/replyWriter.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { COLLECTION_HEADER_BYTES } from '../../protocol/wire.js';
import { NO_SUCH_KEY } from '../../redis/datatypes/keys.js';

/** The most elements that a translated command may name or pop. */
export const MAX_ELEMENTS = 16;

const { OK } = STATUS;
/** Offsets in the body. */
const COUNT_AT = 0;
const ADDED_AT = 8;
const REMOVED_AT = 12;
const STRING_COUNT_AT = COLLECTION_HEADER_BYTES;
const STRINGS_AT = STRING_COUNT_AT + 4;

/** The start and the end of each string of the current response. */
const bounds = new Int32Array(2 * MAX_ELEMENTS);

/** An absent key reads as an empty collection. */
const numberAt = ({ status, view, bodyAt }: ResponseReader, at: number): number =>
  status === OK ? view.getInt32(bodyAt + at, true) : 0;

/** Fills `bounds`, and returns the number of strings. A core has checked their lengths. */
function findStrings(response: ResponseReader): number {
  const { view } = response;
  const count = numberAt(response, STRING_COUNT_AT);
  let at = response.bodyAt + STRINGS_AT;
  for (let n = 0; n < count; n++) {
    let length = 0;
    for (let shift = 0, byte = 0x80; byte >= 0x80; shift += 7) {
      byte = view.getUint8(at++);
      length |= (byte & 0x7f) << shift;
    }
    bounds[2 * n] = at;
    at += length;
    bounds[2 * n + 1] = at;
  }
  return count;
}

function writeString(writer: ReplyWriter, { view }: ResponseReader, n: number): void {
  writer.bulkRange(view, bounds[2 * n] as number, bounds[2 * n + 1] as number);
}

function writePopped(writer: ReplyWriter, response: ResponseReader, isReversed: boolean): void {
  const count = findStrings(response);
  if (count === 0) writer.nullArray();
  else writer.arrayHeader(count);
  for (let n = 0; n < count; n++) writeString(writer, response, isReversed ? count - 1 - n : n);
}

export const ELEMENT_ENCODERS = {
  length: (writer, response) => writer.integer(numberAt(response, COUNT_AT)),
  added: (writer, response) => writer.integer(numberAt(response, ADDED_AT)),
  removed: (writer, response) => writer.integer(numberAt(response, REMOVED_AT)),
  found: (writer, response) => writer.integer(numberAt(response, STRING_COUNT_AT) > 0 ? 1 : 0),
  /** An element of a list, or the value of a field. */
  element: (writer, response) => {
    const count = findStrings(response);
    if (count === 0) writer.null();
    else writeString(writer, response, count - 1);
  },
  score: (writer, response) => {
    if (findStrings(response) === 0) writer.null();
    else writer.double(response.view.getFloat64(bounds[0] as number, true));
  },
  poppedLeft: (writer, response) => writePopped(writer, response, false),
  poppedRight: (writer, response) => writePopped(writer, response, true),
  replaced: (writer, { status }) =>
    status === OK ? writer.ascii('+OK\r\n') : writer.write(error(NO_SUCH_KEY)),
} satisfies Record<string, (writer: ReplyWriter, response: ResponseReader) => void>;
