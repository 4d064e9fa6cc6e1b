/**
 * Reliable RPC over UDP. Requests and responses are split into fragments, each of which is
 * acknowledged or retransmitted. The server identifies a request by the sender's boot id and call
 * number, runs its handler at most once, and retains the response while retransmissions are
 * possible.
 *
 *   client    request 0, request 1 ------>  <------ response 0     ack ------>
 *   server    <------ ack, ack              handler ^
 *
 * Most calls take only two datagrams (Birrell and Nelson, "Implementing Remote Procedure Calls",
 * 1984): a response that is immediate and fits in one fragment stands for the request's last ack.
 * It needs none itself, because the client repeats the request if it is lost.
 *
 * This is for control traffic such as member state, votes and topologies. Bulk data needs a stream
 * with flow control.
 */

import { alignedDelayMs } from '../../base/alignedTimers.js';
import type { Runtime } from '../../base/runtime.js';
import { setLatest } from '../../base/setLatest.js';
import type { Timer } from '../../base/timers.js';
import { RPC_BODY_MAX, type Rpc, type RpcCallback, type RpcHandler } from '../transport/rpc.js';
import type { DualChannel } from './dualChannel.js';
import { Fragmenter, type FragmenterDeps, Reassembler, SEND_TIMEOUT_MS } from './fragmentation.js';
import { FRAGMENT_BYTES, FRAGMENTS_MAX, type Message, type MessageOf } from './message.js';
import { encodeMessage } from './packetWriter.js';

/** How long an inbound request is retained for deduplication, from its first fragment. */
export const RETENTION_MS = 15_000;
/** Requests may be kept this much longer, so that several expire in one wake-up. */
const RETENTION_SLACK_MS = 500;
/** Maximum retained inbound requests. Beyond it, the oldest expire early. */
const INBOUND_MAX = 4_096;
/** Maximum total size of retained inbound requests, in bytes. */
const INBOUND_BYTES_MAX = 16 * 1024 * 1024;
/** Call numbers start at a random base, so responses to an earlier boot do not match. */
const CALL_BASES = 2 ** 32;
const CALLS_PER_BASE = 2 ** 16;
/** Maximum boot ids for which the highest expired call number is tracked. */
const FLOORS_MAX = 4_096;

export interface UdpRpcDeps extends Runtime, Pick<FragmenterDeps, 'overload'> {
  readonly channel: Pick<DualChannel, 'send' | 'resend'>;
  /** This node's id. */
  readonly self: string;
  /** Resolves a node id or address to an endpoint; undefined if it is unknown. */
  readonly endpointOf: (to: string) => string | undefined;
}

interface OutboundCall {
  readonly callback: RpcCallback;
  readonly fragmenter: Fragmenter | undefined;
  readonly timer: Timer;
  reassembler: Reassembler | undefined;
}

/** A request from another node. */
interface InboundRequest {
  readonly reassembler: Reassembler;
  readonly timer: Timer;
  readonly expire: () => void;
  response: Fragmenter | undefined;
  /** A response that is sent again only when the request is. */
  shortResponse?: Uint8Array;
  handled: boolean;
}

/** `Rpc` over the gossip channel. */
export class UdpRpc implements Rpc {
  readonly #deps: UdpRpcDeps;
  readonly #handlers = new Map<number, RpcHandler>();
  readonly #calls = new Map<number, OutboundCall>();
  readonly #inbound = new Map<string, InboundRequest>();
  /** The highest expired call number per boot id. */
  readonly #floors = new Map<string, number>();
  #call: number;
  #inboundBytes = 0;
  #stopped = false;

  constructor(deps: UdpRpcDeps) {
    this.#deps = deps;
    this.#call = deps.random.below(CALL_BASES) * CALLS_PER_BASE;
  }

  serve(topic: number, handler: RpcHandler): void {
    this.#handlers.set(topic, handler);
  }

