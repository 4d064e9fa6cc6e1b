import { seededRandom } from '../../src/base/random.js';
import { FrameWriter } from '../../src/protocol/frameWriter.js';
import { ArgumentReader, writeCommand } from '../../src/protocol/resp/command.js';
import { error, ReplyError, type RespVersion } from '../../src/protocol/resp/reply.js';
import { ReplyWriter } from '../../src/protocol/resp/replyWriter.js';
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

export async function scriptRunner(): Promise<RunScript> {
  const engine = await ScriptEngine.load(seededRandom(seed));
  const bytesOf = (word: string | Uint8Array): Buffer => Buffer.from(word);
  const shared = new TestKeyspace();
  return (script, options = {}) => {
    const { keyspace = shared, isReadOnly = false, version = 2 } = options;
    if (keyspace === shared) shared.rig.clear();
    const keys = (options.keys ?? []).map(bytesOf);
    const values = (options.values ?? []).map(bytesOf);
    const command = new FrameWriter();
    writeCommand(command, [...keys, ...values]);
    const counts = { keyCount: keys.length, valueCount: values.length };
    return keyspace.transact((host) => {
      const args = new ArgumentReader().reset(command.bytes, 0, command.at);
      const output = new ReplyWriter(version);
      try {
        const { view } = command;
        engine.run(host, { script: bytesOf(script), args, view, ...counts, isReadOnly }, output);
      } catch (thrown) {
        if (!(thrown instanceof ReplyError)) throw thrown;
        output.write(error(thrown.message));
      }
      return Buffer.from(output.frame()).toString('latin1');
    });
  };
}
