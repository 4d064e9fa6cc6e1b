/** The types that serializers give the API. `npm run check` compiles this file; it never runs. */
import { create } from '@bufbuild/protobuf';
import { expectTypeOf } from 'vitest';
import {
  type Order,
  OrderSchema,
  type User,
  UserSchema,
} from '../../../examples/serializers/shop/v1/shop_pb.js';
import { type Client, connect, type Serializer } from '../../../src/client/index.js';
import { createCache } from '../../../src/embedded/index.js';
import { protobuf } from '../../../src/protocol/protobuf.js';

declare const csv: Serializer<string[]>;
const client = connect('');
const cache = createCache();
const users = createCache({ serializer: protobuf(UserSchema) });
const typed = client.withSerializer(protobuf(UserSchema));
expectTypeOf(await client.get('k')).toBeUnknown();
expectTypeOf(await client.get<number>('k')).toEqualTypeOf<number | undefined>();
expectTypeOf(await typed.get('k')).toEqualTypeOf<User | undefined>();
expectTypeOf(await typed.getMany(['k'])).toEqualTypeOf<(User | undefined)[]>();
expectTypeOf((await typed.getSiblings('k')).values[0]).toEqualTypeOf<User | undefined>();
expectTypeOf(await typed.strong.get('k')).toEqualTypeOf<User | undefined>();
expectTypeOf(await typed.withSerializer('msgpack').get('k')).toBeUnknown();
expectTypeOf(connect('', { serializer: csv })).toEqualTypeOf<Client<string[]>>();
expectTypeOf(connect('', { serializer: 'json' })).toEqualTypeOf<Client>();
expectTypeOf(cache.withSerializer<Date>('msgpack').get('k')).toEqualTypeOf<Date | undefined>();
expectTypeOf(users.get('k')).toEqualTypeOf<User | undefined>();
const order = create(OrderSchema);
// @ts-expect-error: another message type
await typed.set('k', order);
// @ts-expect-error: another message type
await typed.get<Order>('k');
// @ts-expect-error: another message type
await typed.getOrSet('k', () => order);
// @ts-expect-error: another message type
await typed.strong.txn({ onSuccess: [{ op: 'set', key: 'k', value: order }] });
// @ts-expect-error: not a message
users.setMany([['k', { name: 'Ada' }]]);
await typed.putSibling('k', undefined, '');
await typed.getOrSet('k', async (): Promise<User | undefined> => undefined);

// A value is typed as it is read back.
interface Tree {
  readonly at: Date;
  readonly children: Tree[];
}
declare const tree: Tree;
expectTypeOf(await client.getOrSet('k', async () => tree)).toEqualTypeOf<Tree>();
expectTypeOf(await client.getOrSet('k', () => new URL(''))).toEqualTypeOf<string>();
const row = await client.getOrSet('k', () => ({ links: [new URL('')], at: new Date() }));
expectTypeOf(row).toEqualTypeOf<{ links: string[]; at: Date }>();
const trees = client.namespace<Tree>('tree');
expectTypeOf(await trees.get(7)).toEqualTypeOf<Tree | undefined>();
const many = await trees.getOrSetMany([7], (ids) => new Map(ids.map((id) => [id + 1, tree])));
expectTypeOf(many).toEqualTypeOf<(Tree | undefined)[]>();
expectTypeOf(await client.namespace<URL>('link').get(7)).toEqualTypeOf<string | undefined>();
const links = client.namespace<{ to: URL }>('link');
const link = { to: new URL('') };
const loadedLink = await links.getOrSet(7, async () => link);
expectTypeOf(loadedLink).toEqualTypeOf<{ to: string }>();
const loadedLinks = await links.getOrSetMany([7], () => ({ 7: link }));
expectTypeOf(loadedLinks).toEqualTypeOf<({ to: string } | undefined)[]>();
await links.set(7, link);
await links.set(7, loadedLink);
await links.multi(({ lists }) => [lists.push(7, link)]);
expectTypeOf(await links.lists.pop(7)).toEqualTypeOf<{ to: string } | undefined>();
// @ts-expect-error: not a link
await links.getOrSet(7, () => ({ to: 7 }));
const named = client.namespace('user', { serializer: protobuf(UserSchema) });
expectTypeOf(await named.get(7)).toEqualTypeOf<User | undefined>();
expectTypeOf(typed).toExtend<Client>();
// @ts-expect-error: not a tree
await trees.set(7, 'text');
// @ts-expect-error: only a namespace takes numbers
await client.get(7);
