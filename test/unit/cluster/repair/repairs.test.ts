/** When a node compares itself with a peer again. */
import { describe, expect, test, vi } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { systemTimers } from '../../../../src/base/timers.js';
import { Repairs } from '../../../../src/cluster/repair/repairs.js';
import { Reach } from '../../../../src/cluster/replication/reach.js';
import { witnessResponse } from '../../../../src/cluster/replication/witness.js';
import { type Configuration, NO_DIGEST } from '../../../../src/cluster/topology/configuration.js';
import { ClusterView } from '../../../../src/cluster/topology/view.js';
import type { Links } from '../../../../src/cluster/transport/rpc.js';
import { responseMessage } from '../../../../src/protocol/answer.js';
import { ResponseReader } from '../../../../src/protocol/answerReader.js';
import { OP_WITNESS, REQUEST_OPCODE_AT } from '../../../../src/protocol/wire.js';
import { CLUSTER, FIRST, Side, seed } from '../../../support/side.js';

const SECOND_MS = 1_000;
const LIMIT = { timeout: 20_000, interval: 5 };
/** How often the peer gave up telling something, as it says. */
const GENERATION = 7;

const configuration: Configuration = {
  cluster: CLUSTER,
  name: 'test',
  number: 1,
  previous: NO_DIGEST,
  epoch: 1,
  strategy: 'multi-master',
  partitioner: 'hash',
  layout: {
    members: ['a', 'b'].map((id, n) => ({
      id,
      boot: '0'.repeat(16),
      host: '127.0.0.1',
      port: 7700 + n,
      gossipPort: 7800 + n,
      zone: '',
      weight: 1,
      passedOver: false,
    })),
    replicas: 2,
    ranges: [],
  },
};

/** The node `a`, and the peer that it compares itself with. */
class Scene {
  readonly a = new Side();
  readonly b = new Side();
  readonly reach = Reach.create(1, undefined, 500);
  readonly row = this.reach.open('b') ?? -1;
  readonly repairs: Repairs;
  readonly view = new ClusterView();
  /** Whether `a` can keep nothing. */
  isRefusing = false;
  /** What happens before the peer hears a question about digests. */
  beforeDigest = (): void => {};
  #monotonicMs = 0;

