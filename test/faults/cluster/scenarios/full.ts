/**
 * Scenarios with several times too little memory (`skewedLoad.ts`). Between an event and its
 * measurement no key is refilled, since that would hide what was lost.
 *
 * In the steady state, 60 to 90 % of the reads must hit, and after each event at most 6 points
 * fewer. No read may return a value that was deleted or cleared.
 */
import type { Client } from '../../../../src/client/index.js';
import type { StatusDocument } from '../../../../src/protocol/http/clusterDocuments.js';
import { orlop } from '../../../e2e/support/cli.js';
import { SkewedLoad } from '../../../support/skewedLoad.js';
import type { ScenarioContext } from '../faultUnderLoad.js';
import { addressOf } from '../network.js';
import { type Nodes, type NodesOptions, nameOf, TOKEN, until, WAIT_TIMEOUT_MS } from '../nodes.js';
import { SkewedClient } from '../skewedClient.js';
import { mayBeApplied } from '../strong/callers.js';

const FLAGS = ['--memory', '12mb', '--max-value', '64kb', '--threads', '1'];
/** Memory holds about an eighth of the rows. So do memory and tier with the larger values. */
const VALUE_BYTES = { memory: 4000, tier: 8000 };
const WARM_READS = 20_000;
const REWARM_READS = 5000;
const READS_PER_STEP = 100;
const READS_PER_UPDATE = 1000;
const REGIONS = ['eu', 'us'];

export const FULL: NodesOptions = { persistent: true, spares: 1, flags: FLAGS };
export const FULL_TIER: NodesOptions = {
  ...FULL,
  flags: [...FLAGS, '--tier', 'ssd:16mb', '--data-file-size', '1mb'],
};
/** Each node is a cluster, and the other's remote. */
export const FULL_REGIONS: NodesOptions = {
  ...FULL,
  server: (n) => ({
    flags: [
      ...['--cluster', `${REGIONS[n]}`, '--join', `${addressOf(n)}:7701`],
      ...['--remote', `${REGIONS[1 - n]}=ws://${addressOf(1 - n)}:7700`],
    ],
  }),
};

async function statusOf(nodes: Nodes, n: number): Promise<StatusDocument> {
  return (await (await nodes.request(n, '/cache/cluster/status')).json()) as StatusDocument;
}

/** An application, and an operator who checks its hit ratio after each event. */
class FullRun {
  readonly load: SkewedLoad;
  readonly #context: ScenarioContext;

  constructor(context: ScenarioContext, valueBytes: number) {
    const { random, results } = context;
    this.#context = context;
    this.load = new SkewedLoad(random, valueBytes, (problem) => results.problems.push(problem));
  }

  /** A new client knows which nodes are running. `only` selects a region. */
  connect(only?: number): Promise<Client> {
    return this.#context.nodes.client({ timeoutMs: WAIT_TIMEOUT_MS }, only);
  }

