/** Describes native requests to the `RequestMonitor`. They have not been validated yet. */
import { asBuffer } from '../../base/asBuffer.js';
import { databaseOf, nameOf } from '../../base/databases.js';
import { commandOf, isCall, usesDatabase } from '../../protocol/commands.js';
import { innerValueOf } from '../../protocol/compression.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { CallReader, hasWatches } from '../../protocol/resp/call.js';
import { ArgumentReader } from '../../protocol/resp/command.js';
import * as wire from '../../protocol/wire.js';
import {
  type ArrivingRequest,
  MAX_SHOWN_ARGUMENTS,
  type MonitoredClient,
  type RequestMonitor,
} from './requestMonitor.js';

/** The bodies of other requests are structures of the protocol. */
const WITH_VALUE: readonly number[] = [wire.OP_SET, wire.OP_FILL, wire.OP_PUBLISH];
const MAX_NAME_BYTES = 32;

export function offerFrame(monitor: RequestMonitor, from: MonitoredClient, frame: Uint8Array) {
  for (const reader = new RequestReader(frame); reader.next(); ) {
    const command = commandOf(reader.opcode);
    // This leaves out the handshake, which has the credentials.
    if (command?.category === undefined) continue;
    const request = describe(command.name, frame, reader);
    monitor.offer(from, isCall(reader.opcode) ? describeCall(request, frame, reader) : request);
  }
}

function describe(command: string, frame: Uint8Array, reader: RequestReader): ArrivingRequest {
  const { opcode, keyAt, valueAt, end, encoding } = reader;
  const isStrong = reader.namespace === wire.NAMESPACE_STRONG;
  const stored = frame.subarray(keyAt, valueAt);
  const hasDatabase = usesDatabase(opcode) && !isStrong;
  const name = hasDatabase ? nameOf(stored) : stored;
  const keys = name.length > 0 ? [name] : [];
  if (opcode === wire.OP_TXN) {
    const steps = frame.subarray(valueAt, end);
    for (const step = new RequestReader(steps); step.next(); )
      if (step.valueAt > step.keyAt) keys.push(steps.subarray(step.keyAt, step.valueAt));
  }
  const value = WITH_VALUE.includes(opcode) ? frame.subarray(valueAt, end) : undefined;
  const args = value ? [name, value] : keys;
  let database = hasDatabase ? databaseOf(stored) : 0;
  if (opcode === wire.OP_CLEAR) database = Math.max(0, encoding - 1);
  const shown = {
    args,
    argumentCount: args.length,
    messagePack: value && messagePackIn(value, encoding),
  };
  return { command, database, isStrong, keys, ...shown, hasOnlyOwnData: true };
}

function messagePackIn(value: Uint8Array, encoding: number): Uint8Array | undefined {
  const inner = innerValueOf({ value, encoding });
  return inner.encoding === wire.ENCODING_MSGPACK ? value.subarray(inner.at) : undefined;
}

/** A call of one command, as Orlop's clients send, is shown as that command. */
function describeCall(
  request: ArrivingRequest,
  frame: Uint8Array,
  { valueAt, end }: RequestReader,
): ArrivingRequest {
  if (hasWatches(frame, valueAt, end)) return request;
  const call = new CallReader(frame, valueAt, end);
  if (!call.next() || !call.isAtEnd) return request;
  const reader = new ArgumentReader().reset(frame, call.commandAt, call.commandEnd);
  if (!reader.next()) return request;
  const nameEnd = Math.min(reader.end, reader.at + MAX_NAME_BYTES);
  const name = asBuffer(frame).toString('latin1', reader.at, nameEnd).toLowerCase();
  // A mistaken name, such as `SET key value`, could hold a secret.
  const command = /^[a-z_.]+$/.test(name) ? name : 'unknown';
  const args: Uint8Array[] = [];
  while (args.length < MAX_SHOWN_ARGUMENTS && reader.next())
    args.push(frame.subarray(reader.at, reader.end));
  const argumentCount = Math.max(reader.count - 1, args.length);
  // Only the command table, in a higher layer, knows which other arguments are keys.
  return { ...request, command, args, argumentCount, hasOnlyOwnData: false };
}
