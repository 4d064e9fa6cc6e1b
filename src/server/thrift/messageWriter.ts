/**
 * Writes one framed message with the library's protocols. They allocate a Buffer for every byte and
 * integer, which would be most of the cost of a batch, so the subclasses here write those into one
 * reused buffer. They also take 64-bit integers as `bigint`, which the library would corrupt.
 */
import { FrameWriter } from '../../protocol/frameWriter.js';
import { SIZE_BYTES } from './frameSplitter.js';
import { TBinaryProtocol, TCompactProtocol, TYPE } from './library.js';
import type { MessageHeader } from './messageReader.js';

const KEEP_BYTES = 64 * 1024;

/** Shared by a thread's connections, because a message is written in one go. */
const output = new FrameWriter();
const transport = { setCurrSeqId: () => {} };

/** For the name in a header, which the library would copy with the slow `new Buffer`. */
function appendName(protocol: { writeLength(length: number): void }, name: string): void {
  protocol.writeLength(Buffer.byteLength(name));
  output.data(name);
}

class BinaryWriter extends TBinaryProtocol {
  override writeByte(value: number): void {
    output.u8(value);
  }

  override writeI16(value: number): void {
    const at = output.extend(2);
    output.view.setInt16(at, value);
  }

  override writeI32(value: number): void {
    const at = output.extend(4);
    output.view.setInt32(at, value);
  }

  writeBigInt(value: bigint): void {
    const at = output.extend(8);
    output.view.setBigInt64(at, value);
  }

  writeLength(length: number): void {
    this.writeI32(length);
  }

  writeString(text: string): void {
    appendName(this, text);
  }
}

/** Appends an unsigned integer, given as its upper and lower 32 bits, in groups of 7 bits. */
function appendVarint(upper: number, lower: number): void {
  let high = upper;
  let low = lower;
  while (high !== 0 || (low & ~0x7f) !== 0) {
    output.u8((low & 0x7f) | 0x80);
    low = (low >>> 7) | (high << 25);
    high >>>= 7;
  }
  output.u8(low);
}

const halves = new DataView(new ArrayBuffer(8));

class CompactWriter extends TCompactProtocol {
  override writeByte(value: number): void {
    output.u8(value);
  }

  /** Overrides the library's method, through which it writes all integers of up to 32 bits. */
  writeVarint32(value: number): void {
    appendVarint(0, value);
  }

  /** Zigzag encoding, on 32-bit halves because arithmetic on a `bigint` allocates. */
  writeBigInt(value: bigint): void {
    halves.setBigInt64(0, value);
    const high = halves.getInt32(0);
    const low = halves.getInt32(4);
    const sign = high >> 31;
    appendVarint(((high << 1) | (low >>> 31)) ^ sign, (low << 1) ^ sign);
  }

  writeLength(length: number): void {
    appendVarint(0, length);
  }

  writeString(text: string): void {
    appendName(this, text);
  }
}

/** Only one may be in use at a time. The methods with an `id` write a field of a struct. */
export class MessageWriter {
  readonly #protocol: BinaryWriter | CompactWriter;

  /** Writes the header, and begins the struct that is the body of every message. */
  constructor({ isCompact, name, sequenceId }: MessageHeader, messageType: number) {
    this.#protocol = isCompact ? new CompactWriter(transport) : new BinaryWriter(transport);
    output.clear();
    output.extend(SIZE_BYTES);
    this.#protocol.writeMessageBegin(name, messageType, sequenceId);
    this.beginStruct();
  }

  /** Ends the body, and returns a copy of the frame. */
  finish(): Buffer {
    this.endStruct();
    output.view.setInt32(0, output.at - SIZE_BYTES);
    const frame = Buffer.from(output.frame());
    output.clear(KEEP_BYTES);
    return frame;
  }

  /** Without an id, the struct is an element of a list. */
  beginStruct(id?: number): void {
    if (id !== undefined) this.#protocol.writeFieldBegin('', TYPE.STRUCT, id);
    this.#protocol.writeStructBegin();
  }

  endStruct(): void {
    this.#protocol.writeFieldStop();
    this.#protocol.writeStructEnd();
  }

  beginList(id: number, elementType: number, size: number): void {
    this.#protocol.writeFieldBegin('', TYPE.LIST, id);
    this.#protocol.writeListBegin(elementType, size);
  }

  bool(id: number, value: boolean): void {
    this.#protocol.writeFieldBegin('', TYPE.BOOL, id);
    this.#protocol.writeBool(value);
  }

  i32(id: number, value: number): void {
    this.#protocol.writeFieldBegin('', TYPE.I32, id);
    this.#protocol.writeI32(value);
  }

  /** Writes the lowest 64 bits. */
  i64(id: number, value: bigint): void {
    this.#protocol.writeFieldBegin('', TYPE.I64, id);
    this.#protocol.writeBigInt(value);
  }

  binary(id: number, value: Uint8Array): void {
    this.#protocol.writeFieldBegin('', TYPE.STRING, id);
    this.binaryElement(value);
  }

  string(id: number, value: string): void {
    this.binary(id, Buffer.from(value));
  }

  binaryElement(value: Uint8Array): void {
    this.#protocol.writeLength(value.length);
    output.data(value);
  }
}
