/** A simple WebSocket load generator for the tier benchmark, with configurable value size. */
import { once } from 'node:events';
import { WebSocket } from 'ws';
import { systemClock } from '../../../src/base/clock.js';
import { newLatencies, TICKS_PER_MS } from '../../../src/cli/bench/latencies.js';
import { FrameWriter } from '../../../src/protocol/frameWriter.js';
import { encodeRequest, type Request } from '../../../src/protocol/request.js';
import { ResponseReader } from '../../../src/protocol/responseReader.js';
import { OP_GET, OP_HELLO, OP_SET, SUBPROTOCOL } from '../../../src/protocol/wire.js';
import { keyText } from '../../lib/workload.js';

/** The result of a read run. */
export interface ReadResult {
  readonly operations: number;
  readonly misses: number;
  readonly seconds: number;
  readonly latencies: ReturnType<typeof newLatencies>;
}

/** Returns the next key number. */
export type NextKey = () => number;

/** A connection with one frame in flight. */
class FrameConnection {
  readonly #socket: WebSocket;
  readonly #reader = new ResponseReader();
  #onMessage: (message: Uint8Array) => void = () => {};

  private constructor(socket: WebSocket) {
    this.#socket = socket;
    socket.on('message', (message: Uint8Array) => this.#onMessage(message));
  }

  static async open(port: number): Promise<FrameConnection> {
    const socket = new WebSocket(`ws://127.0.0.1:${port}/v1`, SUBPROTOCOL, {
      perMessageDeflate: false,
    });
    await once(socket, 'open');
    const connection = new FrameConnection(socket);
    await connection.send(
      [{ id: 0, opcode: OP_HELLO, key: 'bench', value: Buffer.of(1, 0, 0, 0) }],
      () => {},
    );
    return connection;
  }

  /** Sends a frame and resolves once all its responses have arrived. */
  send(requests: readonly Request[], onResponse: (reader: ResponseReader) => void): Promise<void> {
    const writer = new FrameWriter();
    for (const request of requests) encodeRequest(writer, request);
    let remaining = requests.length;
    return new Promise((resolve) => {
      this.#onMessage = (message) => {
        this.#reader.reset(message);
        while (this.#reader.next()) {
          onResponse(this.#reader);
          remaining--;
        }
        if (remaining === 0) resolve();
      };
      this.#socket.send(writer.frame());
    });
  }

  close(): void {
    this.#socket.terminate();
  }
}

/** A set of connections to one node. */
export class TierLoad {
  readonly #connections: readonly FrameConnection[];
  readonly #valueBytes: number;

  private constructor(connections: readonly FrameConnection[], valueBytes: number) {
    this.#connections = connections;
    this.#valueBytes = valueBytes;
  }

  /** Opens `sockets` connections. */
  static async open(port: number, sockets: number, valueBytes: number): Promise<TierLoad> {
    const connections = await Promise.all(
      Array.from({ length: sockets }, () => FrameConnection.open(port)),
    );
    return new TierLoad(connections, valueBytes);
  }

  #valueOf(key: number): Buffer {
    return Buffer.alloc(this.#valueBytes, keyText(key));
  }

  /** Stores the keys 0..keys-1. */
  store(keys: number, perFrame: number): Promise<void> {
    let next = 0;
    return this.write(() => next++, keys, perFrame);
  }

  /** Sends `writes` SETs in frames of `perFrame`, with one frame in flight per connection. */
  async write(nextKey: NextKey, writes: number, perFrame: number): Promise<void> {
    let remaining = writes;
    await Promise.all(
      this.#connections.map(async (connection) => {
        while (remaining > 0) {
          const count = Math.min(perFrame, remaining);
          remaining -= count;
          const requests = Array.from({ length: count }, (): Request => {
            const key = nextKey();
            return { id: key, opcode: OP_SET, key: keyText(key), value: this.#valueOf(key) };
          });
          await connection.send(requests, (reader) => {
            if (reader.status !== 0) throw new Error(`SET failed with status ${reader.status}`);
          });
        }
      }),
    );
  }

  /** Sends GETs for `measuredMs` in frames of `perFrame`, one frame in flight per connection. */
  async read(nextKey: NextKey, perFrame: number, measuredMs: number): Promise<ReadResult> {
    const latencies = newLatencies();
    let [operations, misses] = [0, 0];
    const startMs = systemClock.monotonicMs();
    const endMs = startMs + measuredMs;
    await Promise.all(
      this.#connections.map(async (connection) => {
        while (systemClock.monotonicMs() < endMs) {
          const requests = Array.from({ length: perFrame }, (): Request => {
            const key = nextKey();
            return { id: key, opcode: OP_GET, key: keyText(key) };
          });
          const sentMs = systemClock.monotonicMs();
          await connection.send(requests, (reader) => {
            if (reader.hasValue) this.#check(reader);
            else misses++;
            const latencyMs = systemClock.monotonicMs() - sentMs;
            latencies.recordValue(Math.max(1, Math.round(latencyMs * TICKS_PER_MS)));
          });
          operations += perFrame;
        }
      }),
    );
    const seconds = (systemClock.monotonicMs() - startMs) / 1000;
    return { operations, misses, seconds, latencies };
  }

  /** Verifies the value's length and prefix. */
  #check(reader: ResponseReader): void {
    const body = reader.body();
    const key = keyText(reader.id);
    const starts = Buffer.from(body.buffer, body.byteOffset, key.length).toString('latin1');
    if (body.length === this.#valueBytes && starts === key) return;
    throw new Error(`wrong value for ${key}`);
  }

  close(): void {
    for (const connection of this.#connections) connection.close();
  }
}
