/** `node fillCache.mjs URL TOKEN MEBIBYTES` writes that much to a node, under distinct keys. */
import { connect } from '../../../dist/src/client/index.js';

const [url, credentials, mebibytes] = process.argv.slice(2);
const cache = connect(url, { credentials, timeoutMs: 60_000 });
const value = Buffer.alloc(2048, 1);
for (let batch = 0; batch < Number(mebibytes); batch++) {
  await Promise.all(Array.from({ length: 512 }, (_, n) => cache.set(`${batch}:${n}`, value)));
}
await cache.close();
