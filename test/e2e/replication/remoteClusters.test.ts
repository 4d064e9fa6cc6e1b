/**
 * Cross-cluster replication between real processes. Each node advertises a forwarder as its client
 * address, so all traffic between the clusters, and no other, passes a link that can be cut.
 */
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Client, connect } from '../../../src/client/index.js';
import type { StatusRemote } from '../../../src/protocol/http/clusterDocuments.js';
import { STATUS } from '../../../src/protocol/status.js';
import { OP_CHECK_RESYNC, OP_RESYNC, OP_WITHHOLD } from '../../../src/protocol/wire.js';
import { bySet } from '../../support/sets.js';
import { tempDir } from '../../support/tempDir.js';
import { waitFor } from '../../support/waitFor.js';
import { orlop } from '../support/cli.js';
import { fetchKeyCount, fetchMetric } from '../support/documents.js';
import { GrpcClient } from '../support/grpcClient.js';
import { PortForwarder } from '../support/portForwarder.js';
import { RawSocket } from '../support/rawSocket.js';
import type { TestServer } from '../support/server.js';
import { stopClusters, TestCluster } from '../support/testCluster.js';

const HOST = '127.0.0.1';
const KEYS_PER_CASE = bySet({ ci: 10, nightly: 100 });
const keyOf = (name: string): string => Buffer.alloc(32, name).toString('base64');
const keysOf = (prefix: string): string[] =>
  Array.from({ length: KEYS_PER_CASE }, (_, n) => `${prefix}:${n}`);

/** A cluster behind the link. */
class Region {
  readonly name: string;
  cluster!: TestCluster;
  readonly #ports: number[] = [];

  constructor(name: string) {
    this.name = name;
  }

  async listen(link: PortForwarder, nodes: number): Promise<this> {
    const portOf = (n: number): number => this.cluster?.servers[n]?.port ?? 1;
    for (let n = 0; n < nodes; n++) {
      const target = Object.defineProperty({ host: HOST, port: 0 }, 'port', {
        get: () => portOf(n),
      });
      this.#ports.push(await link.forwardTcp({ host: HOST, port: 0 }, target));
    }
    return this;
  }

