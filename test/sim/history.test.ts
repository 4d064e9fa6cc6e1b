/** The history checker on hand-written histories of one key. */
import { describe, expect, it } from 'vitest';
import { checkHistory, type Observation, type Operation } from './history.js';

type Span = readonly [start: number, end: number];
type Step = Omit<Operation, 'connection' | 'key'> & Partial<Pick<Operation, 'connection' | 'key'>>;

const at = ([start, end]: Span) => ({ start, end, outcome: 'ok' }) as const;
const seen = (value?: number): Observation =>
  value === undefined ? { kind: 'absent' } : { kind: 'value', value };
const set = (span: Span, writes: number): Step => ({ ...at(span), command: 'set', writes });
const del = (span: Span): Step => ({ ...at(span), command: 'delete', writes: 'absent' });
const get = (span: Span, value?: number): Step => ({
  ...at(span),
  command: 'get',
  found: seen(value),
});
const incr = (span: Span, writes: number): Step => {
  return {
    ...at(span),
    command: 'incr',
    writes,
    found: seen(writes === 1 ? undefined : writes - 1),
  };
};
const lostIncr = (span: Span): Step => ({ ...at(span), command: 'incr', outcome: 'unknown' });
const granted = (span: Span, writes: number): Step => {
  return { ...at(span), command: 'ifAbsent', writes, found: seen() };
};
const refused = (span: Span): Step => ({
  ...at(span),
  command: 'ifAbsent',
  found: { kind: 'present' },
});
const swap = (span: Span, value: number, version: bigint): Step => {
  return {
    ...at(span),
    command: 'ifVersion',
    writes: 99,
    found: { kind: 'version', value, version },
  };
};
const unknown = (step: Step): Step => ({ ...step, outcome: 'unknown' });
const rejected = (step: Step): Step => ({ ...step, outcome: 'rejected' });
const pipelined = (...steps: Step[]): Step[] => steps.map((step) => ({ ...step, connection: 100 }));

/** Each step has its own connection, unless it names one. */
function anomaliesOf(steps: readonly Step[]): string[] {
  const history = steps.map((step, connection) => ({ connection, key: 'k', ...step }));
  return checkHistory(history).map(({ kind }) => kind);
}

const VALID: Record<string, Step[]> = {
  'a miss before any write': [get([1, 2]), set([3, 4], 10)],
  'the last of two writes': [set([1, 2], 10), set([3, 4], 20), get([5, 6], 20)],
  'either of two concurrent writes': [
    set([1, 3], 10),
    set([2, 4], 20),
    get([5, 6], 10),
    get([7, 8], 20),
  ],
  'the old or new value during a write': [
    set([1, 2], 10),
    set([3, 8], 20),
    get([4, 5], 20),
    get([6, 7], 10),
  ],
  'a late effect of a write with an unknown outcome': [
    unknown(set([1, 2], 10)),
    set([3, 4], 20),
    get([5, 6], 10),
  ],
  'no effect of a write with an unknown outcome': [
    set([1, 2], 10),
    unknown(del([3, 4])),
    get([5, 6], 10),
  ],
  'a grant after a delete': [
    granted([1, 2], 10),
    refused([3, 4]),
    del([5, 6]),
    granted([7, 8], 20),
  ],
  'two concurrent grants': [granted([1, 3], 10), granted([2, 4], 20)],
  'two concurrent increments with one result': [incr([1, 3], 1), incr([2, 4], 1), incr([5, 6], 2)],
  'increments with unknown results': [
    set([1, 2], 10),
    lostIncr([3, 4]),
    lostIncr([5, 6]),
    get([7, 8], 12),
  ],
  'a swap of the current version': [set([1, 2], 10), swap([3, 4], 10, 7n)],
  'a swap of another value with the same version': [
    set([1, 2], 10),
    { ...set([3, 4], 20), version: 7n },
    swap([5, 6], 10, 7n),
  ],
  'a pipeline in order': pipelined(set([1, 6], 5), incr([2, 5], 6), get([3, 4], 6)),
  'a pipeline past a write with an unknown outcome': pipelined(
    unknown(set([1, 4], 5)),
    get([2, 3]),
  ),
  'a write to another key': [{ ...set([1, 2], 10), key: 'other' }, get([3, 4])],
};

const INVALID: Record<string, [string, Step[]]> = {
  'a lost write': ['staleRead', [set([1, 2], 10), get([3, 4])]],
  'a later write that loses': ['staleRead', [set([1, 2], 10), set([3, 4], 20), get([5, 6], 10)]],
  'a delete that loses': ['staleRead', [set([1, 2], 10), del([3, 4]), get([5, 6], 10)]],
  'a read from the future': ['neverWritten', [get([1, 2], 10), set([3, 4], 10)]],
  'a visible rejected write': ['neverWritten', [rejected(set([1, 2], 10)), get([3, 4], 10)]],
  'a second grant': ['staleUpdate', [granted([1, 2], 10), granted([3, 4], 20)]],
  'a refusal after a delete': ['staleUpdate', [set([1, 2], 10), del([3, 4]), refused([5, 6])]],
  'a counter that falls back': ['staleUpdate', [incr([1, 2], 1), incr([3, 4], 2), incr([5, 6], 1)]],
  'a counter that repeats a result': [
    'staleUpdate',
    [set([1, 2], 10), incr([3, 4], 11), incr([5, 6], 11)],
  ],
  'an increment of a superseded value': [
    'staleRead',
    [set([1, 2], 10), set([3, 4], 20), lostIncr([5, 6]), get([7, 8], 11)],
  ],
  'more increments than were sent': [
    'neverWritten',
    [set([1, 2], 10), lostIncr([3, 4]), get([5, 6], 12)],
  ],
  'a swap of a superseded version': [
    'staleUpdate',
    [set([1, 2], 10), set([3, 4], 20), swap([5, 6], 10, 7n)],
  ],
  'an increment that overtakes a write': ['reordered', pipelined(set([1, 4], 5), incr([2, 3], 1))],
  'a read that overtakes a write': ['reordered', pipelined(set([1, 4], 5), get([2, 3]))],
  'a write that overtakes a read': ['reordered', pipelined(get([1, 4], 5), set([2, 3], 5))],
  'a write that overtakes a write': [
    'reordered',
    [...pipelined(set([1, 3], 10), set([2, 4], 20)), get([5, 6], 10)],
  ],
};

describe('checkHistory', () => {
  it.each(Object.entries(VALID))('accepts %s', (_, steps) => {
    expect(anomaliesOf(steps)).toEqual([]);
  });

  it.each(Object.entries(INVALID))('reports %s', (_, [kind, steps]) => {
    expect(anomaliesOf(steps)).toEqual([kind]);
  });
});
