/** Packs messages into datagrams and piggybacks queued broadcasts in the remaining space. */
import { FieldWriter } from '../../base/fields.js';
import type { Channel } from '../transport/channel.js';
import { BODY_MAX } from '../transport/envelope.js';
import type { BroadcastQueue } from './broadcastQueue.js';
import type { MemberList } from './memberList.js';
import { type Message, writeMessage } from './message.js';

/** Encodes a message into a new buffer. */
export function encodeMessage(message: Message): Uint8Array {
  const writer = new FieldWriter();
  writeMessage(writer, message);
  return writer.toBytes();
}

/** Builds and sends gossip datagrams. */
export class PacketWriter {
  readonly #channel: Channel;
  readonly #broadcasts: BroadcastQueue;
  readonly #memberList: MemberList;
  readonly #writer = new FieldWriter();
  readonly #append = (bytes: Uint8Array): void => this.#writer.raw(bytes);

  constructor(channel: Channel, broadcasts: BroadcastQueue, memberList: MemberList) {
    this.#channel = channel;
    this.#broadcasts = broadcasts;
    this.#memberList = memberList;
  }

  /** Sends `messages`, which must fit in one datagram, with any broadcasts that also fit. */
  send(endpoint: string, ...messages: Message[]): void {
    const writer = this.#writer;
    writer.clear();
    for (const message of messages) writeMessage(writer, message);
    this.#broadcasts.fill(BODY_MAX - writer.length, this.#memberList.presentCount, this.#append);
    if (writer.length > 0) this.#channel.send(endpoint, writer.view());
  }
}
