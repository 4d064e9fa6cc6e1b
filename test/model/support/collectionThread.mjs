/**
 * A worker of `coreCollections.test.ts` in `test/stress`. It changes members of its own in shared
 * collections, so it knows what each must be, and floods another database to keep cleaners busy.
 */
import assert from 'node:assert/strict';
import { parentPort, workerData } from 'node:worker_threads';
import { storedKey } from '../../../dist/src/base/databases.js';
import { seededRandom } from '../../../dist/src/base/random.js';
import { nextPartCursor, readPartRequest } from '../../../dist/src/protocol/parts.js';
import { requestFrame } from '../../../dist/src/protocol/request.js';
import { ResponseReader } from '../../../dist/src/protocol/responseReader.js';
import { STATUS } from '../../../dist/src/protocol/status.js';
import * as wire from '../../../dist/src/protocol/wire.js';
import { Store } from '../../../dist/src/store/store.js';
import { commandRunner } from '../../support/threadCommands.mjs';

const { handle, index, seed, steps, members } = workerData;
const store = Store.attach(handle);
const lane = store.openLane(index);
const run = commandRunner(store, lane, 1, Date.now);
const random = seededRandom(seed + index);
const reader = new ResponseReader();
const pause = new Int32Array(new SharedArrayBuffer(4));

function send(request) {
  do {
    lane.push(1, 0x1ff, Date.now(), request);
    for (let result = -1; result !== 0; ) {
      result = lane.execute(Date.now());
      if (result === 2) Atomics.wait(pause, 0, 0, 1);
      if (!lane.next()) continue;
      reader.reset(lane.memory, lane.messageAt, lane.messageLength);
      reader.next();
    }
  } while (reader.status === STATUS.BUSY);
  return reader.status;
}

const setRequest = (fields) => requestFrame({ id: 0, opcode: wire.OP_SET, ...fields });
const set = (key, value) => assert.equal(send(setRequest({ key, value })), STATUS.OK);

/** Copies the sorted set in parts. Returns false if writes have taken the snapshot's memory. */
function copyTo(name) {
  const [source, key] = ['z', name].map((it) => storedKey(1, Buffer.from(it)));
  let cursor = 0n;
  do {
    if (send(readPartRequest(source, cursor)) !== STATUS.OK) return false;
    cursor = nextPartCursor(reader);
    const part = { key, encoding: reader.encoding, value: reader.body().slice() };
    assert.equal(send(setRequest(part)), STATUS.OK);
  } while (cursor !== 0n);
  return true;
}

const NULL = '$-1\r\n';
const bulk = (score) => (score === undefined ? NULL : `$${`${score}`.length}\r\n${score}\r\n`);

/** With so many members, the tree of a set is built in steps. */
const NUMBERS = Array.from({ length: 900 }, (_, n) => `${n}`);

/** Overwrites a set now and then, while all threads build its tree. */
function usePackedSet(step) {
  if (step % 1000 === 0) {
    const text = NUMBERS.map((it) => String.fromCharCode(it.length) + it).join('');
    const value = Buffer.from(`....${text}`);
    value.writeUInt32LE(NUMBERS.length);
    const key = storedKey(1, Buffer.from('s'));
    assert.equal(send(setRequest({ key, value, encoding: wire.TYPE_SET })), STATUS.OK);
  }
  assert.equal(run('SISMEMBER', 's', NUMBERS[random.below(NUMBERS.length)]), ':1\r\n');
}

const scores = new Map();
let listed = 0;
for (let step = 0; step < steps; step++) {
  const n = random.below(members);
  // One member of each thread is too large for a leaf.
  const member = `${index}:${n}`.padEnd(n === 0 ? 1100 : 0);
  const roll = random.below(10);
  assert.equal(run('ZSCORE', 'z', member), bulk(scores.get(member)));
  if (step % 100 === 99 && copyTo(`copy ${index}`)) {
    for (const [name, score] of scores)
      assert.equal(run('ZSCORE', `copy ${index}`, name), bulk(score));
  }
  if (step % 10 === 0) usePackedSet(step);
  if (roll < 4) {
    scores.set(member, (scores.get(member) ?? 0) + 1);
    assert.equal(run('ZINCRBY', 'z', '1', member), bulk(scores.get(member)));
  } else if (roll < 6) {
    assert.equal(run('ZREM', 'z', member), `:${Number(scores.delete(member))}\r\n`);
  } else if (roll === 9) {
    set(`${index} ${step}`, new Uint8Array(random.below(3000)));
  } else if (random.below(2 * members) < listed) {
    if (roll === 6) listed -= Number(run('LREM', 'l', '-1', member).slice(1));
    else if (run('LPOP', 'l') !== NULL) listed--;
  } else if (roll === 6) {
    if (Number(run('LINSERT', 'l', 'AFTER', member, `${index}:1`).slice(1)) > 0) listed++;
  } else {
    run('RPUSH', 'l', member);
    listed++;
  }
}
parentPort.postMessage({ scored: scores.size, listed });
