import { describe, expect, it } from 'vitest';
import { FRAGMENT_BYTES } from '../../../../src/cluster/membership/message.js';
import { RPC_BODY_MAX } from '../../../../src/cluster/transport/rpc.js';
import type { Host } from '../../../sim/host.js';
import { addressOf, createMemberNode, type MemberNode } from '../../../sim/memberNode.js';
import { World } from '../../../sim/world.js';

const TOPIC = 200;

function pair(seed = 1) {
  const world = new World(seed);
  const hosts = [world.addHost(), world.addHost()] as const;
  const start = (host: Host): MemberNode => {
    const node = createMemberNode(host, { join: [addressOf(hosts[0])] });
    host.start(() => node);
    node.gossip.start();
    return node;
  };
  const [a, b] = [start(hosts[0]), start(hosts[1])];
  world.run(5_000);
  return { world, hosts, a, b };
}

function call(world: World, from: MemberNode, to: string, body: Uint8Array, timeoutMs = 5_000) {
  const responses: (string | undefined)[] = [];
  from.gossip.rpc.request(to, TOPIC, body, timeoutMs, (response) => {
    responses.push(response && Buffer.from(response).toString('latin1'));
  });
  expect(responses).toEqual([]);
  world.run(timeoutMs + 1_000);
  return responses;
}

describe('an RPC over UDP', () => {
  it('carries bodies of any allowed length', () => {
    const { world, a, b } = pair();
    b.gossip.rpc.serve(TOPIC, (from, body, reply) => {
      reply(Buffer.concat([Buffer.from(`${from}:`), body]));
    });
    for (const length of [0, 1, FRAGMENT_BYTES, FRAGMENT_BYTES + 1, 50_000, RPC_BODY_MAX - 3]) {
      const body = Buffer.alloc(length, 'x');
      expect(call(world, a, 'n2', body)).toEqual([`n1:${body.toString()}`]);
    }
  });

  it('reaches a node by address, and the local node', () => {
    const { world, hosts, a, b } = pair();
    for (const { gossip } of [a, b]) {
      gossip.rpc.serve(TOPIC, (_, __, reply) => reply(Buffer.from(gossip.self.id)));
    }
    expect(call(world, a, `@${addressOf(hosts[1])}`, Buffer.alloc(0))).toEqual(['n2']);
    expect(call(world, a, 'n1', Buffer.alloc(0))).toEqual(['n1']);
  });

  it('completes once with undefined if there is no response', () => {
    const { world, hosts, a, b } = pair();
    expect(call(world, a, 'unknown', Buffer.alloc(0))).toEqual([undefined]);
    expect(call(world, a, 'n2', Buffer.alloc(0))).toEqual([undefined]);
    b.gossip.rpc.serve(TOPIC, () => {});
    expect(call(world, a, 'n2', Buffer.alloc(0))).toEqual([undefined]);
    hosts[1].crash(false);
    expect(call(world, a, 'n2', Buffer.alloc(0))).toEqual([undefined]);
  });

  it('is served after more requests than a node retains', () => {
    const { world, a, b } = pair();
    b.gossip.rpc.serve(TOPIC, (_, body, reply) => reply(body));
    for (let n = 0; n < 4_200; n++)
      a.gossip.rpc.request('n2', TOPIC, Buffer.alloc(0), 100, () => {});
    world.run(100);
    expect(call(world, a, 'n2', Buffer.from('x'))).toEqual(['x']);
  });

  it('is handled once despite loss, duplication and reordering', () => {
    const { world, a, b } = pair();
    const weather = { loss: 0.3, duplication: 0.3, clogging: 0.1, clogMs: 500 };
    world.network.conditions = { delayMs: 1, jitterMs: 30, ...weather };
    let handled = 0;
    b.gossip.rpc.serve(TOPIC, (_, body, reply) => {
      handled++;
      reply(body);
    });
    const body = Buffer.from(Array.from({ length: 30_000 }, (_, n) => n % 251));
    expect(call(world, a, 'n2', body, 60_000)).toEqual([body.toString('latin1')]);
    expect(handled).toBe(1);
  });

  it('allows a delayed reply', () => {
    const { world, a, b } = pair();
    b.gossip.rpc.serve(TOPIC, (_, __, reply) => {
      world.scheduler.at(world.nowMs + 3_000, () => reply(Buffer.from('late')));
    });
    expect(call(world, a, 'n2', Buffer.alloc(0))).toEqual(['late']);
  });

  it('throws if the request is too long', () => {
    const { a } = pair();
    const body = new Uint8Array(RPC_BODY_MAX + 1);
    expect(() => a.gossip.rpc.request('n2', TOPIC, body, 1, () => {})).toThrow(RangeError);
  });

  it('times out if the response is too long', () => {
    const { world, a, b } = pair();
    b.gossip.rpc.serve(TOPIC, (_, __, reply) => reply(new Uint8Array(RPC_BODY_MAX + 1)));
    expect(call(world, a, 'n2', Buffer.alloc(0))).toEqual([undefined]);
  });

  it('completes with undefined when the node stops', () => {
    const { world, a } = pair();
    const responses: (Uint8Array | undefined)[] = [];
    a.gossip.rpc.request('n2', TOPIC, new Uint8Array(1), 5_000, (response) =>
      responses.push(response),
    );
    a.gossip.stop();
    world.run(10_000);
    expect(responses).toEqual([undefined]);
  });
});
