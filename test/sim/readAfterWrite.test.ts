/** A pipelined read that other nodes serve follows the write that its own node has executed. */
import { expect, test } from 'vitest';
import { LEVEL_QUORUM, OP_GET, OP_SET } from '../../src/protocol/wire.js';
import { DataNode } from './dataNode.js';
import { topologyOf } from './topology.js';
import { World } from './world.js';

const KEY = 'k';
const VALUES = Array.from({ length: 20 }, (_, n) => `${n}`);

test.each([
  ['the head of a chain', 'chain', false],
  ['a recovering owner', 'multi-master', true],
] as const)('on %s', (_, strategy, isRecovering) => {
  const world = new World(1);
  const hosts = [world.addHost(), world.addHost(), world.addHost()];
  const topology = topologyOf(hosts, 2, strategy);
  // Without repair, a node never ends its recovery.
  const nodes = hosts.map(
    (host, n) => new DataNode(host, topology, undefined, false, undefined, isRecovering && n === 0),
  );
  for (const { view } of nodes) view.confirm(topology.version);
  world.run(5_000);
  const node = nodes.find((candidate) =>
    isRecovering ? candidate.isRecovering : candidate.view.canServe('write', Buffer.from(KEY)),
  );
  const read: string[] = [];
  for (const value of VALUES) {
    node?.send({ opcode: OP_SET, key: KEY, value, level: LEVEL_QUORUM }, () => undefined);
    node?.send({ opcode: OP_GET, key: KEY, level: LEVEL_QUORUM }, (response) => {
      read.push(Buffer.from(response.body()).toString());
    });
    world.run(103);
  }
  expect(read).toEqual(VALUES);
  for (const each of nodes) each.stop();
});
