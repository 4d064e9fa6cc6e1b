/**
 * The native protocol: its numbers, a request for each opcode, and the bodies that are not plain
 * values. The vectors of the specification cover the framing and the common responses.
 */

import { peerCallRequest } from '../../../../src/admin/peerCalls.js';
import { partRequest } from '../../../../src/cluster/durable/messages.js';
import { resyncRequest } from '../../../../src/cluster/remote/resyncRequest.js';
import { withholdRequest } from '../../../../src/cluster/remote/withholdRequest.js';
import { CLOCK_REQUEST } from '../../../../src/cluster/replication/clockMonitor.js';
import { decodeFence, encodeFence } from '../../../../src/cluster/replication/epochFence.js';
import * as watermark from '../../../../src/cluster/replication/watermarkCheck.js';
import { replicaCheckRequest } from '../../../../src/cluster/requests/delivery/delivery.js';
import {
  FOR_MASTER,
  indirectRequest,
} from '../../../../src/cluster/requests/forwarding/peerRequests.js';
import { gossipRequest } from '../../../../src/cluster/transport/controlLink.js';
import { RPC_TOPICS } from '../../../../src/cluster/transport/rpc.js';
import { u32At } from '../../../../src/protocol/bytes.js';
import * as changes from '../../../../src/protocol/changes.js';
import { COMMANDS } from '../../../../src/protocol/commands.js';
import { fragmentsOf, reassemble } from '../../../../src/protocol/fragments.js';
import { FrameWriter } from '../../../../src/protocol/frameWriter.js';
import {
  decodeHelloResponse,
  encodeHello,
  encodeHelloResponse,
  type HelloResponse,
  passwordToken,
} from '../../../../src/protocol/hello.js';
import { fillRequest, leaseRequest } from '../../../../src/protocol/leaseRequests.js';
import { lockRequest, unlockRequest } from '../../../../src/protocol/lock.js';
import * as pubsub from '../../../../src/protocol/pubsub.js';
import { type Request, requestFrame } from '../../../../src/protocol/request.js';
import { firstRequest } from '../../../../src/protocol/requestReader.js';
import { decodeCall, encodeCall, encodeLimits } from '../../../../src/protocol/resp/call.js';
import { responseMessage } from '../../../../src/protocol/response.js';
import { encodeSiblingWrite } from '../../../../src/protocol/siblings.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { transactionRequest } from '../../../../src/protocol/transactionBuilder.js';
import * as wire from '../../../../src/protocol/wire.js';
import { type CallLimitsData, forwardedUserOf } from '../../../../src/security/callLimits.js';
import { pageRequest } from '../../../../src/server/backup/pointInTimeReader.js';
import { turnRequest } from '../../../../src/services/blocking/peerWaiters.js';
import * as channels from '../../../../src/services/pubsub/requests.js';
import { writeChange } from '../../../support/changes.js';
import { START_MS } from '../../persistence/support/files.js';
import {
  BOOT_A,
  BOOT_B,
  bytesOf,
  CLUSTER,
  KEY,
  requestIn,
  responseIn,
  VERSION,
} from './fixtures.js';
import { type Format, mapValues, type Sample, type Samples, sample } from './golden.js';

const writeNumber = (value: number): Uint8Array => new Uint8Array(Uint32Array.of(value).buffer);

/** The numbers that a module exports under names that match. */
function numbersOf(module: object, pattern: RegExp): Record<string, number> {
  return Object.fromEntries(Object.entries(module).filter(([name]) => pattern.test(name)));
}

function numberSamples(numbers: Readonly<Record<string, number>>): Samples {
  return mapValues(numbers, (value) => sample(writeNumber, (bytes) => u32At(bytes, 0), value));
}

function framed(write: (writer: FrameWriter) => void): Uint8Array {
  const writer = new FrameWriter();
  write(writer);
  return writer.frame();
}

/** It must stay valid, if it is a command of clients. */
function requestSample(opcode: number, fields: Partial<Request>): Sample {
  const command = COMMANDS.find((it) => it.opcode === opcode);
  const { key = '', value = '', flags = 0, namespace = 0 } = fields;
  return {
    write: () => requestFrame({ ...fields, id: 1, opcode }),
    read(bytes) {
      const request = requestIn(bytes);
      const status = command && request.validate(command, namespace);
      return [request.opcode, request.flags, request.key(), request.value(), status];
    },
    meaning: [opcode, flags, Buffer.from(key), Buffer.from(value), command && STATUS.OK],
  };
}

