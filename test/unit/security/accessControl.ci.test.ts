import { describe, expect, it } from 'vitest';
import { storedKey } from '../../../src/base/databases.js';
import { seededRandom } from '../../../src/base/random.js';
import { configFromFlags } from '../../../src/config/load.js';
import { viewOf } from '../../../src/protocol/bytes.js';
import { COMMANDS } from '../../../src/protocol/commands.js';
import { passwordToken } from '../../../src/protocol/hello.js';
import { RequestReader } from '../../../src/protocol/requestReader.js';
import { OP_SCAN } from '../../../src/protocol/wire.js';
import { Refusal } from '../../../src/security/accessControl.js';
import { type AuditEvent, AuditLog } from '../../../src/security/audit.js';
import { isLimited } from '../../../src/security/callLimits.js';
import { hashPassword } from '../../../src/security/credentialHashing.js';
import { DEFAULT_RULES } from '../../../src/security/firewall.js';
import { parseFirewallFile } from '../../../src/security/firewallFile.js';
import { Privileges } from '../../../src/security/privileges.js';
import {
  ConnectionTable,
  createSharedTables,
  LoginBackoff,
  RateLimiter,
} from '../../../src/security/rateLimitTables.js';
import { type Grant, KeyScope } from '../../../src/security/roles.js';
import { digestToken } from '../../../src/security/tokenVerifier.js';
import { parseUsersFile } from '../../../src/security/usersFile.js';
import { frameOf } from '../../e2e/support/rawSocket.js';
import { AccessHarness, localCaller } from '../../support/accessHarness.js';
import { ManualTimers } from '../../support/manualTimers.js';
import { replayLine, seed } from '../../support/seed.js';

const firewall = (text: string) => parseFirewallFile(text, 'f');
const tables = () => createSharedTables(2, new Uint8Array(32));
const NOW_MS = 1_800_000_000_000;
const HASH = `sha256:${'a'.repeat(64)}`;

describe('a broken file is reported with its line and without its values', () => {
  it.each([
    ['', 'line 1: the file is empty'],
    ['users:\n  a: [secret\n', 'invalid YAML'],
    ['users:\n  a: {roles: []}\n  a: {roles: []}', 'line 3: invalid YAML (duplicate key)'],
    [
      'users:\n  a:\n    roles: []\n    disable: true',
      'line 4: users.a: unknown key (did you mean "disabled"?)',
    ],
    [
      'users:\n  a:\n    roles:\n      - reader\n      - writr',
      'line 5: users.a.roles: unknown role "writr"',
    ],
    ['users:\n  a:\n    roles: []\n    keys: [secret]', 'line 4: users.a.keys: must be a hash'],
    [
      'users:\n  a:\n    roles: []\n    password: secret',
      'line 4: users.a.password: must be a hash',
    ],
    [
      `users:\n  a: {roles: [], keys: ["${HASH}"]}\n  b: {roles: [], keys: ["${HASH}"]}`,
      'line 3: users.b.keys: a has the same key',
    ],
    ['users:\n  "a b": {roles: [reader]}', 'line 2: users.a b: a name has'],
    ['roles:\n  "a\\tb": []', 'no control characters'],
    ['roles:\n  admin: []', 'line 2: roles.admin: is built in'],
    [
      'roles:\n  r:\n    - allow: [admin]\n      prefixes: [a]',
      'line 3: roles.r: admin and monitor cover all keys',
    ],
    [
      'roles:\n  r:\n    - allow: [read]\n      prefixes: ["a*"]',
      'line 4: roles.r.prefixes: must be text',
    ],
    [
      'roles:\n  r:\n    - allow: [read]\n      prefixes:',
      'line 4: roles.r.prefixes: must be a list',
    ],
  ])('users: %j', (text, message) => {
    expect(() => parseUsersFile(text, 'f')).toThrow(message);
    expect(() => parseUsersFile(text, 'f')).not.toThrow('secret');
  });

  it.each([
    ['allow: []', 'line 1: allow: must not be empty'],
    ['deny: [10.1]', 'line 1: deny: must be an address'],
    ['\ndenied-commands: [flushall]', 'line 2: denied-commands: must be one of get, set'],
    ['per-user:\n  connections: many', 'line 2: per-user.connections: "many" is not an integer'],
  ])('firewall: %j', (text, message) => {
    expect(() => firewall(text)).toThrow(message);
  });
});

