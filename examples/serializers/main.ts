/**
 * Protobuf, JSON and a custom serializer on one connection. With a node running:
 *
 *   node examples/serializers/main.ts [ws://127.0.0.1:7700]      (Node 22.18 or later)
 */
import { gunzipSync, gzipSync } from 'node:zlib';
import { create } from '@bufbuild/protobuf';
import { connect, SerializerMismatchError } from 'orlop/client';
import { protobuf } from 'orlop/protobuf';
import { OrderSchema, UserSchema } from './shop/v1/shop_pb.js';

const client = connect(process.argv[2] ?? 'ws://127.0.0.1:7700');
const users = client.withSerializer(protobuf(UserSchema));
const orders = client.withSerializer(protobuf(OrderSchema));
const settings = client.withSerializer<{ theme: string }>('json');
const pages = client.withSerializer({
  name: 'gzip-text',
  encode: (text: string) => gzipSync(text),
  decode: (bytes) => gunzipSync(bytes).toString(),
});

await users.set('user:7', create(UserSchema, { id: 7n, name: 'Ada' }), { ttl: '10m' });
await settings.set('settings:7', { theme: 'dark' });
await pages.set('page:home', '<h1>Hello</h1>');

console.log((await users.get('user:7'))?.name);
console.log((await settings.get('settings:7'))?.theme);
console.log(await pages.get('page:home'));

try {
  await orders.get('user:7');
} catch (error) {
  if (!(error instanceof SerializerMismatchError)) throw error;
  console.log(error.message);
}
await client.close();
