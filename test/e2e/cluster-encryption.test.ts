/** Peer link encryption against a man in the middle that reads, forges and replays messages. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { WebSocket } from 'ws';
import { systemRandom } from '../../src/base/random.js';
import { InitiatorCipher } from '../../src/cluster/transport/linkCipher.js';
import { LinkKeyring } from '../../src/cluster/transport/linkKeyring.js';
import { createCredentials } from '../../src/cluster/transport/peerCredentials.js';
import { encodeHello } from '../../src/protocol/hello.js';
import { STATUS } from '../../src/protocol/status.js';
import {
  FLAG_VERSION,
  OP_HELLO,
  OP_MERGE,
  SOCKET_PATH,
  SUBPROTOCOL,
} from '../../src/protocol/wire.js';
import { tempDir } from '../support/tempDir.js';
import { SLOW_SUITE_LISTENERS } from './support/listeners.js';
import { startProxiedCluster } from './support/proxiedCluster.js';
import { frameOf, RawSocket } from './support/rawSocket.js';
import type { TestCluster } from './support/testCluster.js';

const KEYS = 30;

function keyFile(): { key: Buffer; text: string; path: string } {
  const key = randomBytes(32);
  const path = join(tempDir(), 'keys');
  writeFileSync(path, key.toString('base64'), { mode: 0o600 });
  return { key, text: key.toString('base64'), path };
}

/**
 * Writes and reads through every node. With two replicas this causes both replication and
 * forwarding.
 */
async function generateTraffic(cluster: TestCluster): Promise<void> {
  for (let n = 0; n < KEYS; n++) {
    expect(await cluster.put(n % 3, `known-key-${n}`, `known-value-${n}`, 'all')).toBe(204);
  }
  for (let n = 0; n < 3 * KEYS; n++) {
    const read = () => cluster.get(n % 3, `known-key-${n % KEYS}`);
    await expect.poll(read).toBe(`known-value-${n % KEYS}`);
  }
}

it.each(SLOW_SUITE_LISTENERS)(
  'encrypted peer traffic cannot be read, forged or replayed: $name',
  async ({ flags }) => {
    const { key, text, path } = keyFile();
    const { cluster, proxy } = await startProxiedCluster(['--cluster-key-file', path, ...flags]);
    await generateTraffic(cluster);
    const { servers } = cluster;
    expect(proxy.messages.length).toBeGreaterThan(KEYS);
    for (const known of ['known-', 'settled', 'orlop-peer', 'peer a', '"server"']) {
      expect([known, proxy.count(known)]).toEqual([known, 0]);
    }
    for (const server of servers) {
      const output = server.output();
      for (const secret of [text, key.toString('hex'), 'orlop-peer']) {
        expect(output).not.toContain(secret);
      }
    }
    const url = servers[0]?.url ?? '';
    await expectPlaintextPeerRejected(url, key);
    await expectWrongKeyRejected(url, randomBytes(32));
    await expectReplayRejected(url, proxy.messages);
  },
);

/** A connection with a plaintext HELLO gets client permissions, whatever its credentials. */
async function expectPlaintextPeerRejected(url: string, key: Buffer): Promise<void> {
  const cluster = 'orlop';
  const tokens = [key.toString('base64'), key.toString('hex')].map((authToken) => {
    return createCredentials({ cluster, keys: undefined, authToken }).token;
  });
  for (const token of [
    ...tokens,
    createCredentials({ cluster, keys: undefined, authToken: undefined }).token,
  ]) {
    const peer = await RawSocket.open(url);
    const value = encodeHello(token);
    const merge = { id: 1, opcode: OP_MERGE, flags: FLAG_VERSION, key: 'known-key-0', value: 'x' };
    const version = BigInt(Date.now()) << 22n;
    const named = { id: 0, opcode: OP_HELLO, key: 'peer b', value };
    peer.socket.send(frameOf(named, { ...merge, version }));
    await expect.poll(() => peer.responses.length).toBe(2);
    expect(peer.responses.map(({ status }) => status)).toEqual([STATUS.OK, STATUS.FORBIDDEN]);
    peer.socket.close();
  }
}

async function expectWrongKeyRejected(url: string, key: Uint8Array): Promise<void> {
  const peer = await RawSocket.open(url);
  const keys = new LinkKeyring([key], 'orlop');
  const send = (message: Uint8Array): void => peer.socket.send(message);
  new InitiatorCipher({ keys, random: systemRandom, send }, () => {}).startHandshake();
  expect((await peer.closed).code).toBe(4401);
}

/** A replay of recorded peer messages must be rejected. */
async function expectReplayRejected(url: string, messages: readonly Buffer[]): Promise<void> {
  const at = messages.findIndex(({ length }) => length === 48);
  const [handshakeInit, later] = [messages[at], messages.find(({ length }) => length > 48)];
  const socket = new WebSocket(`${url}${SOCKET_PATH}`, SUBPROTOCOL, { perMessageDeflate: false });
  await once(socket, 'open');
  socket.send(handshakeInit ?? '');
  const [reply] = (await once(socket, 'message')) as [Buffer];
  expect(reply.length).toBe(40);
  socket.send(later ?? '');
  const [code] = (await once(socket, 'close')) as [number];
  expect(code).toBe(4401);
}

it('without a key, the proxy sees keys and values in plaintext', async () => {
  const { cluster, proxy } = await startProxiedCluster([]);
  await generateTraffic(cluster);
  expect(proxy.count('known-value-')).toBeGreaterThan(KEYS);
  expect(proxy.count('known-key-')).toBeGreaterThan(KEYS);
});
