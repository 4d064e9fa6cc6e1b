import { expect, test } from 'vitest';
import { applyChange } from '../../../src/topology/change.js';
import { clientAddressOf } from '../../../src/topology/topology.js';
import { decodeTopology, encodeTopology } from '../../../src/topology/topologyCodec.js';
import { firstTopology, member } from '../cluster/support/clusters.js';

const plain = member('a', { host: 'fd00::1', port: 7700 });
const separate = { ...plain, clientAddress: 'cache.example:443' };

test('a client address is encoded, and takes no bytes if it is absent', () => {
  const topology = firstTopology([{ ...separate, demoted: true }, member('b')]);
  const bytes = encodeTopology(topology);
  expect(decodeTopology(bytes)).toEqual(topology);
  const without = encodeTopology(firstTopology([plain, member('b')]));
  expect(bytes.length - without.length).toBe(1 + separate.clientAddress.length);
  expect([plain, separate].map(clientAddressOf)).toEqual(['[fd00::1]:7700', 'cache.example:443']);
});

test('a member can add and drop its client address', () => {
  const added = applyChange(firstTopology([plain]), { kind: 'admit', member: separate });
  expect(added.target.members).toEqual([separate]);
  expect(applyChange(added, { kind: 'admit', member: plain }).target.members).toEqual([plain]);
});

test.each(['cache.example', 'a/b:1', 'user@a:1', ''])('"%s" is no client address', (address) => {
  const change = { kind: 'admit', member: { ...plain, clientAddress: address } } as const;
  expect(() => applyChange(firstTopology([plain]), change)).toThrow(/must be HOST:PORT/);
});

test('a member is refused if long addresses would leave no room for a migration', () => {
  const host = Array(4).fill('h'.repeat(60)).join('.');
  const long = (n: number) => member(`n${1000 + n}`, { host, clientAddress: `${host}:1` });
  const topology = firstTopology(Array.from({ length: 125 }, (_, n) => long(n)));
  expect(() => applyChange(topology, { kind: 'admit', member: long(125) })).toThrow(/too large/);
});