it('a node with users needs a cluster key, because its peer token would be public', () => {
  expect(configFromFlags({ usersFile: 'u' }).cluster.gossipEnabled).toBe(false);
  expect(() => configFromFlags({ usersFile: 'u', join: '127.0.0.1:1' })).toThrow(
    'needs a cluster key',
  );
});

it('neither does a node that requires client certificates', () => {
  const flags = { tlsCert: 'c', tlsKey: 'k', tlsCa: 'a', tlsClientAuth: 'required' };
  expect(configFromFlags(flags).cluster.gossipEnabled).toBe(false);
  expect(() => configFromFlags({ ...flags, join: '127.0.0.1:1' })).toThrow('needs a cluster key');
});

it.each([
  [{ jwtKeyFile: 'k', jwtAudience: undefined }, 'set jwt-issuer, jwt-audience'],
  [{ jwtKeyFile: 'k', jwtAlgorithms: 'none' }, 'must be signature algorithms'],
  [{ jwtKeyFile: 'k', jwtAlgorithms: 'RS256,HS256' }, 'cannot be combined'],
  [{ jwtJwksUrl: 'http://issuer.example/keys' }, 'must be an https:// URL'],
])('unsafe JWT settings are rejected: %o', (flags, message) => {
  expect(() => configFromFlags({ jwtIssuer: 'i', jwtAudience: 'a', ...flags })).toThrow(message);
});

it('the fast path permits no frame that the check of each request refuses', () => {
  const random = seededRandom(seed);
  const replay = replayLine('test/unit/security/accessControl.ci.test.ts');
  const roles = new Map([
    [
      'r',
      [
        { allow: ['read' as const], prefixes: ['a', 'bb'] },
        { allow: ['write' as const], prefixes: ['ab', 'b'] },
      ],
    ],
  ]);
  const privileges = new Privileges(
    ['r'],
    roles,
    firewall('{roles: {r: {max-key: 3b, max-value: 2b}}, denied-commands: [touch]}'),
  );
  const text = (): string =>
    Array.from({ length: random.below(5) }, () => 'ab'[random.below(2)]).join('');
  let permitted = 0;
  for (let n = 0; n < 20_000; n++) {
    const requests = Array.from({ length: 1 + random.below(2) }, (_, id) => {
      return { id, opcode: COMMANDS[3 + random.below(6)]?.opcode ?? 0, key: text(), value: text() };
    });
    const frame = frameOf(...requests);
    if (n % 2 === 0) frame[random.below(frame.length)] = 1 << random.below(8);
    const count = privileges.countPermitted(frame);
    if (count < 0) continue;
    permitted++;
    const reader = new RequestReader(frame);
    const rules: unknown[] = [];
    while (reader.next()) rules.push(privileges.checkRequest(frame, reader));
    expect([reader.malformed, rules], replay).toEqual([false, Array(count).fill(undefined)]);
  }
  expect(permitted, replay).toBeGreaterThan(100);
});

it.each([
  ['set', ['set', 'lease', 'fill', 'lock']],
  ['get', ['get', 'lease', 'lock']],
  ['call', ['call', 'read_call']],
  ['delete', ['delete', 'unlock']],
  ['lease', ['lease']],
])('denying %s denies %j', (name, expected) => {
  const roles = new Map([['r', [{ allow: ['read' as const, 'write' as const], prefixes: [''] }]]]);
  const privileges = new Privileges(['r'], roles, firewall(`denied-commands: [${name}]`));
  const denied = COMMANDS.filter((one) => privileges.checkOperation(one) === 'denied_command');
  expect(denied.map((one) => one.name)).toEqual(expected);
});

