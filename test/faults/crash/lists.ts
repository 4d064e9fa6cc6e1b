/**
 * Lists for the crash workloads. Each edit appends a unique element and drops the oldest, so a list
 * that misses an edit, or has one twice, is in a state that its oracle has never seen.
 */

import { TYPE_LIST } from '../../../src/protocol/wire.js';
import type { Operation } from '../../support/elements.js';
import { decodeElements } from '../../support/packedElements.js';
import type { State } from './oracle.js';

/** With elements of this size, a list is held as a tree. */
export const LARGE_ELEMENT_BYTES = 1000;
const LENGTH = 6;

export const isList = (key: string): boolean => key.startsWith('list');

/** The state of a list: its elements without their padding. */
export function listState(packed: Uint8Array): string {
  const elements = decodeElements(TYPE_LIST, packed);
  return elements.map(({ member }) => Buffer.from(member).toString().replace(/x+$/, '')).join();
}

/** The edit that appends `name`, and the state after it. An absent list gets its full length. */
export function nextListEdit(
  before: State,
  name: string,
  elementBytes: number,
): { operations: Operation[]; state: string } {
  const kept = before?.split(',').slice(1) ?? [];
  const added = Array.from({ length: LENGTH - kept.length }, () => name);
  const member = Buffer.from(name.padEnd(elementBytes, 'x'));
  const pushes = added.map((): Operation => ({ kind: 'pushRight', member }));
  const operations: Operation[] = [{ kind: 'dropLeft', count: 1 }, ...pushes];
  return { operations, state: [...kept, ...added].join() };
}
