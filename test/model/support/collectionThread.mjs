/**
 * A worker of `core-collections.test.ts` in `test/stress`. It changes members of its own in shared
 * collections, so it knows what each must be, and floods another database to keep cleaners busy.
 */
import assert from 'node:assert/strict';
import { parentPort, workerData } from 'node:worker_threads';
import { storedKey } from '../../../dist/src/base/databases.js';
import { seededRandom } from '../../../dist/src/base/random.js';
import { requestFrame } from '../../../dist/src/protocol/request.js';
import { ResponseReader } from '../../../dist/src/protocol/responseReader.js';
import { STATUS } from '../../../dist/src/protocol/status.js';
import * as wire from '../../../dist/src/protocol/wire.js';
import { Store } from '../../../dist/src/store/store.js';

const { handle, index, seed, steps, members } = workerData;
const lane = Store.attach(handle).openLane(index);
const random = seededRandom(seed + index);
const reader = new ResponseReader();
const pause = new Int32Array(new SharedArrayBuffer(4));

/** Returns the body, or undefined if the key is absent. */
function call({ database = 1, ...request }) {
  const key = storedKey(database, Buffer.from(request.key));
  for (;;) {
    lane.push(1, 0x1ff, Date.now(), requestFrame({ id: 0, ...request, key }));
    let body;
    for (let result = -1; result !== 0; ) {
      result = lane.execute(Date.now());
      if (result === 2) Atomics.wait(pause, 0, 0, 1);
      if (!lane.next()) continue;
      reader.reset(lane.memory, lane.messageAt, lane.messageLength);
      reader.next();
      body = lane.memory.slice(reader.bodyAt, reader.bodyEnd);
    }
    if (reader.status === STATUS.BUSY) continue;
    assert.ok(reader.status <= STATUS.NOT_FOUND, `status ${reader.status}`);
    return reader.status === STATUS.OK ? body : undefined;
  }
}

/** The members have less than 120 bytes, so a length is one byte. */
const string = (...parts) => [parts.flat().length, ...parts.flat()];
const ONE = [...new Uint8Array(Float64Array.of(1).buffer)];

/** Returns the change in the number of elements. */
function edit(key, encoding, operation, flags = 0) {
  const body = call({
    opcode: wire.OP_EDIT,
    key,
    encoding,
    value: Uint8Array.from(operation),
    flags,
  });
  return body === undefined
    ? 0
    : Buffer.from(body).readInt32LE(8) - Buffer.from(body).readInt32LE(12);
}

function scoreOf(member) {
  const value = Uint8Array.of(wire.QUERY_FIND, ...member);
  const body = call({ opcode: wire.OP_ELEMENTS, key: 'z', encoding: wire.TYPE_SORTED_SET, value });
  // The score follows the count and the length.
  const at = wire.COLLECTION_HEADER_BYTES + 5;
  return body?.length > at ? Buffer.from(body).readDoubleLE(at) : undefined;
}

const scores = new Map();
let listed = 0;
for (let step = 0; step < steps; step++) {
  const name = `${index}:${random.below(members)}`;
  const member = [...Buffer.from(name)];
  const roll = random.below(10);
  assert.equal(scoreOf(member), scores.get(name));
  if (roll < 4) {
    edit(
      'z',
      wire.TYPE_SORTED_SET,
      [wire.EDIT_INCREMENT, ...string(ONE, member)],
      wire.FLAG_RETURN_OLD,
    );
    scores.set(name, (scores.get(name) ?? 0) + 1);
  } else if (roll < 6) {
    const change = edit('z', wire.TYPE_SORTED_SET, [wire.EDIT_REMOVE, ...string(member)]);
    assert.equal(change, scores.delete(name) ? -1 : 0);
  } else if (roll < 9) {
    const operation =
      random.below(2 * members) < listed
        ? [wire.EDIT_DROP_LEFT, 1, 0, 0, 0]
        : [wire.EDIT_PUSH_RIGHT, ...string(member)];
    listed += edit('l', wire.TYPE_LIST, operation);
  } else {
    const value = new Uint8Array(random.below(3000));
    call({ opcode: wire.OP_SET, database: 0, key: `${index} ${step}`, value });
  }
}
parentPort.postMessage({ scored: scores.size, listed });
