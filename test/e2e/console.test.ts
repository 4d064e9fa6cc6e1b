/** The console in Chromium, against one three-node cluster under load. The tests run in order. */

import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, expect, it, onTestFinished } from 'vitest';
import { SUPPORTED_VERSIONS } from '../../src/base/clusterVersion.js';
import { systemRandom } from '../../src/base/random.js';
import { VERSION } from '../../src/base/version.js';
import { connect } from '../../src/client/index.js';
import { HTTP_ROUTES } from '../../src/protocol/http/httpRoutes.js';
import { hashPassword } from '../../src/security/credentialHashing.js';
import type { Browser } from '../../tools/playwright.js';
import { bySet } from '../support/sets.js';
import { waitFor } from '../support/waitFor.js';
import { ConsoleTab, launchChromium, WAIT } from './support/consoleBrowser.js';
import { fill } from './support/fill.js';
import { keyBrowser } from './support/keyBrowser.js';
import { freePorts } from './support/ports.js';
import { keyOf, request, SecretFolder, usersFile } from './support/security.js';
import { startServer, type TestServer } from './support/server.js';
import { TestCluster } from './support/testCluster.js';

const PASSWORD = 'correct hörse battery';
const KEY_COUNT = 4000;
const PRODUCTS = Array.from({ length: KEY_COUNT }, (_, n) => `product:${n}`);
const LOAD_PAUSE_MS = bySet({ quick: 100, ci: 400, nightly: 100 });
/** Only nightly tests kill a node. */
const FAILURE_TIMEOUT = bySet({ quick: '2s', ci: '2m', nightly: '2s' });
const MIB = 1024 * 1024;
const PROFILE = { id: 7, name: 'Ada Lovelace', roles: ['author'], address: { city: 'London' } };

const folder = new SecretFolder();
let cluster: TestCluster;
/** They outlive their tests, as the tab that shows them does. */
const standalones: TestServer[] = [];
let client: ReturnType<typeof connect>;
let shop: ReturnType<typeof connect>;
let browser: Browser;
let tab: ConsoleTab;
let load: Promise<void> | undefined;
let isLoading = true;

const first = (): TestServer => cluster.at(0);

async function admin(path: string, body?: object): Promise<string> {
  const headers = { 'content-type': 'application/json' };
  const init = body && { method: 'POST', headers, body: JSON.stringify(body) };
  return (await request(first(), keyOf('ada'), path, init)).text;
}

async function runLoad(): Promise<void> {
  for (let round = 0; isLoading; round++) {
    const reads = Array.from({ length: 30 + Math.round(15 * Math.sin(round / 40)) }, (_, n) =>
      shop.get(`product:${n % 3 === 0 ? n % 9 : (round * 37 + n * 101) % ((1.1 * KEY_COUNT) | 0)}`),
    );
    const writes = [0, 1, 2, 3].map((n) => shop.set(`session:${(4 * round + n) % 200}`, 'x'));
    // Requests fail while a node is down.
    await Promise.allSettled([...reads, ...writes]);
    await wait(LOAD_PAUSE_MS);
  }
}

beforeAll(async () => {
  const file = JSON.parse(usersFile({ ada: ['admin'], reader: ['reader'], watcher: ['monitor'] }));
  file.users.ada.password = await hashPassword(PASSWORD, systemRandom);
  const flags = [
    ...['--users-file', folder.write('users.yaml', JSON.stringify(file))],
    ...['--cluster-key', 'ab'.repeat(32), '--replicas', '2', '--failure-timeout', FAILURE_TIMEOUT],
    ...['--initial-cluster-version', `${SUPPORTED_VERSIONS.lowest}`],
    ...['--remote', 'west=ws://127.0.0.1:1', '--remote', 'south=ws://127.0.0.1:1'],
    ...['--memory', '128mb', '--max-value', '16mb', '--quota', '3=4mb:noeviction'],
  ];
  const flagsOf = (_: string, n: number): string[] => [
    ...flags,
    ...['--name', `node-${n + 1}`, ...(n < 3 ? ['--zone', `rack-${n + 1}`] : [])],
    ...(n === 2 ? ['--data-dir', join(folder.path, 'data')] : []),
  ];
  cluster = await TestCluster.prepare(flagsOf);
  await cluster.launchAll();
  const state = async (): Promise<string> => {
    const { health, partitioning } = JSON.parse(await admin('/cache/cluster/status'));
    return `${health.overall} ${Object.keys(partitioning.distribution).length}`;
  };
  await waitFor(async () => expect(await state()).toBe('healthy 3'));
  await cluster.waitUntilReady();
  const urls = cluster.servers.map(({ url }) => url);
  client = connect(urls, { token: keyOf('ada'), name: 'test', level: 'all', timeoutMs: 30_000 });
  shop = connect(urls, { token: keyOf('ada'), name: 'shop' });
  const entries = PRODUCTS.map((key, n) => [key, 'x'.repeat(200 + (n % 2000))] as const);
  await fill(client, entries);
  await client.set('user:7', PROFILE, { ttl: '2h' });
  load = runLoad();
  browser = await launchChromium();
  tab = await ConsoleTab.open(browser, first().httpUrl);
});

