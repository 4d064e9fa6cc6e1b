/** The load of `full.ts`: cache-aside with Zipf-distributed keys and values of 1 KB, over RESP. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { seededRandom } from '../../src/base/random.js';
import { keyText } from '../lib/workload.js';
import { zipfRanks } from '../lib/zipf.js';

const KEYS = 400_000;
const SKEW = 0.99;
const PADDING = 'v'.repeat(1000 - keyText(0).length);
const PIPELINE_DEPTH = 200;
const MEASURED_READS = 40_000;
/** All measurements read the same keys, so that the sampling error cancels out in a difference. */
const MEASUREMENT_SEED = 1;
const LOAD_SEED = 2;

type Command = readonly string[];
/** Null for an absent value. */
export type Reply = string | null;
export type Pipeline = (commands: readonly Command[]) => Promise<Reply[]>;

const encode = (command: Command): string =>
  `*${command.length}\r\n${command.map((part) => `$${part.length}\r\n${part}\r\n`).join('')}`;

/**
 * Moves the complete replies at the start of `text` to `replies`, and returns the rest. An error
 * reply is also added to `errors`, and throws if that is not given.
 */
export function parseReplies(text: string, replies: Reply[], errors?: string[]): string {
  let at = 0;
  for (let end = text.indexOf('\r\n'); end >= 0; end = text.indexOf('\r\n', at)) {
    const line = text.slice(at + 1, end);
    if (text[at] === '-') {
      if (errors === undefined) throw new Error(`the server responded: ${line}`);
      errors.push(line);
    }
    const isBulk = text[at] === '$' && line !== '-1';
    const next = end + 2 + (isBulk ? Number(line) + 2 : 0);
    if (next > text.length) break;
    if (isBulk) replies.push(text.slice(end + 2, next - 2));
    else replies.push(text[at] === '$' ? null : line);
    at = next;
  }
  return text.slice(at);
}

/** Runs `use` on a connection, for commands whose replies are not arrays. An error reply throws. */
export async function withPipeline<T>(
  port: number,
  use: (pipeline: Pipeline) => Promise<T>,
): Promise<T> {
  const socket = connect({ port, host: '127.0.0.1', noDelay: true }).setEncoding('latin1');
  await once(socket, 'connect');
  const chunks: AsyncIterator<string> = socket[Symbol.asyncIterator]();
  try {
    return await use(async (commands) => {
      socket.write(commands.map(encode).join(''), 'latin1');
      const replies: Reply[] = [];
      for (let rest = ''; replies.length < commands.length; ) {
        const chunk = await chunks.next();
        if (chunk.done) throw new Error('the server closed the connection');
        rest = parseReplies(rest + chunk.value, replies);
      }
      return replies;
    });
  } finally {
    socket.destroy();
  }
}

/** Reads a pipeline of keys, checks their values, and returns the keys that missed. */
async function read(pipeline: Pipeline, nextRank: () => number): Promise<string[]> {
  const keys = Array.from({ length: PIPELINE_DEPTH }, () => keyText(nextRank()));
  const values = await pipeline(keys.map((key) => ['GET', key]));
  return keys.filter((key, n) => {
    const value = values[n];
    if (value !== null && value !== key + PADDING) throw new Error(`${key} has a wrong value`);
    return value === null;
  });
}

/** The percentage of reads that hit. They refill nothing. */
export function measureHits(port: number): Promise<number> {
  const nextRank = zipfRanks(KEYS, SKEW, seededRandom(MEASUREMENT_SEED));
  return withPipeline(port, async (pipeline) => {
    let misses = 0;
    for (let n = 0; n < MEASURED_READS; n += PIPELINE_DEPTH)
      misses += (await read(pipeline, nextRank)).length;
    return 100 * (1 - misses / MEASURED_READS);
  });
}

/** An application that stores each key that it has missed. All send the same sequence of reads. */
export class CacheAside {
  readonly #nextRank = zipfRanks(KEYS, SKEW, seededRandom(LOAD_SEED));

  run(port: number, reads: number): Promise<void> {
    return withPipeline(port, async (pipeline) => {
      for (let n = 0; n < reads; n += PIPELINE_DEPTH) {
        const missed = new Set(await read(pipeline, this.#nextRank));
        await pipeline([...missed].map((key) => ['SET', key, key + PADDING]));
      }
    });
  }
}