const [key, value] = [KEY, bytesOf('value')];
const WITH_VERSION = { flags: wire.FLAG_VERSION, version: VERSION };
const CALL = {
  version: 3,
  watched: [{ key, version: VERSION }],
  commands: [['GET', 'key'].map(bytesOf)],
} as const;

const REQUESTS: Record<string, Partial<Request>> = {
  OP_HELLO: { key: 'name', value: encodeHello(passwordToken('user', 'password')) },
  OP_PING: { value },
  OP_IDENTIFY: {},
  OP_GET: { key, flags: wire.FLAG_WITH_META, level: wire.LEVEL_QUORUM, deadlineMs: 250 },
  OP_SET: { key, value, flags: wire.FLAG_TTL, ttlMs: 1000, encoding: wire.ENCODING_UTF8 },
  OP_DELETE: { key, ...WITH_VERSION },
  OP_TOUCH: { key, flags: wire.FLAG_EXPIRY, expiryMs: START_MS },
  OP_INCR: { key, flags: wire.FLAG_DELTA | wire.FLAG_INITIAL, delta: -1n, initial: 10n },
  OP_MERGE: { key, value, ...WITH_VERSION },
  OP_SCAN: { key, flags: wire.FLAG_CURSOR | wire.FLAG_LIMIT, cursor: 9n, limit: 100 },
  OP_CLEAR: { encoding: 4 },
  OP_CALL: { key, value: encodeCall(CALL) },
  OP_READ_CALL: { key, value: encodeCall(CALL) },
  OP_PUT_SIBLING: { key, value: encodeSiblingWrite(bytesOf('context'), value) },
  OP_JOIN_SIBLINGS: { key, value: bytesOf('register') },
  OP_LEASE: leaseRequest(key, 1000, VERSION),
  OP_FILL: fillRequest({ id: 0, opcode: wire.OP_SET, key, value }, VERSION),
  OP_PURGE: { key, ...WITH_VERSION },
  OP_SLOT_TABLE: { flags: wire.FLAG_VERSION, version: 7n },
  OP_TOPOLOGY: { flags: wire.FLAG_VERSION, version: 7n },
  OP_WATCH_TOPOLOGY: { flags: wire.FLAG_VERSION, version: 7n },
  OP_SESSION: { value: Uint8Array.of(1, 0, 0, 0) },
  OP_DUMP_SHARD: { namespace: wire.NAMESPACE_STRONG, flags: wire.FLAG_CURSOR, cursor: 3n },
  OP_PUBLISH: { key, value, flags: wire.FLAG_SHARDED },
  OP_SUBSCRIBE: { key, flags: wire.FLAG_PATTERN },
  OP_UNSUBSCRIBE: { key },
  OP_CHANNELS: { key, flags: wire.FLAG_SHARDED },
  OP_WATCH: { key, flags: wire.FLAG_EXACT },
  OP_UNWATCH: { key },
  OP_CHANGES: { flags: wire.FLAG_VERSION | wire.FLAG_CURSOR, version: 5n, cursor: 9n },
  OP_SYNC_CHANGES: {},
  OP_SYNC_EVICTIONS: {},
  OP_TXN: transactionRequest({ onSuccess: [{ op: 'get', key }] }),
  OP_COMPARE: { key, ...WITH_VERSION },
  OP_LOCK: lockRequest(key, 'a/secret', 1000, { wait: { holdMs: 100, attempt: 2 } }),
  OP_UNLOCK: unlockRequest(key, 'a/secret', 2n),
};

const OPCODES = numbersOf(wire, /^OP_/);

const LIMITS: CallLimitsData = {
  user: 'app',
  read: ['a:', ['b:', 2]],
  write: [''],
  denied: ['scan'],
  maxKeyBytes: 100,
  maxValueBytes: 200,
  maxWork: 300,
};

