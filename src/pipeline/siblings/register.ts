/**
 * A multi-value register with dotted version vectors, as in Riak (Preguiça et al., "Dotted Version
 * Vectors: Logical Clocks for Optimistic Replication"). `protocol/siblings.ts` has the rest.
 *
 *   dot        run id u64 | counter u64
 *   clock      the sibling's dot | the dots of its writer's context
 *   context    CRC-32 of the key and the dots, u32 | dots; or empty
 *
 * A dot in a context covers its run's dots up to its counter. The checksum matters because counters
 * are shared by all keys: the context of one key would cover unseen siblings of another.
 *
 * A run's counter is drawn after each read of the item, so a register with a dot has also seen that
 * run's lower dots for the key. The join of two registers is their union, less each sibling whose
 * dot a context covers. A context keeps 16 runs. Dropping one can cause a false conflict, but loses
 * no write.
 */
import { checksum } from '../../persistence/format/checksum.js';
import { u32At } from '../../protocol/bytes.js';
import {
  encodeSibling,
  encodeSiblingWrite,
  splitRegister,
  splitSibling,
} from '../../protocol/siblings.js';
import type { SharedState } from '../sharedState.js';

/** A write that would leave more is refused; a join never is. */
export const MAX_SIBLINGS = 32;
/** Dropping a dot from a context can cause a false conflict, but loses no write. */
export const MAX_CONTEXT_DOTS = 16;
const DOT_BYTES = 16;
const CHECKSUM_BYTES = 4;

/** Identifies one write. */
export interface Dot {
  readonly run: bigint;
  readonly counter: bigint;
}

/** A version vector: the highest counter seen of each run. */
export type Context = readonly Dot[];

export interface Sibling {
  readonly dot: Dot;
  readonly context: Context;
  /** The whole sibling, encoded. */
  readonly bytes: Uint8Array;
}

/** Sorted by dot. */
export type Register = readonly Sibling[];

/**
 * Issues the dots of a process. They carry its run id and not the node's name, because the counter
 * starts again after a restart, and old contexts would cover the new writes (riak_kv issue 679).
 */
export function dotSource(runId: string, state: SharedState): () => Dot {
  const run = BigInt(`0x${runId}`);
  return () => ({ run, counter: state.nextDotCounter() });
}

export function covers(context: Context, { run, counter }: Dot): boolean {
  return context.some((seen) => seen.run === run && seen.counter >= counter);
}

/** The highest counter of each run, in the order of their first dots. */
function highestOf(dots: readonly Dot[]): Map<bigint, bigint> {
  const highest = new Map<bigint, bigint>();
  for (const { run, counter } of dots)
    if (counter > (highest.get(run) ?? 0n)) highest.set(run, counter);
  return highest;
}

/** The bytes only order forged siblings with the same dot, which must converge too. */
function compareSiblings(a: Sibling, b: Sibling): number {
  const order = a.dot.run - b.dot.run || a.dot.counter - b.dot.counter;
  return order === 0n ? Buffer.compare(a.bytes, b.bytes) : Number(order);
}

/** The union, less each sibling whose dot the context of another covers. */
export function join(...registers: readonly Register[]): Register {
  const all = registers.flat().sort(compareSiblings);
  const seen = highestOf(all.flatMap(({ context }) => context));
  return all.filter(({ dot: { run, counter } }, n) => {
    const previous = all[n - 1]?.dot;
    const isRepeated = previous?.run === run && previous.counter === counter;
    return !isRepeated && counter > (seen.get(run) ?? 0n);
  });
}

/** The context of a read. The runs of the current siblings come first, so they are pruned last. */
export function contextOf(register: Register): Context {
  const dots = register.map(({ dot }) => dot).concat(register.flatMap(({ context }) => context));
  return [...highestOf(dots)]
    .slice(0, MAX_CONTEXT_DOTS)
    .map(([run, counter]) => ({ run, counter }));
}

export function newSibling(
  dot: Dot,
  context: Context,
  encoding: number,
  value: Uint8Array,
): Sibling {
  const clock = encodeDots([dot, ...context]);
  return { dot, context, bytes: encodeSibling({ clock, encoding, value }) };
}

function encodeDots(dots: readonly Dot[]): Uint8Array {
  const bytes = Buffer.allocUnsafe(DOT_BYTES * dots.length);
  for (const [n, { run, counter }] of dots.entries()) {
    bytes.writeBigUInt64LE(run, DOT_BYTES * n);
    bytes.writeBigUInt64LE(counter, DOT_BYTES * n + 8);
  }
  return bytes;
}

function decodeDots(bytes: Uint8Array, maxDots: number): Dot[] | undefined {
  if (bytes.length % DOT_BYTES !== 0 || bytes.length > DOT_BYTES * maxDots) return undefined;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const dots: Dot[] = [];
  for (let at = 0; at < bytes.length; at += DOT_BYTES)
    dots.push({ run: view.getBigUint64(at, true), counter: view.getBigUint64(at + 8, true) });
  return dots;
}

export function encodeContext(key: Uint8Array, context: Context): Uint8Array {
  const dots = encodeDots(context);
  const bytes = Buffer.allocUnsafe(CHECKSUM_BYTES + dots.length);
  bytes.writeUInt32LE(checksum(Buffer.concat([key, dots])));
  bytes.set(dots, CHECKSUM_BYTES);
  return bytes;
}

/** Undefined if the context is malformed or belongs to another key. */
export function decodeContext(key: Uint8Array, bytes: Uint8Array): Context | undefined {
  if (bytes.length === 0) return [];
  const dots = bytes.subarray(CHECKSUM_BYTES);
  const isIntact =
    bytes.length >= CHECKSUM_BYTES && u32At(bytes, 0) === checksum(Buffer.concat([key, dots]));
  return isIntact ? decodeDots(dots, MAX_CONTEXT_DOTS) : undefined;
}

/** Equal registers have equal bytes. */
export function encodeRegister(key: Uint8Array, register: Register): Uint8Array {
  const siblings = Buffer.concat(register.map(({ bytes }) => bytes));
  return encodeSiblingWrite(encodeContext(key, contextOf(register)), siblings);
}

/** The siblings are views of `bytes`. Undefined if the register is malformed. */
export function decodeRegister(bytes: Uint8Array): Register | undefined {
  const parts = splitRegister(bytes);
  const register: Sibling[] = [];
  for (const sibling of parts?.siblings ?? []) {
    const [dot, ...context] = decodeDots(splitSibling(sibling).clock, 1 + MAX_CONTEXT_DOTS) ?? [];
    if (dot === undefined) return undefined;
    register.push({ dot, context, bytes: sibling });
  }
  return parts && register;
}

/** The later of two expiry times in Unix milliseconds, where 0 means never. */
export function laterExpiry(aMs: number, bMs: number): number {
  return aMs === 0 || bMs === 0 ? 0 : Math.max(aMs, bMs);
}
