/** Reads packed collections independently of the core. */

import { u32At, viewOf } from '../../src/protocol/bytes.js';
import { ProtocolError } from '../../src/protocol/errors.js';
import { FrameWriter } from '../../src/protocol/frameWriter.js';
import { writeString } from '../../src/protocol/packed.js';
import * as wire from '../../src/protocol/wire.js';
import type { Element } from './elements.js';

const SCORE_BYTES = 8;
const COUNT_BYTES = 4;
const MAX_VARINT_BYTES = 5;

function throwMalformed(): never {
  throw new ProtocolError('the response has malformed elements');
}

/** Views of the elements of a packed value of the `TYPE_…` `type`. Throws `ProtocolError`. */
export function decodeElements(type: number, packed: Uint8Array): Element[] {
  const hasValues = type === wire.TYPE_HASH || type === wire.TYPE_STREAM;
  let at = COUNT_BYTES;
  const readString = (): Uint8Array => {
    let length = 0;
    for (let size = 0, byte = 0x80; byte >= 0x80; size++) {
      if (at === packed.length || size === MAX_VARINT_BYTES) throwMalformed();
      byte = packed[at++] as number;
      length += (byte & 0x7f) * 0x80 ** size;
    }
    if (length > packed.length - at) throwMalformed();
    at += length;
    return packed.subarray(at - length, at);
  };
  const elements: Element[] = [];
  const isExpiring = type === wire.TYPE_EXPIRING_HASH;
  while (at < packed.length) {
    const member = readString();
    if (hasValues) elements.push({ member, value: readString() });
    else if (type !== wire.TYPE_SORTED_SET && !isExpiring) elements.push({ member });
    else if (member.length < SCORE_BYTES) throwMalformed();
    else {
      const score = viewOf(member).getFloat64(0, true);
      elements.push({
        member: member.subarray(SCORE_BYTES),
        score,
        ...(isExpiring && { value: readString() }),
      });
    }
  }
  const strings = elements.length * (hasValues || isExpiring ? 2 : 1);
  if (packed.length < COUNT_BYTES || u32At(packed, 0) !== strings) throwMalformed();
  return elements;
}

/** The packed form of any strings, whether or not they are a valid collection. */
export function packStrings(strings: readonly Uint8Array[]): Uint8Array {
  const writer = new FrameWriter();
  writer.u32(strings.length);
  for (const string of strings) writeString(writer, string);
  return writer.frame();
}