  request(
    to: string,
    topic: number,
    body: Uint8Array,
    timeoutMs: number,
    callback: RpcCallback,
  ): void {
    if (body.length > RPC_BODY_MAX)
      throw new RangeError(`RPC body of ${body.length} bytes is too long`);
    const { timers, overload, self, endpointOf } = this.#deps;
    const endpoint = this.#stopped ? undefined : endpointOf(to);
    this.#call++;
    const call = this.#call;
    // A caller that gave up just before each response would ask again for ever.
    const waitMs = Math.max(timeoutMs, Math.min(overload.factor * timeoutMs, SEND_TIMEOUT_MS));
    const timer = timers.after(waitMs, () => this.#complete(call, undefined));
    if (to === self) {
      this.#calls.set(call, { callback, fragmenter: undefined, timer, reassembler: undefined });
      timers.soon(() => this.#callSelf(call, topic, body));
    } else if (endpoint === undefined) {
      timer.cancel();
      timers.soon(() => callback(undefined));
    } else {
      const fragmenter = new Fragmenter(body, this.#deps, (part, parts, bytes, isRetry) => {
        const request = { kind: 'request', call, part, parts, topic, from: self, bytes } as const;
        this.#send(endpoint, request, isRetry ? to : undefined);
      });
      this.#calls.set(call, { callback, fragmenter, timer, reassembler: undefined });
      fragmenter.start();
    }
  }

  /**
   * Adds no broadcasts. Retries to a frozen node would use up their transmissions before a live
   * node has heard them, and an admin call may go to a node of another cluster. A retry names its
   * receiver, so that it also takes the link to that node.
   */
  #send(endpoint: string, message: Message, retryTo?: string): void {
    const { channel } = this.#deps;
    if (retryTo === undefined) channel.send(endpoint, encodeMessage(message));
    else channel.resend(endpoint, retryTo, encodeMessage(message));
  }

