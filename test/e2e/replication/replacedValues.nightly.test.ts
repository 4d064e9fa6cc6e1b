/**
 * Runs the check of `support/replaced/` on real nodes, for what the simulator lacks: the protocols'
 * own ports and clients, the disk tier, and real threads and disks.
 */

import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { ignore } from '../../../src/base/ignore.js';
import { seededRandom } from '../../../src/base/random.js';
import { type Client, connect } from '../../../src/client/index.js';
import type { StatusRemote } from '../../../src/protocol/http/clusterDocuments.js';
import type { StatusName } from '../../../src/protocol/status.js';
import type { Command } from '../../support/queue/transactions.js';
import { ReplacedCheck } from '../../support/replaced/check.js';
import { type Deployment, MAX_VALUES } from '../../support/replaced/deployment.js';
import type { Fault } from '../../support/replaced/history.js';
import { encodeCommand, plainValue, RespClient, type RespValue } from '../../support/respClient.js';
import { replayLine, seed } from '../../support/seed.js';
import { bySet } from '../../support/sets.js';
import { tempDir } from '../../support/tempDir.js';
import type { Call, Consistency, Outcome, ProtocolClient } from '../conformance/adapter.js';
import { ADAPTERS } from '../conformance/adapters.js';
import { SHARDED } from '../support/cluster.js';
import { freePort } from '../support/ports.js';
import { RPC_PORT_FLAGS, type TestServer } from '../support/server.js';
import { TestCluster } from '../support/testCluster.js';

const FILE = 'test/e2e/replication/replacedValues.nightly.test.ts';
const HOST = '127.0.0.1';
const SIZES = [3, 1];
const FLAGS = [
  ...['--memory', '8mb', '--data-file-size', '1mb', '--cluster-key', 'ab'.repeat(32)],
  ...['--resp-port', '0', ...SHARDED, ...RPC_PORT_FLAGS],
];
const TIER_FLAGS = ['--tier', 'ssd:16mb'];
/** The client library, which follows the topology. */
const LIBRARY = 'orlop/client';

interface Status {
  readonly health: { readonly overall: string; readonly issues: readonly string[] };
  readonly nodes: readonly { readonly role: string }[];
  readonly replication: { readonly sync_status: string };
  readonly remotes: readonly StatusRemote[];
}

async function callLibrary(client: Client, call: Call, level?: Consistency): Promise<Outcome> {
  const { kind, key, value, ttlMs, ...conditions } = call;
  const options = { ...conditions, ...(level && { level }) };
  if (kind === 'get') {
    const found = await client.getWithMeta<string | Uint8Array>(key, options);
    if (found === undefined) return { status: 'NOT_FOUND' };
    const data = Buffer.from(found.value);
    return { status: 'OK', value: { encoding: 'text', data }, version: found.version };
  }
  const text = `${Buffer.from(value?.data ?? [])}`;
  let isDone: boolean;
  if (kind === 'delete') isDone = await client.del(key, options);
  else if (kind === 'touch') isDone = await client.touch(key, ttlMs ?? 'never', options);
  else isDone = await client.set(key, text, { ...options, ...(ttlMs && { ttl: ttlMs }) });
  if (isDone) return { status: 'OK' };
  return { status: call.ifAbsent || call.ifVersion !== undefined ? 'EXISTS' : 'NOT_FOUND' };
}

/** The clients of one process. Each connects when it is first needed. */
class Connections {
  readonly library: Client;
  readonly #server: TestServer;
  readonly #clients = new Map<string, Promise<ProtocolClient>>();
  readonly #ended: Promise<never>;
  #redis: Promise<RespClient> | undefined;
  #lastReply: Promise<unknown> = Promise.resolve();