  /** All owners must be running. */
  async warm(reads: number, only?: number): Promise<void> {
    const client = new SkewedClient(this.load, await this.connect(only));
    for (let done = 0; done < reads; done += READS_PER_STEP) {
      if (done % READS_PER_UPDATE === 0) await this.#retry(() => client.update('all'));
      await this.#retry(async () => {
        this.#context.results.acked += await client.cacheAside(READS_PER_STEP);
      });
    }
  }

  /** On a busy machine, an owner may confirm a write too late. */
  async #retry(step: () => Promise<void>): Promise<void> {
    await until('a step of the load succeeds', () =>
      step().then(
        () => true,
        (error) => {
          mayBeApplied(error, this.#context.results);
          return false;
        },
      ),
    );
  }

  /** Checks the values and records the hit ratio. */
  async measure(event: string, only?: number): Promise<number> {
    const hits = await new SkewedClient(this.load, await this.connect(only)).measure();
    this.#context.results.measurements[event] = Number(hits.toFixed(1));
    return hits;
  }

  async expectHits(event: string, only?: number): Promise<void> {
    this.load.expectHits(event, await this.measure(event, only));
  }

  async settle(): Promise<void> {
    const { nodes } = this.#context;
    await nodes.waitUntilStable(nodes.running.length);
    for (const n of nodes.running) {
      const isHealthy = async () => (await statusOf(nodes, n)).health.overall === 'healthy';
      await until(`${nameOf(n)} reports a healthy cluster`, isHealthy);
    }
  }

  /** Stops a node, deletes keys that it holds, runs `meanwhile`, and starts the node again. */
  async restart(n: number, signal: NodeJS.Signals, meanwhile?: () => Promise<void>): Promise<void> {
    const { nodes, results } = this.#context;
    await nodes.stop(n, signal);
    results.faultsFired++;
    for (const other of nodes.running) {
      const isDown = async () => /dead|left/.test(`${await nodes.stateSeenBy(other, n)}`);
      await until(`${nameOf(other)} misses ${nameOf(n)}`, isDown);
    }
    const client = new SkewedClient(this.load, await this.connect());
    await this.#retry(() => client.update('quorum'));
    await meanwhile?.();
    await nodes.launch(n);
    await this.settle();
  }

  async failOverAndRoll(): Promise<void> {
    await this.settle();
    await this.warm(WARM_READS);
    await this.expectHits('steady');
    await this.restart(0, 'SIGKILL', () => this.expectHits('failover'));
    await this.expectHits('restart');
    await this.warm(REWARM_READS);
    for (const n of [0, 1, 2]) await this.restart(n, 'SIGTERM');
    await this.expectHits('rolling');
  }

  async joinAndLeave(): Promise<void> {
    const { nodes } = this.#context;
    await nodes.launch(3);
    await this.settle();
    await this.expectHits('join');
    await this.warm(REWARM_READS);
    const response = await nodes.request(1, '/cache/cluster/nodes/b', { method: 'DELETE' });
    if (!response.ok) throw new Error(`the decommission was refused: ${await response.text()}`);
    await nodes.waitForExit(1);
    await this.settle();
    await this.expectHits('leave');
  }

  async backUpAndRestore(): Promise<void> {
    const { nodes } = this.#context;
    const run = async (command: string): Promise<void> => {
      const args = [command, `${nodes.dataDirOf(0)}.orlop`, '--url', nodes.at(0).url];
      const { code, stderr } = await orlop(args, { variables: { ORLOP_AUTH_TOKEN: TOKEN } });
      // The nodes were full, so a restore may evict; the hit ratio shows how much.
      const hasEvicted = /^orlop: incomplete: memory is full.*\n$/.test(stderr);
      if (code !== 0 && !hasEvicted)
        throw new Error(`orlop ${command} exited with ${code}: ${stderr}`);
    };
    await run('backup');
    await (await this.connect()).clear();
    await run('restore');
    await this.expectHits('restore');
  }

  /** The node returns with a log and a resident set that are full of cleared keys. */
  async missClear(): Promise<void> {
    await this.restart(0, 'SIGTERM', async () => {
      await (await this.connect()).clear();
      this.load.onCleared();
    });
    await this.measure('clear');
  }
}

export async function changeFullCluster(context: ScenarioContext): Promise<void> {
  const run = new FullRun(context, VALUE_BYTES.memory);
  await run.failOverAndRoll();
  await run.joinAndLeave();
  await run.backUpAndRestore();
  await run.missClear();
}

export async function restartFullTiers(context: ScenarioContext): Promise<void> {
  await new FullRun(context, VALUE_BYTES.tier).failOverAndRoll();
  if ((await context.nodes.total('orlop_tier_hits_total')) === 0)
    context.results.problems.push('no value was read from a tier');
}

/** A region keeps the hot keys, whether its own clients read them or only the other's. */
export async function restartFullRegion(context: ScenarioContext): Promise<void> {
  const { nodes, results } = context;
  const run = new FullRun(context, VALUE_BYTES.memory);
  let markers = 0;
  const replicate = async (from: number): Promise<void> => {
    const marker = `${++markers}`;
    await until('the regions are in sync', async () => {
      for (const n of [0, 1])
        if ((await statusOf(nodes, n)).remotes?.[0]?.state !== 'replicating') return false;
      await nodes.put(from, 'marker', marker, 'one');
      return (await nodes.readLocal(1 - from, 'marker')).value === marker;
    });
  };
  const startSecond = async (): Promise<void> => {
    await nodes.launch(1);
    await until('the second region is ready', () => nodes.isReady(1));
    await replicate(0);
  };
  await startSecond();
  await run.warm(WARM_READS, 0);
  await run.expectHits('steady', 0);
  await replicate(0);
  await run.expectHits('standby', 1);
  for (let turn = 1; turn <= 10; turn++) {
    await run.warm(WARM_READS / 10, turn % 2);
    await replicate(turn % 2);
  }
  await run.expectHits('active', 1);
  await nodes.stop(1, 'SIGTERM');
  results.faultsFired++;
  await run.warm(READS_PER_UPDATE, 0);
  await startSecond();
  await run.expectHits('restarted', 1);
  await run.expectHits('remaining', 0);
}
