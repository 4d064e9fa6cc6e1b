/** The oracle of the queue scenarios can fail. */
import { expect, it } from 'vitest';
import { QueueHistory, type SentWrite } from '../support/queue/queueHistory.js';
import { applyTo, type Contents } from '../support/queue/transactions.js';

function afterOneJob(outcome: SentWrite['outcome'], isDurable = true) {
  const history = new QueueHistory({ database: 0, prefix: '', isDurable });
  const contents: Contents = new Map();
  const write = { kind: 'add', name: 'job', via: 'a', sentMs: 0, endedMs: 1, outcome } as const;
  history.writes.push({ ...write, reply: applyTo(contents, write) });
  return { history, contents };
}

it('accepts all or nothing of a write with an unknown outcome', () => {
  const { history, contents } = afterOneJob('unknown');
  expect([...history.check(contents), ...history.check(new Map())]).toEqual([]);
  expect(history.check(contents.set('job', [])).join()).toContain('torn');
});

it('detects a write that has run though it was refused, or has run twice', () => {
  const { history, contents } = afterOneJob('refused', false);
  expect(history.check(contents).join()).toContain('refused writes have run');
  expect(history.check(contents.set('journal', ['job', 'job'])).join()).toContain('twice');
});

it('excuses in a durable queue only the writes that a fault has destroyed', () => {
  const { history } = afterOneJob('acknowledged');
  const [job] = history.writes as [SentWrite];
  history.writes.push({ ...job, kind: 'field', name: 'field-1' });
  history.markDestroyed([job]);
  expect(history.check(new Map()).join()).toContain('1 acknowledged writes are lost: field-1');
  expect(history.check(new Map([['fields', ['field-1']]]))).toEqual([]);
});

it.each([true, false])('excuses a loss only in the cache (durable: %s)', (isDurable) => {
  const { history } = afterOneJob('acknowledged', isDurable);
  expect(history.check(new Map()).join()).toContain('lost');
  history.allowLoss(() => true);
  expect(history.check(new Map())).toHaveLength(Number(isDurable));
});
