/** A shop that keeps its shared state in Orlop, so that any number of instances can serve it. */
import express from 'express';
import { rateLimit } from 'express-rate-limit';
import session from 'express-session';
import { RateLimitStore } from 'orlop/express-rate-limit';
import { createSessionStore } from 'orlop/express-session';

export function createShop(cache, database, { secret, region = 'local' }) {
  const products = cache.namespace('shop:product', { ttl: '10m' });
  const searches = cache.namespace('shop:search', { ttl: '10m' });
  const carts = cache.namespace('shop:cart', { ttl: '30m' });
  const orders = cache.namespace(`shop:orders:${region}`);

  // One query for the products that neither the cache has nor another instance is loading.
  const findProducts = (ids) =>
    products.getOrSetMany(ids, async (missing, { entry }) => {
      const rows = await database.read();
      // Unlike `undefined`, `null` is cached. "Not found" lives for half a minute.
      for (const id of missing) if (!rows.has(id)) entry(id).setTtl('30s');
      return new Map(missing.map((id) => [id, rows.get(id) ?? null]));
    });

  // 300 requests a minute for each address, and a session, over all instances.
  const counts = new RateLimitStore(cache, { prefix: `shop:requests:${region}:` });
  const store = createSessionStore(session, cache, { prefix: 'shop:session:' });
  const cookie = { sameSite: 'lax', secure: 'auto' };
  const visitor = session({ store, secret, cookie, resave: false, saveUninitialized: true });
  const limit = rateLimit({ windowMs: 60_000, limit: 300, store: counts, passOnStoreError: true });
  const app = express().use(limit, express.json()).use(['/cart', '/orders'], visitor);

  app.get('/products/:id', async ({ params }, response) => {
    const [product] = await findProducts([params.id]);
    response.status(product === null ? 404 : 200).json(product);
  });

  // A writer cannot know the keys of all searches, so they share a tag.
  app.get('/products', async ({ query }, response) => {
    const max = Number(query.max ?? Number.POSITIVE_INFINITY);
    if (Number.isNaN(max)) return response.sendStatus(400);
    const search = async () => [...(await database.read())].filter(([, it]) => it.price <= max);
    response.json(await searches.getOrSet(`${max}`, search, { tags: ['shop:catalog'] }));
  });

  // Write to the database first, then invalidate the entries that were derived from it.
  app.put('/products/:id', async ({ params, body }, response) => {
    if (!(Number.isFinite(body?.price) && body.price > 0)) return response.sendStatus(400);
    await database.write((await database.read()).set(params.id, { price: body.price }));
    await Promise.all([products.del(params.id), cache.invalidateTags(['shop:catalog'])]);
    response.sendStatus(204);
  });

  // A cart is a hash of quantities, so two tabs lose no update. Each write renews its TTL.
  app.post('/cart/:id', async ({ sessionID, params }, response) => {
    response.json(await carts.hashes.incr(sessionID, params.id));
  });

  app.get('/cart', async ({ sessionID }, response) => {
    const cart = Object.entries(await carts.hashes.getAll(sessionID));
    const found = await findProducts(cart.map(([id]) => id));
    response.json(cart.map(([id, count], n) => ({ id, count: Number(count), ...found[n] })));
  });

  // Three orders an hour. The cart is read and emptied in one step, so it is ordered once.
  app.post('/orders', async ({ sessionID: id }, response) => {
    const { allowed, resetMs } = await orders.rateLimit(id, { limit: 3, window: '1h' });
    if (!allowed) return response.set('Retry-After', Math.ceil(resetMs / 1000)).sendStatus(429);
    const [cart, isFilled] = await carts.multi(({ hashes, del }) => [hashes.getAll(id), del(id)]);
    response.status(isFilled ? 201 : 400).json(cart);
  });
  return app;
}