afterEach(() => expect(tab.problems.splice(0)).toEqual([]));

afterAll(async () => {
  isLoading = false;
  await browser?.close();
  await Promise.all([cluster?.stop(), ...standalones.map((server) => server.stop('SIGKILL'))]);
  await Promise.all([client?.close(), shop?.close()]);
  await load;
});

it('rejects a wrong password, and logs in with the keyboard', async () => {
  await tab.see('Log in to Orlop');
  await tab.inspect('login');
  await tab.page.getByLabel('User name').fill('ada');
  const logIn = async (password: string): Promise<void> => {
    await tab.page.locator('[type=password]').fill(password);
    await tab.page.keyboard.press('Enter');
  };
  await logIn('guess');
  await tab.see('Wrong user name or password.');
  await tab.expectFailedRequest(401);
  await logIn(PASSWORD);
  await tab.see('The cluster is healthy');
  expect(await tab.page.context().cookies()).toEqual([]);
});

it('draws charts that move, and asks only for new samples', async () => {
  const chart = tab.region('Requests');
  await expect.poll(() => chart.textContent(), WAIT).toMatch(/Reads [1-9]/);
  const picture = (): Promise<string> =>
    chart.locator('canvas').evaluate((canvas: HTMLCanvasElement) => canvas.toDataURL());
  const before = await picture();
  await tab.page.waitForRequest(/history\?since=\d+/);
  await expect.poll(async () => (await picture()) === before, WAIT).toBe(false);
});

it('says whether more memory would help', async () => {
  const panel = tab.region('Would more memory help?');
  // On a busy machine, the background load would take long to give each node enough samples.
  const verdict = async (): Promise<string | null> => {
    // All at once, they would keep a node without I/O threads from answering its peers' probes.
    for (let at = 0; at < KEY_COUNT; at += 100)
      await Promise.allSettled(PRODUCTS.slice(at, at + 100).map((key) => shop.get(key)));
    return panel.textContent();
  };
  await expect
    .poll(verdict, { ...WAIT, interval: 1000 })
    .toMatch(/Not so far\. With four times the memory, .* too early to tell whether less/);
  const sizes = /^\d+\.\d%(Now 384 MiB|(Half 192 MiB|Twice 768 MiB|Four times 1.5 GiB)Use)$/;
  await expect
    .poll(() => panel.getByRole('listitem').allTextContents(), WAIT)
    .toEqual(new Array(4).fill(expect.stringMatching(sizes)));
  await tab.button('Use twice the memory').click();
  await tab.see('node-2: from 128 MiB to 256 MiB');
  await tab.button('Apply').click();
  // A stalled node may respond too late, and the dialog then stays open to say so.
  await tab.see(/^Changed memory on node-1/);
  await tab.page.keyboard.press('Escape');
  await waitFor(async () => {
    expect((await admin('/v1/diagnostics/config')).match(/"value":"256mb"/g)).toHaveLength(3);
  });
  await waitFor(async () => {
    const reset = await admin('/v1/settings', { settings: { memory: null } });
    expect(reset.match(/"changed"/g)).toHaveLength(3);
  });
});

it('lists each key of the cluster once', async () => {
  await tab.goTo('keys');
  await tab.search('product:12');
  const results = tab.region('Search');
  const listed = async (): Promise<string[]> => {
    // A search fails if two nodes of a busy machine do not respond.
    if (await tab.button('Try again').isVisible()) await tab.search('product:12');
    if (await tab.button('Load more').isVisible()) await tab.button('Load more').click();
    return results.locator('li .key').allTextContents();
  };
  await expect.poll(listed, WAIT).toEqual(PRODUCTS.filter((key) => /:12/.test(key)).sort());
  // So does the count of prefixes, with which the page opens.
  const isUnavailable = (problem: string): boolean =>
    /of 503 .*\/v1\/(keys|prefixes)\?/.test(problem);
  expect(tab.problems.splice(0).filter((it) => !isUnavailable(it))).toEqual([]);
});

