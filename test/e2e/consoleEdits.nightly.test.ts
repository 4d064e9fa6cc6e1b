/** In Chromium, on one small node: the console loses no data, and shows what is true. */
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import { connect } from '../../src/client/index.js';
import type { Browser, Locator } from '../../tools/playwright.js';
import { ConsoleTab, launchChromium, WAIT } from './support/consoleBrowser.js';
import { keyBrowser } from './support/keyBrowser.js';
import { startServer, type TestServer } from './support/server.js';

let server: TestServer;
let own: ReturnType<typeof connect>;
let browser: Browser;
let tab: ConsoleTab;

beforeAll(async () => {
  [server, browser] = await Promise.all([startServer(), launchChromium()]);
  own = connect(server.url, { timeoutMs: 60_000, database: 5 });
  tab = await ConsoleTab.open(browser, server.httpUrl);
});

afterEach(() => expect(tab.problems.splice(0)).toEqual([]));

afterAll(async () => {
  await Promise.all([browser?.close(), own?.close()]);
  await server?.stop('SIGKILL');
});

const { selected, dialog, choose, row, expectListed, expectCells } = keyBrowser(() => tab);
const open = (query: string): Promise<void> => tab.goTo(`keys?database=5&${query}`);
const value = (): Locator => dialog().getByLabel('Value', { exact: true });
const editAs = (name: string): Promise<void> => dialog().getByRole('radio', { name }).click();

it('runs pasted lines one by one, and none after a failure or a refusal', async () => {
  await own.setMany(['tmp:a', 'keep:b'].map((key) => [key, 'x'] as const));
  await tab.goTo('prompt');
  const input = tab.page.getByLabel('Command', { exact: true });
  const paste = async (text: string): Promise<void> => {
    await input.clear();
    await tab.page.keyboard.insertText(text);
    await input.press('Enter');
  };
  await paste('SELECT 5\r\nDEL tmp:a\n\nGET keep:b\n');
  await tab.see('GET keep:b"x"');
  await paste('SELECT 99\nDEL keep:b');
  await expect.poll(() => input.inputValue(), WAIT).toBe('DEL keep:b');
  await paste('PING\nFLUSHDB\nUNLINK keep:b');
  await tab.button('Cancel').click();
  await expect.poll(() => input.inputValue(), WAIT).toBe('UNLINK keep:b');
  expect(await own.getMany(['tmp:a', 'keep:b'])).toEqual([undefined, 'x']);
  await tab.page.reload();
  await paste('STRLEN keep:b');
  await tab.see('[5]> STRLEN keep:b(integer) 1');
});

it('renames a field with its expiry while others change, and replaces none', async () => {
  await own.call('HSET', 'cart', 'a', 1, 'b', 2);
  await own.call('HPEXPIREAT', 'cart', 2e12, 'FIELDS', 1, 'a');
  await open('key=cart&member=a');
  await expectCells(['a', '1']);
  await tab.button('Edit the element').click();
  await tab.submit({ Field: 'b' });
  await tab.see('An element with this name exists already.');
  await tab.expectFailedRequest(412);
  await own.call('HINCRBY', 'cart', 'b', 1);
  await tab.submit({ Field: 'c' });
  await dialog().waitFor({ state: 'detached' });
  expect(await own.call('HMGET', 'cart', 'a', 'b', 'c')).toEqual([null, '3', '1']);
  expect(await own.call('HPEXPIRETIME', 'cart', 'FIELDS', 1, 'c')).toEqual([2e12]);
  await tab.button('Add').click();
  await tab.submit({ Field: 'b', Value: 'other' });
  await tab.see('An element with this name exists already.');
  await tab.expectFailedRequest(412);
  await tab.page.keyboard.press('Escape');
});

it('converts between text and hex, keeps the encoding, and saves no broken JSON', async () => {
  await own.set('word', 'cafe');
  await open('key=word');
  await tab.see('cafe', tab.region('Stored value'));
  await tab.button('Edit').click();
  await editAs('Hex');
  expect(await value().inputValue()).toBe('63 61 66 65');
  await value().fill('ff');
  await editAs('Text');
  await tab.see('Only hex keeps these bytes');
  await tab.submit();
  await tab.see('it must be UTF-8');
  await tab.submit({ Value: '63 61 66 c3 a9' });
  await tab.see('café', tab.region('Stored value'));
  expect(await own.get('word')).toBe('café');

  await tab.button('New key').click();
  await editAs('JSON');
  await tab.submit({ Key: 'order', Value: '{"id":' });
  await tab.see('This is not valid JSON');
  await tab.submit({ Value: '{"id":9007199254740993}' });
  await tab.see('"id": 9007199254740993');
  await tab.button('Edit').click();
  await editAs('Text');
  expect(await value().inputValue()).toBe('{"id":9007199254740993}');
  await tab.submit({ Value: '{"id":' });
  await tab.see('This is not valid JSON');
  await tab.page.keyboard.press('Escape');
});

it('follows the value and TTL of a key, and removes a TTL only on request', async () => {
  await own.set('live', 'before', { ttl: '50m' });
  await open('key=live');
  const first = await selected()
    .getByText(/^in \d+m/)
    .textContent();
  await selected().getByText(`${first}`, { exact: true }).waitFor({ state: 'detached' });
  await own.set('live', { big: 2n ** 63n - 1n }, { ttl: '2h' });
  await tab.see('9223372036854775807', tab.region('Stored value'));
  await tab.act('Edit');
  expect(await own.get('live')).toEqual({ big: 2n ** 63n - 1n });
  await tab.act('Expire');
  expect(await own.call('TTL', 'live')).toBeGreaterThan(6000);
  await tab.button('Expire').click();
  await tab.submit({ 'Time to live': '' });
  expect(await dialog().locator('input:invalid').count()).toBe(1);
  await tab.page.getByLabel('Remove the expiry').check();
  await tab.submit();
  await tab.see('Expiry removed.');
  expect(await own.call('TTL', 'live')).toBe(-1);
});

it('finds keys with ?, [ and \\, and keeps the search and the page in the URL', async () => {
  const keys = ['arr[0]:x', 'page:/search?q=orlop', 'C:\\temp'];
  await own.setMany([...keys, 'arr0:x'].map((key) => [key, 'x'] as const));
  await own.call('RPUSH', 'arr[1]', ...Array.from({ length: 30 }, (_, n) => `item ${n}`));
  await open('');
  for (const [n, text] of ['arr[0]:*', 'page:/search?q=', 'C:\\t'].entries()) {
    await tab.search(text);
    await expectListed(keys.slice(n, n + 1));
  }
  await tab.page.goBack();
  await expectListed(['page:/search?q=orlop']);
  await tab.search('arr[1]');
  await choose('Tree');
  await row('arr[1]').click();
  await tab.button('Next').click();
  await tab.page.reload();
  await expectCells(['25', 'item 25']);
  expect(await tab.page.getByLabel('Key pattern').inputValue()).toBe('arr[1]');
  expect(await tab.page.getByRole('radio', { name: 'Tree' }).isChecked()).toBe(true);
  await tab.page.goBack();
  await expectCells(['0', 'item 0']);
});

it('says that a frozen node does not respond, before any request has timed out', async () => {
  let failures = 0;
  tab.page.on('requestfailed', () => failures++);
  await server.freeze();
  try {
    await tab.see('Disconnected.');
    expect(failures).toBe(0);
  } finally {
    process.kill(server.pid, 'SIGCONT');
  }
  await tab.page.getByText('Disconnected.').waitFor({ state: 'detached' });
});
