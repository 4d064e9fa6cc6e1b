/** Help and completion, from the node's reply to COMMAND DOCS. */
import { didYouMean } from '../base/suggestion.js';
import { toLatin1 } from '../protocol/text.js';
import type { Reply } from './replies.js';

interface CommandDoc {
  /** Upper case, with a space before a subcommand. */
  readonly name: string;
  readonly summary: string;
  readonly group: string;
}

const stringOf = (reply: Reply | undefined): string =>
  reply instanceof Uint8Array ? toLatin1(reply) : '';

/** RESP2 has a map as a list in which names and values alternate. */
function mapOf(reply: Reply | undefined): Map<string, Reply> {
  const items = Array.isArray(reply) ? reply : [];
  const map = new Map<string, Reply>();
  for (let at = 0; at < items.length; at += 2) map.set(stringOf(items[at]), items[at + 1] ?? null);
  return map;
}

function docsOf(reply: Reply | undefined): CommandDoc[] {
  return [...mapOf(reply)].flatMap(([name, value]) => {
    const fields = mapOf(value);
    const summary = stringOf(fields.get('summary'));
    const group = stringOf(fields.get('group'));
    const doc = { name: name.replace('|', ' ').toUpperCase(), summary, group };
    return [doc, ...docsOf(fields.get('subcommands'))];
  });
}

export class CommandDocs {
  readonly #commands: readonly CommandDoc[];

  constructor(reply: Reply) {
    this.#commands = docsOf(reply).sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  /** The names that start with `line`, in its case. Subcommands count once it has a space. */
  complete(line: string): string[] {
    const start = line.toUpperCase();
    const names = this.#commands
      .map(({ name }) => name)
      .filter((name) => name.startsWith(start) && name.includes(' ') === start.includes(' '));
    const inCase = (rest: string): string => (line === start ? rest : rest.toLowerCase());
    return names.map((name) => line + inCase(name.slice(line.length)));
  }

  /** One sentence on the command that `line` starts with, if it is known. */
  summaryOf(line: string): string | undefined {
    const start = `${line.trimStart().toUpperCase()} `;
    const doc = this.#commands.filter(({ name }) => start.startsWith(`${name} `)).at(-1);
    return doc && `${doc.name}: ${doc.summary}`;
  }

  /** `topic` is a command, `@` and a group, or empty. Undefined if there is no such topic. */
  help(topic: string): string[] | undefined {
    if (topic === '') {
      return [
        'Type a Redis command, such as SET greeting "hello world". Tab completes its name.',
        'HELP COMMAND describes a command, and HELP @GROUP lists those of a group:',
        ...[...new Set(this.#commands.map(({ group }) => `  @${group}`))].sort(),
      ];
    }
    const wanted = topic.toUpperCase();
    const docs = this.#commands.filter(
      ({ name, group }) =>
        `@${group.toUpperCase()}` === wanted || `${name} `.startsWith(`${wanted} `),
    );
    if (docs.length === 0) return undefined;
    const width = Math.max(...docs.map(({ name }) => name.length));
    return docs.map(({ name, summary }) => `${name.padEnd(width)}  ${summary}`);
  }

  /** A suffix for the message about an unknown topic, or an empty string. */
  suggestionFor(topic: string): string {
    const names = this.#commands.map(({ name }) => name);
    return didYouMean(topic, names);
  }
}