it('edits a key, keeps its TTL, and does not overwrite a concurrent write', async () => {
  await tab.openKey('user:7');
  await tab.see('"name": "Ada Lovelace"');
  await tab.act('Edit', { Value: '{"name":"Grace"}' });
  await tab.see('"name": "Grace"');
  await expect.poll(() => client.get('user:7'), WAIT).toEqual({ name: 'Grace' });
  await tab.see(/^in [12]h/);

  await tab.button('Edit').click();
  await client.set('user:7', 'concurrent');
  await tab.submit({ Value: '1' });
  await tab.see('The key has changed');
  await tab.expectFailedRequest(412);
  await tab.inspect('dialog');
  await tab.page.keyboard.press('Escape');
  expect(await client.get('user:7')).toBe('concurrent');
});

it.each([
  ['hotkeys', /^(product|session):/],
  ['bigkeys', /^product:/],
  ['slowlog', /took longer than \d/],
  ['clients', 'shop'],
  ['links', 'peer node-2'],
  ['logs', 'node-3'],
])('shows the diagnostics: %s', async (name, text) => {
  await tab.goTo(`diagnostics/${name}`);
  if (name === 'logs') await tab.page.getByLabel('Node', { exact: true }).selectOption('node-3');
  await tab.see(text, name === 'slowlog' ? tab.page : tab.page.getByRole('table'));
  await tab.inspect(name);
});

it('lists a hot or large key once, and counts it once', async () => {
  const table = tab.page.getByRole('table');
  const expectNoRepeats = async (): Promise<void> => {
    const keys = await table.locator('code').allTextContents();
    expect(keys).toEqual([...new Set(keys)]);
  };
  await tab.goTo('diagnostics/hotkeys');
  await tab.see(/^≈ [\d.]+K?\/s$/, table);
  await expectNoRepeats();
  await tab.goTo('diagnostics/bigkeys');
  await tab.see(/^node-\d, node-\d$/, table);
  await expectNoRepeats();
  const scanned = async (): Promise<string | null> => {
    await tab.button('Scan all keys').click();
    return tab.page.getByText(/^The largest of [\d,]+ keys?$/).textContent();
  };
  // A node of a busy machine may miss a scan. There are up to 200 sessions.
  await expect.poll(scanned, WAIT).toMatch(/ 4,[0-2]\d\d keys$/);
});

it('names the prefix that misses, and tells a monitor why it sees no keys', async () => {
  await tab.goTo('diagnostics/prefixes');
  let serial = 0;
  const verdict = async (): Promise<string | null> => {
    await shop.getMany(Array.from({ length: 500 }, () => `search:${serial++}`)).catch(() => []);
    return tab.region('Hit ratio by prefix').textContent();
  };
  await expect.poll(verdict, WAIT).toMatch(/start with "search:" cause .* were never stored/);
  await tab.see(/^≈ (8|9|10)\d%$/, tab.page.getByRole('row', { name: /^product:/ }));
  await tab.inspect('prefixes');
  const monitor = await logInWithKey(cluster.at(1), 'watcher');
  onTestFinished(() => monitor.page.close());
  await monitor.see('The cluster is');
  for (const [name, title] of [
    ['bigkeys', 'Large keys'],
    ['hotkeys', 'Hot keys'],
    ['prefixes', 'Hit ratio by prefix'],
    ['requests', 'Live requests'],
  ] as const) {
    await monitor.goTo(`diagnostics/${name}`);
    await monitor.see('your role may not read them', monitor.region(title));
    expect(await monitor.region(title).textContent()).not.toMatch(/product:|search:|No keys were/);
  }
  expect(monitor.problems).toEqual([]);
});

it('lists clients with their protocol, and without the links between nodes', async () => {
  await tab.goTo('diagnostics/clients');
  await tab.see('websocket', tab.page.getByRole('row', { name: /^shop/ }));
  expect(await tab.page.getByRole('row', { name: /^peer / }).count()).toBe(0);
});

