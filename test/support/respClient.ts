/** A RESP2 and RESP3 client that hides nothing: tests see each reply's types and exact bytes. */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';

export type RespArgument = string | number | bigint | Uint8Array;
export type RespCommand = readonly RespArgument[];

export interface RespFrame {
  /** The first byte, such as `$`. */
  readonly type: string;
  /** All bytes of the frame, as Latin-1. */
  readonly raw: string;
  /** The content of a scalar, as Latin-1; null for nulls and aggregates. */
  readonly text: string | null;
  /** The elements of an aggregate. Keys and values of a map alternate. */
  readonly items?: readonly RespFrame[];
}

export type RespValue = null | string | number | boolean | Error | RespValue[];

/** Strings are sent as UTF-8. */
export function encodeCommand(command: RespCommand): Buffer {
  const parts = command.map((argument) => {
    const bytes = Buffer.from(argument instanceof Uint8Array ? argument : String(argument));
    return `$${bytes.length}\r\n${bytes.toString('latin1')}\r\n`;
  });
  return Buffer.from(`*${command.length}\r\n${parts.join('')}`, 'latin1');
}

/** Parses the frame at `start` of Latin-1 text. Returns undefined if it is incomplete. */
export function parseFrame(input: string, start = 0): RespFrame | undefined {
  const lineEnd = input.indexOf('\r\n', start);
  if (lineEnd < 0) return undefined;
  const type = input.charAt(start);
  const line = input.slice(start + 1, lineEnd);
  let end = lineEnd + 2;
  if (type === '_' || ('$*'.includes(type) && line === '-1')) {
    return { type, raw: input.slice(start, end), text: null };
  }
  if ('+-:,#('.includes(type)) return { type, raw: input.slice(start, end), text: line };
  if (!'$=!*~>%'.includes(type) || !/^\d+$/.test(line)) {
    throw new Error(`not RESP: ${JSON.stringify(input.slice(start, start + 80))}`);
  }
  if ('$=!'.includes(type)) {
    const textEnd = end + Number(line);
    if (input.length < textEnd + 2) return undefined;
    return { type, raw: input.slice(start, textEnd + 2), text: input.slice(end, textEnd) };
  }
  const items: RespFrame[] = [];
  for (let left = Number(line) * (type === '%' ? 2 : 1); left > 0; left--) {
    const item = parseFrame(input, end);
    if (item === undefined) return undefined;
    items.push(item);
    end += item.raw.length;
  }
  return { type, raw: input.slice(start, end), text: null, items };
}

/** Drops the types: aggregates become flat arrays, strings are UTF-8, and errors `Error`s. */
export function plainValue({ type, text, items }: RespFrame): RespValue {
  if (items !== undefined) return items.map(plainValue);
  if (text === null) return null;
  if (type === ':' || type === ',') return Number(text.replace('inf', 'Infinity'));
  if (type === '#') return text === 't';
  const decoded = Buffer.from(text, 'latin1').toString();
  if (type === '-' || type === '!') return new Error(decoded);
  return type === '=' ? decoded.slice('txt:'.length) : decoded;
}

export class RespClient {
  readonly socket: Socket;
  /** Resolves when the connection has closed. */
  readonly closed: Promise<void>;
  #input = '';
  #isClosed = false;
  #wake = (): void => {};

  /** Takes a connected socket, which may be a TLS socket. */
  constructor(socket: Socket) {
    this.socket = socket;
    socket.on('data', (chunk: Buffer) => {
      this.#input += chunk.toString('latin1');
      this.#wake();
    });
    // A reset is followed by `close`, which `read` reports.
    socket.on('error', () => {});
    this.closed = new Promise((resolve) => {
      socket.once('close', () => {
        this.#isClosed = true;
        this.#wake();
        resolve();
      });
    });
  }

  /** Sends nothing for version 2, and `HELLO 3` for version 3. */
  static async connect(port: number, version: 2 | 3 = 2, host = '127.0.0.1'): Promise<RespClient> {
    const socket = connect({ port, host, noDelay: true });
    await once(socket, 'connect');
    const client = new RespClient(socket);
    const hello = version === 3 ? await client.call('HELLO', 3) : undefined;
    if (hello instanceof Error) throw hello;
    return client;
  }

  /** Returns the next frame, reply or push. One reader at a time. Throws after a close. */
  async read(): Promise<RespFrame> {
    for (;;) {
      const frame = parseFrame(this.#input);
      if (frame !== undefined) {
        this.#input = this.#input.slice(frame.raw.length);
        return frame;
      }
      if (this.#isClosed) throw new Error('the connection closed before a complete reply');
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }

  /** Sends all commands in one write, and reads one frame for each. */
  async pipeline(commands: readonly RespCommand[]): Promise<RespFrame[]> {
    this.socket.write(Buffer.concat(commands.map(encodeCommand)));
    const frames: RespFrame[] = [];
    while (frames.length < commands.length) frames.push(await this.read());
    return frames;
  }

  /** Returns the reply as `plainValue` does: an error reply is returned, not thrown. */
  async call(...command: RespArgument[]): Promise<RespValue> {
    this.socket.write(encodeCommand(command));
    return plainValue(await this.read());
  }

  /** Returns the bytes of the reply, as Latin-1. */
  async raw(...command: RespArgument[]): Promise<string> {
    this.socket.write(encodeCommand(command));
    return (await this.read()).raw;
  }

  close(): Promise<void> {
    this.socket.destroy();
    return this.closed;
  }
}
