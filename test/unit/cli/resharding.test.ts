import { expect, it } from 'vitest';
import {
  MAX_ROUNDS,
  type MasterState,
  mastersToScan,
  mayHaveKeys,
  parseClusterNodes,
} from '../../../src/cli/import/resharding.js';

const STATE: MasterState = { id: 'id', epoch: '1', slots: new Set([1, 2]), receivedKeys: 0 };

async function scansOf(statesAt: (round: number) => Record<string, MasterState>) {
  let round = 0;
  const masters = mastersToScan(async () => new Map(Object.entries(statesAt(round++))));
  const scans: string[] = [];
  for (;;) {
    const next = await masters.next();
    if (next.done) return { scans: scans.join(''), isComplete: next.value };
    scans.push(next.value);
  }
}

it.each([
  ['is unchanged', {}, 'ab'],
  ['has lost a slot', { slots: new Set([1]) }, 'ab'],
  ['has gained a slot', { slots: new Set([1, 3]) }, 'aba'],
  ['has received a key', { receivedKeys: 1 }, 'aba'],
  ['has a new epoch', { epoch: '2' }, 'aba'],
  ['was replaced', { id: 'other' }, 'aba'],
])('scans a master that %s as often as needed', async (_, change, scans) => {
  const result = await scansOf((round) => ({ a: { ...STATE, ...(round && change) }, b: STATE }));
  expect(result).toEqual({ scans, isComplete: true });
});

it('scans a new master', async () => {
  const result = await scansOf((round) => ({ a: STATE, ...(round && { b: STATE }) }));
  expect(result).toEqual({ scans: 'ab', isComplete: true });
});

it('gives up if keys keep arriving', async () => {
  const result = await scansOf((round) => ({ a: { ...STATE, receivedKeys: round } }));
  expect(result).toEqual({ scans: 'a'.repeat(MAX_ROUNDS), isComplete: false });
});

it('finds the masters that may have keys in CLUSTER NODES', () => {
  const nodes = parseClusterNodes(`
a ::1:7000@17000,host myself,master - 0 0 3 connected 0-2 5 [5->-b]
b 10.0.0.2:7001@17001 master - 0 0 0 connected
c 10.0.0.3:7002@17002 slave a 0 0 3 connected
d :0@0 master,fail,noaddr - 0 0 1 disconnected
e 10.0.0.5:7004@17004 master,fail - 0 0 2 disconnected 9
`).filter(mayHaveKeys);
  expect(nodes.map(({ host, port, epoch, slots }) => [host, port, epoch, [...slots]])).toEqual([
    ['::1', 7000, '3', [0, 1, 2, 5]],
    ['10.0.0.2', 7001, '0', []],
    ['10.0.0.5', 7004, '2', [9]],
  ]);
});
