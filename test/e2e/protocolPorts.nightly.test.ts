/** The gRPC and Thrift ports of a real node. `conformance/` tests what they serve. */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { promisify } from 'node:util';
import { transformSync } from 'rolldown/utils';
import { expect, it, onTestFinished } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { listenOn } from '../../src/server/listeners/listenOn.js';
import type { Target } from './conformance/adapter.js';
import { ADAPTERS } from './conformance/adapters.js';
import { portOf } from './conformance/secureCluster.js';
import { fetchTls, makeCertificate, writeCertificate } from './support/certificates.js';
import { recordLoadedCode } from './support/loadedCode.js';
import { withPackages } from './support/packages.js';
import { SecretFolder, untilLogged } from './support/security.js';
import { RPC_PORT_FLAGS, type TestServer } from './support/server.js';
import { startTemporaryServer } from './support/temporaryServer.js';

const RPC = ADAPTERS.filter(({ port }) => port !== 'main');
const ALL_SERVED = RPC.map(() => 'NOT_FOUND');
const folder = new SecretFolder();

/** The status of a read on a new connection of each protocol, which stays open. */
function readAll(server: TestServer, tls?: Target['tls']): Promise<string[]> {
  const reads = RPC.map(async (adapter) => {
    const client = await adapter.connect({ host: '127.0.0.1', port: portOf(server, adapter), tls });
    onTestFinished(() => client.close());
    return (await client.call({ kind: 'get', key: 'k' })).status;
  });
  return Promise.all(reads.map((read) => read.catch(() => 'closed')));
}

const isRpcModule = (path: string): boolean =>
  /\/(server\/ports|portListeners.ts|@?grpc[^/]*|thrift)(\/|$)/.test(path);

async function runWebSocketExample({ url }: TestServer): Promise<string> {
  const cwd = packageFile('examples', 'websocket');
  // Node 20 cannot run TypeScript.
  const { code } = transformSync('main.ts', readFileSync(`${cwd}/main.ts`, 'utf8'));
  const args = ['--input-type=module', '--eval', code, 'main.ts', url];
  const env = { ...process.env, FORCE_COLOR: '0' };
  return (await promisify(execFile)(process.execPath, args, { cwd, env })).stdout;
}

it('without these ports, a node serves the WebSocket example and loads no RPC module', async () => {
  const { environment, modules } = recordLoadedCode();
  const server = await startTemporaryServer({ environment });
  expect([server.grpcPort, server.thriftPort]).toEqual([0, 0]);
  expect(await runWebSocketExample(server)).toBe('hello\n[ 1, 2 ]\n');
  expect(modules().filter(isRpcModule)).toEqual([]);
});

it('the ports follow a replaced thread and a renewed certificate, and drain', async () => {
  const [first, second] = [await makeCertificate(), await makeCertificate({ name: 'second' })];
  const server = await startTemporaryServer({
    flags: [
      ...[...RPC_PORT_FLAGS, ...writeCertificate(folder.path, 'server', first)],
      ...['--threads', '1', '--log-level', 'debug', '--drain-timeout', '10m'],
    ],
    environment: { ORLOP_FAULT_INJECTION: '1' },
    tls: { ca: first.cert },
  });
  expect(await readAll(server, { ca: first.cert })).toEqual(ALL_SERVED);
  writeCertificate(folder.path, 'server', second);
  const tls = { ca: second.cert };
  await expect.poll(() => readAll(server, tls), { interval: 250 }).toEqual(ALL_SERVED);
  await untilLogged(server, 'I/O thread ready', () => process.kill(server.pid, 'SIGUSR2'));
  expect(await readAll(server, tls)).toEqual(ALL_SERVED);
  const { body } = await fetchTls(`${server.httpUrl}/metrics`, tls);
  for (const protocol of ['grpc', 'thrift'])
    expect(body).toContain(`orlop_requests_total{protocol="${protocol}",command="get"`);
  // Idle connections must not hold the drain, whose timeout is longer than that of this test.
  expect(await server.stop()).toEqual({ code: 0, signal: null });
});

it.each([
  ['without I/O threads', { flags: [...RPC_PORT_FLAGS, '--threads', '0'] }],
  ['without koffi', { flags: RPC_PORT_FLAGS, environment: withPackages({ koffi: null }) }],
])('%s, the main thread serves them', async (_, options) => {
  const server = await startTemporaryServer(options);
  expect(await readAll(server)).toEqual(ALL_SERVED);
  expect(await server.stop()).toEqual({ code: 0, signal: null });
});

it('a port that is in use stops the start', async () => {
  const other = createServer();
  onTestFinished(() => void other.close());
  const port = await listenOn(other, '127.0.0.1', 0);
  await expect(
    startTemporaryServer({ flags: ['--grpc-port', '0', '--thrift-port', `${port}`] }),
  ).rejects.toThrow(
    new RegExp(`exited with 2:[^]*cannot listen on 127.0.0.1:${port}: the port is in use`),
  );
});

it('the check for RPC modules notices those of a port that is on', async () => {
  const { environment, modules } = recordLoadedCode();
  await startTemporaryServer({ environment, flags: ['--thrift-port', '0'] });
  expect(modules().filter(isRpcModule)).toContain('src/server/thrift/thriftServer.ts');
});
