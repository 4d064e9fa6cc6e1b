/** A cluster that has grown from a node without seeds. */

import { expect, it } from 'vitest';
import { callRequest, outcomeOf } from '../support/calls.js';
import { Cluster, configFor } from './cluster.js';
import type { FullNode } from './fullNode.js';
import type { Host } from './host.js';
import { World } from './world.js';

const SETTLE_MS = 15_000;

it('a single node with a new data directory edits at once', () => {
  const world = new World(1);
  const node = new Cluster(world, { 'data-dir': '/data' }).launch(world.addHost());
  world.run(100);
  let reply = '';
  node.send(callRequest(0, ['incr counter']), (response) => {
    reply = outcomeOf({ status: response.status, body: response.body() });
  });
  world.run(100);
  expect(reply).toBe(':1');
});

it.each(['stopped', 'killed'])('a first node that was %s resets no collection', (how) => {
  const world = new World(1);
  const cluster = new Cluster(world);
  const firstHost = world.addHost();
  const start = (host: Host): FullNode =>
    cluster.launch(host, { config: configFor(host === firstHost ? [] : [firstHost]) });
  const replies: string[] = [];
  const call = (node: FullNode, ...commands: string[]): void =>
    node.send(callRequest(0, commands), (response) => {
      replies.push(outcomeOf({ status: response.status, body: response.body() }));
    });
  const [first, second] = [start(firstHost), start(world.addHost()), start(world.addHost())];
  world.run(SETTLE_MS);
  call(second, 'sadd {a}set old', 'incrby {a}counter 1000');
  world.run(1_000);
  if (how === 'killed') cluster.crash(firstHost, true);
  else first.leave(() => cluster.crash(firstHost, true));
  while (firstHost.running) world.run(100);
  world.run(500);

  const restarted = start(firstHost);
  for (let ms = 0; ms < SETTLE_MS; ms += 100) {
    call(restarted, 'sadd {a}set new', 'incr {a}counter');
    world.run(100);
  }
  world.run(1_000);
  const increments = replies.slice(1).filter((reply) => reply.startsWith(':')).length;
  call(second, 'scard {a}set', 'incrby {a}counter 0');
  world.run(1_000);
  expect(replies.at(-1)).toBe(`:2 :${1000 + increments}`);
});
