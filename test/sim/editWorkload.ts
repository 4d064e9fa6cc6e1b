/**
 * Clients that edit large collections through any node.
 *
 * - Each sequential client edits one collection at `quorum`, and keeps a model of it. After an
 *   unknown outcome it moves to a new key, because that edit could later replace those after it.
 * - Racing clients edit a few lists at `one`. The owners must end with the same elements.
 */
import { type Random, seededRandom } from '../../src/base/random.js';
import { CHANGE_VERSION_AT } from '../../src/protocol/changes.js';
import type { Request } from '../../src/protocol/request.js';
import type { ResponseReader } from '../../src/protocol/responseReader.js';
import { STATUS } from '../../src/protocol/status.js';
import {
  FLAG_WITH_META,
  LEVEL_ONE,
  LEVEL_QUORUM,
  TYPE_LIST,
  TYPE_SET,
} from '../../src/protocol/wire.js';
import { applyEdit, canonical, editCall, pack } from '../support/collections.js';
import type { Element, Operation } from '../support/elements.js';
import { decodeElements } from '../support/packedElements.js';
import type { KeyState } from './peek.js';
import type { World } from './world.js';

export interface EditTarget {
  send(request: Omit<Request, 'id'>, callback: (response: ResponseReader) => void): void;
}

interface Collection {
  readonly key: string;
  readonly type: number;
  /** After all acknowledged edits. */
  elements: readonly Element[];
  /** After the edit whose outcome is not known. */
  pending: readonly Element[] | undefined;
  sentMs: number;
}

const DEADLINE_MS = 2_000;
const MEMBER_BYTES = 300;
/** Enough for a tree. */
const ELEMENTS = 16;
const SEQUENTIAL_CLIENTS = 3;
const RACED_KEYS = ['raced 0', 'raced 1'];

export function editRequest(
  key: string,
  type: number,
  operations: readonly Operation[],
  level = LEVEL_ONE,
): Omit<Request, 'id'> {
  return { ...editCall(type, key, operations), flags: FLAG_WITH_META, level };
}

/** The count and the version after an `editRequest` that has the status OK. */
export function editResult(response: ResponseReader): { count: number; version: bigint } {
  const body = Buffer.from(response.body());
  const changesEnd = body.length - 8;
  const changesAt = changesEnd - body.readUInt32LE(changesEnd);
  const count = Number(/:(\d+)\r\n$/.exec(body.toString('latin1', 0, changesAt))?.[1]);
  const hasChange = changesAt < changesEnd;
  return { count, version: hasChange ? body.readBigUInt64LE(changesAt + CHANGE_VERSION_AT) : 0n };
}

/** The elements in an order that is the same on all nodes, or the empty string for no value. */
export function contentOf(type: number, { status, value }: KeyState): string {
  if (status !== STATUS.OK) return '';
  return Buffer.from(canonical(type, Buffer.from(value, 'latin1'))).toString('latin1');
}

function contentOfModel(type: number, elements: readonly Element[]): string {
  return elements.length === 0 ? '' : Buffer.from(pack(type, elements)).toString('latin1');
}

export class EditWorkload {
  readonly #world: World;
  /** Separate from the world's, so that the edits do not change the other requests. */
  readonly #random: Random;
  readonly #onAcknowledged: (key: string, version: bigint) => void;
  readonly #collections: Collection[] = [];
  /** The collection that each sequential client edits. */
  readonly #current = new Map<number, Collection>();
  #members = 0;
  #acknowledged = 0;
  #hasMissedEdit = false;

  /** `onAcknowledged` is called for each edit at `quorum`. */
  constructor(world: World, seed: number, onAcknowledged = (_key: string, _version: bigint) => {}) {
    this.#world = world;
    this.#random = seededRandom(seed ^ 0x1b873593);
    this.#onAcknowledged = onAcknowledged;
  }

