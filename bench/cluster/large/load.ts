/** The data and the clients of the `large` benchmark, over RESP. */
import { once } from 'node:events';
import { connect } from 'node:net';
import type { Histogram } from 'hdr-histogram-js';
import { seededRandom } from '../../../src/base/random.js';
import { LatencyCounts } from '../../../src/cli/bench/latencies.js';
import { Connection } from '../../commands/connection.js';
import { encodeCommands, parseReplies, type Reply, withPipeline } from '../../lib/respCalls.js';
import { keyText, VALUE_BYTES, writeKey } from '../../lib/workload.js';
import { zipfRanks } from '../../lib/zipf.js';

/** The batch size that the documentation of Redis suggests for pipelines. */
const LOAD_DEPTH = 10_000;
const READ_DEPTH = 1_000;
const MEASURED_READS = 40_000;
const REQUESTS_PER_MS = 2;
const REQUESTS_PER_WRITE = 10;
const SKEW = 0.99;
const SILENCE_TIMEOUT_MS = 60_000;
const FIELDS = ['a', 'b', 'c', 'd', 'e'];
/** Random, because Redis compresses the values in a snapshot. */
const randomText = (bytes: number): string =>
  Buffer.from(crypto.getRandomValues(new Uint8Array(bytes)))
    .toString('base64')
    .slice(0, bytes);
const FIELD_BYTES = VALUE_BYTES / FIELDS.length;
const ENTRIES = FIELDS.flatMap((it) => [it, randomText(FIELD_BYTES)]);

/** Numbered keys with 100 bytes each, as strings or as hashes of five fields. */
export class DataSet {
  readonly count: number;
  readonly #value: string;
  readonly #hasHashes: boolean;
  readonly #random = seededRandom(1);
  readonly #nextRank: (() => number) | undefined;
  #loaded = 0;

  constructor(count: number, hasHashes: boolean, isSkewed: boolean, stringBytes = VALUE_BYTES) {
    this.#value = randomText(stringBytes);
    this.count = count;
    this.#hasHashes = hasHashes;
    this.#nextRank = isSkewed ? zipfRanks(count, SKEW, this.#random) : undefined;
  }

  readonly read = (key: number): string[] =>
    this.#hasHashes ? ['HGET', keyText(key), 'a'] : ['GET', keyText(key)];

  readonly write = (key: number): string[] =>
    this.#hasHashes ? ['HSET', keyText(key), ...ENTRIES] : ['SET', keyText(key), this.#value];

  readonly nextKey = (): number =>
    this.#nextRank?.() ?? this.#random.below(Math.max(1, this.#loaded));

  /** Stores all keys through one connection. Only the keys are encoded anew for each batch. */
  async load(port: number): Promise<void> {
    const command = encodeCommands([this.write(0)]);
    const keyAt = command.indexOf(keyText(0));
    const batch = Buffer.alloc(LOAD_DEPTH * command.length, command);
    const connection = await Connection.open(port);
    try {
      while (this.#loaded < this.count) {
        const count = Math.min(LOAD_DEPTH, this.count - this.#loaded);
        for (let n = 0; n < count; n++)
          writeKey(batch, n * command.length + keyAt, this.#loaded + n);
        await connection.send(batch.subarray(0, count * command.length), count);
        this.#loaded += count;
      }
    } finally {
      connection.close();
    }
  }

  /** Reads keys and stores those that miss, so that full nodes learn which are popular. */
  warm(port: number, reads: number): Promise<void> {
    return withPipeline(port, async (pipeline) => {
      for (let n = 0; n < reads; n += READ_DEPTH) {
        const keys = Array.from({ length: READ_DEPTH }, this.nextKey);
        const values = await pipeline(keys.map(this.read));
        await pipeline(keys.filter((_, at) => values[at] === null).map(this.write));
      }
    });
  }

  /** The percentage of reads that hit. They refill nothing. */
  measureHits(port: number): Promise<number> {
    const keys = Array.from({ length: MEASURED_READS }, this.nextKey);
    return withPipeline(port, async (pipeline) => {
      let hits = 0;
      for (let n = 0; n < keys.length; n += READ_DEPTH) {
        const values = await pipeline(keys.slice(n, n + READ_DEPTH).map(this.read));
        hits += values.filter((value) => value !== null).length;
      }
      return (100 * hits) / keys.length;
    });
  }
}

export interface ClientResult {
  /** How long the event took. */
  readonly seconds: number;
  readonly latencies: Histogram;
  readonly misses: number;
  /** The error replies. */
  readonly errors: readonly string[];
}

/**
 * Sends requests at a fixed rate while `event` runs. The loop is open and a latency counts from
 * when the request was due, so a stall is charged to every request that it delays.
 */
export async function withClient(
  port: number,
  data: DataSet,
  event: () => Promise<unknown>,
): Promise<ClientResult> {
  const socket = connect({ port, host: '127.0.0.1', noDelay: true }).setEncoding('latin1');
  await once(socket, 'connect');
  socket.setTimeout(SILENCE_TIMEOUT_MS, () => socket.destroy(new Error('a reply is missing')));
  const counts = new LatencyCounts();
  const errors: string[] = [];
  const startMs = performance.now();
  let [sent, received, misses, rest] = [0, 0, 0, ''];
  const timer = setInterval(() => {
    const commands = [];
    for (const due = (performance.now() - startMs) * REQUESTS_PER_MS; sent <= due; sent++)
      commands.push((sent % REQUESTS_PER_WRITE === 0 ? data.write : data.read)(data.nextKey()));
    socket.write(encodeCommands(commands));
  }, 1);
  socket.on('data', (chunk: string) => {
    const replies: Reply[] = [];
    rest = parseReplies(rest + chunk, replies, errors);
    const elapsedMs = performance.now() - startMs;
    for (const reply of replies) {
      counts.record(elapsedMs - received++ / REQUESTS_PER_MS, 1);
      if (reply === null) misses++;
    }
  });
  const closed = once(socket, 'close').then(() => {
    throw new Error('the server closed the connection of the client');
  });
  try {
    await Promise.race([event(), closed]);
    const seconds = (performance.now() - startMs) / 1000;
    clearInterval(timer);
    while (received < sent) await Promise.race([once(socket, 'data'), closed]);
    return { seconds, latencies: counts.histogram(), misses, errors };
  } finally {
    clearInterval(timer);
    socket.destroy();
  }
}