it('shows live requests, filters them, and keeps them in a pause', async () => {
  await tab.goTo('diagnostics/requests');
  const table = tab.page.getByRole('table');
  await tab.see(/^"get" "product:/, table);
  await tab.page.getByLabel('Key prefix').fill('session:');
  await tab.page.getByLabel('Client', { exact: true }).fill('shop');
  await tab.see(/^"set" "session:\d+" "x"/, table);
  await tab.button('Pause').click();
  await tab.inspect('requests');
  expect(await table.textContent()).not.toContain('product:');
  await tab.button('Resume').click();
  await tab.page.getByLabel('Database', { exact: true }).selectOption('3');
  await tab.see('Waiting for requests');
});

it('changes a setting on one node, shows that the nodes differ, and resets it', async () => {
  await tab.goTo('settings');
  const row = tab.page.getByRole('row', { name: /^max-work/ });
  await tab.button('Change max-work').click();
  await tab.submit({ Value: '5' });
  await tab.see('max-work: must be from 1000');
  await tab.expectFailedRequest(400);
  await tab.page.getByRole('dialog').getByRole('combobox').selectOption('node-1');
  await tab.inspect('setting');
  await tab.submit({ Value: '2000000' });
  await tab.see('Changed max-work on node-1.');
  for (const text of ['nodes differ', '2000000', 'node-1 · run time', 'after a restart: 1000000'])
    await tab.see(text, row);
  await tab.inspect('settings');
  await tab.page.getByRole('radio', { name: 'Different' }).check();
  await tab.see('rack-1');
  await tab.button('Change max-work').click();
  await tab.page.getByLabel('Return to the configured value').check();
  await tab.page.getByRole('dialog').getByRole('combobox').selectOption('node-1');
  await tab.submit();
  await row.waitFor({ state: 'detached' });
  await tab.page.getByRole('radio', { name: 'All', exact: true }).check();
  await tab.page.getByLabel('Filter').fill('cluster-key');
  for (const text of ['********', 'Needs a restart']) await tab.see(text);
});

it('shows the cluster version, and raises it', async () => {
  await tab.goTo('cluster');
  const { lowest, highest } = SUPPORTED_VERSIONS;
  await tab.see(new RegExp(`cluster version ${lowest}$`), tab.region('Nodes'));
  if (lowest < highest) {
    await tab.button('Raise version').waitFor();
    await tab.photograph('cluster-version');
    await tab.act('Raise version');
  }
  await tab.see(new RegExp(`cluster version ${highest}$`), tab.region('Nodes'));
  await tab.button('Raise version').waitFor({ state: 'detached' });
});

it('makes a database unsharded', async () => {
  await tab.goTo('cluster');
  await tab.act('Unshard', { 'Empty database': '9' });
  await tab.see(/unsharded database 9 on/, tab.region('Nodes'));
});

it('shows the cluster, and restores the backup that it downloaded', async () => {
  await tab.goTo('cluster');
  const row = tab.page.getByRole('row', { name: /node-3 127/ });
  for (const text of ['rack-3', /% CPU$/, /MiB of 128 MiB$/, VERSION]) await tab.see(text, row);
  await tab.page.getByRole('img', { name: 'The owners of each slot' }).waitFor();
  for (const text of ['west', 'south', 'disconnected'])
    await tab.see(text, tab.region('Remote clusters'));
  await tab.inspect('cluster');
  const [download] = await Promise.all([tab.page.waitForEvent('download'), tab.act('Back up')]);
  await tab.button('Restore').click();
  await tab.page.getByLabel('Backup file').setInputFiles(await download.path());
  await tab.submit({ 'Only keys with this prefix': 'products:' });
  await tab.see(/^Restore incomplete: 0 of/, tab.region('Messages'));
  await tab.see('The backup has no key that was selected.');
  await client.del('product:7');
  await tab.button('Restore').click();
  await tab.page.getByLabel('Backup file').setInputFiles(await download.path());
  await tab.submit({ 'Only this database': '0', 'Only keys with this prefix': 'product:' });
  await tab.see(/^Restore complete: 4000 of/, tab.region('Messages'));
  expect(await client.get('product:7')).toBeDefined();
});

it('shows the overview', async () => {
  await tab.goTo('overview');
  await tab.region('Requests').waitFor();
  const summary = tab.region('Summary');
  // The products, and at most 200 sessions and a few other keys. Each has two copies.
  await tab.see(/^Keys4(\.\d+)?K8(\.\d+)?K with copies$/, summary);
  await tab.see(/^Memory[\d.]+%[\d.]+ MiB of 384 MiB/, summary);
  await tab.see(/^Clients[1-9]\d*and [1-9]\d* links between nodes$/, summary);
  const put = { method: 'PUT', body: 'x'.repeat(MIB) };
  const store = () => request(first(), keyOf('ada'), '/v1/keys/report?database=3', put);
  await expect.poll(async () => (await store()).status, WAIT).toBeLessThan(300);
  const row = tab.region('Databases').getByRole('row', { name: /^Database 3/ });
  for (const text of [/^1$/, /^2[\d.]* MiB$/, /^2\d% of 4 MiB on node-\d \(noeviction\)$/])
    await tab.see(text, row);
  await tab.see('durable', row);
  expect(await row.textContent()).not.toContain('full');
  const barColor = (): Promise<string> =>
    row.locator('progress').evaluate((bar) => getComputedStyle(bar).getPropertyValue('--bar'));
  const usualColor = await barColor();
  put.body = 'x'.repeat(3.5 * MIB);
  await expect.poll(async () => (await store()).status, WAIT).toBeLessThan(300);
  await tab.see('nearly full', row);
  expect(await barColor()).not.toBe(usualColor);
  const cache = tab.region('Databases').getByRole('row', { name: /^Database 0/ });
  expect(await cache.textContent()).not.toContain('durable');
  await tab.inspect('overview');
  await request(first(), keyOf('ada'), '/v1/keys/report?database=3', { method: 'DELETE' });
});

it('shows a reader a durable stream, through a node that does not own it', async () => {
  const urls = cluster.servers.map(({ url }) => url);
  const queue = connect(urls, {
    token: keyOf('ada'),
    database: 3,
    level: 'all',
    timeoutMs: 30_000,
  });
  onTestFinished(() => queue.close());
  for (const id of [1, 2, 3]) await queue.call('XADD', 'jobs', id, 'task', `mail ${id}`);
  const group = Uint8Array.of(0xff);
  await queue.call('XGROUP', 'CREATE', 'jobs', group, 0);
  await queue.call('XREADGROUP', 'GROUP', group, 'worker', 'COUNT', 1, 'STREAMS', 'jobs', '>');
  const { owners } = JSON.parse(await admin('/v1/meta/jobs?database=3'));
  const other = cluster.at([1, 2, 3].findIndex((n) => !owners.includes(`node-${n}`)));
  const reader = await logInWithKey(other, 'reader');
  onTestFinished(() => reader.page.close());
  await reader.page.getByLabel('Database', { exact: true }).selectOption('3');
  await reader.see('1 key');
  await reader.openKey('jobs');
  const selected = reader.region('Selected key');
  await reader.see('3, durable', selected);
  await reader.see('mail 3', selected.getByRole('row').nth(1));
  await reader.page.getByRole('radio', { name: 'Groups' }).check();
  const cells = () => selected.getByRole('cell').allTextContents();
  await expect.poll(cells, WAIT).toEqual(['hex ffdelivered up to 1-0', '1', '1', '2']);
  await reader.button('List the pending entries: 1').click();
  await expect.poll(cells, WAIT).toEqual(['1-0', 'worker', expect.any(String), '1']);
  await reader.photograph('reader-stream');
  await queue.call('DEL', 'jobs');
});

it('shows the API reference', async () => {
  await tab.goTo('api');
  const keys = tab.region('Keys');
  await keys.getByText('/v1/batch/set').click();
  await tab.see('items[].if_version', keys);
  expect(await tab.page.locator('details').count()).toBe(HTTP_ROUTES.length);
  await tab.inspect('api');
  await tab.page.getByLabel('Filter').fill('counter');
  await expect.poll(() => tab.page.locator('details').count(), WAIT).toBe(1);
});

it('keeps a decommissioned node out, and counts keys once while data moves @nightly', async () => {
  const state = async (server = first()) =>
    JSON.parse((await request(server, keyOf('ada'), '/cache/cluster/status')).text);
  await tab.goTo('cluster');
  const address = { 'Gossip address': `localhost:${cluster.ports[2]}` };
  await tab.act('Add node', address);
  await tab.see('node-3 is a member already', tab.region('Messages'));
  const row = tab.page.getByRole('row', { name: /node-3 127/ });
  await tab.act('Decommission node-3');
  const roles = new Set<string>();
  while (cluster.at(2).process.exitCode === null) {
    roles.add((await state()).nodes[2].role);
    await wait(100);
  }
  expect(roles).toContain('none');
  expect(roles).not.toContain('joining');
  await tab.see('node-3 has left the cluster', tab.region('Messages'));
  expect(await tab.region('Messages').textContent()).not.toContain('Not done');

  const restarted = await cluster.launch(2);
  await tab.see('alive', row);
  await tab.see('no member', row);
  expect((await state(restarted)).health.issues).toContainEqual(
    expect.stringContaining('was decommissioned'),
  );
  // With two nodes, each has every key, and a weight of 0 would leave one copy.
  await tab.button('Set the weight of node-2').click();
  await tab.submit({ Weight: '0' });
  await tab.see('leaves only one copy of each key', tab.page.getByRole('dialog'));
  await tab.button('Cancel').click();
  expect((await state()).nodes.map(({ weight }: { weight: number }) => weight)).toEqual([1, 1, 0]);

  await tab.act('Add node', address);
  await expect.poll(async () => (await state()).nodes[2].role, WAIT).toBe('owner');
  await expect.poll(async () => (await state()).health.overall, WAIT).toBe('healthy');
  // For a minute, the first two still have all keys, which are the products and about 200 others.
  expect((await state()).distinct_keys / (KEY_COUNT + 200)).toBeCloseTo(1, 1);
  await tab.goTo('overview');
  await tab.see(/^Keys4(\.\d+)?K[\d.]+K with copies$/, tab.region('Summary'));
  await tab.see(/^4,[0-2]\d\d$/, tab.region('Databases').getByRole('row', { name: /^Database 0/ }));
  // The messages have outlasted the page.
  await tab.inspect('messages');
  while (await tab.region('Messages').isVisible()) await tab.button('Dismiss').first().click();
});

it('shows a killed node as dead, and as disconnected in its own console @nightly', async () => {
  await tab.goTo('overview');
  const victim = cluster.at(2);
  const own = await logInWithKey(victim, 'ada');
  await own.see('The cluster is');
  await victim.stop('SIGKILL');
  await own.see('Disconnected.');
  await own.see('Its present state is unknown.');
  await own.inspect('disconnected');
  await own.page.close();
  await tab.see(/node-3 has been dead/, tab.region('Health'));
  for (const report of ['prefixes', 'slowlog']) {
    await tab.goTo(`diagnostics/${report}?node=node-3`);
    await tab.see('Not known, because this node does not respond');
  }
  await tab.goTo('settings');
  await tab.button('Change slowlog-threshold').click();
  await tab.submit({ Value: '20ms' });
  await tab.see(/on node-1.* node-3: the node is down/, tab.page.getByRole('dialog'));
  await tab.page.keyboard.press('Escape');
  await tab.goTo('cluster');
  await tab.see('dead', tab.page.getByRole('row', { name: /node-3 127/ }));
  await tab.inspect('degraded');
  // A busy machine may have cut off another node for a moment.
  await expect.poll(() => admin('/cache/cluster/status'), WAIT).not.toContain('can lose');
  await tab.act('Forget node-3');
  const status = async (): Promise<unknown> => {
    const { migrating, distribution } = JSON.parse(await admin('/cache/partitioning'));
    return [migrating, Object.keys(distribution).length];
  };
  await expect.poll(status, WAIT).toEqual([false, 2]);
  await tab.button('Decommission node-2').click();
  await tab.see('leaves only one copy of each key', tab.page.getByRole('dialog'));
  expect(await tab.page.getByLabel('Accept this loss').isChecked()).toBe(false);
  await tab.page.keyboard.press('Escape');
});

it('adds a node, and shows the migration @nightly', async () => {
  const [port = 0] = await freePorts(1);
  // At this rate, the migration lasts until the test raises it.
  await cluster.launch(3, [], ['--gossip-port', `${port}`, '--rebalance-rate', '64kb']);
  await admin('/cache/cluster/rebalance', { rate: 65_536 });
  await tab.act('Add node', { 'Gossip address': `127.0.0.1:${port}` });
  await tab.see('node-4', tab.region('Nodes'));
  await tab.see(/^[1-9][\d.]* [KM]iB$/, tab.region('Migration'));
  await tab.inspect('migration');
  await admin('/cache/cluster/rebalance', { rate: 64 * MIB });
  await tab.region('Migration').waitFor({ state: 'detached' });
  await tab.see('node-4', tab.region('Hash ring'));
  await tab.region('Health').waitFor({ state: 'detached' });
});

it('sets a weight, resets it, and decommissions a node @nightly', async () => {
  const expectWeight = async (weight: number): Promise<void> => {
    const state = async (): Promise<unknown> => {
      const { nodes } = JSON.parse(await admin('/cache/cluster/status'));
      const { migrating } = JSON.parse(await admin('/cache/partitioning'));
      const added = nodes.find(({ id }: { id: string }) => id === 'node-4');
      return [added.weight, migrating];
    };
    await expect.poll(state, WAIT).toEqual([weight, false]);
  };
  await tab.act('Set the weight of node-4', { Weight: '2' });
  await expectWeight(2);
  await tab.act('Rebalance');
  await expectWeight(1);
  await tab.act('Decommission node-4');
  expect(await cluster.at(3).exited).toMatchObject({ code: 0 });
});

async function logInWithKey(server: TestServer, user: string): Promise<ConsoleTab> {
  const opened = await ConsoleTab.open(browser, server.httpUrl);
  await opened.page.getByRole('radio', { name: 'Token' }).check();
  await opened.page.getByLabel('API key').fill(keyOf(user));
  await opened.button('Log in').click();
  return opened;
}

it('sets the number of copies', async () => {
  await tab.goTo('cluster');
  await tab.act('Set copies', { 'Copies of each key': '3' });
  const factor = async () => JSON.parse(await admin('/cache/replication')).factor;
  await expect.poll(factor, WAIT).toBe(3);
});

it('lets a reader read, and nothing else', async () => {
  await tab.page.close();
  tab = await logInWithKey(first(), 'reader');
  await tab.openKey('product:1');
  await tab.region('Stored value').waitFor();
  await tab.page.getByLabel('Key pattern').clear();
  for (const name of ['New key', 'Edit', 'Expire', 'Delete', 'Delete matching'])
    expect(await tab.button(name).isDisabled(), name).toBe(true);
  await tab.button('Delete').press('Enter');
  await tab.see('This needs the write permission');
  expect(await tab.page.getByRole('dialog').count()).toBe(0);
  await tab.goTo('cluster');
  await tab.see('This needs the monitor permission');
  expect(await tab.button('Add node').isDisabled()).toBe(true);
  await tab.inspect('reader');
  await tab.button('Log out').click();
  await tab.see('Log in to Orlop');
  expect(await tab.page.evaluate(() => sessionStorage.length)).toBe(0);
});

it('needs no login on a node without authentication', async () => {
  // No later test needs the cluster.
  await tab.page.close();
  isLoading = false;
  await cluster.stop();
  const server = await startServer({ flags: ['--partitioner', 'range'] });
  standalones.push(server);
  tab = await ConsoleTab.open(browser, server.httpUrl);
  await tab.see('The cluster is healthy');
  await tab.goTo('cluster');
  await tab.see('(start)', tab.region('Ranges'));
  await tab.inspect('standalone');
});

it('does not say that no issue is known above a warning', async () => {
  await tab.goTo('overview');
  const health = tab.region('Health');
  await tab.see('no issue is known', health);
  await fetch(`${standalones[0]?.httpUrl}/v1/settings`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ settings: { quota: '1=4mb' } }),
  });
  for (const text of [/^Warning: a restart/, 'but there are warnings']) await tab.see(text, health);
  expect(await health.getAttribute('class')).not.toContain('good');
  await tab.photograph('warning');
});

