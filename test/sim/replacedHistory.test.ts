/** The oracle of the `replaced` check rejects each kind of stale read, and excuses only three. */
import { expect, it } from 'vitest';
import { History, type Operation, type Outage } from '../support/replaced/history.js';

type Step = Partial<Operation> & Pick<Operation, 'kind' | 'sentMs'>;
type Away = Pick<Outage, 'kind' | 'nodes' | 'fromMs'> & Partial<Outage>;

const OLD: Step = { kind: 'set', value: 'old', sentMs: 0, version: 1n };
const DELETE: Step = { kind: 'delete', sentMs: 1_000 };
const READ: Step = { kind: 'read', seen: ['old'], sentMs: 10_000, via: 'b' };
const EXPIRE: Step = { kind: 'touch', ttlMs: 400, sentMs: 1_000 };
const RENEW = { kind: 'touch', ttlMs: 60_000 } as const;

/** Each request takes a millisecond. There are three members, each with a copy. */
function isAllowed(steps: readonly Step[], outages: Away[] = [], syncedMs: number[] = []): boolean {
  const history = new History({ lagMs: 100, failoverMs: 3_000 }, 3);
  const usual = { key: 'k', via: 'a', region: 0, how: '', outcome: 'done', seen: [] } as const;
  for (const step of steps)
    history.operations.push({ ...usual, endedMs: step.sentMs + 1, ...step });
  const open = { backMs: Infinity, untilMs: Infinity };
  for (const outage of outages) history.outages.push({ region: 0, members: 3, ...open, ...outage });
  history.syncedMs.push(...syncedMs);
  return history.findViolations().length === 0;
}

it.each<Step>([
  DELETE,
  EXPIRE,
  { kind: 'clear', sentMs: 1_000 },
  { kind: 'set', value: 'new', sentMs: 1_000 },
  { kind: 'set', value: 'new', sentMs: 1_000, outcome: 'missed' },
])('rejects a value after a $kind, unless that is not acknowledged', (write) => {
  expect(isAllowed([OLD, write, READ])).toBe(false);
  expect(isAllowed([OLD, { ...write, outcome: 'unknown', endedMs: Infinity }, READ])).toBe(true);
  expect(isAllowed([OLD, { ...write, endedMs: 10_001 }, READ])).toBe(true);
});

it('lets only a renewal between an expiry and its end keep a value', () => {
  const isKept = (sentMs: number) => isAllowed([OLD, EXPIRE, { ...RENEW, sentMs }, READ]);
  expect([500, 1_200, 2_000].map(isKept)).toEqual([false, true, false]);
});

it('orders a write without a response by the read that has seen it', () => {
  const unanswered: Step = { ...OLD, outcome: 'unknown', endedMs: Infinity };
  expect(isAllowed([unanswered, DELETE, READ])).toBe(true);
  expect(isAllowed([unanswered, { ...READ, sentMs: 500 }, DELETE, READ])).toBe(false);
});

it('rejects a version that names two values', () => {
  expect(isAllowed([OLD, { ...OLD, value: 'other' }])).toBe(false);
});

it('excuses a reader that is cut off, but not one that has returned', () => {
  const mayRead = (kind: Outage['kind'], id: string) =>
    isAllowed([OLD, DELETE, READ], [{ kind, nodes: [id], fromMs: 500 }]);
  expect(mayRead('cut', 'b')).toBe(true);
  expect([mayRead('cut', 'c'), mayRead('freeze', 'b'), mayRead('stop', 'b')]).not.toContain(true);
});

it('excuses another region until it reports no lag', () => {
  const steps = [OLD, DELETE, { ...READ, region: 1 }];
  expect([500, 5_000].map((ms) => isAllowed(steps, [], [ms]))).toEqual([true, false]);
});

it('excuses a reader without a majority, but not one that has started with the others', () => {
  const mayRead = (nodes: string[], backMs: number, members = 3) =>
    isAllowed([OLD, DELETE, READ], [{ kind: 'stop', nodes, fromMs: 2_000, backMs, members }]);
  expect([Infinity, 9_000, 5_000].map((ms) => mayRead(['a', 'c'], ms))).toEqual([
    true,
    true,
    false,
  ]);
  expect([mayRead(['a', 'b', 'c'], 9_000), mayRead(['b'], 9_000, 1)]).not.toContain(true);
});

it('excuses a write that a cut has stopped, but none of a process that fails after it', () => {
  const mayBeLost = (kind: Outage['kind']) =>
    isAllowed([OLD, DELETE, READ], [{ kind, nodes: ['a'], fromMs: 1_002 }]);
  expect(mayBeLost('cut')).toBe(true);
  expect([mayBeLost('kill'), mayBeLost('freeze'), mayBeLost('wipe')]).not.toContain(true);
});
