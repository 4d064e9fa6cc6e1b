/**
 * Loads Apache's `thrift` package, and declares the part of it that the server uses. Its published
 * typings are for version 0.10, and lack the methods that a subclass of a protocol overrides.
 */

/** The library's 64-bit integer. Only `toBigInt` converts it without loss. */
interface Int64 {
  readonly buffer: Uint8Array;
}

/** The common methods of the binary and the compact protocol. A `type` is one of `TYPE`. */
export interface Protocol<Transport> {
  readonly trans: Transport;
  readMessageBegin(): { fname: string; mtype: number; rseqid: number };
  readStructBegin(): void;
  readStructEnd(): void;
  readFieldBegin(): { ftype: number; fid: number };
  readListBegin(): { etype: number; size: number };
  readBool(): boolean;
  readByte(): number;
  readI32(): number;
  readI64(): Int64;
  readBinary(): Buffer;
  skip(type: number, depth?: number): void;
  writeMessageBegin(name: string, messageType: number, sequenceId: number): void;
  writeStructBegin(): void;
  writeStructEnd(): void;
  writeFieldBegin(name: string, type: number, id: number): void;
  writeFieldStop(): void;
  writeListBegin(type: number, size: number): void;
  writeBool(value: boolean): void;
  writeByte(value: number): void;
  writeI16(value: number): void;
  writeI32(value: number): void;
}

interface Library {
  readonly Thrift: {
    readonly Type: Record<
      'STOP' | 'BOOL' | 'I32' | 'I64' | 'STRING' | 'UUID' | 'STRUCT' | 'LIST',
      number
    >;
    readonly MessageType: Record<'CALL' | 'REPLY' | 'EXCEPTION', number>;
    readonly TApplicationExceptionType: Record<'UNKNOWN_METHOD' | 'PROTOCOL_ERROR', number>;
  };
  readonly TBinaryProtocol: new (transport: unknown) => Protocol<unknown>;
  readonly TCompactProtocol: new (transport: unknown) => Protocol<unknown>;
  readonly TFramedTransport: new (frame: Buffer) => { read(bytes: number): Buffer };
  toBigInt(value: Int64): bigint;
}

async function load(): Promise<Library> {
  try {
    return (await import('thrift')).default as unknown as Library;
  } catch (cause) {
    // The package requires an ES module, whatever its `engines` field says.
    if ((cause as NodeJS.ErrnoException).code !== 'ERR_REQUIRE_ESM') throw cause;
    throw new Error(
      '--thrift-port needs Node 20.19, 22.12 or later, with require() of ES modules enabled; ' +
        `this is Node ${process.versions.node}`,
      { cause },
    );
  }
}

const library = await load();

export const { TBinaryProtocol, TCompactProtocol, TFramedTransport, toBigInt } = library;
export const {
  Type: TYPE,
  MessageType: MESSAGE_TYPE,
  TApplicationExceptionType: APPLICATION_ERROR,
} = library.Thrift;
