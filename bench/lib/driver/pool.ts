/** Pools of requests that are encoded before the measurement starts. */
import type { RequestSequence } from '../requestSequence.js';

/**
 * Encoded requests, grouped into units of `perUnit` that are never split (for Orlop, frames). Unit
 * u spans the bytes `starts[u]` to `starts[u + 1]` and begins with request `u * perUnit`.
 */
export interface Pool {
  readonly bytes: Buffer;
  readonly starts: Uint32Array;
  readonly perUnit: number;
  readonly sequence: RequestSequence;
}

/** A protocol's request encoder. */
export interface Encoder {
  readonly getBytes: number;
  readonly setBytes: number;
  writeGet(bytes: Buffer, at: number, key: number): void;
  writeSet(bytes: Buffer, at: number, key: number): void;
  /** Size of the header that precedes a unit's requests. */
  headBytes?(payloadBytes: number): number;
  /** Writes that header and applies any masking, once the requests are in place. */
  finish?(bytes: Buffer, at: number, payloadAt: number, end: number): void;
}

function payloadBytes(
  sequence: RequestSequence,
  encoder: Encoder,
  from: number,
  to: number,
): number {
  let bytes = 0;
  for (let i = from; i < to; i++) {
    bytes += sequence.sets[i] === 1 ? encoder.setBytes : encoder.getBytes;
  }
  return bytes;
}

function writePayload(
  bytes: Buffer,
  payloadAt: number,
  sequence: RequestSequence,
  encoder: Encoder,
  from: number,
  to: number,
): void {
  let at = payloadAt;
  for (let i = from; i < to; i++) {
    const key = sequence.keys[i] ?? 0;
    if (sequence.sets[i] === 1) {
      encoder.writeSet(bytes, at, key);
      at += encoder.setBytes;
    } else {
      encoder.writeGet(bytes, at, key);
      at += encoder.getBytes;
    }
  }
}

function unitStarts(sequence: RequestSequence, perUnit: number, encoder: Encoder): Uint32Array {
  const count = sequence.keys.length;
  const units = Math.ceil(count / perUnit);
  const starts = new Uint32Array(units + 1);
  for (let unit = 0; unit < units; unit++) {
    const from = unit * perUnit;
    const payload = payloadBytes(sequence, encoder, from, Math.min(count, from + perUnit));
    starts[unit + 1] = (starts[unit] ?? 0) + (encoder.headBytes?.(payload) ?? 0) + payload;
  }
  return starts;
}

/** Encodes the sequence in units of `perUnit` requests. The last unit may be shorter. */
export function encodePool(sequence: RequestSequence, perUnit: number, encoder: Encoder): Pool {
  const count = sequence.keys.length;
  const starts = unitStarts(sequence, perUnit, encoder);
  const units = starts.length - 1;
  const bytes = Buffer.allocUnsafeSlow(starts[units] ?? 0);
  for (let unit = 0; unit < units; unit++) {
    const from = unit * perUnit;
    const to = Math.min(count, from + perUnit);
    const end = starts[unit + 1] ?? 0;
    const payloadAt = end - payloadBytes(sequence, encoder, from, to);
    writePayload(bytes, payloadAt, sequence, encoder, from, to);
    encoder.finish?.(bytes, starts[unit] ?? 0, payloadAt, end);
  }
  return { bytes, starts, perUnit, sequence };
}
