/** A minimal wire protocol client that does no validation, so tests can send invalid input. */
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { WebSocket } from 'ws';
import { FrameWriter } from '../../../src/protocol/frameWriter.js';
import { encodeRequest, type Request } from '../../../src/protocol/request.js';
import { ResponseReader } from '../../../src/protocol/responseReader.js';
import {
  FLAG_VERSION,
  FLAG_WITH_META,
  OP_GET,
  OP_HELLO,
  OP_SET,
  OP_WATCH_TOPOLOGY,
  SUBPROTOCOL,
} from '../../../src/protocol/wire.js';

export interface DecodedResponse {
  readonly id: number;
  readonly status: number;
  readonly opcode: number;
  readonly encoding: number;
  readonly hasValue: boolean;
  readonly version: bigint | undefined;
  readonly ttlMs: number | undefined;
  readonly expiryMs?: number;
  readonly cursor: bigint | undefined;
  readonly body: Uint8Array;
}

export interface CloseInfo {
  readonly code: number;
  readonly reason: string;
}

/** Encodes requests as one frame. */
export function frameOf(...requests: readonly Request[]): Uint8Array {
  const writer = new FrameWriter();
  for (const request of requests) encodeRequest(writer, request);
  return writer.frame();
}

/** Returns the WebSocket header of a binary client message of `length` bytes, with a zero mask. */
export function webSocketHeader(length: number): Buffer {
  const head = Buffer.alloc(14);
  head[0] = 0x82;
  head[1] = 0xff;
  head.writeBigUInt64BE(BigInt(length), 2);
  return head;
}

/** Encodes a HELLO value: u16 version, two zero bytes, token. */
export function helloValue(token = '', version = 1): Uint8Array {
  const bytes = Buffer.alloc(4 + Buffer.byteLength(token));
  bytes.writeUInt16LE(version, 0);
  bytes.write(token, 4);
  return bytes;
}

export function hello(id = 0, token = '', version = 1): Request {
  return { id, opcode: OP_HELLO, key: 'test', value: helloValue(token, version) };
}

/** Builds a GET request that also asks for metadata. */
export function get(id: number, key: string | Uint8Array): Request {
  return { id, opcode: OP_GET, flags: FLAG_WITH_META, key };
}

export function set(id: number, key: string | Uint8Array, value: string | Uint8Array): Request {
  return { id, opcode: OP_SET, key, value };
}

/** Decodes all responses in a WebSocket message. */
export function decodeResponses(message: Uint8Array): DecodedResponse[] {
  const reader = new ResponseReader();
  reader.reset(message);
  const responses: DecodedResponse[] = [];
  while (reader.next()) {
    responses.push({
      id: reader.id,
      status: reader.status,
      opcode: reader.opcode,
      encoding: reader.encoding,
      hasValue: reader.hasValue,
      version: reader.version(),
      ttlMs: reader.ttlMs(),
      ...(reader.expiryMs() !== 0 && { expiryMs: reader.expiryMs() }),
      cursor: reader.cursor(),
      body: reader.body(),
    });
  }
  return responses;
}

export class RawSocket {
  readonly socket: WebSocket;
  /** Responses not yet consumed by `take`, in arrival order. */
  readonly responses: DecodedResponse[] = [];
  readonly closed: Promise<CloseInfo>;
  #wake: () => void = () => {};
  #isClosed = false;

  constructor(url: string, protocols: string | string[] = SUBPROTOCOL, headers = {}) {
    this.socket = new WebSocket(`${url}/v1`, protocols, { perMessageDeflate: false, headers });
    this.socket.binaryType = 'nodebuffer';
    this.socket.on('error', () => {});
    this.socket.on('message', (data: Buffer) => {
      this.responses.push(...decodeResponses(data));
      this.#wake();
    });
    this.closed = new Promise((resolve) => {
      this.socket.on('close', (code, reason) => {
        this.#isClosed = true;
        this.#wake();
        resolve({ code, reason: String(reason) });
      });
    });
  }

  /** Connects without sending HELLO. */
  static async open(url: string): Promise<RawSocket> {
    const raw = new RawSocket(url);
    await once(raw.socket, 'open');
    return raw;
  }

  /** Connects and sends HELLO. */
  static async connect(url: string, token = ''): Promise<RawSocket> {
    const raw = await RawSocket.open(url);
    await raw.request(hello(0, token));
    return raw;
  }

  /** Connects as a client that routes, whose reads an owner serves from its own copy. */
  static async connectRouting(url: string, token = ''): Promise<RawSocket> {
    const raw = await RawSocket.connect(url, token);
    await raw.request({ id: 2 ** 31, opcode: OP_WATCH_TOPOLOGY, flags: FLAG_VERSION, version: 0n });
    raw.socket.on('message', () => {
      const others = raw.responses.filter(({ opcode }) => opcode !== OP_WATCH_TOPOLOGY);
      raw.responses.splice(0, raw.responses.length, ...others);
    });
    return raw;
  }

  /**
   * Connects, requests 50 MiB and never reads it. This keeps a node's graceful shutdown waiting.
   */
  static async connectStalled(url: string): Promise<RawSocket> {
    const raw = await RawSocket.connect(url);
    await raw.request(set(0, 'big', Buffer.alloc(2 ** 20)));
    raw.stream.pause();
    for (let id = 1; id <= 50; id++) raw.send(get(id, 'big'));
    return raw;
  }

  /** The underlying TCP socket, for bypassing WebSocket framing. */
  get stream(): Socket {
    return (this.socket as unknown as { readonly _socket: Socket })._socket;
  }

  /** Sends requests as one frame. */
  send(...requests: readonly Request[]): void {
    this.socket.send(frameOf(...requests));
  }

  /** Waits for the next `count` responses. Throws if the connection closes first. */
  async take(count: number): Promise<DecodedResponse[]> {
    while (this.responses.length < count) {
      if (this.#isClosed)
        throw new Error(`connection closed after ${this.responses.length} of ${count} responses`);
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
    return this.responses.splice(0, count);
  }

  /** Sends one request and waits for its response. */
  async request(request: Request): Promise<DecodedResponse> {
    this.send(request);
    const [response] = await this.take(1);
    if (response === undefined) throw new Error('no response');
    return response;
  }

  /** Closes with the WebSocket closing handshake. */
  async close(): Promise<CloseInfo> {
    this.socket.close();
    return this.closed;
  }
}
