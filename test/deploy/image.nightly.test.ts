/** The image, built by buildah and run by podman: alone, and as the services of compose.yaml. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { execute } from '../support/programs.js';
import { tempDir } from '../support/tempDir.js';
import { composeServices, recipeServices, runFlags, type Service } from './support/compose.js';
import {
  buildImage,
  IMAGE,
  inspect,
  isHealthy,
  podman,
  readLog,
  removeContainers,
  runContainer,
} from './support/podman.js';
import { expectDurableQueue } from './support/queue.js';

const MIB = 1024 * 1024;
const POLL = { timeout: 120_000, interval: 1000 };
const TOKEN = 'a-token-that-is-only-used-in-this-test';
const RESTRICTED = [
  '--read-only',
  '--read-only-tmpfs=false',
  '--cap-drop=all',
  '--security-opt=no-new-privileges',
  '--network=none',
  '--memory=256m',
  '--memory-swap=256m',
];
const WITH_TOKEN = `--env=ORLOP_AUTH_TOKEN=${TOKEN}`;
const DATA_VOLUME = '--volume=data:/var/lib/orlop';

beforeAll(buildImage);
afterEach(removeContainers);

const orlopIn = (name: string, ...args: string[]) => podman('exec', name, 'orlop', ...args);

async function untilHealthy(name: string): Promise<void> {
  try {
    await vi.waitUntil(() => isHealthy(name), POLL);
  } catch (cause) {
    const health = await inspect(name, 'State.Health');
    throw new Error(`${name} is not healthy: ${health}\n${await readLog(name)}`, { cause });
  }
}

async function startNode(flags: readonly string[], command: readonly string[] = []) {
  await runContainer('--detach', '--name=node', ...RESTRICTED, ...flags, IMAGE, ...command);
}

/** Stops a container as an engine does, and returns its exit code. */
async function stop(name: string): Promise<string> {
  await podman('stop', '--time=60', name);
  return inspect(name, 'State.ExitCode');
}

/** Writes from outside the container's cgroup, while its health check runs inside. */
async function fillCache(mebibytes: number): Promise<void> {
  const network = `--net=/proc/${await inspect('node', 'State.Pid')}/ns/net`;
  const script = packageFile('test', 'deploy', 'support', 'fillCache.mjs');
  const args = [process.execPath, script, 'ws://127.0.0.1:7700', TOKEN, `${mebibytes}`];
  await Promise.all([execute('nsenter', network, ...args), untilHealthy('node')]);
}

describe('a read-only container with 256 MiB', () => {
  it.each([
    { name: 'in memory', flags: [] },
    { name: 'with a data log', flags: [DATA_VOLUME, '--env=ORLOP_DATA_DIR=/var/lib/orlop'] },
  ])('survives a full cache $name, and exits with 0 on stop', async ({ flags }) => {
    await startNode([WITH_TOKEN, '--env=ORLOP_ALLOW_PLAINTEXT=true', ...flags]);
    await untilHealthy('node');
    const status = await podman('exec', 'node', 'cat', '/proc/1/status');
    expect(status).toMatch(/^Uid:\s+10001\s/m);
    await expect(podman('exec', 'node', 'touch', '/tmp/file')).rejects.toThrow('Read-only');

    await fillCache(384);
    expect(await isHealthy('node')).toBe(true);
    const { settings, items } = JSON.parse(await orlopIn('node', 'stats', '--json'));
    expect(settings).toMatchObject({ listener: 'portable', memory_bytes: 64 * MIB });
    expect(items.added).toBe(384 * 512);
    expect(items.count).toBeGreaterThan(0);
    expect(items.count).toBeLessThan(64 * 512);
    expect(await stop('node')).toBe('0');
  });

  it('says at once that it lacks credentials and TLS', async () => {
    await expect(runContainer(...RESTRICTED, IMAGE)).rejects.toThrow(
      /exit code 2.*Set ORLOP_AUTH_TOKEN.*Set tls-cert and tls-key.*allow-plaintext/s,
    );
  });
});

describe('the health check', () => {
  it('fails while the node is not ready, and says why', async () => {
    const flags = ['--host=127.0.0.1', '--join=127.0.0.1:9'];
    await startNode([WITH_TOKEN, '--env=ORLOP_PORT=8800'], ['serve', ...flags]);
    const check = (...path: string[]) => podman('exec', 'node', 'orlop-healthcheck', ...path);
    await expect.poll(() => check('/livez'), POLL).toContain('200');
    await expect(check()).rejects.toThrow(/503.*STARTING/);
    expect(await isHealthy('node')).toBe(false);
  });

  it('passes with TLS, and with a client certificate where one is required', async () => {
    await runContainer(...RESTRICTED, DATA_VOLUME, IMAGE, 'cert', 'dev', '--dir=.', '--client=a');
    const tls = ['--tls-cert=server.pem', '--tls-key=server-key.pem', '--tls-ca=ca.pem'];
    await startNode([WITH_TOKEN, DATA_VOLUME], ['serve', ...tls]);
    await untilHealthy('node');
    await podman('rm', '--force', 'node');

    const certificate = ['CERT=client-a.pem', 'KEY=client-a-key.pem'];
    const flags = certificate.map((variable) => `--env=ORLOP_CLIENT_TLS_${variable}`);
    const command = ['serve', ...tls, '--tls-client-auth=required'];
    await startNode([WITH_TOKEN, DATA_VOLUME, ...flags], command);
    await untilHealthy('node');
    const without = ['--env=ORLOP_CLIENT_TLS_CERT=', '--env=ORLOP_CLIENT_TLS_KEY='];
    await expect(podman('exec', ...without, 'node', 'orlop-healthcheck')).rejects.toThrow(
      /401.*Set ORLOP_CLIENT_TLS_CERT/s,
    );
  });
});

