import { expect, test, vi } from 'vitest';
import { addressOf, createMemberNode } from '../../../sim/memberNode.js';
import { World } from '../../../sim/world.js';

test('a node that is alone neither probes nor gossips, until another joins', () => {
  const world = new World(1);
  const [first, second] = [world.addHost(), world.addHost()];
  const start = (host: typeof first) => {
    const node = createMemberNode(host, { join: [addressOf(first)] });
    host.start(() => node);
    node.gossip.start();
    return node.gossip;
  };
  const alone = start(first);
  world.run(1_000);
  const after = vi.spyOn(first.timers, 'after');
  world.run(10_000);
  expect(after).not.toHaveBeenCalled();

  const other = start(second);
  world.run(5_000);
  expect(alone.member(other.self.id)?.state).toBe('alive');
  other.stop();
  world.run(10_000);
  expect(alone.member(other.self.id)?.state).toBe('dead');
});
