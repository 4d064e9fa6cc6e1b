import { expect, test } from 'vitest';
import { OwnWrites } from '../../../../src/server/resp/tracking/ownWrites.js';
import { connect, newNode } from './support/localNode.js';

test('a response without its list of writes closes only its own connection', async () => {
  const node = newNode();
  const other = await connect(node);
  const send = await connect(node, {
    onConnection: ({ session }) => {
      session.callObserver = new OwnWrites(() => {});
    },
  });
  expect(await send('APPEND key x')).toEqual([':1']);
  // The node responds to this key with the status alone.
  await expect(send('APPEND OK x')).rejects.toThrow('the connection closed');
  expect(await other('GET key')).toEqual(['$1 x']);
});
