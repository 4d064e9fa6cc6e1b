/** Cluster administration over HTTP and the CLI, against real nodes. */
import { spawn } from 'node:child_process';
import { describe, expect, it } from 'vitest';
import { packageFile } from '../../../src/base/packageRoot.js';
import { orlop } from '../support/cli.js';
import { fetchNodes, NO_IO_THREADS, waitForView } from '../support/cluster.js';
import { fetchStatus } from '../support/documents.js';
import { plainEnvironment, type TestServer } from '../support/server.js';
import { TestCluster } from '../support/testCluster.js';

function send(server: TestServer, path: string, method: string, body?: object): Promise<Response> {
  const headers = { 'content-type': 'application/json' };
  const text = body === undefined ? null : JSON.stringify(body);
  return fetch(`${server.httpUrl}${path}`, { method, headers, body: text });
}

describe('one cluster, whose nodes die in the last tests', () => {
  const cluster = TestCluster.shared();

  it('reports replication lag and cluster-wide metrics on any node', async () => {
    const [a, b, c] = cluster.abc;
    // With the three keys that the start has written, there are 20.
    for (let n = 0; n < 17; n++) {
      await expect.poll(() => cluster.put(0, `k${n}`, 'x', 'all')).toBe(204);
    }
    const replication = async (): Promise<unknown> =>
      (await fetch(`${b.httpUrl}/cache/replication`)).json();
    await expect.poll(replication).toMatchObject({
      factor: 3,
      peers: ['a', 'c'].map((id) => ({
        id,
        connected: true,
        lag: { records: 0, seconds: 0 },
        hints: { count: 0, bytes: 0 },
        last_repair: { complete: true },
      })),
      repairs: { runs: expect.any(Number), equal: expect.any(Number) },
    });
    const metric = async (server: TestServer, line: RegExp, query = ''): Promise<number> => {
      const body = await (await fetch(`${server.httpUrl}/metrics${query}`)).text();
      return Number(line.exec(body)?.[1] ?? Number.NaN);
    };
    const items = /^orlop_items (\d+)$/m;
    expect(await metric(a, items)).toBe(20);
    // A node that responds too slowly is omitted from the sum.
    await expect.poll(() => metric(b, items, '?scope=cluster')).toBe(60);
    expect(
      await metric(b, /^orlop_cluster_members\{state="alive"\} (\d+)$/m, '?scope=cluster'),
    ).toBe(3);
    expect(await metric(b, /^orlop_replication_lag_records\{peer="a"\} (\d+)$/m)).toBe(0);
    await c.freeze();
    await expect.poll(() => metric(b, items, '?scope=cluster')).toBe(40);
    expect(await metric(b, /^orlop_cluster_node_up\{node="c"\} (\d)$/m, '?scope=cluster')).toBe(0);
    c.process.kill('SIGCONT');
    expect((await fetch(`${a.httpUrl}/metrics?scope=all`)).status).toBe(400);
    for (const server of [a, b, c]) await waitForView(server, 'a alive, b alive, c alive');
  });

  it('shows and changes the cluster through any node', async () => {
    const [a, b, c] = cluster.abc;
    // A node that responds too slowly has no statistics.
    const stats = { status: 'alive', keys: expect.any(Number), uptime: expect.any(Number) };
    await expect
      .poll(() => fetchStatus(a))
      .toMatchObject({
        cluster_name: 'orlop',
        partitioning: { algorithm: 'consistent-hashing' },
        replication: { factor: 3, consistency: 'one' },
        nodes: ['a', 'b', 'c'].map((id) => ({ id, ...stats })),
      });
    const weightResponse = await send(b, '/cache/cluster/nodes', 'POST', { id: 'c', weight: 3 });
    expect([weightResponse.status, await weightResponse.json()]).toMatchObject([
      200,
      { topology_version: expect.any(Number) },
    ]);
    const { topology } = await fetchNodes(b);
    expect(topology?.members).toContainEqual({ id: 'c', weight: 3 });
    expect((await send(b, '/cache/cluster/nodes', 'POST', { id: 'x', weight: 3 })).status).toBe(
      404,
    );
    expect((await send(b, '/cache/cluster/nodes', 'POST', { id: 'c' })).status).toBe(400);
    expect((await send(b, '/cache/cluster/nodes/x', 'DELETE')).status).toBe(404);
    const rebalanced = await orlop(['cluster', 'rebalance', '--url', c.url]);
    expect(rebalanced).toMatchObject({ code: 0 });
    await expect
      .poll(async () => (await fetchNodes(a)).topology?.members)
      .toContainEqual({ id: 'c', weight: 1 });
    const partitioning = await (await fetch(`${a.httpUrl}/cache/partitioning`)).json();
    expect(partitioning).toMatchObject({ partitions: 16_384, copies: 3 });
    const rateSettings = { rate: 1 << 20, threshold: 25 };
    const setRate = async () =>
      (await send(a, '/cache/cluster/rebalance', 'POST', rateSettings)).json();
    await expect.poll(setRate).toEqual({ ...rateSettings, unconfirmed: [] });
    const fromPeer = await (await fetch(`${b.httpUrl}/cache/partitioning`)).json();
    expect(fromPeer).toMatchObject({ rebalance: rateSettings });
    for (const wrong of [{ rate: 1 }, []]) {
      expect((await send(a, '/cache/cluster/rebalance', 'POST', wrong)).status).toBe(400);
    }
    expect(await orlop(['cluster', 'set-rate', '64mb', '--url', c.url])).toMatchObject({
      code: 0,
      stdout: expect.stringContaining('64mb per second, threshold 25 %'),
    });
    const shown = await orlop(['cluster', 'status', '--url', a.url]);
    expect(shown.stdout).toMatch(/^cluster orlop: /);
    expect(shown.stdout).toMatch(/^c +127\.0\.0\.1:\d+ +alive +owner +33\.33 % /m);
    const owners = await orlop(['cluster', 'slots', '866', '--url', a.url]);
    expect(owners.stdout.trim().split(' ').sort()).toEqual(['a', 'b', 'c']);
    expect(await orlop(['cluster', 'slots', '16384', '--url', a.url])).toMatchObject({ code: 2 });
    expect(await orlop(['cluster', 'nodes', '--url', a.url])).toMatchObject({ code: 0 });
    const forbidden = await orlop(['cluster', 'forget', 'b', '--url', a.url]);
    expect(forbidden).toMatchObject({ code: 2 });
    expect(forbidden.stderr).toContain('b is alive');
  });

  it('stops the second node on a name conflict and keeps the first', async () => {
    // It may stop before it has answered a probe, so the test waits only for its exit.
    const second = await orlop([
      ...['serve', '--name', 'b', '--port', '0', '--gossip-port', '0', '--memory', '16mb'],
      ...[...NO_IO_THREADS, '--join', cluster.ports.map((port) => `127.0.0.1:${port}`).join()],
    ]);
    expect(second.stderr).toContain('is already named b: use another --name');
    expect(second.code).toBe(2);
    // Once admitted, it would have taken the first node's place, and resigned it.
    expect(second.stdout + second.stderr).toContain('gossiping');
    expect(second.stdout + second.stderr).not.toContain('topology updated');
    await expect.poll(() => cluster.put(0, 'k', 'x', 'all')).toBe(204);
    expect(await cluster.get(1, 'k')).toBe('x');
  });

  it('reports a dead node and forgets it', async () => {
    const [a, , c] = cluster.abc;
    await c.stop('SIGKILL');
    await waitForView(a, 'a alive, b alive, c dead');
    const { health } = await fetchStatus(a);
    expect(health.overall).toBe('degraded');
    expect(health.issues[0]).toMatch(/^c has been dead for \d+ s$/);
    const forget = ['cluster', 'forget', 'c', '--url', a.url];
    expect((await orlop(forget)).stderr).toMatch(/removing c .*--force/);
    expect(await orlop([...forget, '--force'])).toMatchObject({ code: 0 });
    const { topology } = await fetchNodes(a);
    expect(topology?.members.map(({ id }) => id)).toEqual(['a', 'b']);
  });

  it('reports a change as pending without a majority', async () => {
    const [a, ...others] = cluster.abc;
    await Promise.all(others.map((server) => server.stop('SIGKILL')));
    const { code, stdout } = await orlop(['cluster', 'set-weight', 'a', '2', '--url', a.url]);
    expect([code, stdout]).toEqual([1, expect.stringContaining('the change is pending')]);
  });
});

