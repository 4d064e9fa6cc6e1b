import { expect, test } from 'vitest';
import { seededRandom } from '../../../src/base/random.js';
import { SLOTS, slotOfName } from '../../../src/base/slot.js';
import { requestFrame } from '../../../src/protocol/request.js';
import { ResponseReader } from '../../../src/protocol/responseReader.js';
import { STATUS } from '../../../src/protocol/status.js';
import { FLAG_TTL, OP_DELETE, OP_GET, OP_SET } from '../../../src/protocol/wire.js';
import { Arena } from '../../../src/store/arena.js';
import { DONE } from '../../../src/store/lane.js';

const MIB = 2 ** 20;
const NAMES = Array.from({ length: 3000 }, (_, n) =>
  Buffer.from(n % 3 ? `k${n}` : `{${n % 7}}${n}`),
);
const isChosen = (slot: number): boolean => slot % 3 === 0;

test('the counts of keys follow writes, deletes, tombstones, expiry and eviction', () => {
  const sizes = { memoryBytes: 8 * MIB, maxValueBytes: MIB, feedBytes: 64 * MIB, lanes: 1 };
  const arena = Arena.create({ ...sizes, countsSlots: true, build: 'debug' });
  const [lane, random] = [arena.openLane(0), seededRandom(1)];
  arena.publish(true, 'peers');
  let nowMs = Date.UTC(2030, 0);
  const send = (request: Parameters<typeof requestFrame>[0]): number => {
    lane.push(0, arena.constant('PERMISSIONS_ALL'), nowMs, requestFrame(request));
    while (lane.execute(nowMs) !== DONE);
    lane.next();
    const response = new ResponseReader();
    response.reset(lane.message());
    response.next();
    return response.status;
  };
  for (let id = 0; id < 20_000; id++, nowMs++) {
    const at = {
      id,
      key: NAMES[random.below(NAMES.length)] as Buffer,
      database: 15 * random.below(2),
    };
    const value = new Uint8Array(random.below(5000));
    const expiry = id % 3 === 0 && { flags: FLAG_TTL, ttlMs: 2000 };
    send(id % 7 ? { ...at, ...expiry, opcode: OP_SET, value } : { ...at, opcode: OP_DELETE });
  }
  lane.sweep(nowMs, lane.sweepLines());
  expect(Math.min(arena.stats().expired, arena.stats().evicted.policy)).toBeGreaterThan(0);
  for (const database of [0, 15]) {
    const found = NAMES.filter(
      (key) => send({ id: 0, opcode: OP_GET, key, database }) === STATUS.OK,
    );
    expect(lane.countKeys(database)).toBe(found.length);
    const chosen = found.filter((name) => isChosen(slotOfName(name)));
    expect(
      lane.countKeys(
        database,
        new Uint8Array(SLOTS).map((_, slot) => +isChosen(slot)),
      ),
    ).toBe(chosen.length);
  }
});
