/** The gossip channel used when the cluster has no keys. */

import { asBuffer } from '../../base/asBuffer.js';
import { type BodyHandler, type Channel, ChannelStats, type Datagrams } from './channel.js';
import {
  clusterTag,
  PACKET_TYPES,
  PLAIN_HEADER_BYTES,
  packetTypeOf,
  senderOf,
  writeEnvelope,
} from './envelope.js';

/** An unencrypted channel, for nodes that are reachable only over loopback. */
export class PlainChannel implements Channel {
  readonly stats = new ChannelStats();
  readonly #datagrams: Datagrams;
  readonly #cluster: number;
  readonly #boot: string;
  #onBody: BodyHandler = () => {};

  constructor(datagrams: Datagrams, cluster: string, bootId: string) {
    this.#datagrams = datagrams;
    this.#cluster = clusterTag(cluster);
    this.#boot = bootId;
    datagrams.onDatagram((from, bytes) => this.#receive(from, bytes));
  }

  onBody(handler: BodyHandler): void {
    this.#onBody = handler;
  }

  isOwn(endpoint: string): boolean {
    return this.#datagrams.isOwn(endpoint);
  }

  send(endpoint: string, body: Uint8Array): void {
    const datagram = Buffer.allocUnsafe(PLAIN_HEADER_BYTES + body.length);
    writeEnvelope(datagram, PACKET_TYPES.plain, this.#cluster, this.#boot);
    datagram.set(body, PLAIN_HEADER_BYTES);
    this.stats.sent++;
    this.stats.sentBytes += datagram.length;
    this.#datagrams.send(endpoint, datagram);
  }

  #receive(endpoint: string, bytes: Uint8Array): void {
    const datagram = asBuffer(bytes);
    this.stats.received++;
    this.stats.receivedBytes += datagram.length;
    if (packetTypeOf(datagram, this.#cluster) !== PACKET_TYPES.plain) {
      this.stats.malformed++;
      return;
    }
    const bootId = senderOf(datagram);
    if (bootId !== this.#boot)
      this.#onBody(bootId, endpoint, datagram.subarray(PLAIN_HEADER_BYTES));
  }
}