// In the cluster, a command could fail while its node is suspected on a busy machine.
it('runs commands at the prompt, and asks before a flush', async () => {
  await tab.goTo('prompt');
  const input = tab.page.getByLabel('Command', { exact: true });
  const enter = async (line: string, reply?: string): Promise<void> => {
    await input.fill(line);
    await input.press('Enter');
    const output = tab.page.locator('.exchange').last();
    if (reply !== undefined)
      await expect.poll(() => output.textContent(), WAIT).toContain(`> ${line}${reply}`);
  };
  await enter('select 9', 'OK');
  await enter('rpush jobs "<img src=y>" "\\x1b"', '(integer) 2');
  await enter('lrange jobs 0 -1', '1) "<img src=y>"\n2) "\\x1b"');
  expect(await tab.page.locator('main img').count()).toBe(0);
  await enter('subscribe news', '(error) ERR SUBSCRIBE needs');
  await enter('help hset', 'HSET ');
  await input.press('ArrowUp');
  expect(await input.inputValue()).toBe('help hset');
  await input.fill('hgeta');
  await tab.see('HGETALL');
  await input.press('Tab');
  expect(await input.inputValue()).toBe('hgetall ');
  await tab.inspect('prompt');
  await enter('"FLUSHDB"');
  await tab.see('Delete all keys of database 9?');
  await tab.button('Cancel').click();
  await enter('llen jobs', '(integer) 2');
  await enter('flushdb');
  await tab.submit();
  await tab.page.getByRole('dialog').waitFor({ state: 'detached' });
  await enter('llen jobs', '(integer) 0');
});

