import fc from 'fast-check';
import { expect, it } from 'vitest';
import { lockRequest, unlockRequest } from '../../../src/protocol/lock.js';
import { type Request, requestFrame } from '../../../src/protocol/request.js';
import { delRequest, getRequest, setRequest } from '../../../src/protocol/requestBuilders.js';
import { RequestReader } from '../../../src/protocol/requestReader.js';
import { responseMessage } from '../../../src/protocol/response.js';
import { ResponseReader } from '../../../src/protocol/responseReader.js';
import { STATUS } from '../../../src/protocol/status.js';
import {
  heldLockOf,
  readStrongPage,
  type StrongScanOptions,
  strongScanRequest,
} from '../../../src/protocol/strongScan.js';
import { readText } from '../../../src/protocol/text.js';
import { transactionRequest } from '../../../src/protocol/transactionBuilder.js';
import { CLIENT } from '../../../src/security/principal.js';
import { scanShard, withScope } from '../../../src/strong/scan.js';
import { StateMachine } from '../../../src/strong/stateMachine.js';
import { checkProperty } from '../../support/seed.js';

const FILE = 'test/unit/strong/scan.test.ts';
const wait = { holdMs: 1, attempt: 0 };
const set = (key: string): Request => setRequest(key, 'v', undefined, false);

class Shard {
  machine = new StateMachine(1, new Uint8Array(0));
  #index = 0;

  apply(request: Request) {
    const command = Buffer.concat([new Uint8Array(16), requestFrame(request)]);
    const outcome = this.machine.apply(++this.#index, command) ?? { status: -1 };
    return this.machine.responseFor(0, request.opcode, request.flags ?? 0, outcome);
  }

  /** Continues as a replica that has installed a snapshot. */
  reload(): void {
    this.machine = new StateMachine(1, this.machine.serialize());
  }

  page(kind: 'keys' | 'locks', options: StrongScanOptions = {}, cursor = 0n) {
    const bytes = requestFrame(strongScanRequest(kind, options, cursor));
    const request = new RequestReader(bytes);
    request.next();
    const { response } = scanShard(this.machine, withScope(bytes, request, CLIENT), 1);
    const reader = new ResponseReader();
    reader.reset(responseMessage(response));
    reader.next();
    const page = readStrongPage(reader);
    return { ...page, keys: page.entries.map(({ key }) => readText(key)) };
  }
}

it('lists once each key that outlasts the scan, through writes and snapshots', () => {
  const key = fc.integer({ min: 0, max: 11 }).map((n) => `{t}${n}`);
  const step = fc.record({ op: fc.constantFrom('set', 'del'), key });
  const entry = fc.tuple(fc.array(step, { minLength: 1, maxLength: 30 }), fc.boolean());
  const entries = fc.array(entry, { maxLength: 30, size: 'max' });
  const property = fc.property(entries, entries, (before, during) => {
    const shard = new Shard();
    const keys = new Set<string>();
    let stable = new Set<string>();
    const write = ([steps, fails]: (typeof before)[number]): void => {
      const writes = steps.map((it) => (it.op === 'del' ? it : { ...it, value: 'text' }));
      const failure = [
        { op: 'set', key: '{t}', value: 'text' },
        { op: 'incr', key: '{t}' },
      ];
      shard.apply(transactionRequest({ onSuccess: [...writes, ...(fails ? failure : [])] as [] }));
      for (const { op, key } of fails ? [] : steps) {
        if (op === 'set') keys.add(key);
        else for (const one of [keys, stable]) one.delete(key);
      }
    };
    before.forEach(write);
    stable = new Set(keys);
    const listed: string[] = [];
    let cursor = 0n;
    for (let n = 0; n === 0 || cursor !== 0n; n++) {
      const page = shard.page('keys', { pageSize: 1 }, cursor);
      expect(page.keys.filter((it) => !keys.has(it))).toEqual([]);
      listed.push(...page.keys);
      cursor = page.cursor;
      during.slice(3 * n, 3 * n + 3).forEach(write);
      if (n % 2 === 1) shard.reload();
    }
    expect(listed.filter((it) => stable.has(it)).sort()).toEqual([...stable].sort());
  });
  checkProperty(FILE, 30, property);
});

it('ends a page after a bounded amount of work, also if nothing matches', () => {
  const shard = new Shard();
  for (let n = 0; n < 5000; n++) shard.apply(set(`key:${n}`));
  const first = shard.page('keys', { prefix: 'key:7', match: '*:7' });
  expect([first.keys, first.cursor > 0n]).toEqual([[], true]);
  expect(shard.page('keys', { match: '*:7' }, first.cursor)).toMatchObject({ keys: ['key:7'] });
});

it('refuses a pattern that costs too much, and the cursor of an unknown shard', () => {
  const shard = new Shard();
  shard.apply(set('a'.repeat(5000)));
  const match = `*${'a'.repeat(500)}b`;
  expect(() => shard.page('keys', { match })).toThrow(
    expect.objectContaining({ code: 'TOO_LARGE' }),
  );
  expect(() => shard.page('keys', {}, 1n)).toThrow(
    expect.objectContaining({ code: 'BAD_REQUEST' }),
  );
});

it('lists a lock apart from the keys, with its first token and its waiters in order', () => {
  const shard = new Shard();
  shard.apply(set('key'));
  const { version: token } = shard.apply(lockRequest('job', 'p/secret', 9000));
  for (const name of 'zaz') shard.apply(lockRequest('job', `${name}/secret`, 9000, { wait }));
  expect(shard.apply(lockRequest('job', 'p/secret', 7000)).version).toBe(token);
  shard.reload();
  const named = (label: string) => expect.stringMatching(`^${label}/[0-9a-f]{16}$`);
  expect(shard.page('keys').keys).toEqual(['key']);
  expect(shard.page('locks').entries.map(heldLockOf)).toEqual([
    {
      name: 'job',
      holder: named('p'),
      token,
      ttlMs: 7000,
      waiters: [named('z'), named('a')],
      waiterCount: 2,
    },
  ]);
});

it('finds a lock that changes hands during the scan', () => {
  const shard = new Shard();
  for (const owner of 'pq') shard.apply(lockRequest('old', owner, 9000, { wait }));
  shard.apply(lockRequest('new', 'p', 9000));
  const first = shard.page('locks', { pageSize: 1 });
  shard.apply(unlockRequest('old', 'p'));
  expect([first.keys, shard.page('locks', {}, first.cursor).keys]).toEqual([['new'], ['old']]);
});

it('does not show a value that blocks waiters as their holder, and names only 100 of them', () => {
  const shard = new Shard();
  shard.apply(set('job'));
  for (let n = 0; n < 101; n++) shard.apply(lockRequest('job', `${n}`, 9000, { wait }));
  const [lock] = shard.page('locks').entries.map(heldLockOf);
  expect([lock?.holder, lock?.waiters.length, lock?.waiterCount]).toEqual(['', 100, 101]);
  shard.apply(delRequest('job', undefined, false));
  expect([shard.page('keys').keys, shard.page('locks').keys]).toEqual([[], ['job']]);
});

it('gives a reader nothing with which to renew or release a lock', () => {
  const shard = new Shard();
  shard.apply(lockRequest('job', 'p/secret', 9000));
  const value = String(shard.apply(getRequest('job', false)).body);
  expect(shard.page('locks').entries.map(heldLockOf)).toMatchObject([{ holder: value }]);
  expect(shard.apply(lockRequest('job', value, 9000)).status).toBe(STATUS.EXISTS);
  expect(shard.apply(unlockRequest('job', value)).status).toBe(STATUS.NOT_FOUND);
});