  constructor(server: TestServer) {
    this.#server = server;
    this.library = connect(server.url);
    this.#ended = server.exited.then(async () => {
      for (const client of this.#clients.values()) void client.then((it) => it.close(), ignore);
      await this.library.close();
      throw new Error('the node has exited');
    });
    this.#ended.catch(ignore);
  }

  /** Thrift's library never fails a call when its connection closes. */
  use<T>(protocol: string, send: (client: ProtocolClient) => Promise<T>): Promise<T> {
    const { port: main, grpcPort: grpc, thriftPort: thrift, respPort: resp } = this.#server;
    const adapter = ADAPTERS.find(({ name }) => name === protocol) ?? expect.unreachable();
    const target = {
      host: HOST,
      port: { main, grpc, thrift, resp }[adapter.port],
      keepAlive: true,
    };
    const client = this.#clients.get(protocol) ?? adapter.connect(target);
    this.#clients.set(protocol, client);
    return Promise.race([client.then(send), this.#ended]);
  }

  async command(command: Command): Promise<RespValue> {
    this.#redis ??= RespClient.connect(this.#server.respPort);
    const redis = await this.#redis;
    redis.socket.write(encodeCommand(command));
    const reply = this.#lastReply.then(() => redis.read());
    this.#lastReply = reply;
    return plainValue(await reply);
  }
}

/** A node's id is the number of its region and its index there, such as `0.2`. */
class RealDeployment implements Deployment {
  readonly regions = SIZES.map((length, region) =>
    Array.from({ length }, (_, n) => `${region}.${n}`),
  );
  readonly replicas = 3;
  readonly lagMs = 1_500;
  readonly failoverMs = 8_000;
  readonly floodPages = 500;
  readonly protocols = [LIBRARY, ...ADAPTERS.map(({ name }) => name)];
  readonly faults = ['stop', 'kill', 'freeze', 'wipe'] as const;
  readonly events: string[] = [];
  readonly #folder = tempDir();
  readonly #clusters: TestCluster[] = [];
  readonly #connections = new WeakMap<TestServer, Connections>();
  readonly #startMs = performance.now();

  /** The nodes of even index in the first region have a disk tier. */
  async start(): Promise<void> {
    const seeds = [await freePort(), await freePort()];
    for (const [region, size] of SIZES.entries()) {
      const flags = (_: string, n: number): string[] => [
        ...[...FLAGS, '--cluster', `region${region}`, '--max-value', `${MAX_VALUES[region]}`],
        ...['--remote', `region${1 - region}=ws://${HOST}:${seeds[1 - region]}`],
        ...['--data-dir', join(this.#folder, `${region}.${n}`)],
        ...(n === 0 ? ['--port', `${seeds[region]}`] : []),
        ...(region === 0 && n % 2 === 0 ? TIER_FLAGS : []),
      ];
      this.#clusters.push(await TestCluster.prepare(flags, size));
    }
    await this.undo('stop', this.regions.flat());
  }

  get nowMs(): number {
    return performance.now() - this.#startMs;
  }

  sleep(ms: number): Promise<void> {
    return wait(ms);
  }

  note(event: string): void {
    this.events.push(`${this.nowMs.toFixed()}: ${event}`);
  }

  #locate(id: string): [cluster: TestCluster, n: number] {
    const [region = 0, n = 0] = id.split('.').map(Number);
    return [this.#clusters[region] as TestCluster, n];
  }

  #serverOf(id: string): TestServer {
    const [cluster, n] = this.#locate(id);
    return cluster.at(n);
  }

  #connectionsTo(id: string): Connections {
    const server = this.#serverOf(id);
    const connections = this.#connections.get(server) ?? new Connections(server);
    this.#connections.set(server, connections);
    return connections;
  }

  call(via: string, protocol: string, call: Call, level?: Consistency): Promise<Outcome> {
    const connections = this.#connectionsTo(via);
    if (protocol === LIBRARY) return callLibrary(connections.library, call, level);
    return connections.use(protocol, (client) => client.call(call, level));
  }

  /** gRPC and Thrift have no clear, and the Redis port takes their turns. */
  async clear(via: string, protocol: string): Promise<StatusName> {
    const connections = this.#connectionsTo(via);
    const status =
      protocol === LIBRARY
        ? undefined
        : await connections.use(protocol, async (it) => it.clear?.());
    return status ?? ((await connections.command(['FLUSHDB'])) === 'OK' ? 'OK' : 'OUTCOME_UNKNOWN');
  }

  command(via: string, command: Command): Promise<RespValue> {
    return this.#connectionsTo(via).command(command);
  }

  async inject(fault: Fault, ids: readonly string[]): Promise<void> {
    const signal = fault === 'stop' ? 'SIGTERM' : 'SIGKILL';
    const servers = ids.map((id) => this.#serverOf(id));
    await Promise.all(servers.map((it) => (fault === 'freeze' ? it.freeze() : it.stop(signal))));
    if (fault === 'wipe') for (const id of ids) rmSync(join(this.#folder, id), { recursive: true });
  }

  async undo(fault: Fault, ids: readonly string[]): Promise<void> {
    if (fault === 'freeze') for (const id of ids) this.#serverOf(id).process.kill('SIGCONT');
    else await Promise.all(ids.map((id) => this.#locate(id)).map(([it, n]) => it.launch(n)));
  }

  async addNode(): Promise<void> {
    const [cluster] = this.#locate('0.0');
    const n = cluster.ports.push(await freePort()) - 1;
    await cluster.launch(n);
    this.regions[0]?.push(`0.${n}`);
  }

  async findUnready(ids: readonly string[]): Promise<string | undefined> {
    for (const id of ids) {
      const [cluster, n] = this.#locate(id);
      if (!(await cluster.isReady(n))) return `${id} is not ready`;
    }
    return undefined;
  }

  async #findInStatus(isRight: (status: Status, members: number) => boolean) {
    for (const members of this.regions)
      for (const id of members) {
        const response = await fetch(`${this.#serverOf(id).httpUrl}/cache/cluster/status`);
        const status = (await response.json()) as Status;
        if (response.ok && isRight(status, members.length)) continue;
        return `${id} reports ${JSON.stringify([status.health, status.remotes])}`;
      }
    return undefined;
  }

  async findInstability(): Promise<string | undefined> {
    const isStable = ({ health, nodes, replication }: Status, members: number): boolean =>
      health.overall === 'healthy' &&
      replication.sync_status === 'in_sync' &&
      nodes.filter(({ role }) => role === 'owner').length === members;
    return (await this.findUnready(this.regions.flat())) ?? this.#findInStatus(isStable);
  }

  findRegionLag(): Promise<string | undefined> {
    return this.#findInStatus(({ remotes }) =>
      remotes.every((it) => it.state === 'replicating' && it.lag_records + it.lag_seconds === 0),
    );
  }
}

async function expectNoReplacedValue(rounds: number, ownSeed: number): Promise<void> {
  const deployment = new RealDeployment();
  await deployment.start();
  const check = new ReplacedCheck(deployment, seededRandom(ownSeed));
  const violations = await check.run(rounds);
  expect(violations, [replayLine(FILE), ...deployment.events].join('\n')).toEqual([]);
  const hits = check.history.operations.filter(({ seen }) => seen.length > 0);
  const protocols = new Set(hits.map(({ how }) => how.split(', ')[0]));
  expect([...protocols].sort()).toEqual(['Redis', ...deployment.protocols].sort());
}

it('no protocol returns a replaced value after a fault', () => expectNoReplacedValue(1, seed));

it('nor does any after several faults in a row @nightly', () =>
  expectNoReplacedValue(bySet({ ci: 3, nightly: 20 }), seed + 1));
