/** The end of a node: whom it sends away when. */
import { expect, test } from 'vitest';
import { seededRandom } from '../../../src/base/random.js';
import { heatMemory } from '../../../src/cluster/rebalance/heat.js';
import { Reach } from '../../../src/cluster/replication/reach.js';
import type { PeersShare } from '../../../src/cluster/share.js';
import { ClusterView } from '../../../src/cluster/topology/view.js';
import { NO_PASS } from '../../../src/cluster/transport/secret.js';
import { type Draining, drainNode } from '../../../src/node/drain.js';
import { Board, SERVING } from '../../../src/pipeline/counters.js';
import { CLOSE_GOING_AWAY } from '../../../src/protocol/wire.js';
import { Station } from '../../../src/server/station.js';
import { frameOf, hello, set } from '../../e2e/support/rawSocket.js';
import { HandTimers } from '../../support/handTimers.js';
import { Loop } from '../../support/loop.js';
import { LIMITS, ScriptedWire } from '../../support/watch.js';

test('no thread sends other nodes away while another one still serves', async () => {
  const said: string[] = [];
  let finish = (): void => {};
  const hostOf = (name: string, busy: Promise<void>): Draining => ({
    drain: async (_, whom) => {
      if (whom === 'clients') await busy;
      said.push(`${name}: ${whom}`);
    },
  });
  const busy = new Promise<void>((resolve) => {
    finish = resolve;
  });
  const hosts = [hostOf('quiet', Promise.resolve()), undefined, hostOf('busy', busy)];
  const peers = { drain: async () => void said.push('changes') };
  const end = drainNode({ clock: new HandTimers(), hosts, peers }, 5_000);
  await new Promise((resolve) => setImmediate(resolve));
  expect(said).toEqual(['quiet: clients']);
  finish();
  await end;
  expect(said.slice(1)).toEqual(['busy: clients', 'quiet: all', 'busy: all', 'changes']);
});

function stationWith(peers?: PeersShare) {
  const { store, lane, timers } = new Loop();
  const board = Board.create(1);
  board.state = SERVING;
  const station = new Station({
    store,
    lane,
    board,
    limits: LIMITS,
    tokenDigest: undefined,
    clock: timers,
    timers,
    random: seededRandom(1),
    report: () => Promise.reject(new Error('nobody asks')),
    cluster: new ClusterView(),
    log: undefined,
    peers,
    onFailure: (error) => expect.fail(String(error)),
  });
  return { station, timers };
}

test('a thread goes on to answer other nodes when its clients are gone', async () => {
  const { station } = stationWith();
  const [client, peer] = [new ScriptedWire(), new ScriptedWire()];
  station.open(client);
  Object.assign(station.open(peer) ?? {}, { isPeer: true });
  await station.drain(1_000, 'clients');
  expect([client.ended, peer.ended]).toEqual([CLOSE_GOING_AWAY, undefined]);
  await station.drain(1_000, 'all');
  expect(peer.ended).toBe(CLOSE_GOING_AWAY);
});

test('a thread that has stopped looks no more whether others have a change', () => {
  const reach = Reach.create(1);
  const { station, timers } = stationWith({ reach, heat: heatMemory(1), pass: NO_PASS });
  const wire = new ScriptedWire();
  wire.deaf = true;
  const client = station.open(wire);
  client?.receive(frameOf(hello()));
  // Nobody is asked whether it may: this node has no cluster yet.
  Object.assign(client ?? {}, { isPeer: true });
  const untilMs = timers.monotonicMs() + 100;
  const generations = reach.generations();
  client?.claim(1, { owners: () => [['b']], level: 'one', untilMs, generations });
  client?.receive(frameOf(set(1, 'k', 'v')));
  timers.settle();
  expect(client?.owedBytes).toBeGreaterThan(0);
  const { unread } = wire;
  station.stop();
  timers.pass(1_000);
  expect(wire.unread).toBe(unread);
});
