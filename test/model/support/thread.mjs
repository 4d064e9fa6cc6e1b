/**
 * Worker of the multi-threaded stress tests. It runs random requests on its own lane, checks every
 * response, throws at the first invalid one, and finally posts a report.
 *
 * A value encodes its key, its writer and that writer's sequence number, and the remaining bytes
 * are derived from them, so torn or misplaced values are detected. The worker remembers the last
 * observation of each key. Later reads must return a higher version, or the same version and value,
 * and a writer's sequence numbers must never decrease.
 *
 *
 *
 * Increments and compare-and-sets are logged, so that the test can merge the logs of all workers
 * and check that each took effect exactly once.
 */
import { parentPort, workerData } from 'node:worker_threads';
import { Store } from '../../../dist/src/store/store.js';

const OP = { GET: 0x10, SET: 0x11, DELETE: 0x12, TOUCH: 0x13, INCR: 0x14, MERGE: 0x15, SCAN: 0x16 };
const CLEAR = 0x17;
const FLAG = { TTL: 1, VERSION: 2, IF_ABSENT: 256, RETURN_OLD: 2048, WITH_META: 4096 };
const RESPONSE_VERSION = 1;
const RESPONSE_TTL = 2;
const RESPONSE_CURSOR = 4;
const RESPONSE_HAS_VALUE = 16;
const HEADER = 16;
const ALL_PERMISSIONS = 0x1ff;
/** Operations that a worker still runs after its clear, even if it is asked to stop. */
const OPERATIONS_AFTER_CLEAR = 1000;

const { handle, laneIndex, writer, seed, options, shared } = workerData;
const {
  operations,
  hotKeys,
  tailKeys,
  counters,
  mergeKeys,
  largest,
  clears,
  mix: mixName,
} = options;
/** Shared with the test: the operation count of each lane, followed by the stop flag. */
const progress = new Int32Array(shared);
const STOP = progress.length - 1;

const store = Store.attach(handle);
const lane = store.openLane(laneIndex);
/** The memory that holds the current message. Each arena has its own. */
let memory = lane.memory;
let view = new DataView(lane.buffer);

let state = seed >>> 0;
/** 32 random bits (mulberry32). */
function random() {
  state = (state + 0x6d2b79f5) | 0;
  let word = Math.imul(state ^ (state >>> 15), 1 | state);
  word = (word + Math.imul(word ^ (word >>> 7), 61 | word)) ^ word;
  return (word ^ (word >>> 14)) >>> 0;
}
const below = (limit) => random() % limit;

const utf8 = new TextEncoder();
const VALUE_KEYS = hotKeys + tailKeys;
const keys = [];
for (let key = 0; key < VALUE_KEYS + counters + mergeKeys; key++) {
  const kind =
    key < hotKeys ? 'hot' : key < VALUE_KEYS ? 'tail' : key < VALUE_KEYS + counters ? 'n' : 'm';
  keys.push(utf8.encode(`${kind}:${key}:${'.'.repeat((key * 7) % 40)}`));
}

/** The last observation of each key. Version 0 means none. */
const seenHigh = new Uint32Array(keys.length);
const seenLow = new Uint32Array(keys.length);
const seenWriter = new Uint32Array(keys.length);
const seenSequence = new Uint32Array(keys.length);

const BATCH = 200;
const kinds = new Uint8Array(BATCH);
const keyOf = new Uint32Array(BATCH);
const sequenceOf = new Uint32Array(BATCH);
const expectedHigh = new Uint32Array(BATCH);
const expectedLow = new Uint32Array(BATCH);

const frame = new Uint8Array(BATCH * 200 + 4 * largest + 65_536);
const out = new DataView(frame.buffer);
let end = 0;
let sequence = 0;
const log = { counts: [], swaps: [] };
const done = { operations: 0, hits: 0, misses: 0, waits: 0, busy: 0, stallMs: 0 };

const mix = (key, by, nth) =>
  (Math.imul(key + 1, 0x9e3779b1) ^ Math.imul(by + 7, 0x85ebca6b) ^ Math.imul(nth, 0xc2b2ae35)) | 0;

function fail(message, detail) {
  throw new Error(
    `lane ${laneIndex} seed ${seed} after ${done.operations}: ${message} ${JSON.stringify(detail)}`,
  );
}

function valueLength() {
  const roll = below(1000);
  if (roll < 900) return HEADER + below(100);
  if (roll < 995) return HEADER + below(1200);
  return HEADER + below(largest - HEADER);
}

