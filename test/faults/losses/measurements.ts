/** Measures the lost writes and the pause that a fault causes for one key. */
import { setTimeout as wait } from 'node:timers/promises';
import type { RespCommand } from '../../support/respClient.js';
import { until } from '../cluster/nodes.js';
import { callOnce, PipelinedClient } from '../cluster/pipelinedClient.js';
import { KEY, SERVERS, type Subject } from './deployments.js';

const WRITES_PER_SECOND = { master: 1_000, replica: 50 };
const IN_FLIGHT_MAX = 50;
const WARM_UP_MS = 1_500;
const FAULT_MS = 7_000;
const STAGGER_MS = 1_000;
export const SAMPLES = 20;
/** Enough for what the kernel has to reach the replicas, and too short for a failover. */
const SAMPLE_FREEZE_MS = 100;

/** Sends numbered writes to one server at a steady rate. */
class Writer {
  readonly server: number;
  readonly acked: { readonly n: number; readonly sentMs: number; readonly atMs: number }[] = [];
  readonly #client: PipelinedClient;
  readonly #timer: NodeJS.Timeout;

  constructor(
    server: number,
    database: number,
    perSecond: number,
    commandOf: (n: number) => RespCommand,
  ) {
    this.server = server;
    this.#client = new PipelinedClient(server, database);
    const startMs = performance.now();
    let next = 0;
    this.#timer = setInterval(() => {
      for (; next < ((performance.now() - startMs) * perSecond) / 1000; next++)
        if (this.#client.inFlight < IN_FLIGHT_MAX) void this.#send(next, commandOf(next));
    }, 1000 / perSecond).unref();
  }

  async #send(n: number, command: RespCommand): Promise<void> {
    const sentMs = performance.now();
    const reply = await this.#client.send(command);
    if (!(reply instanceof Error)) this.acked.push({ n, sentMs, atMs: performance.now() });
  }

  stopSending(): void {
    clearInterval(this.#timer);
  }

  async stop(): Promise<void> {
    this.stopSending();
    await until('all writes have replies', () => this.#client.inFlight === 0);
    this.#client.close();
  }
}

const othersThan = (n: number): number[] => SERVERS.filter((other) => other !== n);

/** A fault of one server calls `hold` with it, and ends when that resolves. */
type Fault = (it: Subject, master: number, hold: (n: number) => Promise<void>) => Promise<void>;

const cutOff: Fault = async ({ network }, n, hold) => {
  network.partition([[n], othersThan(n)]);
  await hold(n);
  network.heal();
};

export const FAULTS = {
  crash: async (it, master, hold) => {
    await it.kill(master, 'SIGKILL');
    await hold(master);
    await it.restart(master);
  },
  'cut-master': cutOff,
  'cut-replica': (it, master, hold) => cutOff(it, (master + 1) % SERVERS.length, hold),
  freeze: async (it, master, hold) => {
    it.signal(master, 'SIGSTOP');
    await hold(master);
    it.signal(master, 'SIGCONT');
  },
  // The server with the oldest data is the first to return.
  'stop-all': async (it, master) => {
    const order = [master, ...othersThan(master)];
    for (const n of order) await it.kill(n, 'SIGTERM').then(() => wait(STAGGER_MS));
    for (const n of order) await it.restart(n).then(() => wait(STAGGER_MS));
  },
  'crash-all': async (it) => {
    await Promise.all(SERVERS.map((n) => it.kill(n, 'SIGKILL')));
    await Promise.all(SERVERS.map((n) => it.restart(n)));
  },
} satisfies Record<string, Fault>;

export interface Loss {
  readonly acked: number;
  readonly lost: number;
  /** Until another server acknowledged a write that was sent after the fault. */
  readonly pauseMs: number | undefined;
}

/** Clients beside every server push to one list. A replica of Redis refuses them. */
export async function measureLoss(subject: Subject, fault: Fault): Promise<Loss> {
  const { database } = subject;
  const master = await subject.settle();
  const writers = SERVERS.map((server) => {
    const rate = WRITES_PER_SECOND[server === master ? 'master' : 'replica'];
    return new Writer(server, database, rate, (n) => ['RPUSH', KEY, `${server}.${n}`]);
  });
  await wait(WARM_UP_MS);
  let pauseMs: number | undefined;
  await fault(subject, master, async (victim) => {
    const startMs = performance.now();
    const others = writers.filter(({ server }) => server !== victim);
    const resumed = (): number[] =>
      others.flatMap(({ acked }) => acked.find(({ sentMs }) => sentMs > startMs)?.atMs ?? []);
    await wait(FAULT_MS);
    await until('writes have resumed', () => resumed().length > 0);
    pauseMs = Math.min(...resumed()) - startMs;
    // A former master of Redis takes writes on its return, but clients of Sentinel have left it.
    writers[victim]?.stopSending();
  });
  await wait(STAGGER_MS);
  await Promise.all(writers.map((writer) => writer.stop()));
  const list = await callOnce(await subject.settle(), ['LRANGE', KEY, 0, -1], database);
  if (!Array.isArray(list)) throw new Error(`the list cannot be read: ${list}`);
  const kept = new Set(list);
  const acked = writers.flatMap((writer) => writer.acked.map(({ n }) => `${writer.server}.${n}`));
  return { acked: acked.length, lost: acked.filter((it) => !kept.has(it)).length, pauseMs };
}

/** Freezes the master again and again, and counts the acknowledged writes that no replica has. */
export async function sampleUnreplicated(subject: Subject): Promise<number[]> {
  const master = await subject.settle();
  const rate = WRITES_PER_SECOND.master;
  const writer = new Writer(master, subject.database, rate, (n) => ['SET', KEY, n]);
  const samples: number[] = [];
  await wait(WARM_UP_MS);
  while (samples.length < SAMPLES) {
    await wait(300 + 100 * Math.random());
    subject.signal(master, 'SIGSTOP');
    await wait(SAMPLE_FREEZE_MS);
    const copies = await Promise.all(othersThan(master).map((n) => subject.readCopy(n)));
    if (!copies.every((copy) => copy > 0)) throw new Error('a replica cannot be read');
    samples.push(writer.acked.filter(({ n }) => n > Math.max(...copies)).length);
    subject.signal(master, 'SIGCONT');
  }
  await writer.stop();
  return samples;
}
