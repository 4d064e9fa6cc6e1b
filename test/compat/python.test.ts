/** Runs the client of `examples/python` against three nodes, with Debian's packages. */
import { type ChildProcessWithoutNullStreams, execFile, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { inspect, promisify } from 'node:util';
import { runInThisContext } from 'node:vm';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { storedKey } from '../../src/base/databases.js';
import { packageFile } from '../../src/base/packageRoot.js';
import { type Client, connect } from '../../src/client/index.js';
import { textBytes } from '../../src/protocol/text.js';
import { FLAG_VERSION, OP_TOPOLOGY } from '../../src/protocol/wire.js';
import { decodeTopology } from '../../src/topology/topologyCodec.js';
import { ClusterView } from '../../src/topology/view.js';
import { RawSocket } from '../e2e/support/rawSocket.js';
import { TestCluster } from '../e2e/support/testCluster.js';
import { waitFor } from '../support/waitFor.js';
import { fieldOf, vectorsOf } from '../unit/protocol/support/vectors.js';

const PYTHON = '/usr/bin/python3';
const EXAMPLE = packageFile('examples', 'python');
const TOKEN = 'a-token-for-the-python-client';
const QUEUE = 2;
const NAMES = Array.from({ length: 30 }, (_, n) => `key ${n}`);
const env = { ORLOP_TOKEN: TOKEN, PYTHONPATH: EXAMPLE, PYTHONDONTWRITEBYTECODE: '1' };

// In a chain of two, a write and a read of the same key go to different nodes.
const cluster = TestCluster.shared(
  [
    ...['--strategy', 'chain', '--replicas', '2', '--memory', '32mb', '--max-value', '256kb'],
    ...['--unsharded-databases', `${QUEUE}`, '--quota', `${QUEUE}=4mb:noeviction`],
  ],
  3,
  {
    token: TOKEN,
    environment: { ORLOP_AUTH_TOKEN: TOKEN, ORLOP_CLUSTER_KEY: randomBytes(32).toString('hex') },
  },
);
let client: Client;
let child: ChildProcessWithoutNullStreams;
let lines: AsyncIterator<string>;

beforeAll(async () => {
  await cluster.waitUntilRecovered();
  const { url } = cluster.at(0);
  client = connect(url, { token: TOKEN, timeoutMs: 60_000, compress: { above: '1kb' } });
  child = spawn(PYTHON, [packageFile('test', 'compat', 'pythonClient.py'), TOKEN, url], { env });
  child.stderr.pipe(process.stderr);
  lines = createInterface(child.stdout)[Symbol.asyncIterator]();
});

afterAll(async () => {
  child?.kill();
  await client?.close();
});

/** Resolves to the `repr` of the result. `db` has a client for each of the databases 0 to 2. */
async function python(expression: string): Promise<string> {
  child.stdin.write(`${expression}\n`);
  return (await lines.next()).value;
}

async function viewOf(node: number): Promise<ClusterView> {
  const socket = await RawSocket.connect(cluster.at(node).url, TOKEN);
  const request = { id: 1, opcode: OP_TOPOLOGY, flags: FLAG_VERSION, version: 0n };
  const { body } = await socket.request(request);
  await socket.close();
  const view = new ClusterView();
  view.setTopology(decodeTopology(body));
  return view;
}

/** Waits until the client's writes and reads go where `node` would forward them. */
async function expectDirectRoutes(node: number, database: number): Promise<void> {
  const compare = async (): Promise<void> => {
    const view = await viewOf(node);
    const ports = NAMES.map((name) => {
      const key = storedKey(database, textBytes(name));
      const reader = database === QUEUE ? view.masterOf(key) : view.candidatesFor('read', key)[0];
      return `[${view.masterOf(key)?.port}, ${reader?.port}]`;
    });
    const served = await python(`served_by(db[${database}], ${JSON.stringify(NAMES)})`);
    expect(served).toBe(`[${ports.join(', ')}]`);
  };
  await waitFor(compare);
}

it('runs the example', async () => {
  const args = ['main.py', cluster.at(1).url];
  const { stdout } = await promisify(execFile)(PYTHON, args, { cwd: EXAMPLE, env });
  expect(stdout).toBe("{'name': 'Ada'}\n1\nTrue None\n");
});

it('loads a key once among Python and JavaScript, with the recipe for REST', async () => {
  const folder = packageFile('examples', 'rest');
  const page = readFileSync(packageFile('docs', 'reference', 'rest.md'), 'utf8');
  const recipe = /```python\n(def get_or_set.*?)```/s.exec(page)?.[1] ?? 'no recipe';
  expect(readFileSync(`${folder}/get_or_set.py`, 'utf8')).toContain(recipe);
  const run = async (node: number, ...args: string[]): Promise<string> => {
    const all = [...args, cluster.at(node).httpUrl];
    return (await promisify(execFile)(PYTHON, all, { cwd: folder, env })).stdout;
  };
  const program = (load: string): string =>
    `import time, get_or_set as recipe; print(recipe.get_or_set("once/é", lambda: ${load}, "1h"))`;
  await expect(run(0, '-c', program('1 / 0'))).rejects.toThrow('ZeroDivisionError');
  const slow = program('time.sleep(1.2) or f"loaded at {time.time()}"');
  const lines = await Promise.all([0, 1, 2].map((node) => run(node, '-c', slow)));
  lines.push(`${await client.getOrSet('once/é', () => 'not loaded')}\n`);
  expect([...new Set(lines)]).toEqual([expect.stringContaining('loaded at')]);
  expect(await run(1, 'get_or_set.py')).toBe('Hello, Ada\n');
});

it('matches the vectors of slots and of ranges', async () => {
  const page = readFileSync(packageFile('docs', 'reference', 'vectors.md'), 'utf8');
  const slots = [...page.matchAll(/^\| `([^`]+)` \| (\d+) \|$/gm)];
  expect(slots).not.toEqual([]);
  for (const [, key, slot] of slots) expect(await python(`orlop.slot_of(b'${key}')`)).toBe(slot);
  const table = vectorsOf('slot-table').map((vector) => fieldOf(vector, 'json'))[1];
  expect(await python(`owners_in('${table}', 0, ['a', 'sz', 't'])`)).toBe(
    '[[1, 0], [1, 0], [0, 1]]',
  );
  expect(await python(`owners_in('${table}', 1, ['a'])`)).toBe('[[0, 1]]');
});

it.each([0, 1, QUEUE])('sends each request straight to its node in database %i', (database) =>
  expectDirectRoutes(0, database),
);

it('reads a compressed value', async () => {
  await client.set('long', 'ab'.repeat(2000));
  expect(await python(`db[0].get('long') == 'ab' * 2000`)).toBe('True');
});

it('shares values as the guide on serializers says', async () => {
  const guide = readFileSync(packageFile('docs', 'guides', 'serializers.md'), 'utf8');
  const rows = [...guide.matchAll(/^\| (JavaScript|Python) \| `(.+?)` \| `?(.+?)`? \|$/gm)];
  expect(rows.length).toBeGreaterThan(5);
  for (const [row, writer, value, expected] of rows) {
    let read: string;
    if (writer === 'Python') {
      expect(await python(`db[0].set('value', ${value})`)).toBe('None');
      read = await client.get('value').then(inspect, () => 'an error');
    } else {
      await client.set('value', runInThisContext(`(${value})`));
      read = (await python(`db[0].get('value')`)).replace(/: ExtraData.*/, '');
    }
    expect(read, row).toBe(expected);
  }
});

it("keeps its keys and finds the new owners when the queue's master is killed", async () => {
  const master = (await viewOf(0)).masterOf(storedKey(QUEUE, textBytes('any')))?.id ?? '';
  const killed = 'abc'.indexOf(master);
  const survivor = (killed + 1) % 3;
  await cluster.at(killed).stop('SIGKILL');
  const names = JSON.stringify(NAMES);
  for (const database of [QUEUE, 0]) {
    expect(await python(`[db[${database}].get(name) for name in ${names}] == ${names}`)).toBe(
      'True',
    );
  }
  await expect.poll(async () => (await viewOf(survivor)).isInSync(master)).toBe(false);
  for (const database of [QUEUE, 0]) await expectDirectRoutes(survivor, database);
  const isListed = `any(${killed} in row['owners'] for row in db[0].table['slots'])`;
  await expect.poll(() => python(`db[0].get('any') or ${isListed}`)).toBe('False');
});
