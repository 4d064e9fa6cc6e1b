/** Kills a loaded node, and checks that no acknowledged write is undone. `KILLS=100` repeats it. */

import { describe, expect, it, onTestFinished } from 'vitest';
import { openClient } from '../../support/openClient.js';
import { RespClient } from '../../support/respClient.js';
import { upTo } from '../../support/stores.js';
import { tempDir } from '../../support/tempDir.js';
import { SHARDED } from '../support/cluster.js';
import { respPortOf } from '../support/respPorts.js';
import { startServer, type TestServer } from '../support/server.js';
import { TestCluster } from '../support/testCluster.js';

const KILLS = Number(process.env.KILLS ?? 1);
const timeout = 600_000 + 30_000 * KILLS;
const CLIENTS = 8;

/** The padding spreads some scripts over several blocks of the log. */
const TRANSFER = `
  redis.call('set', KEYS[1], ARGV[1])
  redis.call('set', KEYS[2], string.rep('x', ARGV[1] % 7 == 0 and 20000 or 10))
  redis.call('set', KEYS[3], ARGV[1])`;

/** One client. In step n it runs a script, logs a visitor in, and logs the previous one out. */
class Visitor {
  acknowledged = 0;
  readonly #tag: string;

  constructor(tag: string) {
    this.#tag = tag;
  }

  #key(name: string | number): string {
    return `{${this.#tag}}:${name}`;
  }

  async run(server: TestServer): Promise<never> {
    const client = await RespClient.connect(respPortOf(server));
    const keys = ['from', 'padding', 'to'].map((name) => this.#key(name));
    for (let step = 1; ; step++) {
      const replies = await client.pipeline([
        ['EVAL', TRANSFER, 3, ...keys, step],
        ['SET', this.#key(step), 'ada'],
        ['DEL', this.#key(step - 1)],
      ]);
      if (replies.some(({ type }) => type === '-')) throw new Error(JSON.stringify(replies));
      this.acknowledged = step;
    }
  }

  async check(client: RespClient): Promise<void> {
    const names = ['from', 'to', this.acknowledged - 1].map((name) => this.#key(name));
    const [from, to, session] = (await client.call('MGET', ...names)) as (string | null)[];
    expect({ to, session }).toEqual({ to: from, session: null });
    expect(Number(from)).toBeGreaterThanOrEqual(this.acknowledged);
  }
}

async function loadAndKill(server: TestServer, round: number): Promise<Visitor[]> {
  const visitors = upTo(CLIENTS).map((n) => new Visitor(`${round}:${n}`));
  const runs = Promise.allSettled(visitors.map((visitor) => visitor.run(server)));
  const least = (): number => Math.min(...visitors.map(({ acknowledged }) => acknowledged));
  await expect.poll(least, { interval: 7 }).toBeGreaterThan(50 + ((37 * round) % 200));
  await server.stop('SIGKILL');
  await runs;
  return visitors;
}

async function checkAll(visitors: readonly Visitor[], server: TestServer): Promise<void> {
  const client = await openClient(respPortOf(server));
  for (const visitor of visitors) await visitor.check(client);
}

/** Every cluster beyond loopback has a key, which puts TLS between its nodes. */
const WITH_KEY = { ORLOP_CLUSTER_KEY: Buffer.alloc(32, 7).toString('base64') };

/** The nodes have the portable listener, as those of the npm package do, and the default fsync. */
describe.each([
  ['two threads and a cluster key', '2', WITH_KEY],
  ['one thread and no key @nightly', '1', {}],
])('with %s', { timeout }, (_, threads, environment) => {
  const common = ['--resp-port', '0', '--threads', threads];

  it('a restart keeps every acknowledged write, and every script whole', async () => {
    const flags = [...common, '--data-dir', tempDir(), '--data-file-size', '1mb'];
    let server = await startServer({ flags });
    onTestFinished(async () => void (await server.stop('SIGKILL')));
    for (const round of upTo(KILLS)) {
      const visitors = await loadAndKill(server, round);
      server = await startServer({ flags });
      await checkAll(visitors, server);
    }
  });

  it('the other owners have them, while the node is still down', async () => {
    const folder = tempDir();
    const flags = (name: string) => [...common, ...SHARDED, '--data-dir', `${folder}/${name}`];
    const cluster = await TestCluster.start(flags, 3, { environment });
    for (const round of upTo(KILLS)) {
      if (round > 0) await cluster.launch(0).then(() => cluster.waitUntilStable());
      const visitors = await loadAndKill(cluster.at(0), round);
      // The last frames may still be in the sockets of the peers.
      await expect.poll(() => checkAll(visitors, cluster.at(1))).toBeUndefined();
    }
  });
});
