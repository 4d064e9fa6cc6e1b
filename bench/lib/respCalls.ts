/** Sends commands to a Redis port, and parses their replies. */
import { once } from 'node:events';
import { connect } from 'node:net';

type Command = readonly string[];
/** Null for an absent value. */
export type Reply = string | null;
export type Pipeline = (commands: readonly Command[]) => Promise<Reply[]>;

/** The words must be ASCII. */
export function encodeCommands(commands: readonly Command[]): Buffer {
  let text = '';
  for (const words of commands) {
    text += `*${words.length}\r\n`;
    for (const word of words) text += `$${word.length}\r\n${word}\r\n`;
  }
  return Buffer.from(text, 'latin1');
}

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
      socket.write(encodeCommands(commands));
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

/** Runs one command on a connection of its own. */
export async function call(port: number, ...command: string[]): Promise<string> {
  return (await withPipeline(port, (pipeline) => pipeline([command])))[0] ?? '';
}
