/** Raft's messages and log, and the commands and snapshots of the strong keyspace. */
import { FieldReader } from '../../../../src/base/fields.js';
import { ignore } from '../../../../src/base/ignore.js';
import type { AppendFile, WriteCallback } from '../../../../src/persistence/disk/appendFile.js';
import type { DataKeys } from '../../../../src/persistence/disk/encryption.js';
import { lockRequest, unlockRequest } from '../../../../src/protocol/lock.js';
import { type Request, requestFrame } from '../../../../src/protocol/request.js';
import { responseMessage } from '../../../../src/protocol/response.js';
import { STATUS } from '../../../../src/protocol/status.js';
import {
  readTransaction,
  transactionRequest,
} from '../../../../src/protocol/transactionBuilder.js';
import * as wire from '../../../../src/protocol/wire.js';
import { publicOwner } from '../../../../src/strong/lockQueues.js';
import { readMessage, TYPES, writeMessage } from '../../../../src/strong/raft/codec.js';
import type { Entry } from '../../../../src/strong/raft/types.js';
import { StateMachine } from '../../../../src/strong/stateMachine.js';
import { FileStorage, readRaftFile, type SavedReplica } from '../../../../src/strong/storage.js';
import {
  decodeRaftRequest,
  NODE_STATES,
  type NodeState,
  RaftTransport,
} from '../../../../src/strong/transport.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { START_MS, versionAt } from '../../persistence/support/files.js';
import {
  bytesOf,
  CLUSTER,
  countingRandom,
  fieldsOf,
  plainAndEncrypted,
  requestIn,
  responseIn,
} from './fixtures.js';
import { type Format, mapValues, type Sample, samples } from './golden.js';

const configuration = { voters: ['a', 'b'], learners: ['c'] };
const entryOf = (term: number, data: string): Entry => ({
  term,
  data: bytesOf(data),
  configuration: undefined,
});
const CHANGE: Entry = { ...entryOf(4, ''), configuration };
const term = 5;

const REPLICA: SavedReplica = {
  cluster: CLUSTER,
  generation: START_MS,
  id: 'a',
  state: {
    term: 4,
    votedFor: 'b',
    snapshot: { index: 10, term: 3, configuration, data: bytesOf('snapshot') },
    entries: [CHANGE, entryOf(4, 'replaced')],
  },
};

/** A state, the mark that the file is complete, an update that replaces an entry, a clean end. */
function writeRaftLog(keys: DataKeys): Uint8Array {
  const blocks: Uint8Array[] = [];
  const append = (bytes: Uint8Array, done: WriteCallback): void => {
    blocks.push(bytes);
    done();
  };
  const succeed = (done: () => void): void => done();
  const file: AppendFile = {
    append,
    createReplacement: append,
    appendToReplacement: append,
    commitReplacement: succeed,
    close: succeed,
  };
  const log = { debug: ignore, info: ignore, warn: ignore, error: ignore };
  const deps = { file, keys, log, random: countingRandom(), timers: new ManualTimers() };
  const storage = new FileStorage(deps, new Map([[3, REPLICA]]));
  storage.flush();
  storage.saveUpdate(3, { term, votedFor: 'a', firstIndex: 12, entries: [entryOf(term, 'new')] });
  storage.flush();
  storage.close(ignore);
  return Buffer.concat(blocks);
}

function raftLogSample(keys: DataKeys): Sample {
  const state = { ...REPLICA.state, term, votedFor: 'a', entries: [CHANGE, entryOf(term, 'new')] };
  return {
    write: () => writeRaftLog(keys),
    read: (bytes) => readRaftFile(bytes, keys, 'cluster.raft'),
    meaning: new Map([[3, { ...REPLICA, state }]]),
  };
}

function batchSample(state: NodeState): Sample {
  const sender = { cluster: CLUSTER, id: 'a', state };
  const messages = [0, 3].map((shard) => ({
    shard,
    generation: START_MS,
    message: { type: 'timeoutNow', term } as const,
  }));
  const write = (): Uint8Array => {
    const frames: Uint8Array[] = [];
    const transport = new RaftTransport({
      sender: () => sender,
      sendFrame: (_, frame) => frames.push(frame),
    });
    for (const message of messages) transport.send('b', message);
    transport.flush(true);
    return Buffer.concat(frames);
  };
  return {
    write,
    read: (bytes) => decodeRaftRequest(requestIn(bytes).value()),
    meaning: { sender, messages },
  };
}

/** As `Replica` proposes it: the cluster time, the wall clock, and the request if there is one. */
function commandOf(timeMs: number, request?: Request): Uint8Array {
  const times = new Uint8Array(Float64Array.of(timeMs, START_MS).buffer);
  return request === undefined ? times : Buffer.concat([times, requestFrame(request)]);
}

function strong(opcode: number, fields: Partial<Request> = {}): Request {
  return { id: 0, opcode, namespace: wire.NAMESPACE_STRONG, key: 'n', ...fields };
}

const WAIT = { wait: { holdMs: 100, attempt: 2 } };
const [HOLDER, WAITER] = [publicOwner('a/secret'), publicOwner('b/secret')];

/** A shard with a counter that has an author, and a lock that has a waiter. */
function shard(): StateMachine {
  const machine = new StateMachine(1, bytesOf(''));
  const set = strong(wire.OP_SET, { flags: wire.FLAG_AUTHOR, author: 77, encoding: 1, value: '1' });
  machine.apply(1, commandOf(100, set));
  machine.apply(2, commandOf(100, lockRequest('job', 'a/secret', 1000)));
  machine.apply(3, commandOf(100, lockRequest('job', 'b/secret', 2000, WAIT)));
  return machine;
}