describe('cluster administration', () => {
  it('explains why a member cannot be replaced or removed @nightly', async () => {
    const [a, b, c] = (await TestCluster.start(NO_IO_THREADS)).abc;
    const setWeight = async (id: string, weight: number): Promise<number> =>
      (await send(a, '/cache/cluster/nodes', 'POST', { id, weight })).status;
    expect([await setWeight('c', 3), await setWeight('b', 0)]).toEqual([200, 200]);
    const replaced = await send(b, '/cache/cluster/nodes', 'POST', { id: 'b', replaces: 'c' });
    expect([replaced.status, await replaced.json()]).toMatchObject([
      409,
      { code: 'REFUSED', detail: expect.stringMatching(/^c is alive: run ".* set-weight b 3"/) },
    ]);
    expect(await setWeight('a', 0)).toBe(200);
    for (const server of [a, c]) {
      const needed = await send(server, '/cache/cluster/nodes/c', 'DELETE');
      expect([needed.status, await needed.json()]).toMatchObject([
        409,
        { code: 'REFUSED', detail: expect.stringMatching(/^the node cannot leave: /) },
      ]);
    }
  });

  it('permanently replaces a dead node with a live standby @nightly', async () => {
    const cluster = await TestCluster.start(NO_IO_THREADS);
    const [a, , c] = cluster.abc;
    const [, e] = await Promise.all(
      [3, 4].map((n) => cluster.launch(n, cluster.ports, ['--weight', '0'])),
    );
    const members = async () => (await fetchNodes(a)).topology?.members;
    await expect.poll(members).toHaveLength(5);
    await Promise.all([c, e].map((server) => server?.stop('SIGKILL')));
    await waitForView(a, 'a alive, b alive, c dead, d alive, e dead');
    const replace = async (id: string): Promise<number> =>
      (await send(a, '/cache/cluster/nodes', 'POST', { id, replaces: 'c' })).status;
    expect([await replace('e'), await replace('d')]).toEqual([409, 200]);
    expect(await orlop(['cluster', 'rebalance', '--url', a.url])).toMatchObject({ code: 0 });
    expect(await members()).toContainEqual({ id: 'd', weight: 1 });
  });

  it('rejects invalid or unreachable addresses and keeps none as a seed @nightly', async () => {
    const cluster = await TestCluster.prepare([], 2);
    const [ownPort, unused] = cluster.ports;
    const a = await cluster.launch(0, []);
    const add = async (port: unknown): Promise<number> =>
      (await send(a, '/cache/cluster/nodes', 'POST', { address: `127.0.0.1:${port}` })).status;
    expect(await Promise.all(['x', 99_999, ownPort, unused].map(add))).toEqual([
      400, 400, 409, 504,
    ]);
    expect((await fetchNodes(a)).seeds.filter(({ self }) => !self)).toEqual([]);
  });

  it('requires the token', async () => {
    const token = { ORLOP_AUTH_TOKEN: 'let-me-in' };
    const cluster = await TestCluster.prepare([], 1, { environment: token });
    const a = await cluster.launch(0, []);
    for (const path of ['status', 'nodes']) {
      expect((await fetch(`${a.httpUrl}/cache/cluster/${path}`)).status).toBe(401);
    }
    expect((await send(a, '/cache/cluster/nodes', 'POST', { id: 'a', weight: 2 })).status).toBe(
      401,
    );
    const shown = await orlop(['cluster', 'status', '--url', a.url], { variables: token });
    expect(shown).toMatchObject({ code: 0 });
    const simple = await fetch(`${a.httpUrl}/cache/cluster/rebalance`, {
      method: 'POST',
      headers: { authorization: 'Bearer let-me-in' },
    });
    expect(simple.status).toBe(400);
  });

  it('adds a node that was started standalone @nightly', async () => {
    const nodes = await TestCluster.prepare(NO_IO_THREADS, 2);
    const [a, b] = await Promise.all([nodes.launch(0, []), nodes.launch(1, [])]);
    const { cluster } = (await fetchNodes(a)).topology ?? {};
    const added = await orlop(['cluster', 'add', `127.0.0.1:${nodes.ports[1]}`, '--url', a.url]);
    expect(added).toMatchObject({ code: 0 });
    for (const server of [a, b]) {
      await expect
        .poll(async () => (await fetchNodes(server)).topology)
        .toMatchObject({ cluster, members: [{ id: 'a' }, { id: 'b' }] });
    }
  });
});