  #callSelf(call: number, topic: number, body: Uint8Array): void {
    const reply = (bytes: Uint8Array): void => this.#complete(call, Uint8Array.from(bytes));
    this.#handlers.get(topic)?.(this.#deps.self, Uint8Array.from(body), reply);
  }

  #complete(call: number, response: Uint8Array | undefined): void {
    const pending = this.#calls.get(call);
    if (pending === undefined) return;
    this.#calls.delete(call);
    pending.timer.cancel();
    pending.fragmenter?.stop();
    pending.callback(response);
  }

  /** Handles a request fragment. */
  onRequest(bootId: string, endpoint: string, part: MessageOf<'request'>): void {
    const handler = this.#handlers.get(part.topic);
    if (this.#stopped || handler === undefined) return;
    const key = `${bootId}/${part.call}`;
    const inbound = this.#inbound.get(key) ?? this.#beginRequest(key, bootId, part);
    if (inbound === undefined || !inbound.reassembler.add(part)) return;
    const { call } = part;
    if (inbound.reassembler.complete && !inbound.handled) {
      inbound.handled = true;
      let isImmediate = true;
      handler(part.from, inbound.reassembler.assemble(), (response) => {
        if (inbound.shortResponse !== undefined) return;
        if (isImmediate && response.length <= FRAGMENT_BYTES)
          inbound.shortResponse = Uint8Array.from(response);
        else this.#respond(inbound, endpoint, part, response);
      });
      isImmediate = false;
    }
    const bytes = inbound.shortResponse;
    if (bytes !== undefined)
      this.#send(endpoint, { kind: 'response', call, part: 0, parts: 1, bytes });
    else this.#send(endpoint, { kind: 'fragmentAck', call, part: part.part, of: 'request' });
  }

  #beginRequest(
    key: string,
    bootId: string,
    { call, parts }: MessageOf<'request'>,
  ): InboundRequest | undefined {
    if (call <= (this.#floors.get(bootId) ?? -1)) return undefined;
    const bytes = parts * FRAGMENT_BYTES;
    // Refusing new requests instead would silence this node for as long as the old ones are kept.
    for (const oldest of this.#inbound.values()) {
      if (this.#inbound.size < INBOUND_MAX && this.#inboundBytes + bytes <= INBOUND_BYTES_MAX)
        break;
      oldest.expire();
    }
    this.#inboundBytes += bytes;
    const reassembler = new Reassembler(parts);
    const expire = (): void => {
      timer.cancel();
      this.#expire(key, bootId, call, bytes);
    };
    const { clock, timers } = this.#deps;
    const timer = timers.after(RETENTION_MS + alignedDelayMs(clock, RETENTION_SLACK_MS), expire);
    const inbound: InboundRequest = {
      reassembler,
      timer,
      expire,
      response: undefined,
      handled: false,
    };
    this.#inbound.set(key, inbound);
    return inbound;
  }

  /** Call numbers increase within a boot, so any call at or below an expired one is rejected. */
  #expire(key: string, bootId: string, call: number, bytes: number): void {
    this.#inboundBytes -= bytes;
    this.#inbound.get(key)?.response?.stop();
    this.#inbound.delete(key);
    const floor = Math.max(call, this.#floors.get(bootId) ?? 0);
    setLatest(this.#floors, bootId, floor, FLOORS_MAX);
  }

  #respond(
    inbound: InboundRequest,
    endpoint: string,
    { call, from }: MessageOf<'request'>,
    response: Uint8Array,
  ): void {
    if (this.#stopped || inbound.response !== undefined) return;
    // Remote input can inflate a response, so drop it instead of throwing.
    if (response.length > RPC_BODY_MAX) return;
    const body = Uint8Array.from(response);
    inbound.response = new Fragmenter(body, this.#deps, (part, parts, bytes, isRetry) => {
      this.#send(
        endpoint,
        { kind: 'response', call, part, parts, bytes },
        isRetry ? from : undefined,
      );
    });
    inbound.response.start();
  }

  /** Handles a response fragment. It is acknowledged even for a finished call, to stop retries. */
  onResponse(endpoint: string, part: MessageOf<'response'>): void {
    const { call } = part;
    const pending = this.#calls.get(call);
    const isShort = part.parts === 1 && pending?.fragmenter?.isSending === true;
    if (pending !== undefined) {
      // A response implies that the request arrived, even if its acks were lost.
      pending.fragmenter?.stop();
      pending.reassembler ??= new Reassembler(part.parts);
      if (!pending.reassembler.add(part)) return;
    }
    if (!isShort)
      this.#send(endpoint, { kind: 'fragmentAck', call, part: part.part, of: 'response' });
    if (pending?.reassembler?.complete) this.#complete(call, pending.reassembler.assemble());
  }

  /** Handles an acknowledgement of a fragment sent by this node. */
  onAck(bootId: string, { call, part, of }: MessageOf<'fragmentAck'>): void {
    if (of === 'request') this.#calls.get(call)?.fragmenter?.acknowledge(part);
    else this.#inbound.get(`${bootId}/${call}`)?.response?.acknowledge(part);
  }

  /** Stops, completing all pending calls with undefined. */
  stop(): void {
    this.#stopped = true;
    for (const { timer, response } of this.#inbound.values()) {
      timer.cancel();
      response?.stop();
    }
    this.#inbound.clear();
    for (const call of [...this.#calls.keys()]) this.#complete(call, undefined);
  }
}

/** Requests must be retained for longer than they can be retransmitted, plus network delay. */
if (RETENTION_MS < SEND_TIMEOUT_MS + 5_000) throw new Error('request retention is too short');
/** The longest body must fit in the maximum number of fragments. */
if (RPC_BODY_MAX > FRAGMENTS_MAX * FRAGMENT_BYTES)
  throw new Error('RPC bodies need too many fragments');
