/**
 * The cost of a Redis client that knows one address. It sends to one Orlop node of three, which
 * have three copies of each key, or to twemproxy in front of three Redis servers, which have one.
 * The CPU time of all those processes is compared.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Binary, baselineAt, findPeers, ORLOP } from '../lib/binaries.js';
import { type Defer, temporaryDirectory } from '../lib/cleanup.js';
import { CpuComparison } from '../lib/cpuComparison.js';
import { OrlopCluster } from '../lib/deployment/orlop.js';
import { DriverProcess } from '../lib/driverProcess.js';
import type { Row } from '../lib/report.js';
import { ServerProcess } from '../lib/serverProcess.js';
import { accepts, freePort, Server } from '../lib/servers.js';
import { isSelected, type Settings } from '../lib/settings.js';

const NODES = 3;
const KEYS = 100_000;
const SET_SHARE = 0.1;
const DEPTHS = [16, 1];
/** Replication that continues after the last reply is part of the cost. */
const DRAIN_MS = 50;
/** Debian installs it outside a user's PATH. */
const TWEMPROXY = existsSync('/usr/sbin/nutcracker') ? '/usr/sbin/nutcracker' : 'nutcracker';

interface Address {
  readonly id: string;
  readonly name: string;
  readonly port: number;
  readonly pids: readonly number[];
}

async function startOrlop(binary: Binary, defer: Defer): Promise<Address> {
  const cluster = await new OrlopCluster(binary, { resp: 'first' }, defer).start();
  return { ...binary, port: cluster.respPort(0), pids: cluster.pids };
}

function twemproxyVersion(): string {
  const { stderr, error } = spawnSync(TWEMPROXY, ['--version'], { encoding: 'utf8' });
  if (error !== undefined) throw new Error('twemproxy is missing: install nutcracker');
  return /nutcracker-(\S+)/.exec(stderr)?.[1] ?? 'unknown';
}

async function startTwemproxy({ id, name, path }: Binary, defer: Defer): Promise<Address> {
  const version = twemproxyVersion();
  const servers: Server[] = [];
  while (servers.length < NODES)
    servers.push(await Server.start('redis', { path, threads: 1 }, defer));
  const [port, statsPort] = [await freePort(), await freePort()];
  const file = join(temporaryDirectory(defer), 'twemproxy.yml');
  const list = servers.map((server) => `    - 127.0.0.1:${server.port}:1\n`).join('');
  writeFileSync(file, `pool:\n  listen: 127.0.0.1:${port}\n  redis: true\n  servers:\n${list}`);
  const stats = ['--stats-addr', '127.0.0.1', '--stats-port', `${statsPort}`];
  const proxy = new ServerProcess([TWEMPROXY, ...stats, '--conf-file', file], port);
  defer(() => proxy.stop());
  await proxy.waitUntil(() => accepts(port));
  const pids = [proxy, ...servers].map(({ pid }) => pid);
  return { id, name: `twemproxy ${version}, ${name}`, port, pids };
}

export async function benchForwarding(settings: Settings): Promise<Row[]> {
  const [redis] = await findPeers(settings, settings.print, ['redis']);
  if (redis === undefined) return [];
  const { defer } = settings;
  const comparison = new CpuComparison('forwarding', settings);
  const targets: (Address & { readonly driver: DriverProcess })[] = [];
  for (const binary of [ORLOP, ...settings.baseline.map(baselineAt), redis]) {
    const deployment = await (binary === redis ? startTwemproxy : startOrlop)(binary, defer);
    const driver = await DriverProcess.open(
      {
        system: 'redis',
        port: deployment.port,
        pid: deployment.pids[0] as number,
        connections: settings.connections,
      },
      defer,
    );
    await driver.preload(KEYS);
    targets.push({ ...deployment, driver });
  }
  for (const depth of DEPTHS) {
    const name = `depth ${depth}`;
    if (!isSelected(settings, name)) continue;
    const load = { keys: KEYS, setShare: SET_SHARE, depth, perFrame: 1, warmMs: 0 };
    const sides = targets.map((target) => ({
      ...target,
      async run(measuredMs: number) {
        const { operations } = await target.driver.run({ ...load, measuredMs });
        await sleep(DRAIN_MS);
        return operations;
      },
    }));
    await comparison.add(name, sides);
  }
  settings.print(comparison.toString());
  return comparison.rows;
}
