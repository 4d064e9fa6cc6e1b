/** The nodes of the soak test: their settings, and what an operator and a supervisor do to them. */
import { randomBytes } from 'node:crypto';
import { appendFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { MemoryCgroups } from '../../../bench/lib/cgroup.js';
import { SUPPORTED_VERSIONS } from '../../../src/base/clusterVersion.js';
import { messageOf } from '../../../src/base/errors.js';
import type { StatusDocument } from '../../../src/protocol/http/clusterDocuments.js';
import { hashApiKey } from '../../../src/security/credentialHashing.js';
import {
  makeAuthority,
  makeCertificate,
  writeCertificate,
} from '../../e2e/support/certificates.js';
import type { TestServer } from '../../e2e/support/server.js';
import { addressOf } from '../cluster/network.js';
import { Nodes, nameOf, until } from '../cluster/nodes.js';
import { unexpectedLines } from './oracles/logLines.js';
import type { Report } from './report.js';

export const MIN_NODES = 3;
export const SLOTS = [0, 1, 2, 3, 4];
/** After its upgrade this node is only paused and cut off, so that leaks can show. */
export const LONG_LIVED = 2;
/** The limit of every wait. It ends a run that is stuck, not one that is slow. */
export const WAIT_LIMIT_MS = 240_000;
/** The status is costly for the nodes. */
const POLL_MS = 400;
export const PORTS = { main: 7700, grpc: 7702, thrift: 7703, resp: 7704 };
/** Database 0 has a quota too, so the oracles need not allow for eviction there. */
export const DATABASES = { evictable: 1, small: 2 };
export const SMALL_QUOTA_BYTES = 64 * 1024;

const ROLES = { app: 'writer', viewer: 'reader' };
export type User = keyof typeof ROLES;
export const apiKeyOf = (user: string): string => `soak-key-of-${user}-0123456789abcdef0123456789`;

/** Small, so that minutes of a light load fill the memory and the tier, and compact the log. */
const FLAGS = [
  ...['--memory', '12mb', '--max-value', '256kb', '--item-size', '1kb'],
  ...['--tier', 'ssd:16mb', '--data-file-size', '1mb'],
  ...['--quota', `0=2mb:noeviction,${DATABASES.small}=${SMALL_QUOTA_BYTES}b:noeviction`],
  ...['--grpc-port', `${PORTS.grpc}`, '--thrift-port', `${PORTS.thrift}`],
  ...['--unsharded-databases', 'none'],
  // Redis clients cannot name a level.
  ...['--resp-port', `${PORTS.resp}`, '--consistency', 'quorum'],
  // A loaded machine can starve a thread, which the node would log as an error.
  ...['--thread-timeout', '5m'],
  ...['--initial-cluster-version', `${SUPPORTED_VERSIONS.lowest}`],
];

/** Writes certificates, users and the data key. */
async function writeSecrets(folder: string): Promise<{ flags: string[]; ca: string }> {
  const validDays = [-1, 30] as const;
  const issuer = await makeAuthority({ validDays });
  const hosts = ['localhost', ...SLOTS.map(addressOf)];
  const certificate = await makeCertificate({ issuer, hosts, validDays });
  const users = Object.entries(ROLES).map(([name, role]) => {
    return [name, { roles: [role], keys: [hashApiKey(apiKeyOf(name))] }];
  });
  const write = (name: string, text: string): string[] => {
    writeFileSync(join(folder, name), text, { mode: 0o600 });
    return [`--${name}`, join(folder, name)];
  };
  const flags = [
    ...writeCertificate(folder, 'server', certificate),
    ...write('users-file', JSON.stringify({ users: Object.fromEntries(users) })),
    ...write('data-key-file', randomBytes(32).toString('base64')),
  ];
  return { flags, ca: issuer.cert };
}

export interface ClusterOptions {
  /** The entry point of the build that runs until the upgrade. Default: the current one. */
  readonly earlierMain?: string | undefined;
  /** The kernel kills a node that exceeds it. Default: none. */
  readonly memoryLimitBytes?: number | undefined;
}

export class SoakCluster {
  readonly nodes: Nodes;
  readonly tls: { readonly ca: string };
  /** The nodes that should be running, unless a fault is in progress. */
  readonly members = new Set<number>();
  /** The nodes that run the earlier build when they next start. */
  readonly outdated: Set<number>;
  readonly #report: Report;
  /** The processes that must not exit. */
  readonly #supervised = new Set<TestServer>();
  #lastLossMs = Number.NEGATIVE_INFINITY;

  private constructor(nodes: Nodes, ca: string, outdated: Set<number>, report: Report) {
    this.nodes = nodes;
    this.tls = { ca };
    this.outdated = outdated;
    this.#report = report;
    for (const n of nodes.running) this.#supervise(n);
  }

  /** Runs `work` on a new cluster. */
  static async with(
    report: Report,
    { earlierMain, memoryLimitBytes }: ClusterOptions,
    work: (cluster: SoakCluster) => Promise<void>,
  ): Promise<void> {
    const { flags, ca } = await writeSecrets(report.folder);
    const outdated = new Set(SLOTS);
    const cgroups = memoryLimitBytes ? new MemoryCgroups(memoryLimitBytes) : undefined;
    // This runs after the handler that kills the nodes, which was added at its import.
    if (cgroups) process.once('exit', () => cgroups.remove());
    const options = {
      flags: [...FLAGS, ...flags],
      persistent: true,
      spares: SLOTS.length - MIN_NODES,
      tls: { ca },
      server: (n: number) => ({
        main: outdated.has(n) ? earlierMain : undefined,
        wrapper: cgroups?.wrapper(`${n}`) ?? [],
        flags: ['--threads', n === LONG_LIVED ? '2' : '1'],
      }),
    };
    await Nodes.with(MIN_NODES, options, async (nodes) => {
      const cluster = new SoakCluster(nodes, ca, outdated, report);
      await work(cluster).finally(() => cluster.#supervised.clear());
    });
  }

  /** Saves and checks the output of a node, and restarts it if it exits unasked. */
  #supervise(n: number): void {
    const server = this.nodes.at(n);
    this.members.add(n);
    this.#supervised.add(server);
    let rest = '';
    const onOutput = (chunk: Buffer | string): void => {
      const text = rest + chunk;
      const lines = text.slice(0, text.lastIndexOf('\n') + 1);
      rest = text.slice(lines.length);
      appendFileSync(join(this.#report.folder, `${nameOf(n)}.log`), lines);
      for (const line of unexpectedLines(lines))
        this.#report.violation('log', `node ${nameOf(n)} wrote ${line}`);
    };
    onOutput(server.output());
    for (const stream of [server.process.stdout, server.process.stderr])
      stream?.on('data', onOutput);
    void server.exited.then(async ({ code, signal }) => {
      if (!this.#supervised.delete(server)) return;
      this.#report.violation('exit', `node ${nameOf(n)} exited with ${code ?? signal}`);
      this.beginLoss();
      await this.start(n).catch((error) => this.#report.violation('exit', messageOf(error)));
    });
  }

  /** Starts a node, and resolves when it listens. */
  async start(n: number): Promise<void> {
    await this.nodes.launch(n);
    this.#supervise(n);
  }

  async stop(n: number, signal: NodeJS.Signals): Promise<void> {
    const exit = this.expectExit(n, signal === 'SIGKILL' ? null : 0);
    this.nodes.signal(n, signal);
    await exit;
  }

  /** Resolves when the node has exited. One that takes too long is killed. */
  async expectExit(n: number, expectedCode: number | null): Promise<void> {
    const server = this.nodes.at(n);
    this.#supervised.delete(server);
    const timer = setTimeout(() => server.process.kill('SIGKILL'), WAIT_LIMIT_MS).unref();
    const code = await this.nodes.waitForExit(n);
    clearTimeout(timer);
    if (code !== expectedCode)
      this.#report.violation('exit', `node ${nameOf(n)} was asked to stop, and ended with ${code}`);
  }

  wipe(n: number): void {
    rmSync(this.nodes.dataDirOf(n), { recursive: true, force: true });
  }

  /** From now until the cluster has settled, a node may lack writes that it acknowledged. */
  beginLoss(): void {
    this.#lastLossMs = Number.POSITIVE_INFINITY;
  }

  hasKeptWritesSince(sinceMs: number): boolean {
    return sinceMs > this.#lastLossMs;
  }

  /** Repeats a request of the admin API until it gets one of `statuses`. */
  async command(method: string, path: string, statuses: readonly number[]): Promise<void> {
    const headers = { 'content-type': 'application/json' };
    const init = { method, ...(method === 'POST' && { headers, body: '{}' }) };
    await this.#until(`${method} ${path} succeeds`, async () => {
      const response = await this.nodes.request(LONG_LIVED, path, init);
      return statuses.includes(response.status) ? undefined : response.text();
    });
  }

  status(): Promise<StatusDocument> {
    return this.nodes.statusOf(LONG_LIVED);
  }

  /** Waits until the cluster can again lose any one node. */
  async settle(): Promise<void> {
    await this.#until('the cluster has settled', () => this.#whyUnsettled());
    this.#lastLossMs = Math.min(this.#lastLossMs, performance.now());
  }

  async #whyUnsettled(): Promise<string | undefined> {
    for (const n of this.members)
      if (!(await this.nodes.isReady(n))) return `${nameOf(n)} is not ready`;
    const { health, nodes, shards } = await this.status();
    if (health.overall !== 'healthy') return JSON.stringify(health);
    const names = [...this.members].sort().map(nameOf);
    const owners = nodes.filter(({ role }) => role !== 'none').map(({ id }) => id);
    if (owners.join() !== names.join()) return `the members are ${owners.join()}`;
    const unsettled = shards.find(({ leader, voters, learners }) => {
      const running = voters?.filter((name) => names.includes(name));
      return leader === null || running?.length !== MIN_NODES || learners?.length !== 0;
    });
    return unsettled && JSON.stringify(unsettled);
  }

  /** Polls until `whyNot` gives no reason. A timeout reports the last one. */
  async #until(description: string, whyNot: () => Promise<string | undefined>): Promise<void> {
    let reason: string | undefined;
    const holds = async (): Promise<boolean> => {
      reason = await whyNot().catch(messageOf);
      if (reason !== undefined) await wait(POLL_MS);
      return reason === undefined;
    };
    await until(description, holds, WAIT_LIMIT_MS).catch((error) => {
      throw new Error(`${messageOf(error)}: ${reason}`);
    });
  }

  /** Undoes a fault that has failed halfway. */
  async repair(): Promise<void> {
    this.nodes.network.heal();
    this.beginLoss();
    for (const n of this.nodes.running) this.nodes.thaw(n);
    for (const n of this.members) if (!this.nodes.running.includes(n)) await this.start(n);
    await this.settle();
  }
}
