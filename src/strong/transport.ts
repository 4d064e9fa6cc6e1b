/**
 * Carries Raft messages over the peer links. All messages of one tick for one node, whatever their
 * shards, travel in one RAFT request, which has no response. Its value is:
 *
 *   cluster u64 | sender's Raft id | sender's state u8 | (shard u8 | generation u64 | message) …
 */
import { FieldReader, FieldWriter, tryDecode } from '../base/fields.js';
import { requestFrame } from '../protocol/request.js';
import { NAMESPACE_STRONG, OP_RAFT, SIZE_AT } from '../protocol/wire.js';
import { type Message, readMessage, writeMessage } from './raft/codec.js';

/**
 * A `stopping` node wants to lead no group. A `leaving` one also loses its state when it stops.
 * An `idle` one is running, and needs no heartbeats.
 */
export const NODE_STATES = ['running', 'stopping', 'leaving', 'idle'] as const;
export type NodeState = (typeof NODE_STATES)[number];

export interface BatchOrigin {
  readonly cluster: string;
  readonly id: string;
  readonly state: NodeState;
}

export interface ShardMessage {
  readonly shard: number;
  readonly generation: number;
  readonly message: Message;
}

export interface RaftTransportDeps {
  readonly sender: () => BatchOrigin;
  /** Sends a frame to the node with this Raft id, or drops it. */
  readonly sendFrame: (to: string, frame: Uint8Array) => void;
}

/** A request ends at this size. With the largest message it stays below any frame limit. */
const REQUEST_BYTES = 256 * 1024;

const MAX_SPARE_WRITERS = 4;
const REQUEST_HEADER = requestFrame({ id: 0, opcode: OP_RAFT, namespace: NAMESPACE_STRONG });

export class RaftTransport {
  readonly #deps: RaftTransportDeps;
  readonly #unsent = new Map<string, FieldWriter>();
  /** Writers to reuse: growing a new one for each request costs more than filling it. */
  readonly #spare: FieldWriter[] = [];
  /** The recipients whose messages may not wait for the next Raft tick. */
  readonly #urgent = new Set<string>();

  constructor(deps: RaftTransportDeps) {
    this.#deps = deps;
  }

  send(to: string, { shard, generation, message }: ShardMessage): void {
    const writer = this.#writerFor(to);
    writer.u8(shard);
    writer.count(generation);
    writeMessage(writer, message);
    // These leave with this node's own heartbeats, which halves the traffic of an idle cluster.
    const mayWait = message.type === 'heartbeatResponse' && message.readRound === 0;
    if (writer.length >= REQUEST_BYTES) this.#sendRequest(to);
    else if (!mayWait) this.#urgent.add(to);
  }

  /** Tells a node of this node's state, also if there is no message for it. */
  announce(to: string): void {
    this.#sendRequest(to);
    this.#writerFor(to);
    this.#sendRequest(to);
  }

  #writerFor(to: string): FieldWriter {
    const known = this.#unsent.get(to);
    if (known !== undefined) return known;
    const { cluster, id, state } = this.#deps.sender();
    const writer = this.#spare.pop() ?? new FieldWriter();
    writer.raw(REQUEST_HEADER);
    writer.hex64(cluster);
    writer.text(id);
    writer.u8(NODE_STATES.indexOf(state));
    this.#unsent.set(to, writer);
    return writer;
  }

  flush(includeWaiting: boolean): void {
    for (const to of includeWaiting ? this.#unsent.keys() : this.#urgent) this.#sendRequest(to);
  }

  #sendRequest(to: string): void {
    const writer = this.#unsent.get(to);
    this.#unsent.delete(to);
    this.#urgent.delete(to);
    if (writer === undefined) return;
    const frame = Buffer.from(writer.view());
    frame.writeUInt32LE(frame.length, SIZE_AT);
    writer.clear();
    if (this.#spare.length < MAX_SPARE_WRITERS) this.#spare.push(writer);
    this.#deps.sendFrame(to, frame);
  }
}

/** Decodes the value of a RAFT request; undefined if it is malformed. */
export function decodeRaftRequest(
  value: Uint8Array,
): { readonly sender: BatchOrigin; readonly messages: readonly ShardMessage[] } | undefined {
  return tryDecode(() => {
    const reader = new FieldReader(value);
    const cluster = reader.hex64();
    const id = reader.text();
    const state = NODE_STATES[reader.u8()] ?? 'running';
    const messages: ShardMessage[] = [];
    while (reader.remaining > 0)
      messages.push({
        shard: reader.u8(),
        generation: reader.count(),
        message: readMessage(reader),
      });
    return { sender: { cluster, id, state }, messages };
  });
}
