import { describe, expect, test } from 'vitest';
import { type SourceState, StreamPlan } from '../../../../src/cluster/rebalance/streamPlan.js';
import type { Migration } from '../../../../src/topology/migrations.js';

function migration(slot: number, sources: readonly string[], owners = 'd'): Migration {
  return { partition: { kind: 'slot', slot }, count: 1, sources, target: 'd', owners };
}

const moves = [migration(1, ['a', 'b', 'c']), migration(2, ['a', 'b', 'c']), migration(3, ['b'])];

function states(others: Readonly<Record<string, SourceState>> = {}) {
  return (source: string): SourceState => others[source] ?? 'ready';
}

describe('StreamPlan', () => {
  test('streams from each previous owner exactly once', () => {
    const plan = new StreamPlan(moves);
    const order: string[] = [];
    for (let task = plan.next(states()); task !== undefined; task = plan.next(states())) {
      expect(plan.progress(states()).done).toBeLessThan(3);
      order.push(`${task.source} ${task.partitions.length}`);
      plan.markComplete(task);
    }
    expect(order).toEqual(['b 3', 'a 2', 'c 2']);
    expect(plan.progress(states())).toMatchObject({ total: 3, done: 3, stuck: 0 });
  });

  test('waits for sources that do not know the new topology yet', () => {
    const plan = new StreamPlan(moves);
    const behind = states({ a: 'behind', b: 'behind', c: 'behind' });
    expect(plan.next(behind)).toBeUndefined();
    expect(plan.progress(behind)).toMatchObject({ done: 0, stuck: 3 });
    const oneBehind = states({ a: 'behind' });
    for (let task = plan.next(oneBehind); task !== undefined; task = plan.next(oneBehind)) {
      plan.markComplete(task);
    }
    expect(plan.progress(oneBehind)).toMatchObject({ done: 1 });
  });

  test('skips down sources only after streaming from a majority', () => {
    const plan = new StreamPlan([migration(1, ['a', 'b', 'c'])]);
    const alone = states({ b: 'down', c: 'down' });
    const first = plan.next(alone);
    expect(first?.source).toBe('a');
    if (first !== undefined) plan.markComplete(first);
    expect(plan.progress(alone)).toMatchObject({ done: 0, stuck: 1 });
    const two = states({ c: 'down' });
    const second = plan.next(two);
    if (second !== undefined) plan.markComplete(second);
    expect(plan.progress(two)).toMatchObject({ done: 1, stuck: 0 });
  });

  test('stays complete when a streamed source goes down', () => {
    const plan = new StreamPlan([migration(1, ['a', 'b', 'c'])]);
    for (let task = plan.next(states()); task !== undefined; task = plan.next(states())) {
      plan.markComplete(task);
    }
    expect(plan.progress(states({ c: 'down' }))).toMatchObject({ done: 1 });
    expect(plan.next(states({ c: 'down' }))).toBeUndefined();
  });

  test('does not wait for removed sources', () => {
    const plan = new StreamPlan([migration(1, ['a', 'b', 'c']), migration(2, ['b'])]);
    const gone = states({ b: 'gone', c: 'gone' });
    expect(plan.progress(gone)).toMatchObject({ done: 1 });
    const task = plan.next(gone);
    if (task !== undefined) plan.markComplete(task);
    expect(plan.progress(gone)).toMatchObject({ done: 2 });
  });

  test('keeps completed streams and counters when the plan changes', () => {
    const plan = new StreamPlan(moves);
    plan.recordTransfer(10, 1000);
    const task = plan.next(states());
    if (task !== undefined) plan.markComplete(task);
    const later = new StreamPlan([...moves.slice(1), migration(4, ['b'])], plan);
    later.recordTransfer(1, 10);
    expect(later.progress(states())).toEqual({
      total: 3,
      done: 1,
      stuck: 0,
      bytes: 1010,
      items: 11,
    });
    const next = later.next(states({ a: 'down', c: 'down' }));
    expect(next).toMatchObject({ source: 'b', partitions: [{ kind: 'slot', slot: 4 }] });
  });

  test('streams a partition again if its target owners change', () => {
    const first = new StreamPlan([migration(1, ['a'], 'd,e'), migration(2, ['a'], 'd,e')]);
    const task = first.next(states());
    if (task !== undefined) first.markComplete(task);
    const later = new StreamPlan([migration(1, ['a'], 'd,f'), migration(2, ['a'], 'd,e')], first);
    expect(later.next(states())?.partitions).toEqual([{ kind: 'slot', slot: 1 }]);
  });

  test('identifies ranges by both of their bounds', () => {
    const range = (from: string, to: string | undefined): Migration => ({
      partition: {
        kind: 'range',
        from: new TextEncoder().encode(from),
        to: to === undefined ? undefined : new TextEncoder().encode(to),
      },
      count: 1,
      sources: ['a'],
      target: 'd',
      owners: 'd',
    });
    const plan = new StreamPlan([range('', 'g'), range('g', undefined)]);
    const task = plan.next(states());
    if (task !== undefined) plan.markComplete(task);
    expect(plan.progress(states()).done).toBe(2);
    // The halves of a split range count as new partitions.
    const afterSplit = new StreamPlan(
      [range('', 'c'), range('c', 'g'), range('g', undefined)],
      plan,
    );
    expect(afterSplit.progress(states()).done).toBe(1);
  });
});
