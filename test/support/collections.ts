/** Requests on the elements of collections, and a plain model of their effects. */

import { collectionTypeOf, hasValues } from '../../src/protocol/collections.js';
import { FrameWriter } from '../../src/protocol/frameWriter.js';
import { encodeCall } from '../../src/protocol/resp/call.js';
import { OP_CALL, TYPE_HASH, TYPE_LIST, TYPE_SORTED_SET } from '../../src/protocol/wire.js';
import type { TreeShape } from '../../src/store/arena.js';
import type { FeedReader } from '../../src/store/feedReader.js';
import { type Element, type Operation, writeElement } from './elements.js';
import { decodeElements } from './packedElements.js';
import type { RespFrame } from './respClient.js';
import { FLAG, OP, type Request } from './wire.js';

/** A few elements make a tree of several levels. */
export const TINY_TREES: TreeShape = { packedBytes: 100, leafBytes: 96, children: 4 };

const PUTS: Readonly<Record<number, string>> = { [TYPE_HASH]: 'HSET', [TYPE_SORTED_SET]: 'ZADD' };
const REMOVALS: typeof PUTS = { [TYPE_HASH]: 'HDEL', [TYPE_SORTED_SET]: 'ZREM' };

export const scoreText = (score: number): string => `${score}`.replace('Infinity', 'inf');

type Words = (string | Uint8Array)[];

export function commandOf(type: number, key: string | Uint8Array, operation: Operation): Words {
  if ('count' in operation)
    return [operation.kind === 'dropLeft' ? 'LPOP' : 'RPOP', key, `${operation.count}`];
  const { member } = operation;
  if (operation.kind === 'set') return ['LSET', key, `${operation.index}`, member];
  if (operation.kind === 'remove') return [REMOVALS[type] ?? 'SREM', key, member];
  const { kind, score, value } = operation;
  const put = PUTS[type] ?? 'SADD';
  const name = { put, increment: 'ZINCRBY', pushLeft: 'LPUSH', pushRight: 'RPUSH' }[kind];
  const scores = score === undefined ? [] : [scoreText(score)];
  return [name, key, ...scores, member, ...(value === undefined ? [] : [value])];
}

/** As few commands as possible. */
export function commandsOf(
  type: number,
  key: string | Uint8Array,
  operations: readonly Operation[],
): Words[] {
  const commands: Words[] = [];
  for (const operation of operations) {
    const command = commandOf(type, key, operation);
    const last = commands.at(-1);
    const isVariadic = /put|remove|push/.test(operation.kind);
    if (isVariadic && last !== undefined && last[0] === command[0]) last.push(...command.slice(2));
    else commands.push(command);
  }
  return commands;
}

export interface Description {
  readonly type: number;
  readonly version: bigint;
  readonly ttlMs: number | undefined;
  /** The elements and the packed length of the whole collection. */
  readonly count: number;
  readonly length: number;
  /** The selected elements. */
  readonly packed: Uint8Array;
}

/** Decodes the reply to `orlop.elements`. */
export function descriptionOf({ items }: RespFrame): Description | undefined {
  if (items === undefined) return undefined;
  const [type, version, ttlMs, count, length, packed] = items.map(({ text }) => text ?? '');
  return {
    type: Number(type),
    version: BigInt(version ?? ''),
    ttlMs: Number(ttlMs) || undefined,
    count: Number(count),
    length: Number(length),
    packed: Uint8Array.from(Buffer.from(packed ?? '', 'latin1')),
  };
}

/** The CALL with which a client edits a list or a set. Its last reply is the new count. */
export function editCall(type: number, key: string, operations: readonly Operation[]) {
  const count = [type === TYPE_LIST ? 'LLEN' : 'SCARD', key];
  const commands = [...operations.map((it) => commandOf(type, key, it)), count].map((words) =>
    words.map((word) => Buffer.from(word)),
  );
  return { opcode: OP_CALL, key, value: encodeCall({ version: 2, commands, watched: [] }) };
}

/** The MERGE that applies the current record of a feed. */
export function mergeOf(feed: FeedReader): Request {
  const flags = feed.kind === 'edit' ? FLAG.EDIT_RECORD : feed.kind === 'put' ? 0 : FLAG.TOMBSTONE;
  return {
    op: OP.MERGE,
    key: feed.key().slice(),
    value: feed.value().slice(),
    encoding: feed.encoding,
    version: feed.version(),
    flags,
    ...(feed.expiryMs !== 0 && { expiryMs: feed.expiryMs }),
  };
}

export function pack(type: number, elements: readonly Element[]): Uint8Array {
  const writer = new FrameWriter();
  writer.u32(elements.length * (hasValues(collectionTypeOf(type)) ? 2 : 1));
  for (const element of elements) writeElement(writer, element);
  return writer.frame();
}

export function compareElements(a: Element, b: Element): number {
  if (a.score !== b.score) return (a.score ?? 0) < (b.score ?? 0) ? -1 : 1;
  return Buffer.compare(a.member, b.member);
}

/** The value with its elements in one order, since that of a hash or a set is arbitrary. */
export function canonical(type: number, packed: Uint8Array): Uint8Array {
  if (type === TYPE_LIST || type === TYPE_SORTED_SET) return packed;
  return pack(type, decodeElements(type, packed).sort(compareElements));
}

export interface Edited {
  /** The last operation has failed, and changed nothing. */
  readonly hasFailed: boolean;
  /** In canonical order. */
  readonly elements: readonly Element[];
  readonly added: number;
  readonly removed: number;
  /** The elements that the last operation has dropped or put. */
  readonly returned: readonly Element[];
}

export const indexOfMember = (elements: readonly Element[], member: Uint8Array): number =>
  elements.findIndex((element) => Buffer.compare(element.member, member) === 0);

/** The model of an edit. */
export function applyEdit(before: readonly Element[], operations: readonly Operation[]): Edited {
  const elements = [...before];
  const result = { hasFailed: false, elements, added: 0, removed: 0, returned: [] as Element[] };
  for (const operation of operations) {
    if ('count' in operation) {
      const from = operation.kind === 'dropLeft' ? 0 : elements.length - operation.count;
      result.returned = elements.splice(Math.max(from, 0), operation.count);
      result.removed += result.returned.length;
    } else if (operation.kind === 'set') {
      const index = operation.index + (operation.index < 0 ? elements.length : 0);
      if (elements[index] === undefined) return { ...result, hasFailed: true };
      elements[index] = { member: operation.member };
    } else if (operation.kind === 'pushLeft' || operation.kind === 'pushRight') {
      elements.splice(operation.kind === 'pushLeft' ? 0 : elements.length, 0, operation);
      result.added++;
    } else {
      const index = indexOfMember(elements, operation.member);
      const [old] = index < 0 ? [] : elements.splice(index, 1);
      if (operation.kind === 'remove') {
        result.removed += Number(old !== undefined);
        continue;
      }
      const base = operation.kind === 'increment' ? (old?.score ?? 0) : 0;
      const { score } = operation;
      const element = score === undefined ? operation : { ...operation, score: score + base };
      if (Number.isNaN(element.score)) return { ...result, elements: before, hasFailed: true };
      const after = elements.findIndex((other) => compareElements(other, element) > 0);
      elements.splice(after < 0 ? elements.length : after, 0, element);
      result.added += Number(old === undefined);
      result.returned = [element];
    }
  }
  return result;
}
