/**
 * Uses Orlop over Thrift. With Node 22.18 or later, and `npm install thrift`:
 *
 *   orlop serve --thrift-port 7703
 *   node client.ts 127.0.0.1 7703
 *
 * Set ORLOP_TOKEN if the node requires a token.
 */
import thrift from 'thrift';
import Cache from './gen-nodejs/Cache.js';
import types from './gen-nodejs/orlop_types.js';

// The published typings lack these two. Other ways to convert an i64 lose precision above 2^53.
const { fromBigInt, toBigInt } = thrift as unknown as {
  fromBigInt(value: bigint): thrift.Int64;
  toBigInt(value: thrift.Int64): bigint;
};
const { Consistency, Encoding, Reason } = types;

const [host = '127.0.0.1', port = '7703'] = process.argv.slice(2);
const connection = thrift.createConnection(host, Number(port), {
  transport: thrift.TFramedTransport,
  protocol: thrift.TCompactProtocol,
});
const cache = thrift.createClient(Cache.Client, connection);
const token = process.env.ORLOP_TOKEN;
if (token) await cache.login({ token });

const key = Buffer.from('greeting');
const value = { data: Buffer.from('hello'), encoding: Encoding.TEXT };
await cache.put({ key, value, ttl_ms: fromBigInt(60_000n) }, Consistency.QUORUM);
const item = await cache.get(key);
console.log('greeting:', item.value?.data.toString());

const second = await cache.put({ key, value, if_absent: true });
console.log('written again:', second.applied, second.reason && Reason[second.reason]);

const { counter } = await cache.increment({ key: Buffer.from('visits'), delta: fromBigInt(5n) });
console.log('visits:', counter && String(toBigInt(counter)));

const results = await cache.get_batch([key, Buffer.from('missing')]);
console.log('found:', results.map(({ found }) => found).join(' '));

try {
  await cache.increment({ key });
} catch (error) {
  if (!(error instanceof types.CacheError)) throw error;
  console.log('error:', error.status);
}

await cache.remove_batch([{ key }, { key: Buffer.from('visits') }]);
connection.end();