  /** Names only the first remote node, so the others must be learned from the topology. */
  async start(remote: Region, flags: readonly string[]): Promise<void> {
    const flagsOf = (node: string): string[] => [
      ...['--cluster', this.name, '--cluster-key', keyOf(this.name), '--threads', '1'],
      ...['--max-value', '64kb', '--quota', '2=8mb:noeviction'],
      ...['--advertise-client', `${HOST}:${this.#ports['abc'.indexOf(node)]}`],
      ...['--remote', `${remote.name}=ws://${HOST}:${remote.#ports[0]}`, ...flags],
    ];
    this.cluster = await TestCluster.start(flagsOf, this.#ports.length);
  }

  get running(): TestServer[] {
    return this.cluster.servers.filter(
      ({ process }) => (process.exitCode ?? process.signalCode) === null,
    );
  }

  async remote(): Promise<StatusRemote | undefined> {
    const response = await fetch(`${this.running[0]?.httpUrl}/cache/cluster/status`);
    return ((await response.json()) as { remotes?: StatusRemote[] }).remotes?.[0];
  }

  async waitFor(status: Partial<StatusRemote>): Promise<void> {
    await waitFor(async () => expect(await this.remote()).toMatchObject(status));
  }

  /** The sum of a metric over the running nodes. */
  async metric(name: string): Promise<number> {
    const values = this.running.map((server) =>
      fetchMetric(server, new RegExp(`^orlop_remote_${name}\\{`)),
    );
    return (await Promise.all(values)).reduce((a, b) => a + b);
  }

  /** Writes at `all`, through each node in turn unless `node` is given. Undefined deletes. */
  async write(keys: readonly string[], value: string | undefined, node?: number): Promise<void> {
    for (const [n, key] of keys.entries()) {
      const at = node ?? n % this.#ports.length;
      const { cluster } = this;
      const status = await (value === undefined
        ? cluster.del(at, key, 'all')
        : cluster.put(at, key, value, 'all'));
      expect(value === undefined ? [204, 404] : [204]).toContain(status);
    }
  }

  /** The distinct values of `keys` on all nodes, read at `one` so that nothing is repaired. */
  async values(keys: readonly string[]): Promise<(string | undefined)[]> {
    const values = new Set<string | undefined>();
    for (const key of keys)
      for (const n of this.#ports.keys()) values.add(await this.cluster.get(n, key));
    return [...values];
  }

  async waitForValue(keys: readonly string[], value: string | undefined): Promise<void> {
    await expect.poll(() => this.values(keys)).toEqual([value]);
  }

  /** Runs a subcommand of `orlop cluster`. */
  async run(...args: string[]): Promise<void> {
    const connection = ['--url', this.cluster.at(0).url, '--timeout', '30s'];
    expect(await orlop(['cluster', ...args, ...connection])).toMatchObject({ code: 0 });
  }

  async clear(): Promise<void> {
    const url = `${this.cluster.at(0).httpUrl}/v1/clear`;
    const headers = { 'content-type': 'application/json' };
    const body = '{"all":true}';
    expect((await fetch(url, { method: 'POST', headers, body })).status).toBe(204);
  }
}

const SETTLED = { state: 'replicating', lag_records: 0, lag_seconds: 0 } as const;

const LIST_LENGTH = 300;

async function withClients(
  regions: readonly [Region, Region],
  database: number,
  task: (first: Client, second: Client) => Promise<void>,
): Promise<void> {
  const options = { database, level: 'all', timeoutMs: 30_000 } as const;
  const clients = regions.map(({ cluster }) => connect(cluster.at(0).url, options));
  try {
    await task(...(clients as [Client, Client]));
  } finally {
    await Promise.all(clients.map((client) => client.close()));
  }
}

/** Makes a list of several times `--max-value`. */
async function fillList(client: Client, key: string): Promise<void> {
  const elements = Array.from({ length: LIST_LENGTH }, (_, n) => `${n}`.padEnd(1000, '.'));
  while (elements.length > 0) await client.call('RPUSH', key, ...elements.splice(0, 50));
}

async function waitForSameList(first: Client, second: Client, key: string): Promise<void> {
  await waitFor(async () => {
    expect(await second.call('LLEN', key)).toBeGreaterThanOrEqual(LIST_LENGTH);
    expect(await second.call('LRANGE', key, 0, -1)).toEqual(await first.call('LRANGE', key, 0, -1));
  });
}

/** Takes database 2 from two separate regions to a standby in the second, and promotes that. */
async function expectStandby(
  link: PortForwarder,
  [active, standby]: readonly [Region, Region],
  inActive: Client,
  inStandby: Client,
): Promise<void> {
  const settle = () => Promise.all([active.waitFor(SETTLED), standby.waitFor(SETTLED)]);
  const lengths = () => Promise.all([inActive, inStandby].map((it) => it.call('LLEN', 'jobs')));
  await inStandby.call('RPUSH', 'jobs', 'a');
  await inActive.call('RPUSH', 'jobs', 'b', 'c');
  await active.write(['after the jobs'], 'v');
  await standby.waitForValue(['after the jobs'], 'v');
  await settle();
  expect(await lengths()).toEqual([2, 1]);

  await inStandby.del('jobs');
  await inActive.call('RPUSH', 'jobs', 'd');
  await standby.run('follow', active.name, '2');
  await standby.waitFor({ followed_databases: [2] });
  await expect.poll(lengths).toEqual([3, 3]);
  await expect(inStandby.set('k', 'v', { level: 'one' })).rejects.toMatchObject({
    code: 'READ_ONLY',
  });
  await expect(inStandby.call('LPOP', 'jobs')).rejects.toThrow('follows another region');
  await inActive.call('RPUSH', 'jobs', 'e');
  await expect.poll(lengths).toEqual([4, 4]);

  // The backlog of the former active region has the later write, and must not replace the list.
  link.cut();
  await active.waitFor({ state: 'disconnected' });
  await standby.run('promote', '2');
  await expect.poll(() => inStandby.call('LPOP', 'jobs')).toBeDefined();
  await inActive.call('SET', 'jobs', 'late');
  // A write that is not queued yet would be left out once the region learns of the promotion.
  await expect.poll(async () => (await active.remote())?.lag_records).toBeGreaterThan(0);
  link.heal();
  await settle();
  expect(await inStandby.call('LLEN', 'jobs')).toBe(3);
  expect(await active.metric('rejected_total')).toBeGreaterThan(0);
}

describe('two clusters of three nodes @nightly', () => {
  const link = new PortForwarder();
  const [east, west] = [new Region('east'), new Region('west')];
  const settle = () => Promise.all([east.waitFor(SETTLED), west.waitFor(SETTLED)]);
  const writeCounts = () => Promise.all([east, west].map((it) => it.metric('writes_total')));

  beforeAll(async () => {
    await Promise.all([east.listen(link, 3), west.listen(link, 3)]);
    await Promise.all([
      east.start(west, ['--remote-key', `west=${keyOf('west')}`]),
      west.start(east, [
        '--remote-key',
        `east=${keyOf('east')}`,
        '--replicas',
        '2',
        '--unsharded-databases',
        '1',
      ]),
    ]);
    await settle();
  });

  afterAll(async () => {
    await stopClusters();
    link.close();
  });

  it('keeps a durable database in its region, unless a standby follows it', () =>
    withClients([east, west], 2, (...clients) => expectStandby(link, [east, west], ...clients)));

  it('replicates in both directions without a resync, and no write echoes back', async () => {
    const [eastBefore = 0, westBefore = 0] = await writeCounts();
    const copied = await west.metric('resync_items_total');
    await east.write(keysOf('from east'), 'east');
    await west.waitForValue(keysOf('from east'), 'east');
    await west.write(keysOf('from east'), undefined);
    await east.waitForValue(keysOf('from east'), undefined);
    await settle();
    expect(await writeCounts()).toEqual([eastBefore + KEYS_PER_CASE, westBefore + KEYS_PER_CASE]);
    // A resync that is still due from the start may overtake a single write.
    expect((await west.metric('resync_items_total')) - copied).toBeLessThan(KEYS_PER_CASE);
    expect(await east.remote()).toMatchObject({ name: 'west', nodes: 3, connected_nodes: 3 });
  });

  it('replicates a database that is unsharded in only one of them', async () => {
    const keys = keysOf('job');
    const copies = ({ cluster }: Region) =>
      Promise.all(cluster.servers.map((server) => fetchKeyCount(server, 1))).then((counts) =>
        counts.sort(),
      );
    const sides = [east, west].map(({ cluster }) => connect(cluster.at(0).url, { database: 1 }));
    const [inEast, inWest] = sides as [Client, Client];
    try {
      await inEast.setMany(keys.map((key) => [key, 1]));
      await expect.poll(() => copies(west)).toEqual([0, keys.length, keys.length]);
      expect(await inWest.call('DEL', ...keys)).toBe(keys.length);
      await expect.poll(() => copies(east)).toEqual([0, 0, 0]);
    } finally {
      await Promise.all(sides.map((client) => client.close()));
    }
  });

  it('encrypts keys and values, also without TLS', async () => {
    const chunks: Buffer[] = [];
    link.onData = (chunk) => chunks.push(chunk);
    const value = 'secret value '.repeat(1000);
    await east.write(['secret key'], value);
    await west.waitForValue(['secret key'], value);
    link.onData = undefined;
    const traffic = Buffer.concat(chunks);
    expect(traffic.length).toBeGreaterThan(value.length);
    expect(traffic.includes('secret')).toBe(false);
  });

  it('sends the edits of a large collection, in both directions', async () => {
    const [key, filled, edits] = ['large set', 1000, 20];
    const sides = [east, west].map((region) => connect(region.cluster.at(0).url, { level: 'all' }));
    const [inEast, inWest] = sides as [Client, Client];
    const waitForSize = (client: Client, size: number) =>
      waitFor(async () => expect(await client.sets.size(key)).toBe(size));
    try {
      const members = Array.from({ length: filled }, (_, n) => `member ${n}`);
      await inEast.sets.add(key, members);
      await waitForSize(inWest, filled);
      for (let n = 0; n < edits; n++) await inEast.sets.add(key, `east ${n}`);
      await waitForSize(inWest, filled + edits);
      for (let n = 0; n < edits; n++) await inWest.sets.remove(key, `east ${n}`);
      await waitForSize(inEast, filled);
      expect((await inEast.sets.getAll(key)).sort()).toEqual(members.sort());
      // An edit that overtakes the value that it changes is replaced by the whole value.
      for (const region of [east, west])
        expect(await region.metric('whole_values_total')).toBeLessThan(edits);
      await inEast.del(key);
      await waitForSize(inWest, 0);
    } finally {
      await Promise.all(sides.map((client) => client.close()));
    }
    await settle();
  });

  it.each([0, 2])('sends a list above max-value in database %d, and renames it', (database) =>
    withClients([east, west], database, async (inEast, inWest) => {
      if (database === 2) await west.run('follow', 'east', '2');
      await fillList(inEast, '{l}new');
      await inEast.call('RENAME', '{l}new', '{l}list');
      await waitForSameList(inEast, inWest, '{l}list');
      await expect.poll(() => inWest.call('EXISTS', '{l}new')).toBe(0);
      // Neither side can apply the other's edit.
      link.cut();
      await inEast.call('RPUSH', '{l}list', 'east');
      if (database === 0) await inWest.call('RPUSH', '{l}list', 'west');
      link.heal();
      await waitForSameList(inEast, inWest, '{l}list');
      await settle();
    }),
  );

  it('converges after writes on both sides of a cut link, and no deleted key returns', async () => {
    const [deletedInEast, deletedInWest] = [keysOf('gone east'), keysOf('gone west')];
    const [conflicts, rewritten, unseen] = [keysOf('both'), keysOf('again'), keysOf('unseen')];
    const shared = [...deletedInEast, ...deletedInWest, ...rewritten];
    await east.write(shared, 'old');
    await west.waitForValue(shared, 'old');
    link.cut();
    const [eastBefore = 0, westBefore = 0] = await writeCounts();
    await west.write([...deletedInEast, ...conflicts, ...keysOf('only west')], 'west');
    await west.write([...rewritten, ...deletedInWest], undefined);
    await east.write([...conflicts, ...unseen, ...rewritten], 'east');
    await east.write(deletedInEast, undefined);
    await west.write(unseen, undefined);
    await east.waitFor({ state: 'disconnected', connected_nodes: 0 });
    expect((await east.remote())?.lag_records).toBeGreaterThan(0);
    expect(await east.metric('lag_seconds')).toBeGreaterThan(0);
    expect(await east.metric('up')).toBe(0);
    expect(await west.values(conflicts)).toEqual(['west']);

    link.heal();
    await settle();
    for (const region of [east, west]) {
      await region.waitForValue([...conflicts, ...rewritten], 'east');
      await region.waitForValue(keysOf('only west'), 'west');
      await region.waitForValue([...deletedInEast, ...deletedInWest, ...unseen], undefined);
    }
    expect(await writeCounts()).toEqual([
      eastBefore + 4 * KEYS_PER_CASE,
      westBefore + 6 * KEYS_PER_CASE,
    ]);
  });

  it('resyncs the writes of a node that died before it could send them', async () => {
    const [written, deleted] = [keysOf('unsent'), keysOf('unsent delete')];
    await west.write(deleted, 'old');
    await east.waitForValue(deleted, 'old');
    link.cut();
    await east.write(written, 'east', 0);
    await east.write(deleted, undefined, 0);
    // This is also the only node of east that west was configured with.
    await east.cluster.at(0).stop('SIGKILL');
    link.heal();
    await west.waitForValue(written, 'east');
    await west.waitForValue(deleted, undefined);
    await west.waitFor({ state: 'degraded', connected_nodes: 2 });
  });
});

describe('two single nodes', () => {
  const link = new PortForwarder();
  const [east, west] = [new Region('east'), new Region('west')];
  const folder = tempDir();
  const writeKeyFile = (key: string): Promise<void> =>
    writeFile(join(folder, 'keys'), `west=${key}\n`, { mode: 0o600 });

  beforeAll(async () => {
    await Promise.all([east.listen(link, 1), west.listen(link, 1), writeKeyFile(keyOf('wrong'))]);
    await Promise.all([
      east.start(west, [
        ...['--remote-key-file', join(folder, 'keys')],
        ...['--partitioner', 'range', '--grpc-port', '0'],
      ]),
      west.start(east, ['--remote-key', `east=${keyOf('east')}`, '--data-dir', join(folder, 'w')]),
    ]);
  });

  afterAll(async () => {
    await stopClusters();
    link.close();
  });

  it('keeps writing with a wrong key, and catches up once the key file is corrected', async () => {
    await east.waitFor({ state: 'key_rejected', nodes: 0 });
    // East's key is right, so west completes its own resync before these writes. West may still
    // lag, because east cannot fetch a write that west made before it was connected.
    await west.waitFor({ state: 'replicating', lag_records: 0 });
    await west.write(keysOf('deleted'), 'west');
    await east.waitForValue(keysOf('deleted'), 'west');
    await east.write(keysOf('early'), 'east');
    await east.write(keysOf('deleted'), undefined);
    await west.run('follow', 'east', '2');
    for (const database of [0, 2])
      await withClients([east, west], database, (inEast) => fillList(inEast, 'list'));
    expect(await west.values(keysOf('early'))).toEqual([undefined]);
    const node = east.cluster.at(0);
    expect(node.output()).toContain('a remote cluster rejected the key');
    const { stdout } = await orlop(['cluster', 'status', '--url', node.url, '--timeout', '30s']);
    expect(stdout).toMatch(/^remote +state +connected +queued +lag\nwest +key_rejected +- +0 /m);
    const grpc = new GrpcClient(`${HOST}:${node.grpcPort}`);
    const status = await grpc.call('Cluster/GetStatus').finally(() => grpc.close());
    const lag_seconds = expect.toSatisfy((seconds: number) => seconds > 0);
    expect(status).toMatchObject({
      remotes: [{ name: 'west', state: 'key_rejected', lag_seconds }],
    });

    await writeKeyFile(keyOf('west'));
    await west.waitForValue(keysOf('early'), 'east');
    for (const database of [0, 2])
      await withClients([east, west], database, (...sides) => waitForSameList(...sides, 'list'));
    await west.waitForValue(keysOf('deleted'), undefined);
    await Promise.all([east.waitFor(SETTLED), west.waitFor(SETTLED)]);
    expect(await east.values(keysOf('deleted'))).toEqual([undefined]);
    expect(node.output()).not.toContain(keyOf('west'));
    await west.run('promote', '2');
  });

  it('keeps the siblings that both sides wrote while the link was cut', async () => {
    const clients = [east, west].map(({ cluster }) =>
      connect(cluster.at(0).url, { timeoutMs: 30_000 }),
    );
    link.cut();
    await Promise.all(clients.map((client, n) => client.putSibling('cart', `item ${n}`, '')));
    link.heal();
    for (const client of clients) {
      const values = async () => [...(await client.getSiblings('cart')).values].sort();
      await expect.poll(values).toEqual(['item 0', 'item 1']);
      await client.close();
    }
  });

  it('keeps a durable database in its region, unless a standby follows it', () =>
    withClients([east, west], 2, (...clients) => expectStandby(link, [east, west], ...clients)));

  it('does not let a client request a resync', async () => {
    const socket = await RawSocket.connect(east.cluster.at(0).url);
    for (const opcode of [OP_RESYNC, OP_CHECK_RESYNC, OP_WITHHOLD]) {
      const { status } = await socket.request({ id: 1, opcode, key: 'west/a' });
      expect(status).toBe(STATUS.FORBIDDEN);
    }
    await socket.close();
  });

  it('refuses to resync after more than a day, until one side is cleared', async () => {
    await west.cluster.at(0).stop();
    link.cut();
    const file = join(folder, 'w', 'cluster.remote.east');
    const [clusterId] = (await readFile(file, 'utf8')).split(' ');
    await writeFile(file, `${clusterId} ${Date.now() - 25 * 3_600_000}\n`);
    await west.cluster.launch(0);
    link.heal();
    await west.waitFor({ state: 'separated', connected_nodes: 1 });
    // Until its own link is up, east may leave a write to the resync that west refuses.
    await east.waitFor({ connected_nodes: 1 });
    await east.write(keysOf('new'), 'east');
    await west.waitForValue(keysOf('new'), 'east');
    await east.waitFor(SETTLED);
    expect([await west.metric('resyncs_total'), await west.metric('up')]).toEqual([0, 0]);

    await east.clear();
    await west.waitFor(SETTLED);
    expect(await west.metric('resyncs_total')).toBeGreaterThan(0);
  });

  it('neither replicates a clear, nor undoes it with a resync', async () => {
    const resyncs = await east.metric('resyncs_total');
    link.cut();
    await east.waitFor({ state: 'disconnected' });
    link.heal();
    await expect.poll(() => east.metric('resyncs_total')).toBeGreaterThan(resyncs);
    expect(await east.values(keysOf('new'))).toEqual([undefined]);
    expect(await west.values(keysOf('new'))).toEqual(['east']);
  });
});

describe('a full cluster that evicts its writes during an outage @nightly', () => {
  const link = new PortForwarder();
  const [east, west] = [new Region('east'), new Region('west')];
  const folder = tempDir();
  const settle = () => Promise.all([east.waitFor(SETTLED), west.waitFor(SETTLED)]);

  beforeAll(async () => {
    await Promise.all([east.listen(link, 1), west.listen(link, 1)]);
    const small = ['--memory', '24mb', '--policy', 'fifo'];
    await Promise.all([
      east.start(west, ['--remote-key', `west=${keyOf('west')}`, '--data-dir', folder, ...small]),
      west.start(east, ['--remote-key', `east=${keyOf('east')}`, '--memory', '128mb']),
    ]);
    await west.run('follow', 'east', '2');
  });

  afterAll(async () => {
    await stopClusters();
    link.close();
  });

  // A kill loses the backlog, so only the keys that the restart loads again are sure to remain.
  it.each([
    ['SIGTERM', false],
    ['SIGKILL', true],
  ] as const)(
    'leaves no old value behind, although it is stopped by %s',
    async (signal, mayMiss) => {
      const seen = async (keys: string[], latest: string) =>
        new Set((await west.values(keys)).map((value) => (mayMiss ? (value ?? latest) : value)));
      const named = (name: string): string[] => keysOf(`${signal} ${name}`);
      const [changed, deleted, unchanged] = [named('changed'), named('deleted'), named('same')];
      await settle();
      await east.write([...changed, ...deleted, ...unchanged], 'old');
      await withClients([east, west], 2, async (inEast) => void (await inEast.set(signal, 'job')));
      await west.waitForValue(unchanged, 'old');
      await settle();
      link.cut();
      await east.waitFor({ state: 'disconnected' });
      await west.write([...named('only west'), ...changed], 'west');
      await withClients([east, west], 0, async (_, inWest) => {
        for (const key of deleted) await inWest.touch(key, '1h');
      });
      await east.write(changed, 'new');
      await east.write(deleted, undefined);
      await withClients([east, west], 0, async (inEast) => {
        const page = new Uint8Array(50_000);
        for (let n = 0; n < 560; n++) await inEast.set(`${signal} page ${n}`, page);
      });
      expect(await east.values(changed)).toEqual([undefined]);
      await east.cluster.at(0).stop(signal);
      await east.cluster.launch(0);
      link.heal();
      await expect.poll(() => seen(changed, 'new')).toEqual(new Set(['new']));
      await settle();
      expect(await seen(unchanged, 'old')).toEqual(new Set(['old']));
      for (const region of [east, west]) expect(await region.values(deleted)).toEqual([undefined]);
      expect(await east.values(changed)).not.toContain('west');
      expect(await seen(named('only west'), 'west')).toEqual(new Set(['west']));
      await withClients([east, west], 2, async (_, inWest) =>
        expect(await inWest.get(signal)).toBe('job'),
      );
    },
  );
});
