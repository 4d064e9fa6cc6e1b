/** A pipelined read that other nodes serve follows the write that its own node has executed. */
import { expect, test } from 'vitest';
import { LEVEL_QUORUM, OP_GET, OP_SET } from '../../src/protocol/wire.js';
import type { Volume } from './fullNode.js';
import { ScriptedCluster } from './scriptedCluster.js';

const KEY = 'k';
const VALUES = Array.from({ length: 20 }, (_, n) => `${n}`);

test.each([
  ['the head of a chain', 'chain', false],
  ['a recovering owner', 'multi-master', true],
] as const)('on %s', (_, strategy, isRecovering) => {
  const cluster = new ScriptedCluster('abc', { flags: { strategy } });
  const { world } = cluster;
  const [head = '', other = ''] = cluster.ownersOf(KEY);
  if (isRecovering) {
    const volume = cluster.volumes.get(other) as Volume;
    volume.save(true);
    // Without repair, a node never ends its recovery.
    cluster.start(other).stopRepairs();
    world.run(5_000);
  }
  const node = cluster.node(isRecovering ? other : head);
  expect(node.isRecovering).toBe(isRecovering);
  const read: string[] = [];
  for (const value of VALUES) {
    node.sendFrame([{ opcode: OP_SET, key: KEY, value, level: LEVEL_QUORUM }], () => undefined);
    node.sendFrame([{ opcode: OP_GET, key: KEY, level: LEVEL_QUORUM }], (response) => {
      read.push(Buffer.from(response.body()).toString());
    });
    world.run(103);
  }
  expect(read).toEqual(VALUES);
});
