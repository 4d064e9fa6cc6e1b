/**
 * A child process that measures one in-process cache. Each cache has its own process, so that it
 * shares no heap, compiled code or type feedback with another.
 */
import { isDeepStrictEqual } from 'node:util';
import { seededRandom } from '../../src/base/random.js';
import { InboxWriter } from '../../src/embedded/inboxWriter.js';
import { readAscii } from '../../src/protocol/text.js';
import { KEY_BYTES, keyText, VALUE_BYTES } from '../lib/workload.js';

const USES_OBJECTS = process.argv[3] === 'objects';
/** Number of keys. All of them fit in the embedded cache's default memory. */
const KEYS = USES_OBJECTS ? 20_000 : 100_000;
/** Passes of writes before measuring: enough to fill that memory, so that the cleaner runs. */
const WARM_UP_PASSES = 6;

/** A request for one measurement. The response is CPU nanoseconds per call. */
export interface Measurement {
  readonly command: 'get' | 'set';
  readonly order: 'sequential' | 'random';
  readonly measuredMs: number;
}

type Value = string | ReturnType<typeof productOf>;

interface Cache {
  get(key: string): unknown;
  set(key: string, value: Value): unknown;
}

/** Does one part of a call: it encodes the key, or converts the value from and to a string. */
function openPart(part: 'key' | 'value'): Cache {
  const bytes = new Uint8Array(new SharedArrayBuffer(4096));
  const writer = new InboxWriter(bytes);
  if (part === 'key')
    return { get: (key) => writer.writeKey(key) && current, set: (key) => writer.writeKey(key) };
  return {
    get: () => readAscii(bytes, KEY_BYTES, KEY_BYTES + VALUE_BYTES),
    set: (_, value) => writer.write(KEY_BYTES, value as string),
  };
}

/** `source` is `lru-cache`, a part, or the URL of a build's embedded cache. */
async function openCache(source: string): Promise<Cache> {
  if (source === 'key' || source === 'value') return openPart(source);
  if (source === 'lru-cache') {
    const { LRUCache } = await import('lru-cache');
    return new LRUCache<string, Value>({ max: KEYS });
  }
  const { createCache } = (await import(source)) as { createCache(): Cache };
  return createCache();
}

/** A flat copy, like a string from a parser. Concatenation gives a rope, which reads slower. */
const flatten = (text: string): string => Buffer.from(text).toString();

/** About 700 bytes as JSON. It has the `length` that `getAll` checks. */
function productOf(id: number) {
  const variant = (n: number) => ({ sku: `tea-${n}`, grams: 50 * n, cents: 400 * n, isSold: true });
  return {
    id,
    length: VALUE_BYTES,
    name: 'Darjeeling, first flush',
    description: flatten('A light tea. '.repeat(25)),
    tags: ['tea', 'black', 'india', 'organic'],
    variants: [1, 2, 3, 4].map(variant),
  };
}

function shuffled(items: readonly string[]): string[] {
  const random = seededRandom(1);
  const ranked = items.map((item) => ({ item, rank: random.fraction() }));
  return ranked.sort((a, b) => a.rank - b.rank).map(({ item }) => item);
}

const cache = await openCache(process.argv[2] ?? '');
const sequential = Array.from({ length: KEYS }, (_, index) => flatten(keyText(index)));
const orders = { sequential, random: shuffled(sequential) };
/** The value of every key. It changes with each pass of writes, so that a lost write shows. */
let current: Value = '';
let writePasses = 0;

function setAll(keys: readonly string[]): void {
  const pass = ++writePasses;
  const value = USES_OBJECTS ? productOf(pass) : flatten(String(pass).padEnd(VALUE_BYTES, '.'));
  for (let index = 0; index < keys.length; index++) {
    if (!cache.set(keys[index] as string, value)) throw new Error(`${keys[index]} was not stored`);
  }
  current = value;
}

/** Checks only lengths: comparing the contents would cost a tenth as much as the call. */
function getAll(keys: readonly string[]): void {
  for (let index = 0; index < keys.length; index++) {
    const value = cache.get(keys[index] as string) as Value | undefined;
    if (value?.length !== VALUE_BYTES) throw new Error(`${keys[index]} is missing or truncated`);
  }
}

function verifyAll(): void {
  const wrong = sequential.find((key) => !isDeepStrictEqual(cache.get(key), current));
  if (wrong !== undefined) throw new Error(`${wrong} does not have the value last written`);
}

function measure({ command, order, measuredMs }: Measurement): number {
  const runPass = command === 'get' ? getAll : setAll;
  const start = process.cpuUsage();
  let calls = 0;
  let cpuUs = 0;
  while (cpuUs < measuredMs * 1000) {
    runPass(orders[order]);
    calls += KEYS;
    const { user, system } = process.cpuUsage(start);
    cpuUs = user + system;
  }
  verifyAll();
  return (cpuUs * 1000) / calls;
}

for (let pass = 0; pass < WARM_UP_PASSES; pass++) setAll(sequential);
getAll(sequential);
process.on('message', (measurement: Measurement) => process.send?.(measure(measurement)));
process.send?.(0);