it.each([
  ['writer', '{}', false],
  ['admin', '{denied-commands: [touch]}', false],
  ['reader', '{}', true],
  ['prefix', '{}', true],
  ['database', '{}', true],
  ['writer', '{roles: {writer: {max-work: 10000000}}}', true],
  ['writer', '{roles: {writer: {max-value: 1mb}}}', true],
])('whether max-work ends the scripts of the role %s under %s', (role, rules, expected) => {
  const allow = ['read' as const, 'write' as const];
  const roles = new Map<string, Grant[]>([
    ['prefix', [{ allow, prefixes: ['a'] }]],
    ['database', [{ allow, databases: [1] }]],
  ]);
  const privileges = new Privileges([role], roles, firewall(rules));
  expect(isLimited(privileges.callLimits('ann'))).toBe(expected);
  expect(isLimited(privileges.callLimits('ann', true))).toBe(true);
});

it('the early check of a write applies max-key to the name in a database', () => {
  const roles = new Map([['r', [{ allow: ['write' as const], databases: [1] }]]]);
  const privileges = new Privileges(['r'], roles, firewall('{roles: {r: {max-key: 3b}}}'));
  const ruleOf = (database: number, name: string) =>
    privileges.checkWrite(storedKey(database, Buffer.from(name)), 1);
  expect([ruleOf(1, 'abc'), ruleOf(1, 'abcd'), ruleOf(0, 'a')]).toEqual([
    undefined,
    'size',
    'role',
  ]);
});

it('a scan is refused if no readable key can have its prefix', () => {
  const roles = new Map([['r', [{ allow: ['read' as const], prefixes: ['shop:'] }]]]);
  const privileges = new Privileges(['r'], roles, firewall('{}'));
  const isAllowed = (key: string): boolean => {
    const frame = frameOf({ id: 1, opcode: OP_SCAN, key });
    const reader = new RequestReader(frame);
    return reader.next() && privileges.checkRequest(frame, reader) === undefined;
  };
  const prefixes = ['', 'sh', 'shop:', 'shop:1', 'se', 'shopping', 'x'];
  expect(prefixes.filter(isAllowed)).toEqual(['', 'sh', 'shop:', 'shop:1']);
});

it('a scope has exactly the keys that start with one of its prefixes', () => {
  const random = seededRandom(seed);
  const text = (min: number): string =>
    Array.from({ length: min + random.below(11) }, () => (random.below(8) ? 'a' : 'é')).join('');
  for (let n = 0; n < 500; n++) {
    const [prefixes, key] = [[text(1), text(1)], text(0)];
    const bytes = Buffer.from(`a${key}aaaaaaaa`);
    const found = new KeyScope(prefixes).includes(viewOf(bytes), 1, bytes.length - 8);
    const expected = prefixes.some((prefix) => key.startsWith(prefix));
    expect(found, `seed ${seed}: ${key} in ${prefixes}`).toBe(expected);
  }
});

it('a node without a firewall file has the rules of an empty one', () => {
  expect(firewall('{}')).toEqual(DEFAULT_RULES);
});

it('a rate limit refills, is shared by threads, and survives a clock that is set back', () => {
  const { rates } = tables();
  const [a, b] = [new RateLimiter(rates), new RateLimiter(rates)];
  const rate = { perSecond: 100, burst: 10 };
  expect([
    a.take(1, rate, 7, NOW_MS),
    b.take(1, rate, 7, NOW_MS),
    b.take(2, rate, 7, NOW_MS),
  ]).toEqual([7, 3, 7]);
  expect([a.take(1, rate, 7, NOW_MS + 50), a.take(1, rate, 70, NOW_MS + 9000)]).toEqual([5, 10]);
  expect([a.take(1, rate, 7, NOW_MS), a.take(1, rate, 7, NOW_MS + 20)]).toEqual([0, 2]);
  for (let key = 3; key < 40_000; key++) a.take(key, rate, 1, NOW_MS + 20);
  expect(a.take(1, rate, 7, NOW_MS + 20)).toBe(0);
});

