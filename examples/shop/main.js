/** Runs an instance of the shop, with a JSON file as its database. README.md says how. */
import { readFile, rename, writeFile } from 'node:fs/promises';
import { connect } from 'orlop/client';
import { createShop } from './shop.js';

const [port, file, ...urls] = process.argv.slice(2);
const { SESSION_SECRET: secret, REGION: region } = process.env;
if (!urls[0] || !secret) throw new Error('usage: SESSION_SECRET=... node main.js PORT FILE URL...');

const read = async () => new Map(Object.entries(JSON.parse(await readFile(file))));
async function write(products) {
  const draft = `${file}.${crypto.randomUUID()}`;
  await writeFile(draft, JSON.stringify(Object.fromEntries(products)));
  await rename(draft, file);
}

// At `quorum`, every instance sees a completed write, whichever replica it reads from.
const cache = connect(urls, { level: 'quorum' });
const shop = createShop(cache, { read, write }, { secret, region });
const server = shop.listen(Number(port), '127.0.0.1', (error) => {
  if (error) throw error;
  console.log(`listening on http://127.0.0.1:${server.address().port}`);
});
process.once('SIGTERM', () => server.close(() => cache.close()));
