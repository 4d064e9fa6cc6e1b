/** The core classifies commands in its own code; these tests keep the command table equal to it. */
import { expect, test } from 'vitest';
import {
  COMMANDS,
  isKeyed,
  isReadModifyWrite,
  isWrite,
  PERMISSION,
  requiredPermissions,
} from '../../../src/protocol/commands.js';
import { BACKUP, CLIENT, PEER } from '../../../src/security/principal.js';
import { COMMANDS as COUNTED_COMMANDS } from '../../../src/store/stats.js';
import { Rig, START_MS } from '../../support/rig.js';
import { encodeRequest, FLAG, OP, type Request, STATUS } from '../../support/wire.js';

const version = BigInt(START_MS + 1000) << 22n;

const REQUESTS: Request[] = [
  { op: OP.PING },
  { op: OP.GET, key: 'key' },
  { op: OP.GET, key: 'key', flags: FLAG.PEEK },
  { op: OP.SET, key: 'key', value: 'v' },
  { op: OP.DELETE, key: 'key' },
  { op: OP.TOUCH, key: 'key' },
  { op: OP.INCR, key: 'key' },
  { op: OP.MERGE, key: 'key', value: 'v', version },
  { op: OP.SCAN },
  { op: OP.SCAN, flags: FLAG.PEEK },
  { op: OP.CLEAR },
  { op: OP.CLEAR, version },
  { op: OP.LEASE, key: 'key', ttlMs: 1000 },
  { op: OP.FILL, key: 'key', value: 'v', version },
  { op: OP.PURGE, key: 'key', version },
];
const coreCommands = COMMANDS.filter(({ handler }) => handler === 'core');

function flagsOf(request: Request): number {
  return Buffer.from(encodeRequest(request)).readUInt16LE(12);
}

test('the core implements exactly the commands that the table assigns to it', () => {
  const rig = new Rig();
  rig.permissions = PEER.permissions;
  const implemented = Array.from({ length: 256 }, (_, op) => op).filter(
    (op) => op !== OP.HELLO && rig.call({ op }).status !== STATUS.UNSUPPORTED,
  );
  expect(coreCommands.map(({ opcode }) => opcode)).toEqual(implemented);
  expect([...new Set(REQUESTS.map(({ op }) => op))]).toEqual(implemented);
  const countedAsOthers = ['lease', 'fill', 'purge'];
  const counted = coreCommands.filter(({ name }) => !countedAsOthers.includes(name));
  expect(counted.map(({ name }) => name).sort()).toEqual([...COUNTED_COMMANDS].sort());
});

test('the core requires the permissions that the table lists', () => {
  const rig = new Rig();
  for (const request of REQUESTS) {
    let required = 0;
    for (const bit of Object.values(PERMISSION)) {
      rig.permissions = BACKUP.permissions & ~bit;
      if (rig.call(request).status === STATUS.FORBIDDEN) required |= bit;
    }
    expect([request, requiredPermissions(request.op, flagsOf(request))]).toEqual([
      request,
      required,
    ]);
  }
});

test('the principals have the masks that the core exports', () => {
  const { store } = new Rig();
  expect(CLIENT.permissions).toBe(store.constant('PERMISSIONS_CLIENT'));
  expect(BACKUP.permissions).toBe(store.constant('PERMISSIONS_ALL'));
  expect(PEER.permissions).toBe(store.constant('PERMISSIONS_PEER'));
});

test('a command is keyed if the core rejects it without a key', () => {
  const rig = new Rig();
  for (const { key: _key, ...request } of REQUESTS) {
    const isRejected = rig.call(request).status === STATUS.BAD_REQUEST;
    expect([request, isKeyed(request.op)]).toEqual([request, isRejected]);
  }
});

test('a command is a write if it can change an item', () => {
  for (const { opcode, name } of coreCommands) {
    const rig = new Rig();
    if (opcode === OP.FILL) rig.call({ op: OP.LEASE, key: 'key', ttlMs: 1000 });
    else if (opcode !== OP.LEASE) rig.set('key', '1');
    const flags = FLAG.PEEK | FLAG.WITH_META;
    const read = () => rig.call({ op: OP.GET, key: 'key', flags });
    const state = (): string => `${read().status} ${read().version}`;
    const before = state();
    const request = REQUESTS.find(({ op }) => op === opcode) as Request;
    rig.call(opcode === OP.FILL ? { ...request, version: read().version ?? 0n } : request);
    expect([name, isWrite(opcode)]).toEqual([name, state() !== before]);
  }
});

test('a conditional write is a read-modify-write, and a merge is not', () => {
  expect(isReadModifyWrite(OP.SET, 0)).toBe(false);
  expect(isReadModifyWrite(OP.SET, FLAG.IF_ABSENT)).toBe(true);
  expect(isReadModifyWrite(OP.DELETE, FLAG.VERSION)).toBe(true);
  expect(isReadModifyWrite(OP.INCR, 0)).toBe(true);
  expect(isReadModifyWrite(OP.MERGE, FLAG.VERSION)).toBe(false);
  expect(isReadModifyWrite(OP.GET, FLAG.VERSION)).toBe(false);
});
