/**
 * A shop that keeps its shared state in Orlop, so that any number of instances can serve it. The
 * arguments are the HTTP port, a JSON file that stands in for the database, and the nodes' URLs:
 *
 *   npm install --no-save express express-session express-rate-limit
 *   echo '{ "tea": { "price": 4 } }' >/tmp/products.json
 *   SESSION_SECRET=... node examples/shop/main.js 3000 /tmp/products.json ws://127.0.0.1:7700
 *
 * It has no accounts: any visitor can change a price. With several regions, give each instance the
 * URLs of its own region's cluster.
 */
import { readFile, rename, writeFile } from 'node:fs/promises';
import express from 'express';
import { rateLimit } from 'express-rate-limit';
import session from 'express-session';
import { connect } from 'orlop/client';
import { RateLimitStore } from 'orlop/express-rate-limit';
import { createSessionStore } from 'orlop/express-session';

const [port, database, ...urls] = process.argv.slice(2);
const secret = process.env.SESSION_SECRET;
if (urls.length === 0 || !secret) {
  console.error('usage: SESSION_SECRET=... node main.js PORT DATABASE_FILE URL...');
  process.exit(2);
}

// At `quorum`, every instance sees a completed write, whichever replica it reads from.
const cache = connect(urls, { level: 'quorum' });
const readProducts = async () => new Map(Object.entries(JSON.parse(await readFile(database))));

const app = express();
app.use(express.json());

// Rate limiting: 300 requests a minute for each address, over all instances.
const store = new RateLimitStore(cache);
app.use(rateLimit({ windowMs: 60_000, limit: 300, store, passOnStoreError: true }));

// Cache-aside: on a miss, one caller among all instances reads the database.
app.get('/products/:id', async (request, response) => {
  const { id } = request.params;
  const load = async () => (await readProducts()).get(id);
  const options = { ttl: '10m', tags: [`product:${id}`] };
  const product = await cache.getOrSet(`shop:product:${id}`, load, options);
  if (product === undefined) response.sendStatus(404);
  else response.json(product);
});

app.get('/products', async (_request, response) => {
  const load = async () => Object.fromEntries(await readProducts());
  response.json(await cache.getOrSet('shop:catalog', load, { ttl: '10m', tags: ['catalog'] }));
});

// Write to the database first, then invalidate the entries that were derived from it.
app.put('/products/:id', async (request, response) => {
  const { id } = request.params;
  const price = request.body?.price;
  if (!(Number.isFinite(price) && price > 0)) return void response.sendStatus(400);
  const products = (await readProducts()).set(id, { price });
  const draft = `${database}.${crypto.randomUUID()}`;
  await writeFile(draft, JSON.stringify(Object.fromEntries(products)));
  await rename(draft, database);
  await cache.invalidateTags([`product:${id}`, 'catalog']);
  response.sendStatus(204);
});

// Sessions: the cart follows the visitor from instance to instance.
app.use(
  session({
    store: createSessionStore(session, cache),
    secret,
    resave: false,
    saveUninitialized: false,
    cookie: { maxAge: 30 * 60_000, sameSite: 'lax', secure: 'auto' },
  }),
);

app.get('/cart', (request, response) => response.json(request.session.cart ?? []));

app.post('/cart/:id', (request, response) => {
  request.session.cart = [...(request.session.cart ?? []), request.params.id];
  response.json(request.session.cart);
});

// A limit of the application's own: three orders an hour for each session.
app.post('/orders', async (request, response) => {
  const { cart = [] } = request.session;
  if (cart.length === 0) return void response.sendStatus(400);
  const key = `shop:orders:${request.sessionID}`;
  const { allowed, resetMs } = await cache.rateLimit(key, { limit: 3, window: '1h' });
  if (!allowed) return void response.set('Retry-After', Math.ceil(resetMs / 1000)).sendStatus(429);
  request.session.cart = [];
  response.status(201).json(cart);
});

const server = app.listen(Number(port), '127.0.0.1', (error) => {
  if (error) throw error;
  console.log(`listening on http://127.0.0.1:${server.address().port}`);
});
process.once('SIGTERM', () => server.close(() => cache.close()));
