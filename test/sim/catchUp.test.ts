/** The cost of catching up, by counters, on complete nodes with data logs. */
import { afterEach, describe, expect, it } from 'vitest';
import { sumOf } from '../../src/base/sum.js';
import type { RepairStats } from '../../src/cluster/repair/repairStats.js';
import { requestFrame } from '../../src/protocol/request.js';
import { STATUS } from '../../src/protocol/status.js';
import * as wire from '../../src/protocol/wire.js';
import { PEER } from '../../src/security/principal.js';
import { nightlyAfterFirst } from '../support/sets.js';
import { SimulatedQueueCluster } from './queueCluster.js';
import { freeWorlds, World } from './world.js';

const MISSED_KEYS = 20;
const FRAME_KEYS = 100;

class Fixture {
  readonly cluster: SimulatedQueueCluster;
  /** Of every process that has run. */
  readonly #stats: RepairStats[] = [];

  static async start(keys: number, strategy = 'multi-master'): Promise<Fixture> {
    const fixture = new Fixture(strategy);
    for (const id of fixture.cluster.members) await fixture.start(id);
    await fixture.settle();
    await fixture.write('n1', 'old', keys);
    await fixture.cluster.sleep(10_000);
    return fixture;
  }

  private constructor(strategy: string) {
    const world = new World(1);
    for (let n = 0; n < 3; n++) world.addHost();
    Object.assign(world.network.conditions, { delayMs: 1, jitterMs: 2 });
    this.cluster = new SimulatedQueueCluster(
      world,
      { memory: '16mb', 'max-value': '512kb', strategy },
      0,
    );
  }

  async start(id: string): Promise<void> {
    await this.cluster.start(id);
    this.#stats.push(this.cluster.node(id).repairStats);
  }

  async stop(id: string, signal: 'SIGKILL' | 'SIGTERM', forMs = 8_000): Promise<void> {
    const stopped = this.cluster.stop(id, signal);
    for (let ms = 0; ms < forMs; ms += 50) await this.cluster.sleep(50);
    await stopped;
  }

  async settle(): Promise<void> {
    const { cluster } = this;
    for (let step = 0; step < 120 && (await cluster.findInstability()); step++)
      await cluster.sleep(500);
    expect(await cluster.findInstability()).toBeUndefined();
    await cluster.sleep(10_000);
  }

  async write(via: string, prefix: string, keys: number): Promise<void> {
    const connection = this.cluster.node(via).connect(() => {});
    const requests = Array.from({ length: keys }, (_, id) =>
      requestFrame({ id, opcode: wire.OP_SET, key: `${prefix} ${id}`, value: 'v' }),
    );
    while (requests.length > 0) {
      connection.receive(Buffer.concat(requests.splice(0, FRAME_KEYS)));
      await this.cluster.sleep(20);
    }
    await this.cluster.sleep(500);
  }

  total(name: keyof RepairStats): number {
    return sumOf(this.#stats, (stats) => stats[name]);
  }

  nodesWith(key: string): string[] {
    return this.cluster.listening.filter(
      (id) => this.cluster.node(id).peek(key).status === STATUS.OK,
    );
  }
}

afterEach(() => freeWorlds());

describe.each(nightlyAfterFirst(['multi-master', 'primary-replica']))('%s', (strategy) => {
  it('an orderly stop delivers its writes even after the drain timeout', async () => {
    const fixture = await Fixture.start(0, strategy);
    const { cluster } = fixture;
    cluster.extraDelayMs = 8_000;
    await fixture.write('n3', 'late', MISSED_KEYS);
    const keys = Array.from({ length: MISSED_KEYS }, (_, n) => `late ${n}`);
    const undelivered = keys.filter((key) => fixture.nodesWith(key).join() === 'n3');
    expect(undelivered).not.toEqual([]);
    cluster.extraDelayMs = 0;
    await fixture.stop('n3', 'SIGTERM', 12_000);
    for (const key of undelivered) expect(fixture.nodesWith(key)).toEqual(['n1', 'n2']);
  });

  it.each(nightlyAfterFirst([100, 5_000]))(
    'a short absence examines only the missed ones of %i keys',
    async (keys) => {
      const fixture = await Fixture.start(keys, strategy);
      const { cluster } = fixture;
      expect(fixture.nodesWith(`old ${keys - 1}`)).toEqual(cluster.members);
      for (const absence of ['SIGTERM', 'SIGKILL', 'cut'] as const) {
        const trees = fixture.total('trees');
        const examined = fixture.total('examinedKeys');
        if (absence === 'cut') {
          cluster.cutOff(['n3']);
          await cluster.sleep(8_000);
        } else await fixture.stop('n3', absence);
        await fixture.write('n1', absence, MISSED_KEYS);
        if (absence === 'cut') cluster.heal();
        else await fixture.start('n3');
        await fixture.settle();
        for (let n = 0; n < MISSED_KEYS; n++)
          expect(fixture.nodesWith(`${absence} ${n}`)).toEqual(cluster.members);
        expect(fixture.total('trees'), absence).toBe(trees);
        // Each of the six pairs may look at a missed key, and again for its usage.
        expect(fixture.total('examinedKeys') - examined, absence).toBeLessThanOrEqual(
          12 * MISSED_KEYS,
        );
      }
    },
  );
});

it('a returning node gets the writes whose hints are lost, without a hash tree', async () => {
  const fixture = await Fixture.start(2_000);
  await fixture.stop('n3', 'SIGKILL');
  const trees = fixture.total('trees');
  await fixture.write('n1', 'missed', 1);
  await fixture.stop('n1', 'SIGKILL');
  await fixture.start('n3');
  await fixture.cluster.sleep(10_000);
  expect([fixture.nodesWith('missed 0'), fixture.total('trees')]).toEqual([['n2', 'n3'], trees]);
});

it('periodic repair finds a planted difference, with one tree for all peers @nightly', async () => {
  const fixture = await Fixture.start(2_000);
  const { cluster } = fixture;
  const { version } = cluster.node('n2').peek('old 7');
  const purge = {
    opcode: wire.OP_PURGE,
    flags: wire.FLAG_VERSION,
    key: 'old 7',
    version: version ?? 0n,
  };
  cluster.node('n2').send(purge, () => {}, PEER);
  await cluster.sleep(10_000);
  expect(fixture.nodesWith('old 7')).toEqual(['n1', 'n3']);
  const trees = fixture.total('trees');
  await cluster.sleep(600_000);
  expect(fixture.nodesWith('old 7')).toEqual(cluster.members);
  // The node that has been repaired builds a second one, and so does its next peer if the cutoff
  // has moved on meanwhile.
  expect(fixture.total('trees') - trees).toBeLessThanOrEqual(5);
});
