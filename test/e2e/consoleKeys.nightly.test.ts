/** The key browser in Chromium, on one node with a million keys. The tests run in order. */
import { randomBytes } from 'node:crypto';
import { gzipSync } from 'node:zlib';
import { afterAll, afterEach, beforeAll, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../src/client/index.js';
import type { Browser, Locator, Route } from '../../tools/playwright.js';
import { ConsoleTab, launchChromium, WAIT } from './support/consoleBrowser.js';
import { keyBrowser } from './support/keyBrowser.js';
import { startServer, type TestServer } from './support/server.js';

const MIB = 1024 * 1024;
const BATCH = 10_000;
const ELEMENTS = 100_000;
const ENTRIES = 1_000_000;
/** A million keys in all. */
const FAMILIES: readonly (readonly [count: number, keyOf: (n: number) => string])[] = [
  [600_000, (n) => `user:${n}`],
  [250_000, (n) => `shop:product:${n}`],
  [100_000, (n) => `shop:cart:${n}:items`],
  [50_000, (n) => `session:${n}`],
];

let server: TestServer;
let client: ReturnType<typeof connect>;
let browser: Browser;
let tab: ConsoleTab;

async function fill(): Promise<void> {
  for (const [count, keyOf] of FAMILIES) {
    for (let from = 0; from < count; from += BATCH)
      await client.setMany(
        Array.from({ length: BATCH }, (_, n) => [keyOf(from + n), 'x'] as const),
      );
  }
  for (let from = 0; from < ELEMENTS; from += BATCH) {
    const numbers = Array.from({ length: BATCH }, (_, n) => from + n);
    await client.call('RPUSH', 'demo:queue', ...numbers.map((n) => `job ${n}`));
    await client.call('HSET', 'demo:stock', ...numbers.flatMap((n) => [`sku-${n}`, n % 97]));
  }
  await client.call('SET', 'demo:text', 'Grüße from a Redis client', 'EX', 7200);
  await client.call('SET', 'demo:json', '{"name":"Ada","roles":["author"]}');
  await client.set('demo:binary', Uint8Array.of(0x89, 0x50, 0x4e, 0x47, 0, 1));
  await client.set('demo:tagged', { price: 12 }, { tags: ['catalog', 'prices'] });
}

beforeAll(async () => {
  const flags = ['--memory', '256mb', '--max-value', '16mb', '--item-size', '100'];
  [server, browser] = await Promise.all([startServer({ flags }), launchChromium()]);
  client = connect(server.url, { timeoutMs: 60_000 });
  await fill();
  tab = await ConsoleTab.open(browser, server.httpUrl);
  await tab.goTo('keys');
});

afterEach(() => expect(tab.problems.splice(0)).toEqual([]));

afterAll(async () => {
  await Promise.all([browser?.close(), client?.close()]);
  await server?.stop('SIGKILL');
});

const { results, selected, dialog, choose, row, expectListed, expectCells } = keyBrowser(() => tab);

async function actOnElement(index: number, action: string, fields = {}): Promise<void> {
  await tab.button(`${action} the element`).nth(index).click();
  await tab.submit(fields);
  await dialog().waitFor({ state: 'detached' });
}

/** `change` runs while the dialog is open. */
async function expectConflict(action: string, change: () => Promise<unknown>): Promise<void> {
  await tab.button(`${action} the element`).first().click();
  await change();
  await tab.submit();
  await tab.see('The element has changed');
  await tab.expectFailedRequest(412);
  await tab.page.keyboard.press('Escape');
}

async function find(text: string): Promise<void> {
  await selected().getByRole('searchbox').fill(text);
  await tab.button('Find').click();
}

/** Holds every request of a scan but its first, so that the scan is seen in progress. */
async function holdScans(): Promise<() => Promise<void>> {
  const held: Route[] = [];
  await tab.page.route(/cursor=\w/, (route) => void held.push(route));
  return async () => {
    await tab.page.unrouteAll();
    // The page has aborted some of them, and removing the route may have resumed the others.
    await Promise.allSettled(held.map((route) => route.continue()));
  };
}

async function reads(): Promise<unknown> {
  return ((await (await fetch(`${server.httpUrl}/v1/stats`)).json()) as { reads: unknown }).reads;
}

it('lists keys with their type, TTL and size, and shows text as text without a hit', async () => {
  const before = await reads();
  await tab.button('Load more').waitFor();
  expect(await results().getByRole('listitem').count()).toBeLessThan(1000);
  await tab.search('demo:*');
  await tab.see(/^6 keys$/, results());
  expect(await row('demo:text').textContent()).toMatch(/^demo:textstring[12]h \d+m27 B$/);
  for (const [key, shown] of [
    ['demo:text', 'Grüße from a Redis client'],
    ['demo:binary', '89 50 4e 47 00 01'],
    ['demo:json', '"name": "Ada"'],
  ] as const) {
    await row(key).click();
    await tab.see(shown, tab.region('Stored value'));
  }
  await tab.inspect('keys');
  await tab.page.getByLabel('Key type').selectOption('hash');
  await expectListed(['demo:stock']);
  await tab.page.getByLabel('Key type').selectOption('');
  expect(await reads()).toEqual(before);
});

it('keeps bytes as bytes when they are edited as text', async () => {
  await tab.act('Edit', { Value: '[1]' });
  expect(await client.get('demo:json')).toEqual(Buffer.from('[1]'));
  await tab.see('3 B', row('demo:json'));
});

it('shows the progress of a search for a rare pattern, which can be stopped', async () => {
  const release = await holdScans();
  await tab.search('*:59999[78]');
  await tab.page.getByLabel('as in a glob').check();
  await tab.see(/, [1-9]\d?% scanned$/, results());
  await tab.photograph('keys-searching');
  await tab.button('Stop').click();
  await release();
  await tab.button('Load more').click();
  await tab.see(/^2 keys$/, results());
  await expectListed(['user:599997', 'user:599998']);
});

it('estimates a tree of prefixes from a sample, and counts it on request', async () => {
  await tab.search('');
  await choose('Tree');
  await tab.see(/^Estimated from a sample of/, results());
  await tab.see(/^≈ \d+K keys$/, row('user:'));
  await tab.photograph('keys-tree-sample');
  await tab.button('Count all').click();
  await tab.see(/^1,000,006 keys with [\d.]+ MiB of memory for one copy$/, results());
  await tab.see('600,000 keys', row('user:'));
  await row('shop:').click();
  await tab.see('100,000 keys', row('cart:'));
  await row('demo:').click();
  await row('stock').click();
  await tab.see('1–25 of 100,000', selected());
  await tab.inspect('keys-tree');
  await tab.button('List the keys of shop:cart:').click();
  await tab.see(/^shop:cart:\d+:items$/, results());
  await tab.photograph('keys-branch');
});

it('finds and edits an element among 100,000', async () => {
  await find('sku-99999');
  await expectCells(['sku-99999', '89']);
  await actOnElement(0, 'Edit', { Value: '0' });
  await expectCells(['sku-99999', '0']);
  await expectConflict('Edit', () => client.call('HINCRBY', 'demo:stock', 'sku-99999', 5));
  expect(await client.call('HGET', 'demo:stock', 'sku-99999')).toBe('5');
  await tab.openKey('demo:queue');
  await find('70000');
  await expectCells(['70000', 'job 70000']);
  await tab.button('Next').click();
  await tab.see('70,026–70,050 of 100,000');
  await actOnElement(0, 'Remove');
  await expectCells(['70025', 'job 70026']);
  await tab.photograph('keys-list');
  await expectConflict('Remove', () => client.call('LREM', 'demo:queue', 1, 'job 70026'));
  expect(await client.call('LLEN', 'demo:queue')).toBe(ELEMENTS - 2);
});

it.each([
  ['hash', (text: string) => ({ Field: text, Value: '<b>' }), ['b', '<b>', 'c', '<b>']],
  ['list', (text: string) => ({ Value: text }), ['0', 'c', '1', 'b']],
  ['set', (text: string) => ({ Member: text }), ['b', 'c']],
  ['zset', (text: string) => ({ Member: text, Score: 'inf' }), ['b', 'inf', 'c', 'inf']],
] as const)('creates a %s, and adds, changes and removes elements', async (type, fields, cells) => {
  const key = `new:${type}`;
  await tab.button('New key').click();
  await choose(type);
  if (type === 'hash') await tab.photograph('keys-create');
  await tab.submit({ Key: key, 'Time to live': '3h', ...fields('a') });
  await tab.see(/^in [23]h/, selected());
  await tab.act('Add', fields('b'));
  await tab.button('Edit the element').nth(1).waitFor();
  await actOnElement(0, 'Edit', fields('c'));
  await expectCells(cells);
  if (type === 'zset') await tab.photograph('keys-zset');
  await actOnElement(1, 'Remove');
  await tab.button('Edit the element').nth(1).waitFor({ state: 'detached' });
  await actOnElement(0, 'Remove');
  await tab.see('No such key');
  expect(await client.call('EXISTS', key)).toBe(0);
});

it('creates a stream, and adds and removes entries', async () => {
  await tab.button('New key').click();
  await choose('stream');
  await tab.submit({ Key: 'new:stream', Field: 'event', Value: 'created' });
  await tab.see('event created');
  await tab.act('Add', { Field: 'event', Value: 'added' });
  await tab.see('event added');
  await actOnElement(0, 'Remove');
  await tab.button('Remove the element').nth(1).waitFor({ state: 'detached' });
  await actOnElement(0, 'Remove');
  await tab.see('No such element');
  expect(await client.call('XLEN', 'new:stream')).toBe(0);
  await tab.act('Delete');
});

it('opens a stream of a million entries at its newest, and pages while it grows', async () => {
  const add =
    "for n = ARGV[1] + 1, ARGV[1] + ARGV[2] do redis.call('XADD', KEYS[1], n, 'n', n) end";
  for (let from = 0; from < ENTRIES; from += BATCH)
    await client.call('EVAL', add, 1, 'orders', from, BATCH);
  await tab.openKey('orders');
  await expectCells(['1000000-0', 'n 1000000', '999999-0']);
  await tab.see('25 of 1,000,000, newest first');
  await tab.photograph('keys-stream');
  await client.call('EVAL', add, 1, 'orders', ENTRIES, 100);
  await tab.button('Next').click();
  await expectCells(['999975-0']);
  await tab.button('Previous').click();
  await expectCells(['1000100-0']);
  await find('7');
  await expectCells(['7-0', 'n 7']);
  await choose('Groups');
  await tab.see('No consumer groups');
});

it('shows the lag and the pending entries of 10,000 groups, without a hit', async () => {
  const create = "for n = 1, 9999 do redis.call('XGROUP', 'CREATE', KEYS[1], 'g' .. n, n) end";
  await client.call('EVAL', create, 1, 'orders');
  await client.call('XGROUP', 'CREATE', 'orders', 'billing', 0);
  for (let n = 0; n < ELEMENTS / BATCH; n++) {
    const reader = ['GROUP', 'billing', `worker-${n}`, 'COUNT', BATCH];
    await client.call('XREADGROUP', ...reader, 'STREAMS', 'orders', '>');
  }
  await client.call('XCLAIM', 'orders', 'billing', '<img>', 0, 26, 'IDLE', 9_000_000);
  const before = await reads();
  await tab.button('Reload the key').click();
  await expectCells(['billingdelivered up to 100000-0', '11', '100,000', '900,100']);
  await tab.see('1–25 of 10,000');
  await tab.inspect('keys-groups');
  await tab.button('List the pending entries: 100,000').click();
  await expectCells(['1-0', 'worker-0']);
  await tab.button('Next').click();
  await expectCells(['26-0', '<img>']);
  await tab.see(/^26-0<img>2h \d+m2$/, selected());
  await tab.see('26–50 of 100,000');
  await tab.photograph('keys-pending');
  await tab.button('All groups').click();
  await tab.button('Next').click();
  await tab.see('26–50 of 10,000');
  expect(await reads()).toEqual(before);
  await tab.act('Delete');
});

it('shows and edits a binary element in hex', async () => {
  await client.call('RPUSH', 'binary', Uint8Array.of(0xff, 0));
  await tab.openKey('binary');
  await expectCells(['0', 'hex ff 00']);
  await actOnElement(0, 'Edit', { Value: 'fe' });
  expect(await client.call('LINDEX', 'binary', 0, { bytes: true })).toEqual(Buffer.of(0xfe));
  await tab.act('Delete');
});

it('shows the value and the tags of an entry, and invalidates tags', async () => {
  await tab.search('*a*log');
  await tab.see('No keys found', results());
  await tab.openKey('demo:tagged');
  await tab.see('"price": 12', tab.region('Stored value'));
  await tab.act('Invalidate prices');
  await tab.see('clients get a miss');
  expect(await client.get('demo:tagged')).toBeUndefined();
  await choose('Tags');
  await expectListed(['catalog']);
  await tab.inspect('keys-tags');
  await results().getByRole('button', { name: 'Invalidate catalog' }).click();
  await tab.submit();
  await tab.see('No tags found', results());
  await choose('List');
});

it('creates, expires and deletes a key that looks like markup and a path', async () => {
  const key = '<img src=x onerror=alert(1)>/../?a#%2e';
  const value = '</pre><script>alert(2)</script><img src=y>';
  await tab.act('New key', { Key: key, Value: value });
  await tab.see(value, tab.region('Stored value'));
  await tab.see(key, tab.region('Selected key'));
  expect(await tab.page.locator('main img, main script').count()).toBe(0);
  await expect.poll(() => client.get(key), WAIT).toBe(value);
  await tab.act('Expire', { 'Time to live': '30h' });
  await tab.see(/^in 1d [56]h/);
  await tab.act('Delete');
  await expect.poll(() => client.get(key), WAIT).toBeUndefined();
});

it('keeps the keys of another database apart', async () => {
  const select = tab.page.getByLabel('Database', { exact: true });
  await select.selectOption('3');
  await tab.see(/^No keys/, tab.region('Search'));
  await tab.act('New key', { Key: 'user:7', Value: 'third' });
  await tab.see('third', tab.region('Stored value'));
  expect(await client.get('user:7')).toBe('x');
  await tab.act('Delete');
  await select.selectOption('0');
  await tab.button('Load more').waitFor();
});

it('does not open a key that no URL can name', async () => {
  await client.set('..', 'dots');
  await tab.page.getByLabel('Key pattern').fill('..');
  await tab.button('Open exactly this key').click();
  await tab.see('The console cannot open this key');
});

it('shows only the start of a 16 MiB value, and does not edit it', async () => {
  await client.set('large', new Uint8Array(16 * MIB).fill(65));
  await tab.openKey('large');
  await tab.see('Only the first 64 KiB are shown.');
  await tab.see('16 MiB');
  expect((await tab.region('Stored value').textContent())?.length).toBeLessThan(MIB);
  expect(await tab.button('Edit').isDisabled()).toBe(true);
  await tab.act('Delete');
});

it('shows and edits values that the client has compressed', async () => {
  const writer = connect(server.url, { timeoutMs: 60_000, compress: { above: '1kb' } });
  onTestFinished(() => writer.close());
  const html = '<p>Hello</p>'.repeat(256);
  await writer.set('compressed:tagged', { html }, { tags: ['pages'] });
  await writer.set('compressed:text', html);
  for (const key of ['compressed:tagged', 'compressed:text']) {
    await tab.openKey(key);
    for (const text of [html, 'gzip, shown', /^3[\d.]* KiB$/]) await tab.see(text, selected());
  }
  await tab.photograph('compressed');
  await tab.act('Edit', { Value: 'edited' });
  expect(await writer.get('compressed:text')).toBe('edited');
});

it('shows the content of gzip data, and does not edit it', async () => {
  await client.set('gzip:json', gzipSync('{"name":"Ada"}'));
  await tab.openKey('gzip:json');
  for (const text of ['"name": "Ada"', 'gzip, shown decompressed']) await tab.see(text, selected());
  expect(await tab.button('Edit').isDisabled()).toBe(true);
  await tab.photograph('gzip');
});

it.each([
  ['bomb', () => gzipSync(Buffer.alloc(32 * MIB, 'a')), /^a{65536}$/],
  ['random', () => gzipSync(randomBytes(MIB).fill(7, 0, 2)), /^0000 {2}07 07 .*\nfff0 [^\n]*$/s],
  ['damaged', () => gzipSync('text').subarray(0, -1), /^0000 {2}1f 8b /],
])('shows at most 64 KiB of gzip data, and as stored if it must: %s', async (name, data, shown) => {
  await client.set(`gzip:${name}`, data());
  await tab.openKey(`gzip:${name}`);
  await expect.poll(() => tab.region('Stored value').textContent(), WAIT).toMatch(shown);
});

it('opens every page of the navigation', async () => {
  const visit = async (link: Locator): Promise<void> => {
    await link.click();
    await link.and(tab.page.locator('[aria-current]')).waitFor();
    await tab.page.locator('[aria-busy]').first().waitFor({ state: 'detached' });
    await tab.photograph(
      `million-${(await link.getAttribute('href'))?.slice(2).replace('/', '-')}`,
    );
  };
  for (const page of await tab.page
    .getByRole('navigation', { name: 'Pages' })
    .getByRole('link')
    .all()) {
    await visit(page);
    for (const subpage of await tab.page.locator('.tabs a').all()) await visit(subpage);
  }
});

it('finds the largest keys among all, on request', async () => {
  await tab.goTo('diagnostics/bigkeys');
  await tab.see(/sampled keys$/);
  await tab.button('Scan all keys').click();
  await tab.see(/^The largest of 1,000,\d{3} keys$/);
  for (const key of ['demo:queue', 'demo:stock']) await tab.see(key, tab.page.getByRole('table'));
});

it('deletes the keys of a pattern after a preview, and can be stopped', async () => {
  await tab.goTo('keys');
  await tab.page.getByLabel('Key pattern').fill('session:*7');
  await tab.button('Delete matching').press('Enter');
  await tab.see('Search for the new pattern first.');
  await tab.button('Search').click();
  await tab.button('Delete matching').click();
  await tab.see(/^5,000 keys$/, dialog());
  await tab.see(/^session:\d*7$/, dialog().getByRole('list'));
  await tab.inspect('keys-bulk-preview');
  const release = await holdScans();
  await tab.submit();
  await tab.see(/^[1-9][\d,]* keys deleted, /, dialog());
  await tab.photograph('keys-bulk-progress');
  await dialog().getByRole('button', { name: 'Stop' }).click();
  await release();
  const stopped = await tab.page.getByText(/^Stopped: /).textContent();
  const left = (5000 - Number(stopped?.replace(/\D/g, ''))).toLocaleString('en-US');
  await tab.button('Dismiss').click();
  await tab.button('Delete matching').click();
  await tab.see(new RegExp(`^${left} keys$`), dialog());
  await tab.submit();
  await tab.see(`${left} keys deleted.`);
  await tab.see('No keys found', results());
  expect(await client.getMany(['session:17', 'session:18'])).toEqual([undefined, 'x']);
});
