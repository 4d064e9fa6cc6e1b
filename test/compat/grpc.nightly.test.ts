/** Clients that the project did not write, over TLS, and the examples. */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { promisify } from 'node:util';
import ts from 'typescript';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { makeAuthority, makeCertificate, writeCertificate } from '../e2e/support/certificates.js';
import { freePorts } from '../e2e/support/ports.js';
import { keyOf, SecretFolder } from '../e2e/support/security.js';
import { plainEnvironment, startServer, type TestServer } from '../e2e/support/server.js';

const TOKEN = keyOf('root');
const PYTHON = '/usr/bin/python3';
const folder = new SecretFolder();
let secure: TestServer;
let plain: TestServer;
let caFile: string;
let grpcurlPath: string;

async function run(file: string, ...args: string[]): Promise<string> {
  const own = { ORLOP_TOKEN: TOKEN, PYTHONPATH: folder.path, no_grpc_proxy: '127.0.0.1' };
  const options = { cwd: packageFile('examples', 'grpc'), env: { ...plainEnvironment(), ...own } };
  return (await promisify(execFile)(file, args, { ...options, timeout: 600_000 })).stdout;
}

function grpcurl(flags: readonly string[], ...args: string[]): Promise<string> {
  const usual = ['-max-time', '60', '-cacert', caFile, '-H', `authorization: Bearer ${TOKEN}`];
  return run(grpcurlPath, ...usual, ...flags, `127.0.0.1:${secure.grpcPort}`, ...args);
}

const call = async (method: string, request: object) =>
  JSON.parse(await grpcurl(['-d', JSON.stringify(request)], method));

beforeAll(async () => {
  const authority = await makeAuthority();
  caFile = folder.write('ca.pem', authority.cert);
  const tlsFlags = writeCertificate(
    folder.path,
    'node',
    await makeCertificate({ issuer: authority }),
  );
  const flags = ['--grpc-port', '0'];
  const gossip = ['--gossip-port', String((await freePorts(1))[0]), '--bootstrap-expect', '1'];
  const clusterKey = { ORLOP_CLUSTER_KEY: Buffer.alloc(32, 'test key').toString('base64') };
  const environment = { ORLOP_AUTH_TOKEN: TOKEN };
  [secure, plain] = await Promise.all([
    startServer({
      flags: [...flags, ...gossip, ...tlsFlags, '--memory', '256mb'],
      environment: { ...environment, ...clusterKey },
      tls: { ca: authority.cert },
    }),
    startServer({ flags, environment }),
  ]);
  grpcurlPath = (await run(packageFile('scripts', 'grpcurl.sh'))).trim();
  const files = ['types', 'cache', 'strong', 'cluster'].map((name) => `orlop/v1/${name}.proto`);
  await run(
    'protoc',
    '-I',
    packageFile('schemas', 'proto'),
    `--python_out=${folder.path}`,
    ...files,
  );
});

afterAll(async () => {
  await Promise.all([secure?.stop('SIGKILL'), plain?.stop('SIGKILL')]);
});

describe('grpcurl, by reflection', () => {
  test('lists and describes the services', async () => {
    const names = [
      'grpc.health.v1.Health',
      'orlop.v1.Cache',
      'orlop.v1.Cluster',
      'orlop.v1.Strong',
    ];
    expect((await grpcurl([], 'list')).trim().split('\n')).toEqual(names);
    const description = await grpcurl([], 'describe', 'orlop.v1.SetRequest');
    expect(description).toContain('optional uint64 if_version = 7');
    const pipeline = await grpcurl([], 'describe', 'orlop.v1.PipelineRequest');
    expect(pipeline).toContain('.orlop.v1.GetRequest get = 2');
  });

  test('calls each service', async () => {
    const [key, value] = [btoa('curl'), { data: btoa('{"a":1}'), encoding: 'ENCODING_JSON' }];
    const { version } = await call('orlop.v1.Cache/Set', { key, value });
    expect(BigInt(version)).toBeGreaterThan(2n ** 53n);
    expect(await call('orlop.v1.Cache/Get', { key })).toEqual({ found: true, value, version });
    expect(await grpcurl(['-d', '{"prefix":"curl"}'], 'orlop.v1.Cache/Scan')).toContain(key);
    const request = { id: 7, delete: { key, if_version: version } };
    const response = { id: '7', delete: { applied: true } };
    expect(await call('orlop.v1.Cache/Pipeline', request)).toEqual(response);
    expect((await call('orlop.v1.Strong/Set', { key, value })).applied).toBe(true);
    const { partitioning } = await call('orlop.v1.Cluster/GetStatus', {});
    expect(Object.values(partitioning.distribution)).toEqual([100]);
    expect(await call('grpc.health.v1.Health/Check', {})).toEqual({ status: 'SERVING' });
    await expect(call('orlop.v1.Cache/Get', {})).rejects.toThrow('InvalidArgument');
  });
});

test("Debian's python3-grpcio", async () => {
  const script = packageFile('test', 'compat', 'grpcClient.py');
  expect(await run(PYTHON, script, `127.0.0.1:${secure.grpcPort}`, caFile, TOKEN)).toBe('ok\n');
});

describe('the examples', () => {
  test('Python', async () => {
    const output = await run(PYTHON, 'client.py', `127.0.0.1:${plain.grpcPort}`);
    expect(output).toBe('hello\nnot found\nkey: greeting\nFAILED_PRECONDITION NOT_A_NUMBER\n');
  });

  test('TypeScript', async () => {
    // Node 20 cannot strip types itself.
    const code = ts.transpile(readFileSync(packageFile('examples', 'grpc', 'client.ts'), 'utf8'), {
      module: ts.ModuleKind.ESNext,
      target: ts.ScriptTarget.ESNext,
    });
    const args = [
      '--input-type=module',
      '--eval',
      code,
      'client.ts',
      `127.0.0.1:${plain.grpcPort}`,
    ];
    const output = await run(process.execPath, ...args);
    expect(output).toBe('hello\nnot found\nFAILED_PRECONDITION NOT_A_NUMBER\n');
  });
});
