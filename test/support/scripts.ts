import { seededRandom } from '../../src/base/random.js';
import { error, ReplyError, type RespVersion } from '../../src/protocol/resp/reply.js';
import { encodeReply } from '../../src/protocol/resp/replyWriter.js';
import type { Keyspace } from '../../src/redis/datatypes/keyspace.js';
import { ScriptEngine } from '../../src/redis/scripting/scriptEngine.js';
import { MemoryKeyspace } from './memoryKeyspace.js';
import { seed } from './seed.js';

export interface ScriptOptions {
  readonly keyspace?: Keyspace;
  readonly keys?: readonly string[];
  readonly values?: readonly (string | Uint8Array)[];
  readonly isReadOnly?: boolean;
  readonly version?: RespVersion;
}

/** Returns the encoded reply as Latin-1. Throws `CallAborted`. */
export type RunScript = (script: string | Uint8Array, options?: ScriptOptions) => string;

export async function scriptRunner(): Promise<RunScript> {
  const engine = await ScriptEngine.load(seededRandom(seed));
  const bytesOf = (word: string | Uint8Array): Buffer => Buffer.from(word);
  return (script, options = {}) => {
    const { keyspace = new MemoryKeyspace(), isReadOnly = false, version = 2 } = options;
    const keys = (options.keys ?? []).map(bytesOf);
    const values = (options.values ?? []).map(bytesOf);
    try {
      const reply = engine.run(keyspace, { script: bytesOf(script), keys, values, isReadOnly });
      return Buffer.from(encodeReply(reply, version)).toString('latin1');
    } catch (thrown) {
      if (!(thrown instanceof ReplyError)) throw thrown;
      return Buffer.from(encodeReply(error(thrown.message), version)).toString('latin1');
    }
  };
}
