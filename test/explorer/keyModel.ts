/** Sequential specification of a single key, for the linearizability check. */

import { collectionTypeOf } from '../../src/protocol/collections.js';
import { isEarlyPart } from '../../src/protocol/parts.js';
import { OP_CALL } from '../../src/protocol/wire.js';
import { applyEdit, canonical, pack } from '../support/collections.js';
import { decodeElements } from '../support/packedElements.js';
import { bytesOf, FLAG, OP, type Request, type Response, STATUS, textOf } from '../support/wire.js';
import type { Operation } from './history.js';
import type { CallRequest, PartRequest } from './requests.js';

const VERSION_COUNTER_BITS = 22n;

interface Item {
  readonly value: Uint8Array;
  /** Undefined if the writing lane died before it responded. */
  readonly version: bigint | undefined;
  /** Unix milliseconds, 0 for never. */
  readonly expiryMs: number;
  readonly tombstone: boolean;
}

/** A key's item and the highest version observed for it. */
export interface KeyState {
  readonly item: Item | undefined;
  readonly last: bigint;
  /** The clear version: merges at or below it are rejected. */
  readonly cleared: bigint;
}

export const ABSENT: KeyState = { item: undefined, last: 0n, cleared: 0n };

/** Facts about the run that determine whether an item may disappear without a delete. */
export interface RunContext {
  /** Whether anything was evicted. */
  readonly evicts: boolean;
  /** The latest clock of any lane. An item that expired by then may have been removed. */
  readonly latestMs: number;
  /**
   * The version of the run's clear: 0 if there was none, undefined if there may have been several.
   */
  readonly clearVersion: bigint | undefined;
}

export function stateId({ item, last, cleared }: KeyState): string {
  if (item === undefined) return `${last} ${cleared}`;
  return `${item.version} ${item.expiryMs} ${item.value.length} ${last} ${cleared}`;
}

const same = (a: Uint8Array, b: Uint8Array | undefined): boolean =>
  b !== undefined && a.length === b.length && Buffer.compare(a, b) === 0;

/** The value in a response to GET, or to a read of all elements. A collection's is canonical. */
function valueShownBy({ status, encoding, value, body }: Response): Uint8Array | undefined {
  if (status !== STATUS.OK || collectionTypeOf(encoding) === undefined) return value;
  return canonical(encoding, body);
}

const has = (request: Request, flag: number): boolean => ((request.flags ?? 0) & flag) !== 0;

const maxOf = (a: bigint, b: bigint | undefined): bigint => (b !== undefined && b > a ? b : a);

/** Computes the states that one operation can lead to from one state. */
class Transition {
  readonly #request: Request;
  readonly #response: Operation['response'];
  readonly #nowMs: number;
  readonly #state: KeyState;
  readonly #context: RunContext;

  constructor(operation: Operation, state: KeyState, context: RunContext) {
    this.#request = operation.request;
    this.#response = operation.response;
    this.#nowMs = operation.nowMs;
    this.#state = state;
    this.#context = context;
  }

