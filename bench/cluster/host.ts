/**
 * The cost of the host around the core: the CPU of all servers for GET and SET on the native
 * protocol, with logs, beside Redis and beside the same core in a thin host (`thinHost.ts`). With
 * three nodes, the first takes every request and has two replicas, on all sides. Only the links
 * between the nodes are encrypted in the last setup.
 */
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { loadBinding } from '../../src/server/listeners/uws/binding.js';
import { type Binary, baselineAt, findPeers, ORLOP } from '../lib/binaries.js';
import { writeCertificate } from '../lib/certificate.js';
import { type Defer, temporaryDirectory, withCleanup } from '../lib/cleanup.js';
import { CpuComparison, type Side } from '../lib/cpuComparison.js';
import { Deployment } from '../lib/deployment/deployment.js';
import { OrlopCluster } from '../lib/deployment/orlop.js';
import { RedisReplicas } from '../lib/deployment/redis.js';
import { DriverProcess } from '../lib/driverProcess.js';
import type { Row } from '../lib/report.js';
import { ServerProcess } from '../lib/serverProcess.js';
import { accepts, freePort } from '../lib/servers.js';
import { isSelected, type Settings } from '../lib/settings.js';

const THIN_HOST: Binary = { id: 'thin', name: 'thin host', system: 'orlop' };
const THIN_HOST_MAIN = fileURLToPath(new URL('./thinHost.js', import.meta.url));
const KEYS = 100_000;
const WARM_UP_MS = 4000;

const SETUPS = [
  { name: 'one node', nodes: 1, isEncrypted: false },
  { name: 'three nodes', nodes: 3, isEncrypted: false },
  { name: 'three nodes, encrypted', nodes: 3, isEncrypted: true },
] as const;
const LOADS = [
  [50, 16],
  [50, 1],
  [1, 1],
].flatMap(([connections = 1, depth = 1]) =>
  ['SET', 'GET'].map((command) => ({ command, connections, depth })),
);

type Setup = (typeof SETUPS)[number];

class ThinHosts extends Deployment {
  readonly #streamPorts: string[] = [];

  /** The first node connects to the others as it starts. */
  override async launchAll(): Promise<void> {
    for (const n of this.initialNodes.toReversed()) await this.launch(n);
  }

  protected async spawn(n: number, directory: string): Promise<ServerProcess> {
    const [port, streamPort] = [await freePort(), await freePort()];
    const args = [directory, `${port}`, `${streamPort}`, ...(n === 0 ? this.#streamPorts : [])];
    this.#streamPorts.push(`${streamPort}`);
    const server = new ServerProcess([process.execPath, THIN_HOST_MAIN, ...args], port);
    return server.waitUntil(() => accepts(streamPort));
  }
}

async function deploy(binary: Binary, setup: Setup, settings: Settings): Promise<Deployment> {
  const { node, listener, defer } = settings;
  const options = { nodes: setup.nodes, hasLog: true };
  if (binary === THIN_HOST) return new ThinHosts(options, defer).start();
  const directory = temporaryDirectory(defer);
  if (binary.system === 'redis') {
    const linkTls = setup.isEncrypted ? await writeCertificate(directory) : undefined;
    return new RedisReplicas(binary, { ...options, linkTls }, defer).start();
  }
  const flags = ['--routing', 'nearest', '--listener', listener];
  if (setup.isEncrypted) {
    const keyFile = join(directory, 'cluster.key');
    writeFileSync(keyFile, randomBytes(32).toString('base64'), { mode: 0o600 });
    flags.push('--cluster-key-file', keyFile);
  }
  const isStandalone = setup.nodes === 1;
  return new OrlopCluster(binary, { ...options, node, flags, isStandalone }, defer).start();
}

async function sideOf(
  { id, name, system }: Binary,
  deployment: Deployment,
  { command, connections, depth }: (typeof LOADS)[number],
  defer: Defer,
): Promise<Side> {
  const driver = await DriverProcess.open(
    { system, port: deployment.at(0).port, connections },
    defer,
  );
  if (command === 'GET') await driver.preload(KEYS);
  const load = { keys: KEYS, depth, perFrame: depth, setShare: Number(command === 'SET') };
  const run = async (measuredMs: number): Promise<number> =>
    (await driver.run({ ...load, warmMs: 0, measuredMs })).operations;
  return { id, name, pids: deployment.pids, run };
}

async function compare(setup: Setup, binaries: readonly Binary[], settings: Settings) {
  const nameOf = ({ command, connections, depth }: (typeof LOADS)[number]): string =>
    `${setup.name}, ${command}, ${connections} × ${depth}`;
  const loads = LOADS.filter(
    (load) => isSelected(settings, nameOf(load)) && (!setup.isEncrypted || load.command === 'SET'),
  );
  if (loads.length === 0) return [];
  const deployed: [Binary, Deployment][] = [];
  for (const binary of binaries) deployed.push([binary, await deploy(binary, setup, settings)]);
  const comparison = new CpuComparison('host', settings);
  for (const load of loads) {
    await withCleanup(async (defer) => {
      const sides: Side[] = [];
      for (const [binary, it] of deployed) sides.push(await sideOf(binary, it, load, defer));
      await comparison.add(nameOf(load), sides, WARM_UP_MS);
    });
  }
  settings.print(`${comparison}\n`);
  return comparison.rows;
}

export async function benchHost(settings: Settings): Promise<Row[]> {
  const [redis] = await findPeers(settings, settings.print, ['redis']);
  if (redis === undefined) return [];
  const binding = await loadBinding();
  if ('reason' in binding) settings.print(`skipping the thin host: ${binding.reason}`);
  const rows: Row[] = [];
  for (const setup of SETUPS) {
    const thin = setup.isEncrypted || 'reason' in binding ? [] : [THIN_HOST];
    const binaries = [ORLOP, ...settings.baseline.map(baselineAt), ...thin, redis];
    rows.push(...(await withCleanup((defer) => compare(setup, binaries, { ...settings, defer }))));
  }
  return rows;
}
