/**
 * Reads one untrusted message with the library's protocols. The transport checks every size against
 * the frame, and the library limits the nesting of unknown fields. This file adds type checks and a
 * limit on the number of values, so that a large frame of tiny values cannot occupy the thread.
 */

import { isUtf8 } from 'node:buffer';
import { COST, chargeWork } from '../../base/workBudget.js';
import { ProtocolError } from '../../protocol/errors.js';
import { COMPACT_ID } from './frameSplitter.js';
import {
  MESSAGE_TYPE,
  type Protocol,
  TBinaryProtocol,
  TCompactProtocol,
  TFramedTransport,
  TYPE,
  toBigInt,
} from './library.js';

/** About three times what the largest batch has, which leaves room for fields of later versions. */
const MAX_VALUES = 32_000;
const MAX_NAME_LENGTH = 256;
const UUID_BYTES = 16;

class Input extends TFramedTransport {
  #values = 0;

  countValue(): void {
    if (++this.#values > MAX_VALUES) throw new ProtocolError(`more than ${MAX_VALUES} values`);
    chargeWork(COST.object);
  }
}

/** A protocol whose `skip`, which calls itself for nested values, counts against the limit. */
function withBoundedSkip(Base: typeof TBinaryProtocol): new (input: Input) => Protocol<Input> {
  return class extends Base {
    declare readonly trans: Input;

    override skip(type: number, depth?: number): void {
      this.trans.countValue();
      // Thrift 0.24.0 throws on a UUID that is not one of RFC 9562, even when it only skips it.
      if (type === TYPE.UUID) this.trans.read(UUID_BYTES);
      else super.skip(type, depth);
    }
  };
}

const BinaryReader = withBoundedSkip(TBinaryProtocol);

class CompactReader extends withBoundedSkip(TCompactProtocol) {
  /** Overrides the library's method, which allocates a 64-bit integer for every length. */
  readVarint32(): number {
    let value = 0;
    for (let shift = 0; shift < 32; shift += 7) {
      const byte = this.readByte();
      value |= (byte & 0x7f) << shift;
      if ((byte & 0x80) === 0) return value;
    }
    throw new ProtocolError('a 32-bit integer is longer than 5 bytes');
  }
}

/** The parts of a call that its reply repeats. */
export interface MessageHeader {
  readonly isCompact: boolean;
  readonly name: string;
  readonly sequenceId: number;
}

/**
 * Every method throws for a malformed message. A known field of the wrong type is malformed too:
 * skipping it, as generated code does, could drop the condition of a write.
 */
export class MessageReader {
  readonly header: MessageHeader;
  /** The id of the current field. */
  fieldId = 0;
  /** The type of the current field, or of the elements of the current list. */
  #type = TYPE.STRUCT;
  readonly #frame: Buffer;
  readonly #protocol: Protocol<Input>;

  /** Reads the header of a call. Its arguments follow as a struct. */
  constructor(frame: Buffer) {
    this.#frame = frame;
    const isCompact = frame[0] === COMPACT_ID;
    const input = new Input(frame);
    this.#protocol = isCompact ? new CompactReader(input) : new BinaryReader(input);
    const { fname, mtype, rseqid } = this.#protocol.readMessageBegin();
    if (mtype !== MESSAGE_TYPE.CALL || fname.length > MAX_NAME_LENGTH)
      throw new ProtocolError('the message is not a call');
    this.header = { isCompact, name: fname, sequenceId: rseqid };
  }

  /** A new reader of the same message, before its arguments. */
  restarted(): MessageReader {
    return new MessageReader(this.#frame);
  }

  #expect(type: number): void {
    if (this.#type !== type) throw new ProtocolError(`field ${this.fieldId} has the wrong type`);
  }

  beginStruct(): void {
    this.#expect(TYPE.STRUCT);
    this.#protocol.readStructBegin();
  }

  /** Advances to the struct's next field, which must be read or skipped. False at its end. */
  nextField(): boolean {
    this.#protocol.trans.countValue();
    const { ftype, fid } = this.#protocol.readFieldBegin();
    if (ftype === TYPE.STOP) {
      this.#protocol.readStructEnd();
      this.#type = TYPE.STRUCT;
      return false;
    }
    this.#type = ftype;
    this.fieldId = fid;
    return true;
  }

  /** Returns the number of elements that the list declares. */
  beginList(): number {
    this.#expect(TYPE.LIST);
    const { etype, size } = this.#protocol.readListBegin();
    if (size < 0) throw new ProtocolError('a list has a negative size');
    this.#type = etype;
    return size;
  }

  skip(): void {
    this.#protocol.skip(this.#type);
  }

  bool(): boolean {
    this.#expect(TYPE.BOOL);
    return this.#protocol.readBool();
  }

  i32(): number {
    this.#expect(TYPE.I32);
    return this.#protocol.readI32();
  }

  i64(): bigint {
    this.#expect(TYPE.I64);
    return toBigInt(this.#protocol.readI64());
  }

  /** A view of the frame. */
  binary(): Buffer {
    this.#expect(TYPE.STRING);
    this.#protocol.trans.countValue();
    return this.#protocol.readBinary();
  }

  string(): string {
    const bytes = this.binary();
    chargeWork(bytes.length * COST.textByte);
    if (!isUtf8(bytes)) throw new ProtocolError(`field ${this.fieldId} is not UTF-8`);
    return bytes.toString();
  }
}
