import { describe, expect, it } from 'vitest';
import { orlop } from '../support/cli.js';

describe('orlop cluster keyslot', () => {
  it('prints the slot of a key as Redis Cluster does', async () => {
    expect(await orlop(['cluster', 'keyslot', 'foo'])).toMatchObject({
      code: 0,
      stdout: '12182\n',
    });
    const tagged = await orlop(['cluster', 'keyslot', '{user1000}.following', '--json']);
    expect(JSON.parse(tagged.stdout)).toEqual({ key: '{user1000}.following', slot: 3443 });
  });

  it('exits with 2 without a key', async () => {
    expect(await orlop(['cluster', 'keyslot'])).toMatchObject({ code: 2 });
  });
});

it.each([
  ['set-rate 10', 'the rate must be from 64kb to 16gb per second, got 10'],
  ['set-rate 8mb x', 'the threshold must be an integer, got "x"'],
  ['set-weight node-4 2000', '"2000" is not a weight: expected 0 to 1000'],
])('rejects an out-of-range argument locally: %s', async (command, message) => {
  const run = await orlop(['cluster', ...command.split(' ')]);
  expect(run).toMatchObject({ code: 2, stderr: `orlop: ${message}\n` });
});

it('rejects a node address without a port', async () => {
  const run = await orlop(['cluster', 'add', '10.0.0.4']);
  expect(run).toMatchObject({ code: 2, stderr: expect.stringContaining('HOST:GOSSIP_PORT') });
});
