/** Client request routing against a real cluster. */
import { describe, expect, it, onTestFinished } from 'vitest';
import {
  type CallOptions,
  type Client,
  type ClientEvent,
  type ClientOptions,
  connect,
} from '../../../src/client/index.js';
import { orlop } from '../support/cli.js';
import { NO_FAULTS } from '../support/cluster.js';
import { freePort, freePorts } from '../support/ports.js';
import { startTemporaryServer } from '../support/temporaryServer.js';
import { TestCluster } from '../support/testCluster.js';

/** The client port of node c, which a stranger takes over. */
const port = String(await freePort());
// Node c stays a master while it is away, so that clients have a reason to connect to it.
const cluster = TestCluster.shared((name) => [
  ...NO_FAULTS,
  ...(name === 'c' ? ['--port', port] : []),
]);

interface Opened {
  readonly client: Client;
  readonly events: ClientEvent[];
}

async function open(
  urls: string | readonly string[],
  options: ClientOptions = {},
): Promise<Opened> {
  const events: ClientEvent[] = [];
  const onEvent = (event: ClientEvent): void => void events.push(event);
  const client = connect(urls, { onEvent, timeoutMs: 20_000, ...options });
  onTestFinished(() => client.close({ drainMs: 100 }));
  await client.ping();
  return { client, events };
}

function connectedTo(events: readonly ClientEvent[]): string[] {
  return events.flatMap((event) => (event.type === 'connected' ? [event.url] : []));
}

describe('a client of a three-node cluster', () => {
  it('discovers the nodes from one seed and connects once to each it uses', async () => {
    const servers = cluster.abc;
    const { client, events } = await open(servers[0].url);
    const keys = Array.from({ length: 600 }, (_, n) => `key:${n}`);
    expect(await client.setMany(keys.map((key) => [key, key] as const))).toBe(keys.length);
    // Ownership may still be changing, and a new owner may lag briefly.
    await expect.poll(() => client.getMany(keys)).toEqual(keys);
    expect(await Promise.all(keys.slice(0, 50).map((key) => client.get(key)))).toEqual(
      keys.slice(0, 50),
    );
    expect(await client.incr('counter', 5)).toBe(5);
    expect(await client.set('key:0', 'x', { ifAbsent: true })).toBe(false);
    // The client connects lazily, and the cluster may have been bootstrapped by only two nodes.
    const urls = servers.map(({ port }) => `ws://127.0.0.1:${port}/v1`);
    const connected = connectedTo(events);
    expect(connected.length).toBeGreaterThan(1);
    expect(new Set(connected).size).toBe(connected.length);
    expect(connected.filter((url) => !urls.includes(url))).toEqual([]);
    expect(events).toContainEqual(expect.objectContaining({ type: 'topology' }));
    const scanned: string[] = [];
    for await (const key of client.scan({ prefix: 'key:', pageSize: 50 })) scanned.push(key);
    expect(scanned.length).toBe(keys.length);
    expect(new Set(scanned)).toEqual(new Set(keys));
    const listed = await orlop(['scan', '--prefix', 'key:', '--url', servers[1].url]);
    expect(new Set(listed.stdout.trim().split('\n'))).toEqual(new Set(keys));
    expect(await client.delMany(keys)).toBe(keys.length);
  });

  it('uses any reachable seed address', async () => {
    const servers = cluster.abc;
    const unreachable = `ws://127.0.0.1:${(await freePorts(1))[0]}`;
    const { client } = await open([unreachable, servers[2].url]);
    expect(await client.set('k', 'v', { level: 'all' })).toBe(true);
    expect(await client.get('k', { level: 'quorum' })).toBe('v');
    expect(await client.ttl('k', { level: 'quorum' })).toBe(Number.POSITIVE_INFINITY);
    expect(await client.has('missing', { level: 'quorum' })).toBe(false);
    const url = ['--url', `${unreachable},${servers[1].url}`];
    expect(await orlop(['get', 'k', ...url])).toMatchObject({ code: 0, stdout: 'v\n' });
    const written = await orlop(['set', 'k', 'w', ...url, '--level', 'quorum']);
    expect(written).toMatchObject({ code: 0, stderr: '' });
    expect(await client.get('k', { level: 'quorum' })).toBe('w');
    expect(await orlop(['get', 'k', ...url, '--level', 'most'])).toMatchObject({ code: 2 });
    expect(await orlop(['ping', '--url', `${unreachable},${unreachable}`])).toMatchObject({
      code: 3,
    });
  });
});

it('a node that thaws does not run the writes that its client has given up', async () => {
  const keys = Array.from({ length: 60 }, (_, n) => `thawed:${n}`);
  // This cluster does not declare the node dead, so the client leaves it after `stallMs`.
  const { client } = await open(cluster.at(0).url, { stallMs: 2000 });
  const setAll = (value: string, options?: CallOptions) =>
    Promise.allSettled(keys.map((key) => client.set(key, value, options)));
  await setAll('first', { level: 'all' });
  await cluster.at(2).freeze();
  expect(await setAll('old', { timeoutMs: 300 })).toContainEqual(
    expect.objectContaining({ reason: expect.objectContaining({ outcome: 'unknown' }) }),
  );
  await setAll('new');
  cluster.at(2).process.kill('SIGCONT');
  await open(cluster.at(2).url);
  expect(await client.getMany(keys, { level: 'all' })).toEqual(keys.map(() => 'new'));
});

it('a new client avoids a hung member, and then the stranger that takes its address', async () => {
  const keys = Array.from({ length: 60 }, (_, n) => `key:${n}`);
  const entriesOf = (value: string) => keys.map((key) => [key, value] as const);
  const { client: writer } = await open(cluster.at(0).url);
  await writer.setMany(entriesOf('ours'), { level: 'all' });
  await writer.close();

  await cluster.at(2).freeze();
  // With these limits, a read that waited for the hung node past `hedgeMs` would outlast the test.
  const patient = { timeoutMs: 2e9, connectTimeoutMs: 2e9 };
  const { client: reader } = await open(cluster.at(0).url, patient);
  expect(await reader.getMany(keys)).toEqual(keys.map(() => 'ours'));
  await reader.close();

  await cluster.at(2).stop('SIGKILL');
  const stranger = await startTemporaryServer({ flags: ['--port', port, '--name', 'c'] });
  const { client: theirs } = await open(stranger.url);
  await theirs.setMany(entriesOf('theirs'));
  // With a token, the check takes place before HELLO.
  for (const options of [{}, { token: 'any' }]) {
    const { client, events } = await open(cluster.at(0).url, options);
    expect(await client.setMany(entriesOf('ours'), { level: 'quorum' })).toBe(keys.length);
    expect(await client.getMany(keys)).toEqual(keys.map(() => 'ours'));
    const isRefusal = (event: ClientEvent): boolean =>
      event.type === 'disconnected' && event.error.message.includes('belongs to the cluster');
    await expect.poll(() => events.some(isRefusal)).toBe(true);
    expect(connectedTo(events)).not.toContain(`${stranger.url}/v1`);
  }
  expect(await theirs.getMany(keys)).toEqual(keys.map(() => 'theirs'));
});
