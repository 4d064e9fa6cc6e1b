/** Ordinary data and arguments, for tests that are generated from the table of Redis commands. */
import { RESTORE_COLLECTION } from '../../src/protocol/collections.js';
import { TYPE_STREAM } from '../../src/protocol/wire.js';
import { pack } from './collections.js';
import type { RespCommand } from './respClient.js';
import { streamOf } from './streamValues.js';

/** Like `fillCommand`, also for a stream, which needs a CALL. It has the group of `streamOf`. */
export function storeCommand(group: string, key: string, elements: number): RespCommand {
  if (group !== 'stream') return fillCommand(group, key, elements);
  const values = Array.from({ length: elements }, (_, n) => Buffer.from(`element:${n}`));
  return [RESTORE_COLLECTION, key, TYPE_STREAM, 0, pack(TYPE_STREAM, streamOf(values))];
}

/** A command that stores `elements` elements for a group of commands, or a string of that size. */
export function fillCommand(group: string, key: string, elements: number): string[] {
  const names = Array.from({ length: elements }, (_, n) => `element:${n}`);
  if (group === 'list') return ['rpush', key, ...names];
  if (group === 'set') return ['sadd', key, ...names];
  if (group === 'hash') return ['hset', key, ...names.flatMap((name) => [name, '1'])];
  if (group === 'expiring hash')
    return [
      'hsetex',
      key,
      'EX',
      '9000',
      'FIELDS',
      `${elements}`,
      ...names.flatMap((n) => [n, '1']),
    ];
  if (group === 'sorted-set') return ['zadd', key, ...names.flatMap((name) => ['1', name])];
  if (group === 'stream') return ['xadd', key, '1-*', ...names.flatMap((name) => [name, '1'])];
  if (group === 'hyperloglog') return ['pfadd', key, ...names];
  return ['set', key, names.join()];
}

/** `K` is the key. Each command takes at least one of these. */
const OPERANDS = [
  ...['K', 'K absent', 'K 1', 'K 0', 'K -1', 'K 99999', 'K 0 -1', 'K 1 -1', 'K -1 absent'],
  ...['K 1 absent', 'K absent 1', 'K 0 absent', 'K - +', 'K + -', 'K -inf +inf', 'K +inf -inf'],
  ...['K other', 'K other absent', 'other K', 'other K 0 -1', 'other 1 K', '1 K', '1 K absent'],
  ...['K other RIGHT LEFT', '1 K RIGHT', '1 K MAX', 'K BEFORE absent 1', 'K FIELDS 1 absent'],
  ...['K 1 1', 'K GET u8 0', 'K INCRBY u8 0 1', 'NOT other K', 'ONE K other K'],
  ...['K other 1', 'K other RIGHT LEFT 1', '1 1 K RIGHT', '1 1 K MAX'],
  ...['other ALPHA', 'K 4000000000000 FIELDS 1 element:1', 'K 9 FIELDS 1 element:1'],
  ...['K EX 9 FIELDS 1 element:1', 'K EX 9 FIELDS 1 element:1 1'],
].map((text) => text.split(' '));

/** The same for the commands on streams. */
const STREAM_OPERANDS = [
  ...['K', 'K - +', 'K + -', 'K * f v', 'K MAXLEN 1', 'K MINID 99', 'K 1', 'K 9999999999999999'],
  ...['K g', 'K h 0', 'K g 0', 'K g c', 'K g 1', 'K g - + 99', 'K g d 0 1', 'K FULL COUNT 0'],
  ...['STREAMS K 0', 'STREAMS K other 0 0', 'GROUP g c STREAMS K >', 'GROUP g c STREAMS K 0'],
  ...['GROUP g c STREAMS K other > >'],
].map((text) => text.split(' '));

/** Command lines for a row's name, of which some have the wrong arity or syntax. */
export function argumentListsOf(name: string, key: string): string[][] {
  const operands = name.startsWith('x') ? STREAM_OPERANDS : OPERANDS;
  return operands.map((words) => [...name.split('|'), ...words.map((w) => (w === 'K' ? key : w))]);
}
