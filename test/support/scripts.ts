import { seededRandom } from '../../src/base/random.js';
import { error, ReplyError, type RespVersion } from '../../src/protocol/resp/reply.js';
import { ReplyWriter } from '../../src/protocol/resp/replyWriter.js';
import { Script } from '../../src/redis/engine/script.js';
import { ScriptEngine } from '../../src/redis/scripting/scriptEngine.js';
import { seed } from './seed.js';
import { TestKeyspace } from './testKeyspace.js';

export interface ScriptOptions {
  /** By default, an empty one. */
  readonly keyspace?: TestKeyspace;
  readonly keys?: readonly string[];
  readonly values?: readonly (string | Uint8Array)[];
  readonly isReadOnly?: boolean;
  readonly version?: RespVersion;
}

/** Returns the encoded reply as Latin-1. Throws `CallAborted`. */
export type RunScript = (script: string | Uint8Array, options?: ScriptOptions) => string;

/** Lays the words out as the core's parser does: a table of 16 bytes for each, and their bytes. */
function argumentsOf(words: readonly Buffer[]): Script {
  const tableBytes = 16 * words.length;
  const text = Buffer.concat(words);
  const memory = Buffer.alloc(tableBytes + 4 * Math.ceil(text.length / 4));
  text.copy(memory, tableBytes);
  let at = tableBytes;
  for (const [n, { length }] of words.entries()) {
    memory.writeUInt32LE(at, 16 * n);
    memory.writeUInt32LE(length, 16 * n + 4);
    at += length;
  }
  return new Script(memory).select(0, 0, words.length);
}

export async function scriptRunner(): Promise<RunScript> {
  const engine = await ScriptEngine.load(seededRandom(seed));
  const bytesOf = (word: string | Uint8Array): Buffer => Buffer.from(word);
  const shared = new TestKeyspace();
  return (script, options = {}) => {
    const { keyspace = shared, isReadOnly = false, version = 2 } = options;
    if (keyspace === shared) shared.rig.clear();
    const keys = (options.keys ?? []).map(bytesOf);
    const values = (options.values ?? []).map(bytesOf);
    const args = argumentsOf([
      ...['eval', script, `${keys.length}`].map(bytesOf),
      ...keys,
      ...values,
    ]);
    return keyspace.transact((host) => {
      const output = new ReplyWriter(version);
      try {
        engine.run(host, args, isReadOnly, output);
      } catch (thrown) {
        if (!(thrown instanceof ReplyError)) throw thrown;
        output.write(error(thrown.message));
      }
      return Buffer.from(output.frame()).toString('latin1');
    });
  };
}
