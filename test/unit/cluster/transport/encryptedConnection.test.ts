/** How a node with cluster keys treats incoming connections. */
import { afterEach, describe, expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import {
  InitiatorCipher,
  NO_FRAME,
  ResponderCipher,
} from '../../../../src/cluster/transport/linkCipher.js';
import { LinkKeyring } from '../../../../src/cluster/transport/linkKeyring.js';
import {
  createCredentials,
  PeerAuthenticator,
} from '../../../../src/cluster/transport/peerCredentials.js';
import type { Limits } from '../../../../src/pipeline/limits.js';
import { encodeHello } from '../../../../src/protocol/hello.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { FLAG_VERSION, OP_HELLO, OP_MERGE } from '../../../../src/protocol/wire.js';
import { Connection } from '../../../../src/server/websocket/connection.js';
import { Handshake } from '../../../../src/server/websocket/handshake.js';
import type { Socket } from '../../../../src/server/websocket/socket.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { decodeResponses, frameOf, get, hello, set } from '../../../e2e/support/rawSocket.js';
import { accessWithToken, localCaller } from '../../../support/accessHarness.js';
import { PipelineHarness } from '../../../support/pipelineHarness.js';

const [KEY, OTHER] = [1, 2].map((seed) => seededRandom(seed).bytes(32)) as [Uint8Array, Uint8Array];
const TOKEN = 'the token of clients';
const LIMITS: Limits = {
  maxValueBytes: 1024,
  maxFrameBytes: 2048,
  maxConnections: 10,
  maxSockets: 10,
  maxPipelinedBytes: 1024 * 1024,
  maxBackpressureBytes: 1024 * 1024,
  frameTimeoutMs: 1000,
};

const loops: PipelineHarness[] = [];
afterEach(() => {
  expect(loops.splice(0).flatMap(({ failures }) => failures)).toEqual([]);
});

/** A node with one incoming connection. */
class TestConnection {
  readonly loop = new PipelineHarness();
  readonly keys: LinkKeyring;
  readonly connection: Connection;
  /** The raw messages that the node sent. */
  readonly sent: Uint8Array[] = [];
  closeCode: number | undefined;

  constructor(nodeKeys: readonly Uint8Array[] = [KEY]) {
    loops.push(this.loop);
    const { pipeline, counters, timers } = this.loop;
    const credentials = createCredentials({ cluster: 'c', keys: nodeKeys, authToken: TOKEN });
    this.keys = credentials.keys as LinkKeyring;
    const view = new ClusterView();
    const access = accessWithToken(TOKEN);
    const deps = { pipeline, limits: LIMITS, counters, guard: (work: () => void) => work() };
    const socket: Socket = {
      send: (bytes) => this.sent.push(Uint8Array.from(bytes)) && 1,
      getBufferedAmount: () => 0,
      ping: () => 1,
      end: (code) => {
        this.closeCode = code;
      },
      close: () => {
        this.closeCode = 1006;
      },
    };
    const random = seededRandom(5);
    this.connection = new Connection(
      {
        ...deps,
        handshake: new Handshake(access, new PeerAuthenticator(credentials), LIMITS, view),
        createCipher: (send) => new ResponderCipher({ keys: this.keys, random, send }),
      },
      socket,
      timers.monotonicMs(),
      localCaller(),
    );
    pipeline.open(this.connection);
  }

  sendRaw(message: Uint8Array): void {
    this.connection.receive(message);
    this.loop.timers.runUntilIdle();
  }
}

/** A connection from a peer that uses encryption. */
class Peer extends TestConnection {
  readonly ownKeys: LinkKeyring;
  readonly cipher: InitiatorCipher;

  constructor(keys: readonly Uint8Array[] = [KEY], nodeKeys: readonly Uint8Array[] = keys) {
    super(nodeKeys);
    this.ownKeys = new LinkKeyring(keys, 'c');
    const send = (message: Uint8Array): void => this.sendRaw(message);
    this.cipher = new InitiatorCipher(
      { keys: this.ownKeys, random: seededRandom(6), send },
      () => {},
    );
    this.cipher.startHandshake();
    this.#readFrames();
  }

  #readFrames(): Uint8Array[] {
    const frames: Uint8Array[] = [];
    for (let next = this.sent.shift(); next !== undefined; next = this.sent.shift()) {
      const frame = this.cipher.receive(next);
      if (frame === undefined) throw new Error('failed to decrypt a message from the node');
      if (frame !== NO_FRAME) frames.push(frame);
    }
    return frames;
  }

  /** Sends a frame and returns the response statuses. */
  request(frame: Uint8Array): number[] {
    this.sendRaw(this.cipher.encrypt(frame));
    return this.#readFrames().flatMap((responses) =>
      decodeResponses(responses).map(({ status }) => status),
    );
  }
}

const merge = (key: string) => ({
  id: 2,
  opcode: OP_MERGE,
  flags: FLAG_VERSION,
  key,
  version: BigInt(1_700_000_000_000) << 22n,
  value: 'merged',
});

