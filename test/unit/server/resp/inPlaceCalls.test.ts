import { expect, it, onTestFinished, vi } from 'vitest';
import { ignore } from '../../../../src/base/ignore.js';
import { seededRandom } from '../../../../src/base/random.js';
import { CLIENT } from '../../../../src/security/principal.js';
import { CommandParser } from '../../../../src/server/resp/commandParser.js';
import type { RespConnection } from '../../../../src/server/resp/respConnection.js';
import { principalWith } from '../../../support/accessHarness.js';
import { replayLine, seed } from '../../../support/seed.js';
import { connect, newNode } from './support/localNode.js';

const SCRIPT = "return(redis.call('append',KEYS[1],ARGV[1]))";
const GRANTS = [
  { allow: ['read', 'write'], prefixes: ['{a}', 'c'] },
  { allow: ['read'], prefixes: ['{b}'] },
];

/** The commands of a connection with tracking are all split into arguments. */
function leaveNothingInPlace(connection: RespConnection): void {
  const hooks = { onCommand: ignore, beforeKeys: ignore, send: ignore, flush: ignore };
  connection.tracking = { flags: '', memoryBytes: 0, ...hooks };
}

it('sends commands, transactions and known scripts without splitting their arguments', async () => {
  const run = await connect(newNode(), { principal: await principalWith(GRANTS) });
  const [loaded = ''] = await run(`SCRIPT LOAD ${SCRIPT}`);
  const split = vi.spyOn(CommandParser.prototype, 'arguments');
  onTestFinished(() => split.mockRestore());
  const scripts = [`EVAL ${SCRIPT} 1 c y`, `EVALSHA ${loaded.slice(-40)} 1 c z`];
  const transaction = ['MULTI', 'append {a}1 x', 'RENAME {a}1 {a}2', 'EXEC'];
  expect((await run('Append c x', ...scripts, ...transaction)).join(' ')).toBe(
    ':1 :2 :3 +OK +QUEUED +QUEUED *2 :1 +OK',
  );
  expect(split.mock.results.map(({ value }) => String(value))).toEqual(['MULTI']);
});

it.each([
  { hasPeers: false, hasRole: false },
  { hasPeers: true, hasRole: false },
  { hasPeers: true, hasRole: true },
])('replies as with split arguments: %o', async ({ hasPeers, hasRole }) => {
  const random = seededRandom(seed);
  const pick = <T>(items: readonly T[]): T => items[random.below(items.length)] as T;
  const key = (): string => pick(['{a}1', '{a}1', '{a}2', '{a}2', '{b}1', 'c', 'd', '']);
  const forms = [
    () => `${pick(['APPEND', 'rpush', 'GETSET'])} ${key()} ${'x'.repeat(random.below(200))}`,
    () => `${pick(['STRLEN', 'LPOP', 'HMGET', 'MEMORY USAGE', 'NOSUCH'])} ${key()}`,
    () => `${pick(['COPY', 'RENAME', 'SINTER'])} ${key()} ${key()}`,
    () => `LMPOP ${pick(['1', '2', '3', 'x'])} ${key()} ${key()} LEFT`,
    () => `EVAL ${SCRIPT} ${pick(['0', '1', '1', '9'])} ${key()} y`,
    () => pick([`WATCH ${key()}`, `SELECT ${random.below(2)}`, 'EXEC', `EVALSHA 0 1 ${key()}`]),
  ];
  const some = (): string[] => Array.from({ length: random.below(4) }, () => pick(forms)());
  const batches = Array.from({ length: 80 }, () => [...some(), 'MULTI', ...some(), 'EXEC']);
  const options = { hasPeers, principal: hasRole ? await principalWith(GRANTS) : CLIENT };
  const inPlace = await connect(newNode(), options);
  const split = await connect(newNode(), { ...options, onConnection: leaveNothingInPlace });
  const replay = replayLine('test/unit/server/resp/inPlaceCalls.test.ts');
  expect(await inPlace(...batches.flat()), replay).toEqual(await split(...batches.flat()));
});
