/** The stored form of a stream, as `orlop import` builds it. */
import { streamElements } from '../../src/cli/import/streamElements.js';
import type { Element } from './elements.js';

const PENDING_MAX = 5;

/**
 * A stream with one entry for each value, from 1-0 on. The first five are pending in the group `g`,
 * with the consumer `c`.
 */
export function streamOf(values: readonly Buffer[]): Element[] {
  const entries = values.map((value, n) => [Buffer.from(`${n + 1}-0`), [Buffer.from('f'), value]]);
  const [g, c] = [Buffer.from('g'), Buffer.from('c')];
  const pending = entries.slice(0, PENDING_MAX).map(([id]) => [id, c, 1000, 1]);
  const group = {
    name: g,
    'last-delivered-id': `${pending.length}-0`,
    'entries-read': pending.length,
    pending,
    consumers: [['name', c, 'seen-time', 1000]],
  };
  const groups = [Object.entries(group).flat()];
  const stream = { 'last-generated-id': `${values.length}-0`, entries, groups };
  const words = streamElements(Object.entries(stream).flat()) as Buffer[];
  return words.flatMap((member, at) =>
    at % 2 === 0 ? [{ member, value: words[at + 1] as Buffer }] : [],
  );
}
