import { expect, test } from 'vitest';
import { describeBuilds } from '../../support/builds.js';
import { ALL_PERMISSIONS, START_MS } from '../../support/rig.js';
import { FLAG, OP, type Request, STATUS } from '../../support/wire.js';

const version = BigInt(START_MS + 1000) << 22n;

/** One valid request per command, in the order of the permission bits. */
const REQUESTS: Request[] = [
  { op: OP.GET, key: 'key' },
  { op: OP.SET, key: 'key', value: 'v' },
  { op: OP.DELETE, key: 'key' },
  { op: OP.TOUCH, key: 'key' },
  { op: OP.INCR, key: 'number' },
  { op: OP.MERGE, key: 'key', value: 'v', version },
  { op: OP.SCAN },
  { op: OP.CLEAR },
  { op: OP.PING, value: 'hello' },
];

describeBuilds('permissions', (open) => {
  test('a missing permission forbids exactly its own command', () => {
    for (const command of REQUESTS.keys()) {
      const rig = open();
      rig.permissions = ALL_PERMISSIONS & ~(1 << command);
      const forbidden = rig.run(REQUESTS).map((response) => response.status === STATUS.FORBIDDEN);
      expect(forbidden).toEqual(REQUESTS.map((_, other) => other === command));
    }
  });

  test('requests without any permission have no effect', () => {
    const rig = open();
    rig.set('key', 'before');
    rig.permissions = 0;
    for (const response of rig.run(REQUESTS)) {
      expect(response).toMatchObject({ status: STATUS.FORBIDDEN, value: undefined });
    }
    rig.permissions = ALL_PERMISSIONS;
    expect(rig.get('key')).toBe('before');
    expect(rig.get('number')).toBeUndefined();
  });

  test('read-only mode rejects writes with its status and serves reads', () => {
    const rig = open();
    rig.set('key', 'before');
    rig.arena.rejectWrites(STATUS.DISK_FULL);
    const rejected = rig.run(REQUESTS).map(({ status }) => status === STATUS.DISK_FULL);
    // Replicated writes are rejected too: they would wait for the log and block later reads.
    expect(rejected).toEqual([false, true, true, true, true, true, false, true, false]);
    expect(rig.call({ op: OP.CLEAR, version: 5n }).status).toBe(STATUS.DISK_FULL);
    expect(rig.get('key')).toBe('before');
    rig.permissions = 0;
    expect(rig.set('key', 'forbidden').status).toBe(STATUS.FORBIDDEN);
    rig.permissions = ALL_PERMISSIONS;
    expect(rig.set('key', 'x', { flags: FLAG.TOMBSTONE }).status).toBe(STATUS.BAD_REQUEST);
    rig.arena.rejectWrites(0);
    expect(rig.set('key', 'after').status).toBe(STATUS.OK);
  });

  test('permission bits match the constants of the core', () => {
    const rig = open();
    const bits = ['GET', 'SET', 'DELETE', 'TOUCH', 'INCR', 'MERGE', 'SCAN', 'CLEAR', 'PING'];
    bits.forEach((name, bit) => {
      expect(rig.arena.constant(`COMMAND_${name}`)).toBe(bit);
    });
    expect(rig.arena.constant('PERMISSIONS_ALL')).toBe(ALL_PERMISSIONS);
    expect(rig.arena.constant('PERMISSIONS_CLIENT')).toBe(ALL_PERMISSIONS & ~(1 << 5));
  });
});
