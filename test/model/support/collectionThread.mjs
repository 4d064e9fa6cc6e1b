/**
 * A worker of `core-collections.test.ts` in `test/stress`. It changes members of its own in shared
 * collections, so it knows what each must be, and floods another database to keep cleaners busy.
 */
import assert from 'node:assert/strict';
import { parentPort, workerData } from 'node:worker_threads';
import { seededRandom } from '../../../dist/src/base/random.js';
import * as elements from '../../../dist/src/protocol/elements.js';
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
function call(request) {
  for (;;) {
    lane.push(1, 0x1ff, Date.now(), requestFrame({ id: 0, database: 1, ...request }));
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

function edit(key, encoding, operation, flags = 0) {
  const value = elements.encodeOperations([operation]);
  const body = call({ opcode: wire.OP_EDIT, key, encoding, value, flags });
  return body && elements.decodeEditResult(body);
}

function scoreOf(member) {
  const value = elements.encodeQuery({ kind: 'find', member });
  const body = call({ opcode: wire.OP_ELEMENTS, key: 'z', encoding: wire.TYPE_SORTED_SET, value });
  const packed = body && elements.decodeElementsResult(body).packed;
  // The score follows the count and the length, which is one byte for these members.
  return packed?.length > 4 ? Buffer.from(packed).readDoubleLE(5) : undefined;
}

const scores = new Map();
let listed = 0;
for (let step = 0; step < steps; step++) {
  const name = `${index}:${random.below(members)}`;
  const member = Buffer.from(name);
  const roll = random.below(10);
  assert.equal(scoreOf(member), scores.get(name));
  if (roll < 4) {
    edit('z', wire.TYPE_SORTED_SET, { kind: 'increment', member, score: 1 }, wire.FLAG_RETURN_OLD);
    scores.set(name, (scores.get(name) ?? 0) + 1);
  } else if (roll < 6) {
    const removed = edit('z', wire.TYPE_SORTED_SET, { kind: 'remove', member })?.removed ?? 0;
    assert.equal(removed, Number(scores.delete(name)));
  } else if (roll < 9) {
    const operation =
      random.below(2 * members) < listed
        ? { kind: 'dropLeft', count: 1 }
        : { kind: 'pushRight', member };
    const { added, removed } = edit('l', wire.TYPE_LIST, operation);
    listed += added - removed;
  } else {
    const value = new Uint8Array(random.below(3000));
    call({ opcode: wire.OP_SET, database: 0, key: `${index} ${step}`, value });
  }
}
parentPort.postMessage({ scored: scores.size, listed });
