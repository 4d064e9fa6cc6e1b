/**
 * Synthetic traces, each stressing a known strength or weakness of eviction policies. A seed
 * produces the same trace on every machine.
 */
import { type Random, seededRandom } from '../../src/base/random.js';
import { permutation, ZIPF_SKEW } from '../lib/requestSequence.js';
import { zipfRanks } from '../lib/zipf.js';
import { type Stream, streamOf } from './stream.js';

export const SYNTHETIC_TRACES = ['zipf', 'scan-zipf', 'loop', 'shifting', 'ttl-mix'] as const;
export type SyntheticTrace = (typeof SYNTHETIC_TRACES)[number];

export interface GeneratorOptions {
  readonly requests: number;
  /** The size of the key space. The scan and TTL traces use additional keys. */
  readonly keys: number;
  readonly seed: number;
}

export const GENERATOR_DEFAULTS: GeneratorOptions = { requests: 1_000_000, keys: 100_000, seed: 1 };

/** Each period starts with a scan of `SCAN_REQUESTS` keys. */
const SCAN_PERIOD = 10_000;
const SCAN_REQUESTS = 3000;
/** The hot set shifts `SHIFTS` times, by `1 / SHIFT_DIVISOR` of the keys. */
const SHIFTS = 20;
const SHIFT_DIVISOR = 10;
/** The minimum number of passes in a loop trace. */
const ROUNDS_MIN = 3;
/** Lifetimes, as divisors of the trace length. */
const LIFETIME_DIVISORS = [100, 20, 4, 1];

/** Draws Zipf-distributed keys, with popular keys scattered over the key space. */
function zipfKeys({ keys, seed }: GeneratorOptions, random: Random): () => number {
  const rank = zipfRanks(keys, ZIPF_SKEW, random);
  const scattered = permutation(keys, seed);
  return () => scattered[rank()] as number;
}

function zipf(options: GeneratorOptions, random: Random): Stream {
  const draw = zipfKeys(options, random);
  const ids = Uint32Array.from({ length: options.requests }, draw);
  return streamOf('zipf', ids);
}

/** Zipf, interrupted by scans of keys that are requested only once. */
function scanZipf(options: GeneratorOptions, random: Random): Stream {
  const draw = zipfKeys(options, random);
  let nextScanKey = options.keys;
  const id = (at: number): number => (at % SCAN_PERIOD < SCAN_REQUESTS ? nextScanKey++ : draw());
  return streamOf(
    'scan-zipf',
    Uint32Array.from({ length: options.requests }, (_, at) => id(at)),
  );
}

/** Cycles through all keys in order. An LRU smaller than the loop never hits. */
function loop({ requests, keys }: GeneratorOptions): Stream {
  const count = Math.max(1, Math.min(keys, Math.floor(requests / ROUNDS_MIN)));
  return streamOf(
    'loop',
    Uint32Array.from({ length: requests }, (_, at) => at % count),
  );
}

/** Zipf with a hot set that shifts by a tenth of the keys at a time. */
function shifting(options: GeneratorOptions, random: Random): Stream {
  const { requests, keys, seed } = options;
  const rank = zipfRanks(keys, ZIPF_SKEW, random);
  const scattered = permutation(keys, seed);
  const perShift = Math.ceil(requests / SHIFTS);
  const by = Math.ceil(keys / SHIFT_DIVISOR);
  const ids = Uint32Array.from({ length: requests }, (_, at) => {
    const shift = Math.floor(at / perShift) * by;
    return scattered[(rank() + shift) % keys] as number;
  });
  return streamOf('shifting', ids);
}

/**
 * Zipf over keys with four different lifetimes. An expired key is replaced by a new one and never
 * requested again, so it wastes space until the cache removes it.
 */
function ttlMix(options: GeneratorOptions, random: Random): Stream {
  const { requests, keys } = options;
  const draw = zipfKeys(options, random);
  const lifetimeOf = (key: number): number =>
    Math.ceil(requests / (LIFETIME_DIVISORS[key % LIFETIME_DIVISORS.length] as number));
  const ids = new Float64Array(requests);
  const ends: number[] = [];
  const seen = new Set<number>();
  for (let at = 0; at < requests; at++) {
    const key = draw();
    const lifetime = lifetimeOf(key);
    // Stagger the expiries of different keys.
    const generation = Math.floor((at + key) / lifetime);
    const id = generation * keys + key;
    ids[at] = id;
    if (!seen.has(id)) ends.push((generation + 1) * lifetime - key);
    seen.add(id);
  }
  return { ...streamOf('ttl-mix', ids), expiries: Uint32Array.from(ends) };
}

const GENERATORS: Readonly<
  Record<SyntheticTrace, (options: GeneratorOptions, random: Random) => Stream>
> = {
  zipf,
  'scan-zipf': scanZipf,
  loop,
  shifting,
  'ttl-mix': ttlMix,
};

export function generate(name: SyntheticTrace, options: GeneratorOptions): Stream {
  return GENERATORS[name](options, seededRandom(options.seed));
}