/** In the cluster, an election on a busy machine could fail a strong request of the page. */
function connectToStandalone(name: string): ReturnType<typeof connect> {
  const connected = connect(standalones[0]?.url ?? '', { name, timeoutMs: 30_000 });
  onTestFinished(() => connected.close());
  return connected;
}

const { selected, dialog, choose, expectCells } = keyBrowser(() => tab);

/** Submits the dialog of an element, after `change` has run behind it. */
async function race(action: string, row: number, change: () => Promise<unknown>, fields = {}) {
  await tab.button(`${action} the element`).nth(row).click();
  await change();
  await tab.submit(fields);
}

async function expectRefusal(text: string, ...statuses: number[]): Promise<void> {
  await tab.see(text, dialog());
  await tab.expectFailedRequest(...statuses);
  await tab.page.keyboard.press('Escape');
}

it('follows an element of a list that moves, unless another has its value', async () => {
  const own = connectToStandalone('test');
  const push = (value: string) => () => own.call('LPUSH', 'queue', value);
  const expectList = (...values: string[]) => expectCells(values.flatMap((it, n) => [`${n}`, it]));
  await own.call('RPUSH', 'queue', 'A', 'ok', 'ok', 'B');
  await tab.goTo('keys?key=queue');
  await race('Edit', 2, push('new'), { Value: 'edited' });
  await expectRefusal('several elements have this value', 412);
  await expectList('new', 'A', 'ok', 'ok', 'B');
  await race('Edit', 3, async () => {}, { Value: 'edited' });
  await expectList('new', 'A', 'ok', 'edited', 'B');
  await race('Edit', 4, push('newer'), { Value: 'C' });
  await expectList('newer', 'new', 'A', 'ok', 'edited', 'C');
  await tab.expectFailedRequest(412);
  await race('Remove', 2, push('A'));
  await expectRefusal('several elements have this value', 412, 412);
  expect(await own.call('LLEN', 'queue')).toBe(7);
});