function writeValue(at, key, nth, length) {
  out.setUint32(at, key, true);
  out.setUint32(at + 4, writer, true);
  out.setUint32(at + 8, nth, true);
  out.setUint32(at + 12, length, true);
  let word = mix(key, writer, nth);
  let offset = at + HEADER;
  for (; offset + 4 <= at + length; offset += 4) {
    word = (Math.imul(word, 1_664_525) + 1_013_904_223) | 0;
    out.setInt32(offset, word, true);
  }
  for (; offset < at + length; offset++) frame[offset] = nth;
}

/** Outputs of `readValue`, which checks that the bytes are an intact value of `key`. */
let readWriter = 0;
let readSequence = 0;
function readValue(at, limit, key) {
  const length = limit - at;
  if (length < HEADER) fail('value too short', { key, length });
  readWriter = view.getUint32(at + 4, true);
  readSequence = view.getUint32(at + 8, true);
  if (view.getUint32(at, true) !== key)
    fail('value belongs to another key', { key, actual: view.getUint32(at, true) });
  if (view.getUint32(at + 12, true) !== length) fail('wrong value length', { key, length });
  let word = mix(key, readWriter, readSequence);
  let offset = at + HEADER;
  for (; offset + 4 <= limit; offset += 4) {
    word = (Math.imul(word, 1_664_525) + 1_013_904_223) | 0;
    if (view.getInt32(offset, true) !== word)
      fail('torn value', { key, offset: offset - at, length });
  }
  for (; offset < limit; offset++) {
    if (memory[offset] !== (readSequence & 0xff)) fail('torn value tail', { key });
  }
}

/** Appends a request to the frame. Each field is a [low, high] pair of 32-bit words. */
function put(id, op, flags, key, fields, valueBytes) {
  const name = key < 0 ? keys[0].subarray(0, 0) : keys[key];
  const at = end;
  let offset = at + 20;
  for (const [low, high] of fields) {
    out.setUint32(offset, low, true);
    out.setUint32(offset + 4, high, true);
    offset += 8;
  }
  frame.set(name, offset);
  offset += name.length;
  if (valueBytes > 0) writeValue(offset, key, sequenceOf[id], valueBytes);
  offset += valueBytes;
  out.setUint32(at, offset - at, true);
  out.setUint32(at + 4, id, true);
  out.setUint32(at + 8, op, true);
  out.setUint16(at + 12, flags, true);
  out.setUint16(at + 14, name.length, true);
  out.setUint32(at + 16, 0, true);
  end = offset;
  kinds[id] = op;
  keyOf[id] = key < 0 ? 0xffffffff : key;
}

const anyKey = () => (below(2) === 0 ? below(hotKeys) : hotKeys + below(tailKeys));
const ttl = () => [1 + below(40), 0];

function putSet(id) {
  sequenceOf[id] = ++sequence;
  const roll = below(20);
  const old = roll < 3 ? FLAG.RETURN_OLD : 0;
  if (roll === 3)
    return put(id, OP.SET, FLAG.WITH_META | FLAG.IF_ABSENT, anyKey(), [], valueLength());
  if (roll < 6) return put(id, OP.SET, FLAG.WITH_META | FLAG.TTL, anyKey(), [ttl()], valueLength());
  return put(id, OP.SET, FLAG.WITH_META | old, anyKey(), [], valueLength());
}

/** Appends a compare-and-set on the last observed version. */
function putSwap(id) {
  const key = below(hotKeys);
  sequenceOf[id] = ++sequence;
  expectedHigh[id] = seenHigh[key];
  expectedLow[id] = seenLow[key];
  const version = [seenLow[key], seenHigh[key]];
  put(id, OP.SET, FLAG.WITH_META | FLAG.VERSION, key, [version], valueLength());
}

function putMerge(id, nowMs) {
  sequenceOf[id] = ++sequence;
  const version =
    (BigInt(nowMs - below(20)) << 22n) | BigInt(0x200000 + writer * 4096 + below(4096));
  const field = [Number(version & 0xffffffffn), Number(version >> 32n)];
  put(id, OP.MERGE, FLAG.VERSION, VALUE_KEYS + counters + below(mergeKeys), [field], valueLength());
}

/** Delays stopping after a clear, because an empty store would pass any final comparison. */
let stopsFrom = 0;
function putClear(id) {
  stopsFrom = done.operations + id + OPERATIONS_AFTER_CLEAR;
  put(id, CLEAR, 0, -1, [], 0);
}

