import { once } from 'node:events';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { WebSocket } from 'ws';
import { commandOf } from '../../src/protocol/commands.js';
import { ResponseReader } from '../../src/protocol/responseReader.js';
import { FIRST_ERROR, STATUS, STATUSES } from '../../src/protocol/status.js';
import { CLOSE_MALFORMED, SUBPROTOCOL } from '../../src/protocol/wire.js';
import {
  bytesOf,
  fieldOf,
  hex,
  numberOf,
  unhex,
  type Vector,
  vectorsOf,
} from '../unit/protocol/support/vectors.js';
import { SLOW_SUITE_LISTENERS } from './support/listeners.js';
import { startServer, type TestServer } from './support/server.js';

/** A connection that sends and receives raw bytes, without the client library. */
class ByteSocket {
  readonly #socket: WebSocket;
  readonly #received: Uint8Array[] = [];
  readonly closed: Promise<number>;
  #wake = (): void => undefined;

  constructor(url: string) {
    this.#socket = new WebSocket(`${url}/v1`, [SUBPROTOCOL]);
    this.#socket.on('message', (data: Buffer) => {
      this.#received.push(data);
      this.#wake();
    });
    this.closed = once(this.#socket, 'close').then(([code]) => code as number);
  }

  async open(): Promise<this> {
    await once(this.#socket, 'open');
    this.send(bytesOf(vectorNamed('request', 'hello without a token')));
    await this.response();
    return this;
  }

  send(frame: Uint8Array): void {
    this.#socket.send(frame);
  }

  /** Returns the bytes of the next response, regardless of message boundaries. */
  async response(): Promise<Uint8Array> {
    for (;;) {
      const bytes = Buffer.concat(this.#received);
      const size = bytes.length >= 4 ? bytes.readUInt32LE(0) : Number.POSITIVE_INFINITY;
      if (bytes.length >= size) {
        this.#received.splice(0, this.#received.length, bytes.subarray(size));
        return bytes.subarray(0, size);
      }
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }

  close(): void {
    this.#socket.close();
  }
}

function vectorNamed(kind: string, name: string): Vector {
  const vector = vectorsOf(kind).find((found) => found.name === name);
  if (vector === undefined) throw new Error(`no vector ${name}`);
  return vector;
}

const outcomes = STATUSES.map((row) => row.code as number).filter((code) => code < FIRST_ERROR);

function idAndStatus(response: Uint8Array): [id: number, status: number] {
  const reader = new ResponseReader();
  reader.reset(response);
  reader.next();
  return [reader.id, reader.status];
}

describe.each(SLOW_SUITE_LISTENERS)(
  'a node matches the vectors of the specification ($name)',
  ({ flags }) => {
    let server: TestServer;
    beforeAll(async () => {
      server = await startServer({ flags });
    });
    afterAll(() => server.stop());

    test('reproduces the example exchange byte for byte', async () => {
      const socket = await new ByteSocket(server.url).open();
      for (const { fields } of vectorsOf('exchange')) {
        for (const [name, text] of fields) {
          if (name === 'send') socket.send(unhex(text));
          if (name === 'receive') expect(hex(await socket.response())).toBe(hex(unhex(text)));
        }
      }
      socket.close();
    });

    test('responds to every request vector', async () => {
      const socket = await new ByteSocket(server.url).open();
      const vectors = vectorsOf('request').filter(
        (v) => commandOf(numberOf(v, 'opcode'))?.handler !== 'handshake',
      );
      for (const vector of vectors) {
        socket.send(bytesOf(vector));
        const [id, status] = idAndStatus(await socket.response());
        expect([vector.name, id]).toEqual([vector.name, numberOf(vector, 'id')]);
        // The cursor in the vector is arbitrary, so this node may reject it.
        const allowed = vector.name.startsWith('scan ')
          ? [STATUS.OK, STATUS.BAD_REQUEST]
          : outcomes;
        const expected = vector.name.startsWith('merge ') ? [STATUS.FORBIDDEN] : allowed;
        expect(expected, vector.name).toContain(status);
      }
      socket.close();
    });

    test.each(vectorsOf('rejected').map((v) => [v.name, v] as const))(
      'rejects %s',
      async (_, v) => {
        const socket = await new ByteSocket(server.url).open();
        socket.send(bytesOf(v));
        const expected = [numberOf(v, 'id'), numberOf(v, 'status')];
        expect(idAndStatus(await socket.response())).toEqual(expected);
        socket.send(bytesOf(v));
        expect(idAndStatus(await socket.response())).toEqual(expected);
        socket.close();
      },
    );

    test.each(vectorsOf('malformed').map((v) => [v.name, v] as const))(
      'closes on %s',
      async (_, v) => {
        const socket = await new ByteSocket(server.url).open();
        socket.send(bytesOf(v));
        for (let i = 0; i < numberOf(v, 'responsesBefore'); i++) {
          expect(idAndStatus(await socket.response())[1]).toBe(STATUS.OK);
        }
        if (fieldOf(v, 'id') !== 'none') {
          expect(idAndStatus(await socket.response())).toEqual([
            numberOf(v, 'id'),
            STATUS.BAD_REQUEST,
          ]);
        }
        expect(await socket.closed).toBe(CLOSE_MALFORMED);
      },
    );
  },
);