  /** Lets a random client send its next edit to one of `nodes`. */
  step(nodes: readonly EditTarget[]): void {
    const node = nodes[this.#random.below(nodes.length)];
    const client = this.#random.below(2 * SEQUENTIAL_CLIENTS);
    if (node === undefined) return;
    if (client < SEQUENTIAL_CLIENTS) this.#editInSequence(client, node);
    else this.#race(node);
  }

  /** Lengths vary, because repair compares large collections only by version and length. */
  #newMember(): Uint8Array {
    return Buffer.from(`${this.#members++}`.padEnd(MEMBER_BYTES + this.#random.below(100), '.'));
  }

  #editInSequence(client: number, node: EditTarget): void {
    const { nowMs } = this.#world;
    const last = this.#current.get(client);
    if (last?.pending !== undefined && nowMs < last.sentMs + DEADLINE_MS) return;
    const collection = last === undefined || last.pending ? this.#addCollection() : last;
    this.#current.set(client, collection);
    const { key, type } = collection;
    const operations = this.#nextOperations(collection);
    const { elements } = applyEdit(collection.elements, operations);
    Object.assign(collection, { pending: elements, sentMs: nowMs });
    const request = editRequest(key, type, operations, LEVEL_QUORUM);
    node.send({ ...request, deadlineMs: DEADLINE_MS }, (response) => {
      if (response.status === STATUS.OUTCOME_UNKNOWN) return;
      collection.pending = undefined;
      if (response.status !== STATUS.OK) return;
      collection.elements = elements;
      this.#acknowledged++;
      const { count, version } = editResult(response);
      this.#hasMissedEdit ||= count !== elements.length;
      this.#onAcknowledged(key, version);
    });
  }

  #addCollection(): Collection {
    const { length } = this.#collections;
    const type = length % 2 === 0 ? TYPE_LIST : TYPE_SET;
    const key = `collection ${length}`;
    const collection = { key, type, elements: [], pending: undefined, sentMs: 0 };
    this.#collections.push(collection);
    return collection;
  }

  #nextOperations({ type, elements }: Collection): Operation[] {
    const kind = type === TYPE_LIST ? 'pushRight' : 'put';
    const add = (): Operation => ({ kind, member: this.#newMember() });
    if (elements.length === 0) return Array.from({ length: ELEMENTS }, add);
    const victim = elements[this.#random.below(elements.length)] as Element;
    if (elements.length <= ELEMENTS + this.#random.below(ELEMENTS / 2)) return [add()];
    return [type === TYPE_LIST ? { kind: 'dropLeft', count: 1 } : { ...victim, kind: 'remove' }];
  }

  #race(node: EditTarget): void {
    const key = RACED_KEYS[this.#random.below(RACED_KEYS.length)] as string;
    const send = (operation: Operation, callback: (response: ResponseReader) => void): void =>
      node.send({ ...editRequest(key, TYPE_LIST, [operation]), deadlineMs: DEADLINE_MS }, callback);
    send({ kind: 'pushRight', member: this.#newMember() }, (response) => {
      const count = response.status === STATUS.OK ? editResult(response).count : 0;
      if (count > ELEMENTS + 4) send({ kind: 'dropLeft', count: 2 }, () => {});
    });
  }

  /** The violations of: the newest copy of a collection has exactly its acknowledged edits. */
  checkAcknowledged(copiesOf: (key: string) => readonly KeyState[]): string[] {
    const isLost = this.#collections.some(({ key, type, elements, pending = elements }) => {
      const newest = copiesOf(key).reduce((a, b) => (b.version > a.version ? b : a));
      const content = contentOf(type, newest);
      return [elements, pending].every((model) => contentOfModel(type, model) !== content);
    });
    return [
      ...(isLost ? ['a collection differs from its acknowledged edits'] : []),
      ...(this.#hasMissedEdit ? ['an edit did not see an earlier acknowledged one'] : []),
      ...(this.#acknowledged === 0 ? ['no edit was acknowledged'] : []),
    ];
  }

  /** The violations of: the owners have the same elements, and have applied no edit twice. */
  checkConvergence(copiesOf: (key: string) => readonly KeyState[]): string[] {
    const raced = RACED_KEYS.map((key) => ({ key, type: TYPE_LIST }));
    return [...this.#collections, ...raced].flatMap(({ key, type }) => {
      const [content = '', ...others] = new Set(copiesOf(key).map((it) => contentOf(type, it)));
      if (others.length > 0) return ['the owners of a collection did not converge'];
      const elements = content === '' ? [] : decodeElements(type, Buffer.from(content, 'latin1'));
      const members = new Set(elements.map(({ member }) => Buffer.from(member).toString()));
      return members.size < elements.length ? ['an edit was applied twice'] : [];
    });
  }
}
