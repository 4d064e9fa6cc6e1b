/** Files that operators keep through an upgrade. Nodes only read them. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { parseKeys, readKeyFile } from '../../../src/config/keys.js';
import { parseRemoteKeys } from '../../../src/config/remoteSettings.js';
import { hashApiKey, verifyPassword } from '../../../src/security/credentialHashing.js';
import { parseFirewallFile } from '../../../src/security/firewallFile.js';
import { parseUsersFile } from '../../../src/security/usersFile.js';
import { newFolder } from '../persistence/support/files.js';

const read = (name: string): string =>
  readFileSync(new URL(`operatorFiles/${name}`, import.meta.url), 'utf8');
const keyOf = (byte: number): Uint8Array => new Uint8Array(32).fill(byte);

test('the keys and the password of a users file are still valid', async () => {
  const { users, roles } = parseUsersFile(read('users.txt'), 'users.txt');
  expect(users.get('shop')).toEqual({
    roles: ['shop-writer', 'reader'],
    keys: [hashApiKey('new key'), hashApiKey('old key')],
    disabled: false,
  });
  expect(users.get('ada')).toMatchObject({ roles: ['admin'], keys: [], disabled: true });
  expect(await verifyPassword('a password', users.get('ada')?.password ?? '')).toBe(true);
  expect(roles.get('shop-writer')).toEqual([
    { allow: ['read', 'write'], prefixes: ['shop:'], databases: [0, 3] },
    { allow: ['monitor'] },
  ]);
});

test('a firewall file has the same rules', () => {
  expect(parseFirewallFile(read('firewall.txt'), 'firewall.txt')).toEqual({
    allow: ['10.0.0.0/8', 'fd00::/8'],
    deny: ['10.9.9.9'],
    'trusted-proxies': ['10.0.0.1'],
    'per-address': { connections: 100, 'requests-per-second': 5000, burst: 10_000 },
    'per-user': { connections: 50 },
    users: new Map([['shop', { 'requests-per-second': 200 }]]),
    'denied-commands': ['clear'],
    roles: new Map([['writer', { 'max-key': 256, 'max-value': 65_536, 'max-work': 100_000 }]]),
    'login-backoff': { failures: 5, 'max-delay': 30_000 },
  });
});

test('key files have the same keys, in the same order', () => {
  const keys = [keyOf(1), keyOf(2)];
  const copy = join(newFolder(), 'data.keys');
  // Git does not keep the permissions that a key file must have.
  writeFileSync(copy, read('keys.txt'), { mode: 0o600 });
  expect(readKeyFile(copy)).toEqual(keys);
  expect(parseKeys(read('keys.txt'))).toEqual(keys);
  expect(parseRemoteKeys(read('remote-keys.txt'))).toEqual(
    new Map([
      ['east', keyOf(1)],
      ['west', keyOf(2)],
    ]),
  );
});