function writeForwardedCall(): Uint8Array {
  const limits = encodeLimits(
    bytesOf(JSON.stringify(LIMITS)),
    bytesOf('{"user":"app","address":"10.0.0.9"}'),
  );
  return requestFrame({
    id: 1,
    opcode: wire.OP_CALL,
    key,
    value: Buffer.concat([limits, encodeCall(CALL)]),
  });
}

const WATERMARK = { id: 'a', run: BOOT_A, round: 7, timeMs: START_MS };

const keyOf = (bytes: Uint8Array): unknown => [requestIn(bytes).opcode, requestIn(bytes).key()];

const PEER_REQUESTS: Samples = {
  OP_FENCE: {
    write: () => encodeFence(1, 'a', 6),
    read: decodeFence,
    meaning: { id: 1, epoch: 6, end: 29 },
  },
  OP_CLOCK: { write: () => CLOCK_REQUEST, read: keyOf, meaning: [wire.OP_CLOCK, bytesOf('')] },
  OP_FOR_MASTER: {
    write: () => FOR_MASTER,
    read: keyOf,
    meaning: [wire.OP_FOR_MASTER, bytesOf('')],
  },
  OP_INDIRECT: {
    write: () => indirectRequest('a', requestFrame({ id: 1, opcode: wire.OP_INCR, key })),
    read: (bytes) => [keyOf(bytes), keyOf(requestIn(bytes).value())],
    meaning: [
      [wire.OP_INDIRECT, bytesOf('a')],
      [wire.OP_INCR, key],
    ],
  },
  OP_AWAIT_TURN: {
    write: () => turnRequest(7, { key, type: wire.TYPE_LIST, ticket: 2 ** 50 }, false),
    read: keyOf,
    meaning: [wire.OP_AWAIT_TURN, key],
  },
  OP_DURABLE: {
    write: () => partRequest({ kind: 2, claim: 7, body: bytesOf('batch') }, 1),
    read: keyOf,
    meaning: [wire.OP_DURABLE, Uint8Array.of(2, 7, 0, 0, 0, 1, 0, 0, 0, 5, 0, 0, 0)],
  },
  OP_BACKUP_PAGE: {
    write: () => pageRequest({ id: 'copy', database: 2, masters: 7n, page: 3 }),
    read: keyOf,
    meaning: [wire.OP_BACKUP_PAGE, bytesOf('copy')],
  },
  OP_PEER_CALL: {
    write: () => peerCallRequest(bytesOf('{"name":"curve","args":null}')),
    read: keyOf,
    meaning: [wire.OP_PEER_CALL, bytesOf('')],
  },
  OP_CONTROL: {
    write: () =>
      gossipRequest({ to: 'b', from: 'a', bootId: '0123456789abcdef', body: bytesOf('ping') }),
    read: keyOf,
    meaning: [wire.OP_CONTROL, bytesOf('b')],
  },
  OP_CHECK_REPLICA: {
    write: () => replicaCheckRequest('0123456789abcdef', 'b'),
    read: keyOf,
    meaning: [wire.OP_CHECK_REPLICA, bytesOf('b')],
  },
  OP_RESYNC: {
    write: () => resyncRequest('west', 'a'),
    read: keyOf,
    meaning: [wire.OP_RESYNC, bytesOf('west/a')],
  },
  OP_CHECK_RESYNC: {
    write: () => resyncRequest('west', 'a', true),
    read: keyOf,
    meaning: [wire.OP_CHECK_RESYNC, bytesOf('west/a')],
  },
  OP_WITHHOLD: {
    write: () => withholdRequest({ lostUntilMs: 1000, databases: 5 }),
    read: (bytes) =>
      [wire.FLAG_VERSION, wire.FLAG_LIMIT].map((it) => firstRequest(bytes).field(it)),
    meaning: [1000n << 22n, 5n],
  },
  OP_FRAGMENT: {
    write: () => Buffer.concat([...fragmentsOf(bytesOf('frame'))]),
    read: (bytes) => reassemble([bytes]),
    meaning: bytesOf('frame'),
  },
  OP_CHECK_WATERMARK: sample(
    (check: watermark.WatermarkCheck) => watermark.watermarkRequest(check, 250),
    (bytes) => watermark.decodeWatermarkRequest(requestIn(bytes), bytes),
    { id: 'b', runId: BOOT_B, watermark: WATERMARK, topologyVersion: 7 },
  ),
  'OP_CALL: forwarded with limits': {
    write: writeForwardedCall,
    read: (bytes) => [forwardedUserOf(bytes, 0), decodeCall(requestIn(bytes).value())],
    meaning: ['app', CALL],
  },
};

