/**
 * Estimates the memory of a key on a server without MEMORY USAGE, such as ElastiCache Serverless.
 * Like that command, it multiplies the number of elements by the mean size of a few.
 */
import { sumOf } from '../../base/sum.js';
import type { Command } from './respConnection.js';

const SAMPLES = 8;
/** About what Redis adds to each element. */
const ELEMENT_OVERHEAD_BYTES = 16;

/** By type, the command that counts, and the one that samples with its arguments after the key. */
const PROBES: ReadonlyMap<string, readonly string[]> = new Map([
  ['string', ['STRLEN']],
  ['hash', ['HLEN', 'HSCAN', '0', 'COUNT', `${SAMPLES}`]],
  ['list', ['LLEN', 'LRANGE', '0', `${SAMPLES - 1}`]],
  ['set', ['SCARD', 'SRANDMEMBER', `${SAMPLES}`]],
  ['zset', ['ZCARD', 'ZRANGE', '0', `${SAMPLES - 1}`]],
  ['stream', ['XLEN', 'XRANGE', '-', '+', 'COUNT', `${SAMPLES}`]],
]);

const bytesIn = (reply: unknown): number =>
  Array.isArray(reply) ? sumOf(reply, bytesIn) : Buffer.isBuffer(reply) ? reply.length : 0;

/** Undefined for a type that is not copied. */
export function sizeProbeOf(key: Buffer, type: string) {
  const [counter, sampler, ...rest] = PROBES.get(type) ?? [];
  if (counter === undefined) return undefined;
  const commands: Command[] = [[counter, key], ...(sampler ? [[sampler, key, ...rest]] : [])];
  const bytesOf = ([count, reply]: readonly unknown[]): number => {
    if (!Array.isArray(reply)) return Number(count);
    const sample: unknown[] = type === 'hash' ? reply[1] : reply;
    const elements = Math.max(1, type === 'hash' ? sample.length / 2 : sample.length);
    return Math.ceil(Number(count) * (bytesIn(sample) / elements + ELEMENT_OVERHEAD_BYTES));
  };
  return { commands, bytesOf };
}
