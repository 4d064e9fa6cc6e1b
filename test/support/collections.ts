/** Requests on the elements of collections, and a plain model of their effects. */

import { FrameWriter } from '../../src/protocol/frameWriter.js';
import { encodeCall } from '../../src/protocol/resp/call.js';
import { OP_CALL, TYPE_HASH, TYPE_LIST, TYPE_SORTED_SET } from '../../src/protocol/wire.js';
import type { TreeShape } from '../../src/store/arena.js';
import type { FeedReader } from '../../src/store/feedReader.js';
import {
  type Element,
  encodeOperations,
  encodeQuery,
  type Operation,
  type Query,
  writeElement,
} from './elements.js';
import { decodeElements } from './packedElements.js';
import { FLAG, OP, type Request, STATUS } from './wire.js';

/** A few elements make a tree of several levels. */
export const TINY_TREES: TreeShape = { packedBytes: 100, leafBytes: 96, children: 4 };

export interface EditRequest extends Request {
  readonly operations: readonly Operation[];
}

/** An EDIT that keeps the expiry unless `more` has one, and returns the version. */
export function edit(
  type: number,
  key: string | Uint8Array,
  operations: readonly Operation[],
  more: Partial<Request> = {},
): EditRequest {
  const keeps = more.ttlMs === undefined && more.expiryMs === undefined ? FLAG.KEEP_TTL : 0;
  const flags = FLAG.WITH_META | keeps | (more.flags ?? 0);
  const value = encodeOperations(operations);
  return { op: OP.EDIT, encoding: type, key, value, ...more, flags, operations };
}

export function query(
  type: number,
  key: string | Uint8Array,
  asked: Query,
  more: Partial<Request> = {},
): Request {
  const flags = FLAG.WITH_META | (more.flags ?? 0);
  return { op: OP.ELEMENTS, encoding: type, key, value: encodeQuery(asked), ...more, flags };
}

function commandOf(operation: Operation): [name: string, ...args: (string | Uint8Array)[]] {
  switch (operation.kind) {
    case 'put':
      return ['SADD', operation.member];
    case 'remove':
      return ['SREM', operation.member];
    case 'pushRight':
      return ['RPUSH', operation.member];
    case 'dropLeft':
      return ['LPOP', `${operation.count}`];
    default:
      throw new Error(`there is no command for ${operation.kind}`);
  }
}

/** The CALL with which a client edits a list or a set. Its last reply is the new count. */
export function editCall(type: number, key: string, operations: readonly Operation[]) {
  const count = [type === TYPE_LIST ? 'LLEN' : 'SCARD'] as const;
  const commands = [...operations.map(commandOf), count].map(([name, ...args]) =>
    [name, key, ...args].map((word) => Buffer.from(word)),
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
  writer.u32(elements.length * (type === TYPE_HASH ? 2 : 1));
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
  readonly status: number;
  /** In canonical order. */
  readonly elements: readonly Element[];
  readonly added: number;
  readonly removed: number;
  /** The elements that RETURN_OLD returns. */
  readonly returned: readonly Element[];
}

export const indexOfMember = (elements: readonly Element[], member: Uint8Array): number =>
  elements.findIndex((element) => Buffer.compare(element.member, member) === 0);

/** The model of EDIT. */
export function applyEdit(before: readonly Element[], operations: readonly Operation[]): Edited {
  const elements = [...before];
  const result = { status: 0, elements, added: 0, removed: 0, returned: [] as Element[] };
  for (const operation of operations) {
    if ('count' in operation) {
      const from = operation.kind === 'dropLeft' ? 0 : elements.length - operation.count;
      result.returned = elements.splice(Math.max(from, 0), operation.count);
      result.removed += result.returned.length;
    } else if (operation.kind === 'set') {
      const index = operation.index + (operation.index < 0 ? elements.length : 0);
      if (elements[index] === undefined) return { ...result, status: STATUS.OUT_OF_RANGE };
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
      if (Number.isNaN(element.score)) return { ...result, status: STATUS.NOT_A_NUMBER };
      const after = elements.findIndex((other) => compareElements(other, element) > 0);
      elements.splice(after < 0 ? elements.length : after, 0, element);
      result.added += Number(old === undefined);
      result.returned = [element];
    }
  }
  return result;
}