describe('a local cluster', () => {
  it('rejects flags that it would have to ignore', async () => {
    const stderr = expect.stringContaining('--name cannot be set for a local cluster');
    expect(await orlop(['dev', '--name', 'a'])).toMatchObject({ code: 2, stderr });
  });

  it('runs in one terminal, reloads on SIGHUP and exits on SIGINT @nightly', async () => {
    const base = 20_000 + 40 * Math.floor(Math.random() * 300);
    const main = packageFile('dist', 'src', 'main.js');
    const flags = ['dev', '--nodes', '3', '--port', String(base), '--memory', '16mb'];
    const child = spawn(process.execPath, [main, ...flags], { env: plainEnvironment() });
    let output = '';
    child.stdout.on('data', (chunk: Buffer) => (output += chunk));
    child.stderr.on('data', (chunk: Buffer) => (output += chunk));
    const exited = new Promise<number | null>((resolve) => child.once('close', resolve));
    try {
      const memberCount = async (): Promise<number | undefined> => {
        const reply = await fetch(`http://127.0.0.1:${base}/cache/cluster/nodes`).catch(
          () => undefined,
        );
        const body = (await reply?.json()) as { topology?: { members: object[] } } | undefined;
        return body?.topology?.members.length;
      };
      await expect.poll(memberCount).toBe(3);
      for (const name of ['node-1', 'node-2', 'node-3']) expect(output).toContain(`${name} | `);
      child.kill('SIGHUP');
      await expect.poll(() => output.match(/configuration reloaded/g)?.length).toBe(3);
      child.kill('SIGINT');
      expect(await exited).toBe(0);
      expect(output.match(/exited with 0/g)?.length).toBe(3);
    } finally {
      child.kill('SIGKILL');
    }
  });
});