  /** The item, if it is live by this operation's clock. */
  get #alive(): Item | undefined {
    const { item } = this.#state;
    if (item === undefined || item.tombstone) return undefined;
    return item.expiryMs !== 0 && item.expiryMs <= this.#nowMs ? undefined : item;
  }

  #hasStatus(status: number): boolean {
    return this.#response === undefined || this.#response.status === status;
  }

  /** The unchanged state if `valid`, otherwise no state. */
  #unchanged(valid: boolean): KeyState[] {
    return valid ? [this.#state] : [];
  }

  /** Whether the response has the item's version and remaining TTL. */
  #meta(item: Item): boolean {
    const response = this.#response;
    if (response === undefined || !has(this.#request, FLAG.WITH_META)) return true;
    if (item.version !== undefined && response.version !== item.version) return false;
    return response.ttlMs === (item.expiryMs === 0 ? undefined : item.expiryMs - this.#nowMs);
  }

  #expiry(): number {
    const { ttlMs, expiryMs } = this.#request;
    if (ttlMs !== undefined) return this.#nowMs + Number(ttlMs);
    return Number(expiryMs ?? 0);
  }

  /** The state after a write, whose version must exceed all versions observed for the key. */
  #written(value: Uint8Array, expiryMs: number, ignoresClock = false): KeyState[] {
    const version = this.#response?.version;
    const item: Item = { value, version, expiryMs, tombstone: false };
    if (!this.#hasStatus(STATUS.OK) || !this.#meta(item)) return [];
    if (this.#response !== undefined) {
      if (version === undefined || version <= this.#state.last) return [];
      if (version <= this.#state.cleared) return [];
      if (!ignoresClock && version < BigInt(this.#nowMs) << VERSION_COUNTER_BITS) return [];
    }
    return [{ ...this.#state, item, last: maxOf(this.#state.last, version) }];
  }

  get(): KeyState[] {
    const item = this.#alive;
    if (item === undefined) return this.#unchanged(this.#hasStatus(STATUS.NOT_FOUND));
    const shown = this.#response === undefined || same(item.value, valueShownBy(this.#response));
    return this.#unchanged(this.#hasStatus(STATUS.OK) && shown && this.#meta(item));
  }

  /** The status of a conditional write whose condition fails, or undefined. */
  #conditionFailure(): number | undefined {
    const item = this.#alive;
    const { version } = this.#request;
    const mustExist = version !== undefined || has(this.#request, FLAG.IF_PRESENT);
    if (item === undefined) return mustExist ? STATUS.NOT_FOUND : undefined;
    if (has(this.#request, FLAG.IF_ABSENT)) return STATUS.EXISTS;
    const other = version !== undefined && item.version !== undefined && item.version !== version;
    return other ? STATUS.VERSION_MISMATCH : undefined;
  }

  set(): KeyState[] {
    const { encoding = 0, value, whole } = this.#request as PartRequest;
    if (isEarlyPart(encoding, bytesOf(value).length)) return [this.#state];
    const failure = this.#conditionFailure();
    if (failure !== undefined) return this.#unchanged(this.#hasStatus(failure));
    const old = this.#alive;
    if (this.#response !== undefined && has(this.#request, FLAG.RETURN_OLD)) {
      const shown = this.#response.value;
      if (old === undefined ? shown !== undefined : !same(old.value, shown)) return [];
    }
    return this.#written(whole ?? bytesOf(value), this.#expiry());
  }

  delete(): KeyState[] {
    const item = this.#alive;
    if (item === undefined) return this.#unchanged(this.#hasStatus(STATUS.NOT_FOUND));
    const failure = this.#conditionFailure();
    if (failure !== undefined) return this.#unchanged(this.#hasStatus(failure));
    if (!this.#hasStatus(STATUS.OK)) return [];
    return [{ ...this.#state, item: undefined, last: maxOf(this.#state.last, item.version) }];
  }

  touch(): KeyState[] {
    const item = this.#alive;
    if (item === undefined) return this.#unchanged(this.#hasStatus(STATUS.NOT_FOUND));
    const failure = this.#conditionFailure();
    if (failure !== undefined) return this.#unchanged(this.#hasStatus(failure));
    // With replication, a touch stays in the millisecond of the version that it read.
    const { version = 0n } = this.#response ?? {};
    const isNext =
      version > (item.version ?? version) && version >> 22n === (item.version ?? 0n) >> 22n;
    return this.#written(item.value, this.#expiry(), isNext);
  }

  incr(): KeyState[] {
    const item = this.#alive;
    const start =
      item === undefined ? (this.#request.initial ?? 0n) : BigInt(textOf(item.value) ?? '');
    const value = bytesOf(String(start + (this.#request.delta ?? 1n)));
    if (this.#response !== undefined && !same(value, this.#response.value)) return [];
    return this.#written(value, item === undefined ? this.#expiry() : item.expiryMs);
  }

  /** An edit that changes the collection, and leaves an element. */
  edit(): KeyState[] {
    const item = this.#alive;
    const { encoding: type = 0, operations = [] } = this.#request as CallRequest;
    const { elements } = applyEdit(item ? decodeElements(type, item.value) : [], operations);
    const response = this.#response;
    if (response !== undefined && response.cursor !== BigInt(elements.length)) return [];
    return this.#written(pack(type, elements), item?.expiryMs ?? 0);
  }

  merge(): KeyState[] {
    const { item, last, cleared } = this.#state;
    const version = this.#request.version ?? 0n;
    const older = item?.version !== undefined && version <= item.version;
    if (older || version <= cleared) return this.#unchanged(this.#hasStatus(STATUS.EXISTS));
    if (!this.#hasStatus(STATUS.OK)) return [];
    const merged: Item = {
      value: bytesOf(this.#request.value),
      version,
      expiryMs: this.#expiry(),
      tombstone: has(this.#request, FLAG.TOMBSTONE),
    };
    return [{ item: merged, last: maxOf(last, version), cleared }];
  }

  clear(): KeyState[] {
    const { last } = this.#state;
    const cleared = this.#context.clearVersion ?? 0n;
    return [{ item: undefined, last, cleared }];
  }
}

function judge(judge: Transition, request: Request): KeyState[] {
  const { op } = request;
  switch (op) {
    case OP.GET:
      return judge.get();
    case OP_CALL:
      return 'operations' in request ? judge.edit() : judge.get();
    case OP.SET:
      return judge.set();
    case OP.DELETE:
      return judge.delete();
    case OP.TOUCH:
      return judge.touch();
    case OP.INCR:
      return judge.incr();
    case OP.MERGE:
      return judge.merge();
    case OP.CLEAR:
      return judge.clear();
    default:
      throw new Error(`the key model does not support opcode ${op}`);
  }
}

/** Whether the item may have been evicted, or swept by a lane whose clock is ahead. */
function mayDisappear({ item }: KeyState, { evicts, latestMs }: RunContext): boolean {
  if (item === undefined) return false;
  return evicts || (item.expiryMs !== 0 && item.expiryMs <= latestMs);
}

/** The states that are consistent with an operation and its response. */
export function statesAfter(
  operation: Operation,
  state: KeyState,
  context: RunContext,
): KeyState[] {
  const { status } = operation.response ?? {};
  if (status === STATUS.BUSY || status === STATUS.NO_SPACE) return [state];
  const before = mayDisappear(state, context) ? [state, { ...state, item: undefined }] : [state];
  return before.flatMap((each) =>
    judge(new Transition(operation, each, context), operation.request),
  );
}