it('removes only the field that it has shown, and puts no newline into a name', async () => {
  const own = connectToStandalone('test');
  await own.call('HSET', 'cart', 'a', 1);
  await tab.goTo('keys?key=cart');
  await expectCells(['a', '1']);
  await race('Remove', 0, () => own.call('HSET', 'cart', 'a', 2));
  await expectRefusal('The element has changed', 412);
  await expectCells(['a', '2']);
  await race('Remove', 0, () => own.call('HSET', 'cart', 'b', 3));
  await expectCells(['b', '3']);
  await tab.button('Add').click();
  await dialog().getByLabel('Field', { exact: true }).fill('c');
  await tab.page.keyboard.press('Enter');
  await expectCells(['b', '3', 'c', '']);
});

it('shows the stored bytes, takes its own durations, and deletes a changing key', async () => {
  const own = connectToStandalone('test');
  await own.set('packed', { a: 1 });
  await tab.goTo('keys?key=packed');
  await tab.see('"a": 1', selected());
  await choose('Hex');
  await tab.see(/ a1 61 01 /, tab.region('Stored value'));
  await tab.act('Expire', { 'Time to live': '1h 30m' });
  await tab.see(/^in 1h [23]\dm$/, selected());
  await tab.button('Delete').click();
  await own.set('packed', { a: 2 });
  await tab.submit();
  await tab.page.getByLabel('Delete it anyway').check();
  await tab.expectFailedRequest(412);
  expect(await own.get('packed')).toEqual({ a: 2 });
  await tab.submit();
  await tab.see('Key deleted.');
  expect(await own.get('packed')).toBeUndefined();
});

