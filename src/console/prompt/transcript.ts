/** The state of the prompt. It outlives the page, but not the login, and is never stored. */
import { messageOf } from '../../base/errors.js';
import { linesOf, nameOf, Prompt, parseLine, type Result } from '../../prompt/prompt.js';
import { textOf } from '../../prompt/replies.js';
import { RESP_MEDIA_TYPE } from '../../protocol/http/httpRoutes.js';
import { authorization, request } from '../api/http.js';
import { Store } from '../store.js';

const MAX_ENTRIES = 200;
const MAX_STRING_BYTES = 16 * 1024;
const MAX_OUTPUT_LENGTH = 64 * 1024;

export interface Entry {
  readonly id: number;
  readonly label: string;
  readonly line: string;
  /** Undefined while the command runs. */
  readonly output?: string;
  readonly isError?: boolean;
}

async function post(path: string, body: Uint8Array<ArrayBuffer>): Promise<Uint8Array> {
  const headers = { 'content-type': RESP_MEDIA_TYPE };
  const response = await request(path, { method: 'POST', headers, body });
  return new Uint8Array(await response.arrayBuffer());
}

function outputOf(result: Result): string {
  let output = '';
  for (const line of linesOf(result, MAX_STRING_BYTES)) {
    if (output.length > MAX_OUTPUT_LENGTH) return `${output}(the rest is not shown)`;
    output += `${line}\n`;
  }
  return output.slice(0, -1);
}

export class Transcript {
  readonly prompt = new Prompt(post);
  readonly entries = new Store<readonly Entry[]>([]);
  /** The lines that were entered, the latest first. */
  history: readonly string[] = [];
  #lastId = 0;

  /** The question to ask before `line` runs, if it deletes many keys. */
  questionFor(line: string): string | undefined {
    const question = new Map([
      ['FLUSHALL', 'Delete the keys of all databases?'],
      ['FLUSHDB', `Delete all keys of database ${this.prompt.database}?`],
    ]);
    try {
      return question.get(nameOf(parseLine(new TextEncoder().encode(line))));
    } catch {
      // Running it reports the error.
      return undefined;
    }
  }

  /** Resolves to whether the line has succeeded. Never rejects. */
  async run(line: string): Promise<boolean> {
    const { entries } = this;
    this.history = [line, ...this.history.filter((it) => it !== line)].slice(0, MAX_ENTRIES);
    if (line.trim().toUpperCase() === 'CLEAR') {
      entries.set([]);
      return true;
    }
    const entry = { id: ++this.#lastId, label: this.prompt.label, line };
    entries.set([...entries.get().slice(-MAX_ENTRIES), entry]);
    const finished = { ...entry, ...(await this.#execute(line)) };
    entries.set(entries.get().map((it) => (it === entry ? finished : it)));
    return !finished.isError;
  }

  async #execute(line: string): Promise<Pick<Entry, 'output' | 'isError'>> {
    try {
      const result = await this.prompt.run(parseLine(new TextEncoder().encode(line)));
      return { output: outputOf(result), isError: textOf(result.reply, 'error') !== undefined };
    } catch (error) {
      return { output: `(error) ${messageOf(error)}`, isError: true };
    }
  }
}

export const transcript = new Store(new Transcript());

authorization.subscribe(() => transcript.set(new Transcript()));