  constructor(first = configuration) {
    const { view } = this;
    view.identify('a');
    view.learn(first);
    const clock = { nowMs: () => this.a.rig.nowMs, monotonicMs: () => this.#monotonicMs };
    const [, peer] = configuration.layout.members;
    this.repairs = new Repairs({
      view,
      reach: this.reach,
      clock,
      timers: systemTimers,
      random: seededRandom(seed),
      log: { info: () => {}, warn: () => {}, error: () => {}, debug: () => {} },
      forwarder: () => ({ ask: (_, request, __, settle) => this.#askPeer(request, settle) }),
      askOwn: this.a.ask,
      cleared: () => 0n,
      isRefusing: () => this.isRefusing,
      isEmpty: false,
      connected: (id) => (id === 'b' ? peer : undefined),
    });
    this.repairs.serve(this.#links());
    this.repairs.keep(new Set(['b']));
  }

  #links(): Links {
    return {
      serve: () => {},
      request: (_, __, body, ___, settle) => {
        this.beforeDigest();
        systemTimers.soon(() => this.b.handler?.('a', body, settle));
      },
    };
  }

  #askPeer(request: Uint8Array, settle: (response: ResponseReader | undefined) => void): void {
    if (request[REQUEST_OPCODE_AT] !== OP_WITNESS) {
      this.b.askFromAfar(request, settle);
      return;
    }
    const now = { id: 'b', run: '0'.repeat(16), turn: 0 };
    const testimony = { generation: GENERATION, attained: 0, now };
    const reader = new ResponseReader();
    reader.reset(responseMessage(witnessResponse(0, testimony)));
    reader.next();
    systemTimers.soon(() => settle(reader));
  }

  /** Lets time pass for both nodes, and looks once a second. */
  pass(ms: number): void {
    for (let leftMs = ms; leftMs > 0; leftMs -= SECOND_MS) {
      const spanMs = Math.min(leftMs, SECOND_MS);
      this.#monotonicMs += spanMs;
      this.a.rig.nowMs += spanMs;
      this.b.rig.nowMs += spanMs;
      this.repairs.tick(this.#monotonicMs);
    }
  }

  /** Lets the comparison that is due come to its end. */
  async compared(count: number): Promise<void> {
    await vi.waitFor(() => expect(this.repairs.figures.runs).toBe(count), LIMIT);
  }
}

/** Owners have roles in it, and `b` has lost its own in the second step. */
const led: Configuration = { ...configuration, strategy: 'primary-replica' };
const deposed: Configuration = {
  ...led,
  number: 2,
  epoch: 2,
  layout: {
    ...led.layout,
    members: led.layout.members.map((one) => ({ ...one, passedOver: one.id === 'b' })),
  },
};

function isWhole({ reach, row }: { reach: Reach; row: number }): boolean {
  return reach.isWhole(row, reach.runOf(row), GENERATION);
}

describe('a node that compares itself', () => {
  test('does so again when the clocks have come to what was ahead', async () => {
    const scene = new Scene();
    scene.b.merge('from ahead', BigInt(scene.a.rig.nowMs + 60_000) << 22n);
    scene.pass(2_000);
    await scene.compared(1);
    // Of this change a session must not be told that it is here.
    expect(isWhole(scene)).toBe(false);
    scene.pass(40_000);
    scene.pass(20_000);
    await scene.compared(2);
    expect(scene.a.held('from ahead')).toBe(scene.b.held('from ahead'));
    expect(isWhole(scene)).toBe(true);
  });

  test('does so again at once when it was not told everything', async () => {
    const scene = new Scene();
    scene.b.merge('key', FIRST);
    scene.b.isDeaf = (request) => Buffer.from(request).includes('key');
    scene.pass(2_000);
    await vi.waitFor(() => expect(scene.repairs.lastOf('b')?.complete).toBe(false), LIMIT);
    expect(isWhole(scene)).toBe(false);
    scene.b.isDeaf = () => false;
    scene.pass(2_000);
    await scene.compared(1);
    expect([scene.a.held('key'), isWhole(scene)]).toEqual([FIRST, true]);
  });

  test('does so again when it has gone over to another cluster meanwhile', async () => {
    const scene = new Scene();
    const { soundness } = scene.repairs;
    scene.beforeDigest = vi.fn().mockImplementationOnce(() => soundness.lose());
    scene.pass(2_000);
    await scene.compared(1);
    expect(soundness.mayLackFrom('b')).toBe(true);
    scene.pass(5_000);
    await scene.compared(2);
    expect(soundness.mayLackFrom('b')).toBe(false);
  });

  test('waits while it could not keep what it gets', async () => {
    const scene = new Scene();
    scene.b.merge('key', FIRST);
    scene.isRefusing = true;
    for (let turn = 0; turn < 5; turn++) scene.pass(2_000);
    expect(scene.repairs.lastOf('b')).toBeUndefined();
    scene.isRefusing = false;
    scene.pass(2_000);
    await scene.compared(1);
    expect(scene.a.held('key')).toBe(FIRST);
  });

  test('waits for ten minutes when there is no cause', async () => {
    const scene = new Scene();
    scene.pass(2_000);
    await scene.compared(1);
    scene.b.merge('unnoticed', FIRST);
    scene.pass(590_000);
    scene.pass(11_000);
    await scene.compared(2);
    expect(scene.a.held('unnoticed')).toBe(FIRST);
  });

  test('does so again when somebody has gone who may have told only the other one', async () => {
    const scene = new Scene();
    scene.pass(2_000);
    await scene.compared(1);
    scene.b.merge('told to one', FIRST);
    scene.view.setAway(['c']);
    scene.pass(3_000);
    await scene.compared(2);
    expect(scene.a.held('told to one')).toBe(FIRST);
  });

  // The peer answers a question without knowing that it is passed over.
  test.each(['digests', 'the value'])('takes nothing from who leads no more: %s', async (last) => {
    const scene = new Scene(led);
    scene.b.merge('late', FIRST);
    if (last === 'digests') scene.beforeDigest = () => scene.view.learn(deposed);
    scene.b.isDeaf = (request) => {
      if (Buffer.from(request).includes('late')) scene.view.learn(deposed);
      return false;
    };
    scene.pass(2_000);
    await vi.waitFor(() => expect(scene.repairs.lastOf('b')?.complete).toBe(false), LIMIT);
    expect(scene.a.held('late')).toBeUndefined();
  });
});
