/**
 * A shop that keeps its shared state in Orlop, so that any number of instances can serve it.
 * README.md says how to run it, also in several regions.
 */
import { readFile, rename, writeFile } from 'node:fs/promises';
import express from 'express';
import { rateLimit } from 'express-rate-limit';
import session from 'express-session';
import { connect } from 'orlop/client';
import { RateLimitStore } from 'orlop/express-rate-limit';
import { createSessionStore } from 'orlop/express-session';

const [port, database, ...urls] = process.argv.slice(2);
const { SESSION_SECRET: secret, REGION: region = 'local' } = process.env;
if (urls.length === 0 || !secret) {
  console.error('usage: SESSION_SECRET=... [REGION=NAME] node main.js PORT DATABASE_FILE URL...');
  process.exit(2);
}

// At `quorum`, every instance sees a completed write, whichever replica it reads from.
const cache = connect(urls, { level: 'quorum' });
const readProducts = async () => new Map(Object.entries(JSON.parse(await readFile(database))));

const app = express();
app.use(express.json());

// Rate limiting: 300 requests a minute for each address, over all instances of the region.
const store = new RateLimitStore(cache, { prefix: `shop:requests:${region}:` });
app.use(rateLimit({ windowMs: 60_000, limit: 300, store, passOnStoreError: true }));

// Cache-aside: on a miss, one caller among all instances reads the database.
app.get('/products/:id', async (request, response) => {
  const { id } = request.params;
  // Unlike `undefined`, `null` is cached.
  const load = async () => (await readProducts()).get(id) ?? null;
  const product = await cache.getOrSet(`shop:product:${id}`, load, { ttl: '10m', jitter: 0.1 });
  if (product === null) response.sendStatus(404);
  else response.json(product);
});

// A writer cannot know the keys of all searches, so they share a tag.
app.get('/products', async (request, response) => {
  const max = Number(request.query.max ?? Number.POSITIVE_INFINITY);
  if (Number.isNaN(max)) return void response.sendStatus(400);
  const search = async () =>
    [...(await readProducts())].filter(([, { price }]) => price <= max).map(([id]) => id);
  const options = { ttl: '10m', tags: ['shop:catalog'] };
  response.json(await cache.getOrSet(`shop:search:${max}`, search, options));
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
  await Promise.all([cache.del(`shop:product:${id}`), cache.invalidateTags(['shop:catalog'])]);
  response.sendStatus(204);
});

// Sessions: the cart follows the visitor from instance to instance.
app.use(
  session({
    store: createSessionStore(session, cache, { prefix: 'shop:session:' }),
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

// A limit of the application's own: three orders an hour. With accounts, count by user instead.
app.post('/orders', async (request, response) => {
  const { cart = [] } = request.session;
  if (cart.length === 0) return void response.sendStatus(400);
  const key = `shop:orders:${region}:${request.sessionID}`;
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
