/** The writes and reads between replicas, which a real core produces and consumes. */

import { requestsOf } from '../../../../src/cluster/repair/batches.js';
import {
  decodeFence,
  encodeFence,
  isQuiet,
  setQuiet,
} from '../../../../src/cluster/replication/epochFence.js';
import {
  decodeReplicaResponse,
  mergeRequest,
  quorumPeekRequest,
  type ReplicaResponse,
} from '../../../../src/cluster/replication/replicaRequests.js';
import { encodeReplicatedWrite } from '../../../../src/cluster/replication/replicatedWrite.js';
import { PAGE_HEADER_BYTES, walkRequest } from '../../../../src/pipeline/walk.js';
import { FrameWriter } from '../../../../src/protocol/frameWriter.js';
import { type Request, requestFrame } from '../../../../src/protocol/request.js';
import * as wire from '../../../../src/protocol/wire.js';
import { pack, TINY_TREES } from '../../../support/collections.js';
import { describeKey, edit, transact } from '../../../support/edits.js';
import type { Operation } from '../../../support/elements.js';
import { decodeElements } from '../../../support/packedElements.js';
import { recordOf, streamRecords } from '../../../support/records.js';
import { MIB, Rig, START_MS } from '../../../support/rig.js';
import { bytesOf, KEY, responseIn, VERSION } from './fixtures.js';
import type { Format, Sample, Samples } from './golden.js';

const EXPIRY_MS = START_MS + 60_000;
const SET = { key: 'set', encoding: wire.TYPE_SET };
const LIST = { key: 'list', encoding: wire.TYPE_LIST };
const MEMBERS = Array.from({ length: 20 }, (_, n) => ({ member: bytesOf(`member ${n}`) }));

const frameOf = (opcode: number, fields: Partial<Request> = {}): Uint8Array =>
  requestFrame({ id: 1, opcode, ...fields });

function respond(rig: Rig, frame: Uint8Array): Uint8Array {
  return Buffer.concat(rig.send(frame).map(({ bytes }) => bytes));
}

/** A replica with a string, and a set and a list that are large enough for edit records. */
function replica(): Rig {
  const rig = new Rig({ feedBytes: 4 * MIB, treeShape: TINY_TREES });
  rig.nowMs = START_MS + 10;
  const flags = wire.FLAG_VERSION | wire.FLAG_EXPIRY;
  const item = { flags, version: VERSION, expiryMs: EXPIRY_MS };
  rig.send(frameOf(wire.OP_MERGE, { ...item, key: KEY, value: 'old', encoding: 1 }));
  rig.send(frameOf(wire.OP_MERGE, { ...item, ...SET, value: pack(wire.TYPE_SET, MEMBERS) }));
  rig.send(frameOf(wire.OP_MERGE, { ...item, ...LIST, value: pack(wire.TYPE_LIST, MEMBERS) }));
  return rig;
}

/** The value of the string, and the size of the set. */
function contentsOf(rig: Rig): unknown {
  return [rig.get(KEY), describeKey(rig, SET.key)?.count ?? 0];
}

function applyToReplica(bytes: Uint8Array): unknown {
  const rig = replica();
  rig.send(bytes);
  return contentsOf(rig);
}

/** The bytes that replicate a client's write. Their meaning is the other replica's contents. */
function writeSample(request: Uint8Array | ((rig: Rig) => void), meaning: unknown): Sample {
  const write = (): Uint8Array => {
    const [rig, writer] = [replica(), new FrameWriter()];
    rig.store.publish(true, 'log');
    const feed = rig.arena.openFeed(0);
    if (request instanceof Uint8Array) rig.send(request);
    else request(rig);
    while (feed.next()) encodeReplicatedWrite(writer, 1, feed, START_MS);
    return writer.frame();
  };
  return { write, read: applyToReplica, meaning };
}

/** A frame of a thread's stream, with a put and an edit. */
const RECORDS: Sample = {
  write: () => {
    const rig = replica();
    rig.store.publish(true, 'log');
    const feed = rig.arena.openFeed(0);
    rig.send(frameOf(wire.OP_SET, { key: KEY, value: 'new' }));
    edit(rig, wire.TYPE_SET, SET.key, [{ kind: 'put', member }]);
    const fence = encodeFence(1, 'a', 6);
    setQuiet(fence, true);
    const parts = [fence];
    // The padding of a record has whatever was in the ring.
    while (feed.next())
      parts.push(recordOf(feed).fill(0, feed.valueAt + feed.valueLength - feed.recordAt));
    return Buffer.concat(parts);
  },
  read: (bytes) => {
    const rig = replica();
    streamRecords(rig, bytes.subarray(decodeFence(bytes)?.end));
    return [isQuiet(bytes), contentsOf(rig)];
  },
  meaning: [true, ['new', 21]],
};