describe('a node with cluster keys', () => {
  test('accepts encrypted requests from a peer with the same key', () => {
    const peer = new Peer();
    expect(peer.request(frameOf(hello()))).toEqual([STATUS.OK]);
    expect([peer.connection.isPeer, peer.connection.isAuthenticated]).toEqual([true, true]);
    expect(peer.request(frameOf(merge('k'), get(3, 'k')))).toEqual([STATUS.OK, STATUS.OK]);
  });

  test('encrypts its responses', () => {
    const peer = new Peer();
    peer.request(frameOf(hello()));
    peer.request(frameOf(set(1, 'k', 'a secret value')));
    peer.sendRaw(peer.cipher.encrypt(frameOf(get(2, 'k'))));
    expect(peer.sent.length).toBe(1);
    expect(Buffer.from(peer.sent[0] ?? []).includes('secret')).toBe(false);
  });

  test('accepts plaintext clients but forbids them to MERGE', () => {
    const client = new TestConnection();
    client.sendRaw(frameOf(hello(0, TOKEN)));
    client.sendRaw(frameOf(merge('k')));
    const statuses = client.sent
      .flatMap((responses) => decodeResponses(responses))
      .map((response) => response.status);
    expect(statuses).toEqual([STATUS.OK, STATUS.FORBIDDEN]);
    expect(client.connection.isPeer).toBe(false);
  });

  test.each([
    [
      'the token of a keyless cluster',
      createCredentials({ cluster: 'c', keys: undefined, authToken: TOKEN }).token,
    ],
    ['no token', ''],
  ])('rejects a plaintext peer with %s', (_, token) => {
    const intruder = new TestConnection();
    const value = encodeHello(token);
    intruder.sendRaw(frameOf({ id: 0, opcode: OP_HELLO, key: 'peer b', value }));
    expect(decodeResponses(intruder.sent[0] ?? new Uint8Array())[0]?.status).toBe(
      STATUS.UNAUTHENTICATED,
    );
    expect([intruder.closeCode, intruder.connection.isPeer]).toEqual([4401, false]);
  });

  test('rejects a peer with another key', () => {
    const intruder = new Peer([OTHER], [KEY]);
    expect([intruder.closeCode, intruder.sent]).toEqual([4401, []]);
  });

  test('rejects a plaintext HELLO after the encryption handshake', () => {
    const peer = new Peer();
    peer.sendRaw(frameOf(hello(0, TOKEN)));
    expect([peer.closeCode, peer.connection.isAuthenticated]).toEqual([4401, false]);
  });

  test('rejects an encryption handshake from an authenticated client', () => {
    const client = new TestConnection();
    client.sendRaw(frameOf(hello(0, TOKEN)));
    const send = (message: Uint8Array): void => client.sendRaw(message);
    const keys = client.keys;
    new InitiatorCipher({ keys, random: seededRandom(6), send }, () => {}).startHandshake();
    expect([client.closeCode, client.connection.isPeer]).toEqual([4400, false]);
  });

  test('applies the frame limit excluding the authentication tag', () => {
    const maxValueLength = LIMITS.maxFrameBytes - frameOf(set(1, 'k', '')).length;
    const peer = new Peer();
    peer.request(frameOf(hello()));
    expect(peer.request(frameOf(set(1, 'k', 'v'.repeat(maxValueLength)))).length).toBe(1);
    expect(peer.closeCode).toBeUndefined();
    peer.sendRaw(peer.cipher.encrypt(frameOf(set(2, 'k', 'v'.repeat(maxValueLength + 1)))));
    expect(peer.closeCode).toBe(1009);
    const client = new TestConnection();
    client.sendRaw(frameOf(hello(0, TOKEN)));
    client.sendRaw(frameOf(set(2, 'k', 'v'.repeat(maxValueLength + 1))));
    expect(client.closeCode).toBe(1009);
  });

  test('closes only the connections that use a removed key', () => {
    const [peer, client] = [new Peer(), new TestConnection()];
    peer.request(frameOf(hello()));
    client.sendRaw(frameOf(hello(0, TOKEN)));
    for (const { keys, connection } of [peer, client]) {
      keys.replace([OTHER, KEY]);
      connection.closeIfKeyRevoked();
    }
    expect([peer.closeCode, client.closeCode]).toEqual([undefined, undefined]);
    for (const { keys, connection } of [peer, client]) {
      keys.replace([OTHER]);
      connection.closeIfKeyRevoked();
    }
    expect([peer.closeCode, client.closeCode]).toEqual([4503, undefined]);
  });

  test('keeps a connection that has switched to the new key', () => {
    const peer = new Peer([KEY, OTHER]);
    peer.request(frameOf(hello()));
    peer.ownKeys.replace([OTHER, KEY]);
    peer.cipher.rekey();
    expect(peer.request(frameOf(set(1, 'k', 'v')))).toEqual([STATUS.OK]);
    expect(peer.request(frameOf(get(2, 'k')))).toEqual([STATUS.OK]);
    peer.keys.replace([OTHER]);
    peer.connection.closeIfKeyRevoked();
    expect(peer.closeCode).toBeUndefined();
  });
});