/** The number of waiters, and the value, log index and remaining TTL of each key. */
function describeShard(machine: StateMachine): unknown {
  const items = ['n', 'job'].map((key) => {
    const { item } = machine.read(requestFrame(strong(wire.OP_GET, { key })));
    if (item === undefined) return undefined;
    const { version, ttlMs } = machine.keyEntryOf(item);
    return [item.value, Number(version - versionAt(START_MS)), ttlMs];
  });
  return { n: items[0], job: items[1], waiters: machine.waiters };
}

const SHARD = { n: ['1', 1, undefined], job: [HOLDER, 2, 1000], waiters: 1 };

/** All replicas must give a command the same effect, so that is its meaning. */
function commandSample([command, changes]: readonly [Uint8Array, object]): Sample {
  const read = (bytes: Uint8Array): unknown => {
    const machine = shard();
    machine.apply(4, bytes);
    return describeShard(machine);
  };
  return { write: () => command, read, meaning: { ...SHARD, ...changes } };
}

const TRANSACTION = transactionRequest({
  compare: [
    { key: 'n', value: '1' },
    { key: 'n', absent: false },
  ],
  onSuccess: [{ op: 'incr', key: 'n', by: 2 }],
  onFailure: [{ op: 'del', key: 'n' }],
});
const WITH_TTL = { flags: wire.FLAG_TTL, ttlMs: 500 };

function writeTransactionResponse(): Uint8Array {
  const machine = shard();
  const outcome = machine.apply(4, commandOf(100, TRANSACTION)) ?? { status: STATUS.OK };
  return responseMessage(machine.responseFor(1, wire.OP_TXN, 0, outcome));
}

export const STRONG_FORMATS: readonly Format[] = [
  {
    name: 'raft-messages',
    kinds: TYPES,
    samples: samples(fieldsOf(writeMessage), (bytes) => readMessage(new FieldReader(bytes)), {
      preVote: { type: 'preVote', term, lastIndex: 12, lastTerm: 4 },
      preVoteResponse: { type: 'preVoteResponse', term, granted: true },
      requestVote: { type: 'requestVote', term, lastIndex: 12, lastTerm: 4, isTransfer: true },
      voteGranted: { type: 'voteGranted', term },
      appendEntries: {
        type: 'appendEntries',
        term,
        prevIndex: 10,
        prevTerm: 3,
        commitIndex: 9,
        entries: [CHANGE, entryOf(term, 'command')],
      },
      appendAccepted: { type: 'appendAccepted', term, matchIndex: 12 },
      appendRejected: { type: 'appendRejected', term, prevIndex: 10, hintIndex: 8 },
      heartbeat: { type: 'heartbeat', term, commitIndex: 9, readRound: 2 },
      heartbeatResponse: { type: 'heartbeatResponse', term, readRound: 2 },
      installSnapshot: {
        type: 'installSnapshot',
        term,
        lastIndex: 10,
        lastTerm: 3,
        configuration,
        offset: 64,
        done: true,
        chunk: bytesOf('chunk'),
      },
      snapshotResponse: { type: 'snapshotResponse', term, lastIndex: 10, offset: 64 },
      readIndex: { type: 'readIndex', term, context: 7 },
      readIndexResponse: {
        type: 'readIndexResponse',
        term,
        context: 7,
        commitIndex: 9,
        commitTerm: 3,
      },
      timeoutNow: { type: 'timeoutNow', term },
    }),
  },
  {
    name: 'raft-batches',
    samples: Object.fromEntries(NODE_STATES.map((state) => [state, batchSample(state)])),
  },
  { name: 'raft-log', samples: plainAndEncrypted(raftLogSample) },
  {
    name: 'strong-commands',
    samples: mapValues<readonly [Uint8Array, object], Sample>(
      {
        'time, which ends a lease': [commandOf(1100), { job: [WAITER, 4, 1000], waiters: 0 }],
        set: [
          commandOf(100, strong(wire.OP_SET, { ...WITH_TTL, value: 'v' })),
          { n: ['v', 4, 500] },
        ],
        delete: [commandOf(100, strong(wire.OP_DELETE)), { n: undefined }],
        touch: [commandOf(100, strong(wire.OP_TOUCH, WITH_TTL)), { n: ['1', 4, 500] }],
        incr: [
          commandOf(100, strong(wire.OP_INCR, { flags: wire.FLAG_DELTA, delta: -3n })),
          { n: ['-2', 4, undefined] },
        ],
        txn: [commandOf(100, TRANSACTION), { n: ['3', 4, undefined] }],
        lock: [commandOf(100, lockRequest('job', 'c/secret', 1000, WAIT)), { waiters: 2 }],
        unlock: [
          commandOf(100, unlockRequest('job', 'a/secret')),
          { job: [WAITER, 4, 2000], waiters: 0 },
        ],
      },
      commandSample,
    ),
  },
  {
    name: 'strong-state',
    samples: {
      snapshot: {
        write: () => shard().serialize(),
        read(bytes) {
          const machine = new StateMachine(1, bytes);
          return [describeShard(machine), machine.serialize()];
        },
        meaning: [SHARD, shard().serialize()],
      },
      'dump, of which the first set has an author': {
        write: () => shard().dump(),
        read: (bytes) => [requestIn(bytes).key(), requestIn(bytes).field(wire.FLAG_AUTHOR)],
        meaning: [bytesOf('n'), 77n],
      },
      'response to a transaction': {
        write: writeTransactionResponse,
        read: (bytes) => readTransaction(responseIn(bytes)).succeeded,
        meaning: true,
      },
    },
  },
];