describe('the services of Compose', () => {
  const NODES = ['orlop-1', 'orlop-2', 'orlop-3'];
  const RECIPE_NODES = ['cache-1', 'cache-2', 'cache-3'];
  const HOSTS = [...NODES, 'prometheus', ...RECIPE_NODES];
  const folder = tempDir();
  const namespaceOf = (name: string) => `orlop-${process.pid}-${name}`;
  const addressOf = (name: string) => `10.89.0.${HOSTS.indexOf(name) + 1}`;
  const ip = (name: string, command: string) =>
    execute('ip', '-n', namespaceOf(name), ...command.split(' '));
  let services: Record<string, Service>;

  // Namespaces on a bridge replace the engine's network, which would change the machine's firewall.
  beforeAll(async () => {
    services = { ...(await composeServices()), ...(await recipeServices(folder)) };
    for (const name of ['bridge', ...HOSTS]) await execute('ip', 'netns', 'add', namespaceOf(name));
    await ip('bridge', 'link add br0 up type bridge');
    for (const name of HOSTS) {
      const peer = `peer eth0 netns ${namespaceOf(name)}`;
      await ip('bridge', `link add ${name} up master br0 type veth ${peer}`);
      await ip(name, `address add ${addressOf(name)}/24 dev eth0`);
      for (const device of ['lo', 'eth0']) await ip(name, `link set ${device} up`);
    }
  });
  afterAll(async () => {
    for (const name of ['bridge', ...HOSTS]) await execute('ip', 'netns', 'del', namespaceOf(name));
  });

  function argumentsOf(name: string, ...flags: string[]): string[] {
    const service = services[name];
    if (service === undefined) throw new Error(`there is no service ${name}`);
    return [...runFlags(service), ...flags, IMAGE, ...(service.command ?? [])];
  }

  function start(name: string, ...flags: string[]): Promise<string> {
    const network = `--network=ns:/run/netns/${namespaceOf(name)}`;
    const hosts = HOSTS.map((host) => `--add-host=${host}:${addressOf(host)}`);
    const args = argumentsOf(name, network, ...hosts, ...flags);
    return runContainer('--detach', '--replace', `--name=${name}`, ...args);
  }

  async function up(): Promise<void> {
    await runContainer(...argumentsOf('secrets', '--network=none'));
    for (const name of NODES) await start(name);
    for (const name of NODES) await untilHealthy(name);
  }

  /** This machine's Prometheus, with the user and the arguments of its official image. */
  async function startPrometheus(): Promise<void> {
    const command = ['/prometheus-binary', '--config.file=/etc/prometheus/prometheus.yml'];
    await start(
      'prometheus',
      `--volume=${await execute('which', 'prometheus')}:/prometheus-binary:ro`,
      '--user=65534:65534',
      '--no-healthcheck',
      `--entrypoint=${JSON.stringify([...command, '--storage.tsdb.path=/prometheus'])}`,
    );
  }

  async function fetchPrometheus(path: string) {
    const curl = ['curl', '--silent', '--fail', `http://127.0.0.1:9090/api/v1/${path}`];
    return JSON.parse(await execute('ip', 'netns', 'exec', namespaceOf('prometheus'), ...curl))
      .data;
  }

  it('in compose.yaml form a cluster that is scraped, and keep data and secrets', async () => {
    await up();
    await startPrometheus();
    await orlopIn('orlop-1', 'set', 'greeting', 'hello', '--level=all');
    expect(await orlopIn('orlop-3', 'get', 'greeting')).toBe('hello');
    const query = encodeURIComponent('sum(orlop_cluster_members{job="orlop",state="alive"})');
    const alive = async () => (await fetchPrometheus(`query?query=${query}`)).result[0]?.value[1];
    await expect.poll(alive, POLL).toBe('9');
    expect(JSON.stringify(await fetchPrometheus('rules'))).toContain('runbook_url');

    const secrets = () => podman('exec', 'orlop-1', 'sh', '-c', 'cat /run/orlop/*');
    const before = await secrets();
    expect(await Promise.all(NODES.map(stop))).toEqual(['0', '0', '0']);
    await up();
    expect(await secrets()).toBe(before);
    expect(await orlopIn('orlop-2', 'get', 'greeting', '--level=quorum')).toBe('hello');
  });

  it('in docs/production.md form a secured cluster with a durable queue', async () => {
    const read = (file: string): string => readFileSync(join(folder, file), 'utf8').trim();
    for (const name of RECIPE_NODES) await start(name);
    for (const name of RECIPE_NODES) await untilHealthy(name);
    const asAdmin = `--env=ORLOP_AUTH_TOKEN=${read('admin.key')}`;
    const status = () => podman('exec', asAdmin, 'cache-1', 'orlop', 'cluster', 'status');
    await expect.poll(status, POLL).toMatch(/healthy\n.*3 copies, in_sync/);
    const tls = { ca: read('tls/ca.pem'), servername: 'cache-1' };
    const access = { host: addressOf('cache-1'), password: read('app.key'), tls };
    const network = ['ip', 'netns', 'exec', namespaceOf('prometheus')];
    await expectDurableQueue(access, /^cache-\d$/, network);
  });
});