const MESSAGE = { channel: key, isSharded: false, payload: value, encoding: 1 };

const messageSample = (message: pubsub.Message & { pattern?: Uint8Array }): Sample => ({
  write: () => framed((writer) => pubsub.encodeMessage(writer, message, message.pattern)),
  read: (bytes) => pubsub.readMessage(responseIn(bytes)),
  meaning: message,
});

const writeChannels = (result: number | channels.Names): Uint8Array =>
  responseMessage({
    id: 1,
    opcode: wire.OP_CHANNELS,
    status: STATUS.OK,
    body: channels.encodeResult(result),
  });

function changeSample(kind: number): Sample {
  const read = (bytes: Uint8Array): unknown => {
    const reader = new changes.ChangeReader(bytes);
    reader.next();
    return [reader.kind, reader.version(), reader.key()];
  };
  const write = () => framed((writer) => writeChange(writer, kind, VERSION, key));
  return { write, read, meaning: [kind, VERSION, key] };
}

export const REQUEST_FORMATS: readonly Format[] = [
  {
    name: 'protocol-numbers',
    samples: numberSamples({
      ...numbersOf(wire, /^(FLAG|TYPE|ENCODING|LEVEL|NAMESPACE|CLOSE)_/),
      ...numbersOf(wire, /^RESPONSE_(?!.*_(AT|BYTES)$)/),
      ...numbersOf(channels, /^FLAG_/),
    }),
  },
  { name: 'statuses', samples: numberSamples(STATUS) },
  { name: 'rpc-topics', samples: numberSamples(RPC_TOPICS) },
  {
    name: 'requests',
    // `raft-batches` has the requests of Raft, and those of the disk tier never leave their node.
    kinds: Object.keys(OPCODES).filter(
      (name) => !/^OP_(RAFT|LOCATE|PROMOTE|DROP_STUB)$/.test(name),
    ),
    samples: {
      ...mapValues(REQUESTS, (fields, name) => requestSample(OPCODES[name] ?? 0, fields)),
      ...PEER_REQUESTS,
    },
  },
  {
    name: 'responses',
    samples: {
      hello: sample(
        (hello: HelloResponse) => bytesOf(encodeHelloResponse(hello)),
        (bytes) => decodeHelloResponse(Buffer.from(bytes).toString()),
        {
          server: 'orlop/0.1.0',
          protocol: 1,
          maxKey: 100,
          maxValue: 200,
          maxFrame: 300,
          node: 'a',
          boot: BOOT_A,
          run: BOOT_B,
          session: true,
          expiresInMs: 400,
          cluster: { id: CLUSTER, number: 7, name: 'orlop' },
        },
      ),
      watermark: sample(
        (status: watermark.WatermarkStatus) =>
          responseMessage(watermark.watermarkResponse(1, status)),
        (bytes) => watermark.decodeWatermarkResponse(responseIn(bytes)),
        { generation: 2, ackedRound: 6, current: WATERMARK },
      ),
    },
  },
  {
    name: 'pub-sub',
    samples: {
      message: messageSample(MESSAGE),
      'sharded message': messageSample({ ...MESSAGE, isSharded: true }),
      'message for a pattern': messageSample({ ...MESSAGE, pattern: bytesOf('k*') }),
      receivers: sample(
        (count: number) => framed((writer) => pubsub.encodeReceivers(writer, 1, count)),
        (bytes) => pubsub.readReceivers(responseIn(bytes)),
        70_000,
      ),
      'count of subscriptions': sample(
        writeChannels,
        (bytes) => channels.decodeCount(responseIn(bytes)),
        70_000,
      ),
      'list of channels': sample(
        writeChannels,
        (bytes) => channels.decodeListing(responseIn(bytes)),
        ['a', 'bc'],
      ),
    },
  },
  { name: 'changes', samples: mapValues(numbersOf(changes, /^CHANGE_[A-Z]+$/), changeSample) },
];
