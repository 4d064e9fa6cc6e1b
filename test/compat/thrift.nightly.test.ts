/** Debian's python3-thrift against a node, the examples, and the code that they are built on. */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import ts from 'typescript';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { startServer, type TestServer } from '../e2e/support/server.js';
import { tempDir } from '../support/tempDir.js';

const TOKEN = 'the-token-of-the-thrift-tests-0123456789';
const EXAMPLES = packageFile('examples', 'thrift');
/** Debian's packages are installed for this interpreter only. */
const PYTHON = '/usr/bin/python3';
const EXAMPLE_OUTPUT = `greeting: hello
written again: false EXISTS
visits: 5
found: true false
error: NOT_A_NUMBER
`;

const generated = tempDir();
let server: TestServer;
let port: string;

beforeAll(async () => {
  await run(packageFile('scripts', 'generateThrift.sh'), generated);
  const environment = { ORLOP_AUTH_TOKEN: TOKEN };
  server = await startServer({ flags: ['--thrift-port', '0'], environment });
  port = String(server.thriftPort);
});

afterAll(() => server.stop());

async function run(file: string, ...args: string[]): Promise<string> {
  const python = { PYTHONPATH: join(generated, 'gen-py'), PYTHONDONTWRITEBYTECODE: '1' };
  const env = { ...process.env, ORLOP_TOKEN: TOKEN, ...python };
  return (await promisify(execFile)(file, args, { cwd: EXAMPLES, env, timeout: 600_000 })).stdout;
}

it.each([
  'TBinaryProtocol',
  'TCompactProtocol',
  'TBinaryProtocolAccelerated',
  'TCompactProtocolAccelerated',
])("serves Python's client with %s", async (protocol) => {
  const script = packageFile('test', 'compat', 'thriftClient.py');
  expect(await run(PYTHON, script, port, TOKEN, protocol)).toBe('passed\n');
});

it('runs the Python example', async () => {
  expect(await run(PYTHON, 'client.py', '127.0.0.1', port)).toBe(EXAMPLE_OUTPUT);
});

it('runs the TypeScript example', async () => {
  // Node 20 cannot strip types itself.
  const code = ts.transpile(readFileSync(join(EXAMPLES, 'client.ts'), 'utf8'), {
    module: ts.ModuleKind.ESNext,
    target: ts.ScriptTarget.ESNext,
  });
  const args = ['--input-type=module', '--eval', code, 'client.ts', '127.0.0.1', port];
  expect(await run(process.execPath, ...args)).toBe(EXAMPLE_OUTPUT);
});

it('has generated code that is current: npm run generate -- thrift', async () => {
  expect(await run('diff', '-r', 'gen-nodejs', join(generated, 'gen-nodejs'))).toBe('');
});
