/**
 * A pipelined connection to Redis. It speaks RESP2, as every version and every proxy does, and
 * sends the commands of one tick in one write.
 *
 * A general client takes longer for a command than the rest of the import takes for a key (`npm run
 * bench -- import`).
 */
import { connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { messageOf } from '../../base/errors.js';
import { Fifo } from '../../base/fifo.js';
import { isIp } from '../../base/hosts.js';
import { withResolvers } from '../../base/promises.js';
import { KIB, MIB } from '../../base/sizes.js';
import { systemTimers, type Timer } from '../../base/timers.js';
import { withTrustAnchors } from '../../base/trustAnchors.js';
import { DisconnectedError, OrlopError } from '../../protocol/errors.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { ARRAY, BULK, writeCommand } from '../../protocol/resp/command.js';

export interface SourceOptions {
  readonly url: URL;
  /** Used if the URL has no password. */
  readonly password: string | undefined;
  /** PEM, for `rediss://`. */
  readonly ca: string | undefined;
  readonly timeoutMs: number;
}

export type Command = readonly (string | Buffer)[];

/** An error reply of the source, such as NOPERM. */
export class SourceError extends OrlopError {
  /** The first word of the reply. */
  readonly prefix: string;
  readonly reply: string;

  constructor(command: string, reply: string) {
    super('SOURCE_REFUSED', `Redis refused ${command}: ${reply}`);
    this.reply = reply;
    this.prefix = reply.split(' ', 1)[0] ?? '';
  }
}

const CR = 0x0d;
const PLUS = 0x2b;
const MINUS = 0x2d;
const ZERO = 0x30;
const COLON = 0x3a;
const MAX_LINE_BYTES = 64 * KIB;
/** The default limit of Redis. */
const MAX_BULK_BYTES = 512 * MIB;

type Pending = ReturnType<typeof withResolvers<unknown[]>> & {
  /** Of the commands. */
  readonly names: readonly unknown[];
  readonly replies: unknown[];
};

const bytesOf = (word: string | Buffer) => (typeof word === 'string' ? Buffer.from(word) : word);

/** NaN unless the bytes are decimal. It makes no string, as every element has a length. */
function integerAt(bytes: Buffer, start: number, end: number): number {
  const sign = bytes[start] === MINUS ? -1 : 1;
  let value = 0;
  for (let at = sign < 0 ? start + 1 : start; at < end; at++) {
    const digit = (bytes[at] as number) - ZERO;
    value = digit >= 0 && digit <= 9 ? 10 * value + digit : Number.NaN;
  }
  return sign * value;
}

export class RespConnection {
  /** Resolves when commands may be sent, and for TLS when the certificate has been verified. */
  readonly opened: Promise<unknown>;
  /** Gets the payload of each message of a subscription. */
  onMessage: ((payload: unknown) => void) | undefined;
  readonly #options: SourceOptions;
  readonly #socket: Socket;
  readonly #pending = new Fifo<Pending>();
  readonly #output = new FrameWriter();
  /** The input that has not been parsed, and how many more bytes it needs at least. */
  #input: Buffer[] = [];
  #missingBytes = 0;
  /** The arrays that lack elements, the innermost last. */
  readonly #arrays: { readonly items: unknown[]; readonly length: number }[] = [];
  #watchdog: Timer | undefined;
  #failure: Error | undefined;

  constructor(options: SourceOptions) {
    const { url } = options;
    const ca = options.ca && withTrustAnchors(options.ca);
    const host = url.hostname.replace(/^\[|\]$/g, '');
    const address = { host, port: Number(url.port || 6379) };
    const isTls = url.protocol === 'rediss:';
    const tls = { ...address, ...(ca && { ca }), ...(isIp(host) ? {} : { servername: host }) };
    this.#options = options;
    this.opened = this.send([]);
    this.#socket = (isTls ? connectTls(tls) : connect(address))
      .setNoDelay()
      .once(isTls ? 'secureConnect' : 'connect', () => this.#pending.shift()?.resolve([]))
      .on('data', (chunk: Buffer) => this.#receive(chunk))
      .on('error', (error) => this.close(messageOf(error)))
      .on('close', () => this.close());
  }

  /**
   * Resolves to one reply for each command: a `Buffer` for a bulk string, and a `SourceError` for
   * an error. Rejects with `DisconnectedError`, also if no bytes arrive within the timeout.
   */
  send(commands: Iterable<Command>): Promise<unknown[]> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    const wasFlushed = this.#output.at === 0;
    const names: unknown[] = [];
    for (const command of commands) {
      writeCommand(this.#output, command.map(bytesOf));
      names.push(command[0]);
    }
    if (wasFlushed && names.length > 0) process.nextTick(() => this.#flush());
    if (this.#pending.length === 0) this.#restartWatchdog();
    const { promise, resolve, reject } = withResolvers<unknown[]>();
    this.#pending.push({ promise, resolve, reject, names, replies: [] });
    return promise;
  }

  close(cause = 'connection closed'): void {
    this.#failure ??= new DisconnectedError(`Redis at ${this.#options.url.host}: ${cause}`);
    this.#watchdog?.cancel();
    this.#socket.destroy();
    for (const { reject } of this.#pending.takeAll()) reject(this.#failure);
  }

  #flush(): void {
    this.#socket.write(Buffer.from(this.#output.frame()));
    this.#output.clear(MIB);
  }

  #restartWatchdog(): void {
    const { timeoutMs } = this.#options;
    this.#watchdog?.cancel();
    this.#watchdog = systemTimers.after(timeoutMs, () => {
      if (this.#pending.length > 0) this.close(`no reply within ${timeoutMs} ms`);
    });
  }

  #receive(chunk: Buffer): void {
    this.#restartWatchdog();
    this.#input.push(chunk);
    this.#missingBytes -= chunk.length;
    if (this.#missingBytes > 0) return;
    const bytes = this.#input.length === 1 ? chunk : Buffer.concat(this.#input);
    let at = 0;
    let end = this.#parse(bytes, at);
    for (; end <= bytes.length; end = this.#parse(bytes, at)) at = end;
    this.#input = at === bytes.length ? [] : [bytes.subarray(at)];
    this.#missingBytes = end - bytes.length;
  }

  /** Takes one value or array header. Returns its end, which is beyond `bytes` if it is cut off. */
  #parse(bytes: Buffer, at: number): number {
    let lineEnd = at;
    while (lineEnd < bytes.length && bytes[lineEnd] !== CR) lineEnd++;
    if (lineEnd - at > MAX_LINE_BYTES) return this.#refuseReply();
    const next = lineEnd + 2;
    if (next > bytes.length) return bytes.length + 1;
    const type = bytes[at];
    if (type === PLUS || type === MINUS) {
      const line = bytes.toString('latin1', at + 1, lineEnd);
      const { names = [], replies = [] } = this.#pending.peek() ?? {};
      this.#deliver(type === PLUS ? line : new SourceError(`${names[replies.length]}`, line));
      return next;
    }
    const number = integerAt(bytes, at + 1, lineEnd);
    // The counters of a stream have 64 bits.
    if (type === COLON && Math.abs(number) > Number.MAX_SAFE_INTEGER)
      this.#deliver(BigInt(bytes.toString('latin1', at + 1, lineEnd)));
    else if (type === COLON) this.#deliver(number);
    else if ((type !== BULK && type !== ARRAY) || !(number <= MAX_BULK_BYTES))
      return this.#refuseReply();
    else if (number < 0) this.#deliver(null);
    else if (type === BULK) {
      if (next + number + 2 <= bytes.length) this.#deliver(bytes.subarray(next, next + number));
      return next + number + 2;
    } else if (number === 0) this.#deliver([]);
    else this.#arrays.push({ items: [], length: number });
    return next;
  }

  #refuseReply(): number {
    this.close('its reply is not in the Redis protocol');
    return Number.POSITIVE_INFINITY;
  }

  #deliver(element: unknown): void {
    let reply = element;
    for (let array = this.#arrays.at(-1); array !== undefined; array = this.#arrays.at(-1)) {
      if (array.items.push(reply) < array.length) return;
      reply = this.#arrays.pop()?.items;
    }
    const pending = this.#pending.peek();
    if (this.onMessage !== undefined && Array.isArray(reply) && String(reply[0]) === 'message')
      this.onMessage(reply[2]);
    else if (pending !== undefined && pending.replies.push(reply) === pending.names.length)
      this.#pending.shift()?.resolve(pending.replies);
  }
}