it('the back-off doubles up to its limit, and is forgotten later', () => {
  const backoff = new LoginBackoff(tables().logins);
  const rule = { failures: 2, maxDelayMs: 3000 };
  const delays = [0, 0, 0, 0, 3_600_000].map((ms) => {
    backoff.recordFailure(1, rule, NOW_MS + ms);
    return backoff.remainingMs(1, rule, NOW_MS + ms);
  });
  expect(delays).toEqual([0, 1000, 2000, 3000, 0]);
});

it('the replacement of a failed thread releases the connections of that thread only', () => {
  const { connections } = tables();
  const [a, b] = [new ConnectionTable(connections, 0), new ConnectionTable(connections, 1)];
  expect([a.tryAdd(5, 2), b.tryAdd(5, 2), b.tryAdd(5, 2)]).toEqual([0, 1, -1]);
  expect(new ConnectionTable(connections, 1).count(5)).toBe(1);
});

it('during a back-off, not even a cached password or the auth token is accepted', async () => {
  const password = await hashPassword('right', seededRandom(1));
  const users = parseUsersFile(`users: {ann: {roles: [], password: "${password}"}}`, 'f');
  const tokenDigest = digestToken('token');
  const harness = new AccessHarness({
    users,
    tokenDigest,
    firewall: firewall('login-backoff: {failures: 1}'),
  });
  const right = passwordToken('ann', 'right');
  expect(await harness.outcomeOf(right)).toBe('ann');
  for (const token of ['wrong', passwordToken('ann', 'wrong')])
    expect(await harness.outcomeOf(token)).toBe('UNAUTHENTICATED');
  for (const token of [right, 'token', passwordToken('ann', 'token')])
    expect(await harness.outcomeOf(token)).toBe('RATE_LIMITED');
  expect(await harness.outcomeOf(right, '127.0.0.2')).toBe('ann');
  harness.nowMs += 1000;
  expect(await harness.outcomeOf(right)).toBe('ann');
});

it('the back-off of one address does not make the same password wrong for another', async () => {
  const password = await hashPassword('right', seededRandom(1));
  const users = parseUsersFile(`users: {ann: {roles: [], password: "${password}"}}`, 'f');
  const harness = new AccessHarness({ users, firewall: firewall('login-backoff: {failures: 1}') });
  const right = passwordToken('ann', 'right');
  // The last login shares the check of the first, whose address backs off before it runs.
  const outcomes = await Promise.all([
    harness.outcomeOf(right),
    harness.outcomeOf(passwordToken('ann', 'too long to be hashed'.repeat(1000))),
    harness.outcomeOf(right, '127.0.0.2'),
  ]);
  expect(outcomes).toEqual(['RATE_LIMITED', 'UNAUTHENTICATED', 'BUSY']);
});

it('ignores the final newline of a token or a password, and nothing else', async () => {
  const hash = await hashPassword('pass ', seededRandom(1));
  const users = parseUsersFile(`users: {ann: {roles: [], password: "${hash}"}}`, 'f');
  const harness = new AccessHarness({ tokenDigest: digestToken('right'), users });
  expect(await harness.outcomeOf('right\n')).toBe('(auth-token)');
  expect(await harness.outcomeOf(passwordToken('ann', 'pass \r\n'))).toBe('ann');
  expect(await harness.outcomeOf(passwordToken('ann', 'pass\n'))).toBe('UNAUTHENTICATED');
  expect(await harness.outcomeOf('\n')).toBe('UNAUTHENTICATED');
});

