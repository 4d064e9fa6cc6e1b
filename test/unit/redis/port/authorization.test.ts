import { expect, it } from 'vitest';
import { KEYSPACE_COMMANDS } from '../../../../src/redis/engine/commandTable.js';
import { refusalOf } from '../../../../src/redis/port/authorization.js';
import { SERVER_COMMANDS } from '../../../../src/redis/port/serverCommandTable.js';
import { parseFirewallFile } from '../../../../src/security/firewallFile.js';
import { mayRead } from '../../../../src/services/pubsub/subscriber.js';
import { principalWith } from '../../../support/accessHarness.js';

const COMMANDS = [...KEYSPACE_COMMANDS, ...SERVER_COMMANDS];
const ARGS = new Array<Buffer>(3).fill(Buffer.from('1'));

const adminWithout = (name: string) =>
  principalWith([{ allow: ['read', 'write', 'admin', 'monitor'] }], { 'denied-commands': [name] });

it('every server command that needs a permission says which native commands deny it', () => {
  const restricted = SERVER_COMMANDS.filter((row) => row.category && !('keys' in row));
  expect(restricted.filter(({ countsAs }) => countsAs === undefined)).toEqual([]);
  const names = COMMANDS.flatMap(({ countsAs = [] }) => countsAs);
  expect(() => parseFirewallFile(JSON.stringify({ 'denied-commands': names }), 'f')).not.toThrow();
});

it.each([
  ['scan', 'scan keys dbsize randomkey'],
  ['clients', 'client|list client|kill client|unblock'],
  ['config', 'config|get config|set'],
  ['change_config', 'config|set'],
  ['slowlog', 'slowlog|get slowlog|len slowlog|reset'],
  ['requests', 'monitor'],
  ['clear', 'flushall flushdb'],
  ['publish', 'publish spublish'],
  ['subscribe', 'subscribe psubscribe ssubscribe pubsub|channels pubsub|numsub'],
  ['get', 'get hget getex watch'],
  ['incr', 'incr decrby incrbyfloat increx'],
  ['delete', 'del unlink getdel delex delifeq rename renamenx'],
  ['touch', 'expire pexpireat persist getex'],
])('denying %s denies %s', async (native, names) => {
  const principal = await adminWithout(native);
  const denied = COMMANDS.filter((row) => refusalOf(principal, row, ARGS, 0)).map(
    ({ name }) => name,
  );
  expect(denied).toEqual(expect.arrayContaining(names.split(' ')));
  expect(denied).not.toContain('set');
});

it('denying subscribe also ends the messages of existing subscriptions', async () => {
  expect(mayRead(await adminWithout('subscribe'), Buffer.from('news'))).toBe(false);
});
