/** A simulated cluster with durable databases, for tests with chosen faults. */
import { expect } from 'vitest';
import { seededRandom } from '../../src/base/random.js';
import type { Flags } from '../../src/config/layers.js';
import type { Request } from '../../src/protocol/request.js';
import { encodeCall } from '../../src/protocol/resp/call.js';
import { statusName } from '../../src/protocol/status.js';
import * as wire from '../../src/protocol/wire.js';
import { CLIENT } from '../../src/security/principal.js';
import { describeWrite } from '../support/queue/queueHistory.js';
import { QueueWorkload } from '../support/queue/queueWorkload.js';
import { QUEUE_SETTINGS, type Queue } from '../support/queue/transactions.js';
import { SimulatedQueueCluster } from './queueCluster.js';
import { World } from './world.js';

const SIZES = { memory: '16mb', 'max-value': '512kb' };
/** Only the unsharded database, whose single partition is cheap to simulate. */
export const ONE_QUEUE = { quota: '2=4mb:noeviction' };
export const QUEUE: Queue = { database: 2, prefix: '', isDurable: true };
export const QUEUE_KEY = Uint8Array.of(0xff, QUEUE.database, 0);
export const DEMOTION_MS = 8_000;

export class Fixture {
  readonly world = new World(1);
  readonly cluster: SimulatedQueueCluster;
  readonly workload: QueueWorkload;

  static async start(size: number, flags: Flags, threads = 0): Promise<Fixture> {
    const fixture = new Fixture(size, flags, threads);
    for (const id of fixture.cluster.members) await fixture.cluster.start(id);
    await fixture.stabilize();
    return fixture;
  }

  constructor(size: number, flags: Flags, threads: number) {
    for (let n = 0; n < size; n++) this.world.addHost();
    Object.assign(this.world.network.conditions, { delayMs: 1, jitterMs: 2 });
    const all = { ...QUEUE_SETTINGS, ...SIZES, ...flags };
    this.cluster = new SimulatedQueueCluster(this.world, all, threads);
    // So small that the backlog of a catch-up is sent before its end.
    this.cluster.limits = { window: 64 * 1024, capacity: 512 * 1024 };
    this.workload = new QueueWorkload(this.cluster, seededRandom(1), 'q');
  }

  stabilize(): Promise<void> {
    return this.workload.waitWhile(() => this.cluster.findInstability());
  }

  /** The master of `QUEUE`, and then the other members. */
  async roles(): Promise<[string, string, string]> {
    const { members } = this.cluster;
    const master = await this.cluster.masterOf(QUEUE, members[0] ?? '');
    return [master, ...members.filter((id) => id !== master)] as [string, string, string];
  }

  /** Resolves to the status and the body of the response. */
  async send(via: string, request: Omit<Request, 'id'>, principal = CLIENT): Promise<string> {
    let result: string | undefined;
    this.cluster.node(via).send(
      { database: QUEUE.database, ...request },
      (response) => {
        result = `${statusName(response.status)} ${Buffer.from(response.body())}`.trim();
      },
      principal,
    );
    await this.workload.waitWhile(() => (result ? undefined : 'there is no response'));
    return result ?? '';
  }

  set(via: string, key: string, value = 'v', level = wire.LEVEL_ONE): Promise<string> {
    return this.send(via, { opcode: wire.OP_SET, key, value, level });
  }

  /** Runs a Redis command whose key is its first argument. */
  run(via: string, line: string): Promise<string> {
    const words = line.split(' ').map((word) => Buffer.from(word));
    const value = encodeCall({ version: 2, commands: [words], watched: [] });
    return this.send(via, { opcode: wire.OP_CALL, key: words[1] as Buffer, value });
  }

  copiesOf(key: string): string[] {
    return this.cluster.listening.map(
      (id) => this.cluster.node(id).peek(key, QUEUE.database).value,
    );
  }

  /** Like a load balancer, it sends requests to a node only once that is ready. */
  async startUnderLoad(id: string, flags?: Flags): Promise<void> {
    const { cluster, workload } = this;
    cluster.avoided.add(id);
    await cluster.start(id, flags);
    await workload.workWhile(() => (cluster.node(id).isReady ? undefined : `${id} is not ready`));
    cluster.avoided.delete(id);
  }

  async restartUnderLoad(id: string, flags?: Flags): Promise<void> {
    let waitReason: string | undefined = `${id} is stopping`;
    await this.workload.work(30, 1);
    void this.cluster.stop(id, 'SIGTERM').then(() => {
      waitReason = undefined;
    });
    await this.workload.workWhile(() => waitReason);
    await this.workload.work(500);
    await this.startUnderLoad(id, flags);
  }

  async expectNoFailure(): Promise<void> {
    await this.workload.workWhile(() => this.cluster.findInstability());
    await this.workload.check();
    const writes = this.workload.histories.flatMap((history) => history.writes);
    const failed = writes.filter(({ outcome }) => outcome !== 'acknowledged');
    expect(failed.map(describeWrite), this.cluster.events.join('\n')).toEqual([]);
  }
}
