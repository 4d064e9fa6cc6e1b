import { expect, test } from 'vitest';
import { ignore } from '../../../../src/base/ignore.js';
import { CHANGE_SET } from '../../../../src/protocol/changes.js';
import { responseMessage } from '../../../../src/protocol/response.js';
import { ResponseReader } from '../../../../src/protocol/responseReader.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { OP_CALL } from '../../../../src/protocol/wire.js';
import { OwnCalls } from '../../../../src/redis/port/tracking/ownCalls.js';
import { connect, newNode } from './support/localNode.js';

test('applies calls in their order, and a change after the calls that started before it', () => {
  const events: string[] = [];
  let started = 0;
  const calls = new OwnCalls({
    onCall() {
      const name = `call ${started++}`;
      return () => events.push(name);
    },
    onChange: ({ key }) => events.push(key),
  });
  calls.onCall(0, false);
  calls.onCall(1, false);
  calls.onChange({ kind: CHANGE_SET, key: 'change', version: 5n });
  calls.onCall(2, false);
  for (const id of [2, 1, 0]) {
    expect(events).toEqual([]);
    const response = new ResponseReader();
    response.reset(responseMessage({ id, opcode: OP_CALL, status: STATUS.BUSY }));
    response.next();
    calls.onResponse(response);
  }
  expect(events).toEqual(['call 0', 'call 1', 'change', 'call 2']);
  expect(calls.memoryBytes).toBe(0);
});

test('a response without its list of keys closes only its own connection', async () => {
  const node = newNode();
  const other = await connect(node);
  const send = await connect(node, {
    onConnection: ({ session }) => {
      session.callObserver = new OwnCalls({ onCall: () => ignore, onChange: ignore });
    },
  });
  expect(await send('APPEND key x')).toEqual([':1']);
  // The node responds to this key with the status alone.
  await expect(send('APPEND OK x')).rejects.toThrow('the connection closed');
  expect(await other('GET key')).toEqual(['$1 x']);
});
