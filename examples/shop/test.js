/** The shop's tests. They need no running node: `node --test examples/shop/test.js`. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, beforeEach, test } from 'node:test';
import { startTestNode } from 'orlop/testing';
import { createShop } from './shop.js';

const MINUTE_MS = 60_000;
let rows;
let queries;
let cookie;
const read = async () => {
  queries++;
  return new Map(rows);
};
const write = async (products) => {
  rows = products;
};

const node = await startTestNode();
const shop = createShop(node.connect(), { read, write }, { secret: 'test' });
const server = shop.listen(0, '127.0.0.1');
await once(server, 'listening');
after(() => Promise.all([server.close(), node.close()]));

beforeEach(async ({ mock }) => {
  mock.timers.enable({ apis: ['Date'] });
  rows = new Map(Object.entries({ tea: { price: 4 }, cups: { price: 9 } }));
  [queries, cookie] = [0, ''];
  await node.reset();
});

async function visit(path, method = 'GET', body = undefined) {
  const headers = { cookie, 'content-type': 'application/json' };
  const url = `http://127.0.0.1:${server.address().port}${path}`;
  const response = await fetch(url, { method, headers, body: JSON.stringify(body) });
  cookie = response.headers.get('set-cookie')?.split(';')[0] ?? cookie;
  return response.status === 200 ? response.json() : response.status;
}

test('a new price shows at once, also in searches', async () => {
  assert.deepEqual(await visit('/products/tea'), { price: 4 });
  assert.deepEqual(await visit('/products?max=5'), [['tea', { price: 4 }]]);
  await visit('/products/tea', 'PUT', { price: 6 });
  assert.deepEqual(await visit('/products/tea'), { price: 6 });
  assert.deepEqual(await visit('/products?max=5'), []);
});

test('"not found" is cached for 30 seconds', async ({ mock }) => {
  assert.equal(await visit('/products/coffee'), 404);
  rows.set('coffee', { price: 7 });
  assert.equal(await visit('/products/coffee'), 404);
  mock.timers.tick(30_000);
  assert.deepEqual(await visit('/products/coffee'), { price: 7 });
});

test('a cart takes one query, and expires half an hour after its last change', async ({ mock }) => {
  for (const id of ['tea', 'cups', 'tea']) {
    await visit(`/cart/${id}`, 'POST');
    mock.timers.tick(20 * MINUTE_MS);
  }
  const tea = { id: 'tea', count: 2, price: 4 };
  assert.deepEqual(await visit('/cart'), [tea, { id: 'cups', count: 1, price: 9 }]);
  assert.equal(queries, 1);
  mock.timers.tick(10 * MINUTE_MS);
  assert.deepEqual(await visit('/cart'), []);
});

test('a visitor may order three times an hour', async ({ mock }) => {
  const order = () => visit('/cart/tea', 'POST').then(() => visit('/orders', 'POST'));
  for (const status of [201, 201, 201, 429]) assert.equal(await order(), status);
  mock.timers.tick(60 * MINUTE_MS);
  assert.equal(await order(), 201);
});