describe('at an address that clients share', () => {
  const rules = firewall('login-backoff: {failures: 2}');
  const policyWith = async (password: string) => {
    const hash = await hashPassword(password, seededRandom(1));
    const users = parseUsersFile(`users: {ann: {roles: [], password: "${hash}"}}`, 'f');
    return { users, firewall: rules };
  };

  it('an old password is one failure on all threads, and is hashed once per policy', async () => {
    const [policy, shared, old] = [await policyWith('new'), tables(), passwordToken('ann', 'old')];
    const [one, two] = [new AccessHarness(policy, shared), new AccessHarness(policy, shared, 1)];
    for (let n = 0; n < 50; n++)
      expect(await (n % 2 ? one : two).outcomeOf(old)).toBe('UNAUTHENTICATED');
    expect(one.access.login(localCaller(), old)).toBeInstanceOf(Refusal);
    expect(await one.outcomeOf(passwordToken('ann', 'new'))).toBe('ann');
    one.access.update(await policyWith('old'));
    expect(await one.outcomeOf(old)).toBe('ann');
  });

  it('a failure below the limit delays no thread that read the clock earlier', async () => {
    const [policy, shared] = [{ tokenDigest: digestToken('right'), firewall: rules }, tables()];
    const [early, late] = [new AccessHarness(policy, shared), new AccessHarness(policy, shared, 1)];
    late.nowMs = early.nowMs + 1;
    // More failures than one name may have, but fewer than the address may.
    for (const name of ['ann', 'bob', 'cy'])
      expect(await late.outcomeOf(passwordToken(name, 'guess'))).toBe('UNAUTHENTICATED');
    expect(await early.outcomeOf(passwordToken('ann', 'right'))).toBe('(auth-token)');
  });

  it('guesses delay their user name, and only many more delay the address', async () => {
    const harness = new AccessHarness({ tokenDigest: digestToken('right'), firewall: rules });
    const logIn = (name: string, secret: string) => harness.outcomeOf(passwordToken(name, secret));
    for (let n = 0; n < 50; n++)
      expect(await logIn('ann', `${n}`)).toBe(n < 2 ? 'UNAUTHENTICATED' : 'RATE_LIMITED');
    expect(await logIn('bob', 'right')).toBe('(auth-token)');
    for (let n = 2; n < 20; n++) expect(await logIn(`user${n}`, 'guess')).toBe('UNAUTHENTICATED');
    expect(await logIn('bob', 'right')).toBe('RATE_LIMITED');
  });
});

it('a forwarded address counts only from a trusted proxy, and IPv6 limits count by /64', () => {
  const rules = firewall(
    '{deny: [10.0.0.1], trusted-proxies: [10.9.0.0/16], per-address: {connections: 1}}',
  );
  const { access } = new AccessHarness({ firewall: rules });
  const admit = (address: string, header = '') =>
    access.admit({ address, certificate: '', forwardedFor: () => header }, false);
  expect(admit('::ffff:10.0.0.1', '10.0.0.2')).toBeInstanceOf(Refusal);
  expect(admit('10.0.0.2', '10.0.0.1')).not.toBeInstanceOf(Refusal);
  expect(admit('10.9.0.1', 'unknown')).toBeInstanceOf(Refusal);
  const refused = ['fd00::1', 'fd00::2', 'fd00:0:0:1::1'].map((address) => {
    const caller = admit(address);
    return caller instanceof Refusal || access.openConnection(caller) instanceof Refusal;
  });
  expect(refused).toEqual([false, true, false]);
});

it('a flood of refusals becomes one summary line, and hides no other event', () => {
  const timers = new ManualTimers();
  const lines: AuditEvent[] = [];
  const log = new AuditLog({ clock: timers, timers, write: (event) => lines.push(event) });
  const refusal = { event: 'refusal', outcome: 'refused', user: 'u', address: 'a' } as const;
  for (let n = 0; n < 500; n++) log.record({ ...refusal, rule: 'user_rate' });
  log.record({ ...refusal, rule: 'role' });
  timers.advance(1000);
  expect(lines.slice(10)).toMatchObject([{ rule: 'role' }, { rule: 'user_rate', count: 490 }]);
});
