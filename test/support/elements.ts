/** The elements of collections, and the operations of an edit record on them. */
import type { FrameWriter } from '../../src/protocol/frameWriter.js';
import { writeString } from '../../src/protocol/packed.js';

/** An element of a collection. That of a list has only `member`. */
export interface Element {
  /** In a hash, the field. */
  readonly member: Uint8Array;
  /** Only in a hash. */
  readonly value?: Uint8Array;
  /** Only in a sorted set. */
  readonly score?: number;
}

export type Operation =
  /** The score of an `increment` is the amount to add. It is recorded as a put. */
  | ({ readonly kind: 'put' | 'increment' | 'pushLeft' | 'pushRight' } & Element)
  | { readonly kind: 'remove'; readonly member: Uint8Array }
  | { readonly kind: 'dropLeft' | 'dropRight'; readonly count: number }
  /** A negative `index` counts from the end. */
  | { readonly kind: 'set'; readonly index: number; readonly member: Uint8Array };

/** Appends an element in packed form. */
export function writeElement(writer: FrameWriter, { member, value, score }: Element): void {
  writeString(writer, member, score);
  if (value !== undefined) writeString(writer, value);
}

/** The value of an edit record with these encoded operations, whose digests are 0. */
export function editRecord(previousVersion: bigint, operations: readonly number[]): Uint8Array {
  const header = Buffer.alloc(24);
  header.writeBigUInt64LE(previousVersion, 8);
  return Buffer.concat([header, Uint8Array.from(operations)]);
}