it('puts an error of the API into the words of its dialog', async () => {
  await tab.button('New key').click();
  await choose('zset');
  await tab.submit({ Key: 'ranks', Member: 'ada', Score: 'high' });
  await expectRefusal('The score must be a number, inf or -inf.', 400);
});

it('lists, edits and deletes strong keys', async () => {
  const client = connectToStandalone('test');
  await client.strong.set('config:flags', { checkout: true }, { ttl: '2h' });
  await client.strong.set('invoice:next', '1041');
  await tab.goTo('strong');
  await tab.act('New key', { Key: 'config:<b>', Value: '<img src=y>' });
  await tab.button('config:<b>').click();
  await tab.see('<img src=y>', tab.region('Stored value'));
  await tab.act('Delete');
  await tab.button('config:<b>').waitFor({ state: 'detached' });
  await tab.button('config:flags').click();
  await tab.page.reload();
  await tab.see('"checkout": true');
  await tab.inspect('strong');
  await tab.act('Edit', { Value: '{"checkout":false}' });
  const edited = { value: { checkout: false }, ttlMs: expect.any(Number) };
  await expect.poll(() => client.strong.getWithMeta('config:flags'), WAIT).toMatchObject(edited);
  await client.strong.set('config:flags', { id: 2n ** 63n - 1n });
  await tab.page.reload();
  await tab.see('9223372036854775807');
  await tab.act('Edit', { Value: '81 a2 69 64 d3 7f ff ff ff ff ff ff fe' });
  expect(await client.strong.get('config:flags')).toEqual({ id: 2n ** 63n - 2n });
  await tab.page.getByLabel('Prefix or pattern').fill('*:next');
  await tab.button('Search').click();
  await expect
    .poll(() => tab.page.locator('td button').allTextContents(), WAIT)
    .toEqual(['invoice:next']);
});

it('shows a lock with its holder and its waiter', async () => {
  const [client, shop] = [connectToStandalone('test'), connectToStandalone('shop')];
  const lock = await client.lock('nightly-report', { ttl: '1h' });
  const waiter = shop.lock('nightly-report', { ttl: '1h' });
  await tab.goTo('strong/locks');
  const row = tab.page.getByRole('row', { name: /nightly-report test\// });
  await tab.see(`${lock.token}`, row);
  await tab.see(/^shop\//, row.getByRole('listitem'));
  await tab.inspect('locks');
  await lock.release();
  await (await waiter).release();
  await tab.see('No locks found');
});
