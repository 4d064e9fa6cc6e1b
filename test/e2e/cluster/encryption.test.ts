/** Peer link encryption against a man in the middle that reads, forges and replays messages. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { LinkKeyring } from '../../../src/cluster/transport/linkKeyring.js';
import { createCredentials } from '../../../src/cluster/transport/peerCredentials.js';
import { encodeHello } from '../../../src/protocol/hello.js';
import { STATUS } from '../../../src/protocol/status.js';
import { FLAG_VERSION, OP_HELLO, OP_MERGE, SUBPROTOCOL } from '../../../src/protocol/wire.js';
import { PEER_LINK_HEADER } from '../../../src/security/remoteEndpoint.js';
import { tempDir } from '../../support/tempDir.js';
import { NO_FAULTS } from '../support/cluster.js';
import { tryLink } from '../support/keyedLink.js';
import { SLOW_SUITE_LISTENERS } from '../support/listeners.js';
import { startProxiedCluster } from '../support/proxiedCluster.js';
import { frameOf, RawSocket } from '../support/rawSocket.js';
import type { Recording } from '../support/recordingProxy.js';
import type { TestCluster } from '../support/testCluster.js';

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
  'peer traffic is TLS 1.3, and cannot be read, forged or replayed: $name',
  async ({ flags }) => {
    const { key, text, path } = keyFile();
    const { cluster, proxy } = await startProxiedCluster([
      ...NO_FAULTS,
      '--cluster-key-file',
      path,
      ...flags,
    ]);
    await generateTraffic(cluster);
    const { servers } = cluster;
    // The proxy accepts a connection even if the node behind it does not.
    const links = proxy.connections.filter(({ received }) => received.length > 0);
    expect(links.length).toBeGreaterThanOrEqual(6);
    for (const link of links) expectTls13(link);
    const { psk } = new LinkKeyring([key], 'orlop').primary;
    for (const known of ['known-', 'settled', 'orlop-peer', 'peer a', '"server"', key, text, psk]) {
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
    const port = servers[0]?.port ?? 0;
    expect([await tryLink(port, key), await tryLink(port, randomBytes(32))]).toEqual([
      'up',
      'key rejected',
    ]);
    await expectReplayRejected(port, links.find(({ node }) => node === 0) as Recording);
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
    const peer = new RawSocket(url, SUBPROTOCOL, { [PEER_LINK_HEADER]: '1' });
    await once(peer.socket, 'open');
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

/** The numbers of RFC 8446. */
const RECORD = { changeCipherSpec: 20, handshake: 22, encrypted: 23 };
const EXTENSION = { preSharedKey: 41, supportedVersions: 43, keyShare: 51 };

function recordsOf(chunks: readonly Buffer[]): { type: number; body: Buffer }[] {
  const bytes = Buffer.concat(chunks);
  const records = [];
  for (let at = 0, end = 0; at + 5 <= bytes.length; at = end) {
    end = at + 5 + bytes.readUInt16BE(at + 3);
    records.push({ type: bytes.readUInt8(at), body: bytes.subarray(at + 5, end) });
  }
  return records;
}

/** The handshake chose TLS 1.3, the key and an ephemeral key, and all the rest is encrypted. */
function expectTls13({ sent, received }: Recording): void {
  for (const chunks of [sent, received]) {
    const types = recordsOf(chunks).map(({ type }) => type);
    const [first, ...rest] = types.filter((type) => type !== RECORD.changeCipherSpec);
    expect([first, rest.filter((type) => type !== RECORD.encrypted)]).toEqual([
      RECORD.handshake,
      [],
    ]);
  }
  const serverHello = recordsOf(received)[0]?.body ?? Buffer.of();
  const extensions = new Map<number, string>();
  // They follow 38 fixed bytes, the session id with its length, and 5 more fixed bytes.
  for (let at = 44 + serverHello.readUInt8(38), end = 0; at < serverHello.length; at = end) {
    end = at + 4 + serverHello.readUInt16BE(at + 2);
    extensions.set(serverHello.readUInt16BE(at), serverHello.toString('hex', at + 4, end));
  }
  expect([...extensions.keys()].sort()).toEqual(Object.values(EXTENSION));
  expect(extensions.get(EXTENSION.supportedVersions)).toBe('0304');
}

/** The node responds to a recorded ClientHello, but closes the connection at what follows it. */
async function expectReplayRejected(port: number, { sent }: Recording): Promise<void> {
  const socket = connect(port, '127.0.0.1').on('error', () => {});
  const chunks: Buffer[] = [];
  socket.on('data', (chunk: Buffer) => chunks.push(chunk)).write(Buffer.concat(sent));
  await new Promise((resolve) => socket.on('close', resolve));
  // At most the ServerHello, ChangeCipherSpec, EncryptedExtensions, Finished and an alert.
  expect(recordsOf(chunks).length).toBeLessThanOrEqual(5);
}

it('without a key, the proxy sees keys and values in plaintext @nightly', async () => {
  const { cluster, proxy } = await startProxiedCluster([]);
  await generateTraffic(cluster);
  expect(proxy.count('known-value-')).toBeGreaterThan(KEYS);
  expect(proxy.count('known-key-')).toBeGreaterThan(KEYS);
});