function putAny(id, nowMs) {
  const roll = below(1000);
  if (roll < 480) put(id, OP.GET, FLAG.WITH_META, anyKey(), [], 0);
  else if (roll < 780) putSet(id);
  else if (roll < 830) putSwap(id);
  else if (roll < 890) put(id, OP.DELETE, 0, anyKey(), [], 0);
  else if (roll < 940) put(id, OP.TOUCH, FLAG.WITH_META | FLAG.TTL, anyKey(), [ttl()], 0);
  else if (roll < 975) put(id, OP.INCR, FLAG.WITH_META, VALUE_KEYS + below(counters), [], 0);
  else if (roll < 985) putMerge(id, nowMs);
  else if (roll < 997)
    put(id, OP.GET, FLAG.WITH_META, VALUE_KEYS + counters + below(mergeKeys), [], 0);
  else if (clears && roll === 999 && below(50) === 0) putClear(id);
  else put(id, OP.SCAN, 0, -1, [], 0);
}

/** Churns a few keys, so that inserts race with inserts, deletes and relocations. */
function putInsert(id) {
  const roll = below(100);
  const key = below(hotKeys);
  sequenceOf[id] = ++sequence;
  if (roll < 20) put(id, OP.GET, FLAG.WITH_META, key, [], 0);
  else if (roll < 45) put(id, OP.SET, FLAG.WITH_META, key, [], HEADER + below(30));
  else if (roll < 65) put(id, OP.DELETE, 0, key, [], 0);
  else if (roll < 85) put(id, OP.INCR, FLAG.WITH_META, VALUE_KEYS + below(counters), [], 0);
  else if (roll < 95) put(id, OP.DELETE, 0, VALUE_KEYS + below(counters), [], 0);
  else put(id, OP.SET, FLAG.WITH_META, hotKeys + below(tailKeys), [], HEADER + below(200));
}

const putOne = mixName === 'inserts' ? putInsert : putAny;

/** Records the version of a successful write, which must exceed all observed versions of `key`. */
function recordWrite(key, high, low, nth) {
  if (high < seenHigh[key] || (high === seenHigh[key] && low <= seenLow[key])) {
    fail('write did not increase the version', {
      key,
      high,
      low,
      seen: [seenHigh[key], seenLow[key]],
    });
  }
  seenHigh[key] = high;
  seenLow[key] = low;
  if (nth === 0) return;
  seenWriter[key] = writer;
  seenSequence[key] = nth;
}

/** Records a read, which must not be older than the last observation. */
function recordRead(key, high, low) {
  const same = high === seenHigh[key] && low === seenLow[key];
  if (high < seenHigh[key] || (high === seenHigh[key] && low < seenLow[key])) {
    fail('version decreased', { key, high, low, seen: [seenHigh[key], seenLow[key]] });
  }
  const sameWriter = readWriter === seenWriter[key];
  if (same && !(sameWriter && readSequence === seenSequence[key]) && seenWriter[key] !== 0) {
    fail('one version has two values', { key, readWriter, readSequence });
  }
  if (!same && sameWriter && readSequence < seenSequence[key]) {
    fail('older write reappeared', { key, readWriter, readSequence, seen: seenSequence[key] });
  }
  seenHigh[key] = high;
  seenLow[key] = low;
  seenWriter[key] = readWriter;
  seenSequence[key] = readSequence;
}

/** The decoded fields of the current response. */
const response = { status: 0, flags: 0, op: 0, high: 0, low: 0, bodyAt: 0, bodyEnd: 0 };

function readResponse(at) {
  response.status = memory[at + 8];
  response.flags = memory[at + 9];
  response.op = memory[at + 11];
  let offset = at + 12;
  if (response.flags & RESPONSE_VERSION) {
    response.low = view.getUint32(offset, true);
    response.high = view.getUint32(offset + 4, true);
    offset += 8;
  }
  if (response.flags & RESPONSE_TTL) offset += 8;
  if (response.flags & RESPONSE_CURSOR) offset += 8;
  response.bodyAt = offset;
  response.bodyEnd = at + view.getUint32(at, true);
}

const isValueKey = (key) => key < VALUE_KEYS;

function checkGet(key) {
  if (response.status === 1) {
    done.misses++;
    return;
  }
  if (response.status !== 0) fail('GET failed', { key, status: response.status });
  done.hits++;
  readValue(response.bodyAt, response.bodyEnd, key);
  if (isValueKey(key)) recordRead(key, response.high, response.low);
}

function checkSet(id, key) {
  const swapped = expectedHigh[id] !== 0 || expectedLow[id] !== 0;
  if (response.status === 0) {
    if (swapped) log.swaps.push(key, expectedHigh[id], expectedLow[id]);
    recordWrite(key, response.high, response.low, sequenceOf[id]);
    if (response.flags & RESPONSE_HAS_VALUE) readValue(response.bodyAt, response.bodyEnd, key);
    return;
  }
  if (response.status > 3) fail('SET failed', { key, status: response.status });
}

