/** Another lane writes in the middle of a read of several keys, while that fetches a value. */
import { describe, expect, it } from 'vitest';
import { TYPE_SET } from '../../../../src/protocol/wire.js';
import { MODE } from '../../../../src/redis/engine/workspace.js';
import { Driver, nameOf } from '../../../model/support/redisFuzz/driver.js';
import { pack } from '../../../support/collections.js';
import { encodeCommand } from '../../../support/respClient.js';
import { MIB } from '../../../support/rig.js';
import { encodeStub, OP, type Request } from '../../../support/wire.js';

const setOf = (count: number): Uint8Array =>
  pack(
    TYPE_SET,
    Array.from({ length: count }, (_, n) => ({ member: Buffer.from(`${100 + n}`) })),
  );
const ON_DISK = setOf(60);
const write = (key: string, count: number, encoding = TYPE_SET): Request => ({
  op: OP.SET,
  key,
  value: setOf(count),
  encoding,
});

const CHANGES: Record<string, Request> = {
  grown: write('a', 5),
  shrunk: write('a', 1),
  retyped: write('a', 2, 0),
  deleted: { op: OP.DELETE, key: 'a' },
  created: write('absent', 5),
  cleared: { op: OP.CLEAR },
};

const KEYS = 'a absent disk b';
const READS = [
  ...['MGET', 'SUNION', 'SINTER', 'SDIFF'].map((name) => `${name} ${KEYS}`),
  ...['SINTERCARD', 'ZUNION', 'ZINTER', 'ZDIFF', 'ZINTERCARD'].map((name) => `${name} 4 ${KEYS}`),
  'SINTER a disk b',
  'ZINTER 3 a disk b',
];

describe.each([1, 3])('with %i arenas', (arenas) => {
  const tier = { minValueBytes: 128, stubs: 1000 };
  const driver = new Driver({ arenas, memoryBytes: arenas * 16 * MIB, tier, feedBytes: 4 * MIB });
  const { rig } = driver;

  function serve(lines: string[], change: Request): string {
    const kind = lines.some((line) => line.startsWith('MGET')) ? 0 : TYPE_SET;
    rig.nowMs += 10;
    const version = BigInt(rig.nowMs) << 22n;
    const stub = { key: Buffer.from('disk'), version, expiryMs: 0, kind };
    rig.send(encodeStub(stub, { file: 4, offset: 128 }, ON_DISK.length));
    rig.run([write('a', 2, kind), write('b', 3, kind), { op: OP.DELETE, key: 'absent' }]);
    let fetches = 0;
    for (const { lane } of driver.engine.workspaces) {
      const fetch = (_at: number, _length: number, _version: bigint, to: number): boolean => {
        if (fetches++ === 0) rig.call(change);
        lane.memory.set(ON_DISK, to);
        return true;
      };
      Object.assign(lane.core.host ?? {}, { fetch });
    }
    const input = Buffer.concat(lines.map((line) => encodeCommand(line.split(' '))));
    const { outcome, replies } = driver.serve(input, MODE.READS | MODE.WRITES | MODE.MULTI, 4000);
    expect(fetches).toBe(1);
    return `${nameOf(outcome)}${replies.join('')}`;
  }

  it.each(READS)('%s conflicts with a change of its keys, and with no other', (line) => {
    expect(serve([line], write('other', 1))).toMatch(/^DONE/);
    for (const [name, change] of Object.entries(CHANGES)) {
      if (name === 'created' && !line.includes('absent')) continue;
      expect.soft(serve([line], change), name).toBe('CONFLICT');
    }
  });

  it.each(Object.entries(CHANGES))('a transaction stores nothing if a key is %s', (_, change) => {
    const lines = ['MULTI', 'INCR n', `MGET ${KEYS}`, 'EXEC'];
    expect(serve(lines, write('other', 1))).toMatch(/^DONE/);
    const { writes } = driver;
    expect([serve(lines, change), driver.writes]).toEqual(['FOR_HOST', writes]);
  });
});
