/** Apache's client for Node.js, with the code that its compiler generated from the IDL. */
import { createRequire } from 'node:module';
import type { Socket } from 'node:net';
import type * as Thrift from 'thrift';
import type * as Service from '../../examples/thrift/gen-nodejs/Cache.js';
import type * as Types from '../../examples/thrift/gen-nodejs/orlop_types.js';
import { packageFile } from '../../src/base/packageRoot.js';

// Not relative to this file, which also runs from dist/.
const require = createRequire(packageFile('examples', 'thrift', 'gen-nodejs', 'Cache.js'));

export const thrift = require('thrift') as typeof Thrift & {
  fromBigInt(value: bigint): Thrift.Int64;
  toBigInt(value: Thrift.Int64): bigint;
};
export const types = require('./orlop_types.js') as typeof Types;
const { Client } = require('./Cache.js') as typeof Service;

export type CacheClient = Service.Client;

export const PROTOCOLS = { binary: thrift.TBinaryProtocol, compact: thrift.TCompactProtocol };
export type ProtocolName = keyof typeof PROTOCOLS;
export const PROTOCOL_NAMES: readonly ProtocolName[] = ['binary', 'compact'];

/** The socket must not have connected yet. The library never fails a call when it closes. */
export function clientOn(socket: Socket, protocol: ProtocolName): CacheClient {
  const options = { transport: thrift.TFramedTransport, protocol: PROTOCOLS[protocol] };
  return thrift.createClient(Client, new thrift.Connection(socket, options));
}

function captureFrame(send: (transport: Thrift.TTransport) => void): Buffer {
  let frame: Buffer = Buffer.alloc(0);
  const onFlush = (bytes?: Buffer): void => {
    frame = bytes ?? frame;
  };
  send(new thrift.TFramedTransport(Buffer.alloc(0), onFlush));
  return frame;
}

/** The frame that the generated client sends for one call. */
export function frameOf(protocol: ProtocolName, call: (client: CacheClient) => unknown): Buffer {
  return captureFrame((transport) => call(new Client(transport, PROTOCOLS[protocol])));
}

/** The frame of a call that no generated client would send. */
export function messageOf(
  protocol: ProtocolName,
  name: string,
  writeFields: (output: Thrift.TProtocol) => void,
): Buffer {
  return captureFrame((transport) => {
    const output = new PROTOCOLS[protocol](transport);
    output.writeMessageBegin(name, thrift.Thrift.MessageType.CALL, 1);
    output.writeStructBegin('');
    writeFields(output);
    output.writeFieldStop();
    output.flush();
  });
}