function checkIncr(key) {
  let text = '';
  for (let at = response.bodyAt; at < response.bodyEnd; at++)
    text += String.fromCharCode(memory[at]);
  recordWrite(key, response.high, response.low, 0);
  if (!/^[1-9][0-9]*$/.test(text)) fail('counter is not a number', { key, text });
  log.counts.push(key, response.high, response.low, Number(text));
}

function checkScan() {
  let at = response.bodyAt;
  while (at < response.bodyEnd) {
    const length = memory[at] | (memory[at + 1] << 8);
    const colon = memory.indexOf(0x3a, at + 2);
    let digits = '';
    for (let offset = colon + 1; memory[offset] !== 0x3a; offset++)
      digits += String.fromCharCode(memory[offset]);
    const name = keys[Number(digits)];
    if (name === undefined || name.length !== length)
      fail('scan returned an unknown key', { digits });
    at += 2 + length;
  }
  if (at !== response.bodyEnd) fail('scan response ends inside a key', {});
}

function checkResponse(id) {
  const key = keyOf[id];
  const { status } = response;
  if (response.op !== kinds[id])
    fail('response opcode does not match the request', { op: response.op, expected: kinds[id] });
  if (status === 21) {
    done.busy++;
    return;
  }
  if (status >= 16) fail('error status', { op: response.op, key, status });
  if (response.op === OP.GET) checkGet(key);
  else if (response.op === OP.SET) checkSet(id, key);
  else if (response.op === OP.TOUCH && status === 0)
    recordWrite(key, response.high, response.low, 0);
  else if (response.op === OP.INCR) checkIncr(key);
  else if (response.op === OP.SCAN) checkScan();
}

/** TOUCH keeps the value under a new version, so the writer of that version is unknown. */
function forgetWriter(id) {
  if (kinds[id] !== OP.TOUCH || response.status !== 0) return;
  seenWriter[keyOf[id]] = 0;
}

const sleepWord = new Int32Array(new SharedArrayBuffer(4));

/** Per key, the id of the last request in the frame that got its response. */
const lastOf = new Map();
function nextOf(id, count) {
  const key = keyOf[id];
  let next = lastOf.has(key) ? lastOf.get(key) + 1 : 0;
  while (next < count && keyOf[next] !== key) next++;
  lastOf.set(key, next);
  return next;
}

/** Time of this thread's last `execute`. */
let ranMs = performance.now();

/** Runs the core and records the longest gap between calls, which reveals a busy machine. */
function execute() {
  const startMs = performance.now();
  done.stallMs = Math.max(done.stallMs, startMs - ranMs);
  ranMs = startMs;
  return lane.execute(Date.now());
}

function drain(count) {
  let received = 0;
  lastOf.clear();
  for (;;) {
    const result = execute();
    while (lane.next()) {
      const limit = lane.messageAt + lane.messageLength;
      if (memory !== lane.memory) {
        memory = lane.memory;
        view = new DataView(lane.buffer);
      }
      for (let at = lane.messageAt; at < limit; at += view.getUint32(at, true)) {
        readResponse(at);
        const id = view.getUint32(at + 4, true);
        // With several arenas, responses are ordered only per key.
        const expected = store.arenas.length === 1 ? received : nextOf(id, count);
        if (id !== expected) fail('responses out of order', { id, expected });
        received++;
        checkResponse(id);
        forgetWriter(id);
      }
    }
    if (result === 0) break;
    if (result === 2) {
      done.waits++;
      Atomics.wait(sleepWord, 0, 0, 1);
    }
  }
  if (received !== count) fail('responses are missing', { received, count });
}

const isStopped = () => Atomics.load(progress, STOP) !== 0 && done.operations >= stopsFrom;

while (done.operations < operations && !isStopped()) {
  const count = 1 + below(BATCH);
  const nowMs = Date.now();
  end = 0;
  for (let id = 0; id < count; id++) {
    expectedHigh[id] = 0;
    expectedLow[id] = 0;
    putOne(id, nowMs);
    if (end > frame.length - largest - 65_536) fail('frame buffer too small', { end });
  }
  if (!lane.push(1, ALL_PERMISSIONS, nowMs, frame.subarray(0, end))) fail('inbox is full', { end });
  drain(count);
  done.operations += count;
  Atomics.store(progress, laneIndex, done.operations);
}

parentPort.postMessage({
  ...done,
  counts: Float64Array.from(log.counts),
  swaps: Float64Array.from(log.swaps),
});
