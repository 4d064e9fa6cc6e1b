/**
 * A request of node:http whose body counts toward the thread's memory for connections.
 *
 * node:http parses all that it has read, also while a request is paused or waits for its turn. It
 * would queue an object for each chunk, which takes hundreds of bytes however short the chunk is.
 * So the chunks that cannot be passed on at once are packed into one.
 */
import type { Evictable, SessionMemory } from '../../../pipeline/sessions/sessionMemory.js';
import { FrameWriter } from '../../../protocol/frameWriter.js';
import { type Principal, UNAUTHENTICATED } from '../../../security/principal.js';
import { MAX_HEADER_BYTES } from '../../http/exchange.js';
import { IncomingMessage } from '../nodeHttp.js';

export class PackedRequest extends IncomingMessage implements Evictable {
  /** Set before the body arrives. */
  memory: SessionMemory | undefined;
  /** Set when the request is handled. */
  reader: Pick<Evictable, 'principal' | 'memoryBytes'> | undefined;
  #backlog: FrameWriter | undefined;
  #hasEnded = false;
  #receivedBytes = 0;

  get principal(): Principal {
    return this.reader?.principal ?? UNAUTHENTICATED;
  }

  get memoryBytes(): number {
    const unreadBytes = this.readableLength + (this.#backlog?.bytes.length ?? 0);
    return unreadBytes + (this.reader?.memoryBytes ?? 0);
  }

  evict(): void {
    this.socket.destroy();
  }

  override push(chunk: Buffer | null): boolean {
    if (chunk !== null) this.#count(chunk.length);
    if (this.#backlog === undefined && (chunk === null || this.readableLength === 0))
      return super.push(chunk);
    if (chunk === null) this.#hasEnded = true;
    else {
      this.#backlog ??= new FrameWriter(chunk.length);
      this.#backlog.data(chunk);
    }
    return false;
  }

  /** A body that is no larger than the headers may be is not worth the bookkeeping. */
  #count(bytes: number): void {
    const wasSmall = this.#receivedBytes <= MAX_HEADER_BYTES;
    this.#receivedBytes += bytes;
    if (this.#receivedBytes <= MAX_HEADER_BYTES || this.memory === undefined) return;
    if (wasSmall) this.once('close', this.memory.add(this));
    this.memory.onBuffered(wasSmall ? this.#receivedBytes : bytes);
  }

  /** A flowing stream calls this until it returns null, so the backlog follows the queued chunk. */
  override read(size?: number): Buffer | null {
    const chunk = super.read(size) as Buffer | null;
    const backlog = this.#backlog;
    if (backlog === undefined || chunk !== null || this.readableLength > 0) return chunk;
    this.#backlog = undefined;
    super.push(Buffer.from(backlog.bytes.buffer, 0, backlog.at));
    if (this.#hasEnded) super.push(null);
    return super.read(size) as Buffer | null;
  }
}