const ITEM: ReplicaResponse = {
  id: 'a',
  version: VERSION,
  tombstone: false,
  evictionWatermark: 0n,
  clearVersion: undefined,
  encoding: 1,
  ttlMs: 59_990,
  expiryMs: EXPIRY_MS,
  value: bytesOf('old'),
};
const PEEK = quorumPeekRequest(KEY, wire.LEVEL_QUORUM, 7);
const readPeek = (bytes: Uint8Array): unknown => decodeReplicaResponse('a', responseIn(bytes));

/** Repair compares the fingerprints that follow the key and the version. */
function fingerprintSample(key: string): Sample {
  return {
    write: () =>
      responseIn(respond(replica(), frameOf(wire.OP_SCAN, { flags: wire.FLAG_PEEK, key }))).body(),
    read: (bytes) => [bytes.subarray(2, 5), Buffer.from(bytes).readBigUInt64LE(5), bytes.length],
    meaning: [bytesOf(key), VERSION, 17],
  };
}

const WALKS: Samples = {
  walk: {
    write: () =>
      walkRequest(
        { ranges: [bytesOf(''), bytesOf('l')], mask: Uint8Array.of(1) },
        { kind: 'offers' },
        0n,
      ),
    read: (bytes) =>
      requestsOf(responseIn(respond(replica(), bytes)).body().subarray(PAGE_HEADER_BYTES)).length,
    meaning: 1,
  },
  // Replicas compare digests, so the hash function and the choice of leaves are part of the format.
  'walk: digests': {
    write: () => {
      const rig = replica();
      rig.send(walkRequest({ leafBits: 2 }, { kind: 'digests', version: VERSION + 1n }, 0n));
      const words = [...rig.arena.digests.entries()].filter(([, word]) => word !== 0);
      return new Uint8Array(Int32Array.from(words.flat()).buffer);
    },
    read: ({ length }) => length / 16,
    meaning: 3,
  },
};

const member = bytesOf('new');

function editSample(operation: Operation, meaning: unknown): Sample {
  return writeSample((rig) => edit(rig, wire.TYPE_SET, SET.key, [operation]), meaning);
}

/** The meaning is the length of the list, and its first and last element. */
function listSample(operation: Operation | string[], meaning: unknown): Sample {
  const read = (bytes: Uint8Array): unknown => {
    const rig = replica();
    rig.send(bytes);
    const packed = describeKey(rig, LIST.key, 99)?.packed as Uint8Array;
    const names = decodeElements(wire.TYPE_LIST, packed).map((it) => `${Buffer.from(it.member)}`);
    return [names.length, names[0], names.at(-1)];
  };
  const [name = '', ...rest] = Array.isArray(operation) ? operation : [];
  const sample = writeSample((rig) => {
    if (Array.isArray(operation)) transact(rig, LIST.key, (key) => [[name, key, ...rest]]);
    else edit(rig, wire.TYPE_LIST, LIST.key, [operation]);
  }, meaning);
  return { ...sample, read };
}

const EDITS: Samples = {
  edit: editSample({ kind: 'put', member }, ['old', 21]),
  'edit: remove': editSample({ kind: 'remove', member: bytesOf('member 1') }, ['old', 19]),
  'edit: push left': listSample({ kind: 'pushLeft', member }, [21, 'new', 'member 19']),
  'edit: push right': listSample({ kind: 'pushRight', member }, [21, 'member 0', 'new']),
  'edit: drop left': listSample({ kind: 'dropLeft', count: 2 }, [18, 'member 2', 'member 19']),
  'edit: drop right': listSample({ kind: 'dropRight', count: 2 }, [18, 'member 0', 'member 17']),
  'edit: set': listSample({ kind: 'set', index: -1, member }, [20, 'member 0', 'new']),
  'edit: insert': listSample(['LINSERT', 'AFTER', 'member 19', 'new'], [21, 'member 0', 'new']),
  'edit: remove range': listSample(['LREM', '1', 'member 19'], [19, 'member 0', 'member 18']),
};

export const REPLICATION_FORMATS: readonly Format[] = [
  { name: 'record-stream', samples: { 'quiet frame': RECORDS } },
  {
    name: 'replication',
    samples: {
      put: writeSample(
        frameOf(wire.OP_SET, { key: KEY, value: 'new', flags: wire.FLAG_TTL, ttlMs: 1000 }),
        ['new', 20],
      ),
      remove: writeSample(frameOf(wire.OP_DELETE, { key: KEY }), [undefined, 20]),
      clear: writeSample(frameOf(wire.OP_CLEAR), [undefined, 0]),
      ...EDITS,
      ...WALKS,
      'read repair': {
        write: () =>
          mergeRequest(KEY, { ...ITEM, version: VERSION + 1n, value: bytesOf('new') }, START_MS),
        read: applyToReplica,
        meaning: ['new', 20],
      },
      'quorum read': {
        write: () => PEEK,
        read: (bytes) => readPeek(respond(replica(), bytes)),
        meaning: ITEM,
      },
      'response to a quorum read': {
        write: () => respond(replica(), PEEK),
        read: readPeek,
        meaning: ITEM,
      },
      'fingerprint of a string': fingerprintSample('key'),
      'fingerprint of a large collection': fingerprintSample('set'),
    },
  },
];
