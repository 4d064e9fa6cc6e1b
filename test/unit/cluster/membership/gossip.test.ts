import { expect, test, vi } from 'vitest';
import { GOSSIP_INTERVAL_MS, type Gossip } from '../../../../src/cluster/membership/gossip.js';
import { RPC_TOPICS } from '../../../../src/cluster/transport/rpc.js';
import type { Host } from '../../../sim/host.js';
import { addressOf, createMemberNode } from '../../../sim/memberNode.js';
import { World } from '../../../sim/world.js';

function start(host: Host, seed: Host): Gossip {
  const node = createMemberNode(host, { join: [addressOf(seed)] });
  host.start(() => node);
  node.gossip.start();
  return node.gossip;
}

test('a node that is alone neither probes nor gossips, until another joins', () => {
  const world = new World(1);
  const [first, second] = [world.addHost(), world.addHost()];
  const alone = start(first, first);
  world.run(1_000);
  const after = vi.spyOn(first.timers, 'after');
  world.run(10_000);
  expect(after).not.toHaveBeenCalled();

  const other = start(second, first);
  world.run(5_000);
  expect(alone.member(other.self.id)?.state).toBe('alive');
  other.stop();
  world.run(10_000);
  expect(alone.member(other.self.id)?.state).toBe('dead');
});

test('requests to a frozen member do not keep the others from hearing of its death', () => {
  for (let seed = 1; seed <= 40; seed++) {
    const world = new World(seed);
    const first = world.addHost();
    const leader = start(first, first);
    const follower = start(world.addHost(), first);
    const frozen = start(world.addHost(), first);
    world.run(5_000);
    frozen.stop();
    // The leader of a Raft group keeps calling its followers.
    first.timers.every(50, () => {
      leader.rpc.request(frozen.self.id, RPC_TOPICS.members, new Uint8Array(0), 1_000, () => {});
    });

    const states = () => [leader, follower].map((node) => node.member(frozen.self.id)?.state);
    for (let ms = 0; ms < 10_000 && !states().includes('dead'); ms += 10) world.run(10);
    world.run(2 * GOSSIP_INTERVAL_MS);
    expect(states(), `seed ${seed}`).toEqual(['dead', 'dead']);
  }
});
