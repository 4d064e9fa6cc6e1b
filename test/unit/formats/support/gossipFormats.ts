/** Gossip, the datagrams that carry it, and the encryption of peer links. */
import {
  announcementKey,
  decodeAnnouncement,
  encodeAnnouncement,
} from '../../../../src/cluster/discovery/announcement.js';
import { MEMBER_STATES, type MemberRecord } from '../../../../src/cluster/membership/member.js';
import { type AppState, KINDS, readMessages } from '../../../../src/cluster/membership/message.js';
import { encodeMessage } from '../../../../src/cluster/membership/packetWriter.js';
import { encodeState, readState } from '../../../../src/cluster/membership/stateCodec.js';
import type { Channel, Datagrams } from '../../../../src/cluster/transport/channel.js';
import { EncryptedChannel } from '../../../../src/cluster/transport/encryptedChannel.js';
import { PACKET_TYPES } from '../../../../src/cluster/transport/envelope.js';
import { GossipKeyring } from '../../../../src/cluster/transport/gossipKeyring.js';
import { proofOf } from '../../../../src/cluster/transport/keyProofs.js';
import { LinkKeyring } from '../../../../src/cluster/transport/linkKeyring.js';
import { LINK_TLS } from '../../../../src/cluster/transport/linkTls.js';
import { createCredentials } from '../../../../src/cluster/transport/peerCredentials.js';
import { PlainChannel } from '../../../../src/cluster/transport/plainChannel.js';
import { deriveClusterKey } from '../../../../src/config/keys.js';
import { START_MS } from '../../persistence/support/files.js';
import { BOOT_A, BOOT_B, bytesOf, CLOCK, countingRandom } from './fixtures.js';
import { type Format, type Sample, sample, samples } from './golden.js';

/** Derived, so that the samples also fix the derivation. */
const CLUSTER_KEY = deriveClusterKey('token', 'orlop');

const RECORD: MemberRecord = {
  id: 'a',
  bootId: BOOT_A,
  host: '10.0.0.1',
  port: 7700,
  gossipPort: 7701,
  zone: 'east',
  weight: 3,
  version: '0.1.0',
  incarnation: 9,
  state: 'alive',
  suspectedBy: '',
};
const WITH_RESP_PORT: MemberRecord = { ...RECORD, id: 'b', bootId: BOOT_B, respPort: 6379 };
const BODY = bytesOf('body');
const APP_STATE: AppState = { kind: 'appState', topic: 2, version: 7, from: 'a', bytes: BODY };
const PING = { seq: 5, state: 'suspect', incarnation: 9, target: 'b' } as const;
const FRAGMENT = { call: 2 ** 40 + 1, part: 1, parts: 3, bytes: BODY };

function writePushPull(): Uint8Array {
  const self = { ...RECORD, sinceMs: 0 };
  return encodeState(
    self,
    [{ ...WITH_RESP_PORT, sinceMs: 0 }, self],
    [APP_STATE],
    countingRandom(),
  );
}

type OpenChannel = (datagrams: Datagrams, bootId: string) => Channel;

const openPlain: OpenChannel = (datagrams, bootId) => new PlainChannel(datagrams, 'orlop', bootId);
const openEncrypted: OpenChannel = (datagrams, bootId) => {
  const keyring = new GossipKeyring([CLUSTER_KEY], 'orlop');
  const random = countingRandom(bootId === BOOT_A ? 0x10 : 0x40);
  return new EncryptedChannel({
    datagrams,
    keyring,
    cluster: 'orlop',
    bootId,
    clock: CLOCK,
    random,
  });
};

/** Node a sends `BODY` to node b. `replace` may exchange each datagram for another. */
function converse(open: OpenChannel, replace: (bytes: Uint8Array, n: number) => Uint8Array) {
  const handlers = new Map<string, (from: string, bytes: Uint8Array) => void>();
  const datagrams: { from: string; to: string; bytes: Uint8Array }[] = [];
  const socketAt = (from: string): Datagrams => ({
    send: (to, bytes) => void datagrams.push({ from, to, bytes }),
    onDatagram: (handler) => void handlers.set(from, handler),
    isOwn: (endpoint) => endpoint === from,
  });
  const received: unknown[] = [];
  open(socketAt('10.0.0.2:7701'), BOOT_B).onBody((bootId, _, body) => received.push(bootId, body));
  open(socketAt('10.0.0.1:7701'), BOOT_A).send('10.0.0.2:7701', BODY);
  for (const [n, { from, to, bytes }] of datagrams.entries())
    handlers.get(to)?.(from, replace(bytes, n));
  return { datagrams, received };
}

/** The body must arrive if the stored bytes take the place of datagram number `at`. */
function datagramSample(open: OpenChannel, at: number): Sample {
  return {
    write: () => converse(open, (bytes) => bytes).datagrams[at]?.bytes ?? bytesOf(''),
    read: (stored) => converse(open, (bytes, n) => (n === at ? stored : bytes)).received,
    meaning: [BOOT_A, BODY],
  };
}

const LINK_KEY = new LinkKeyring([CLUSTER_KEY], 'orlop').primary;
const BINDING = countingRandom(0x10).bytes(32);

/** A value that both sides of a link compute, and that must be equal. */
function agreedSample(value: Uint8Array): Sample {
  return { write: () => value, read: (bytes) => Buffer.from(bytes), meaning: Buffer.from(value) };
}

const PEER_TOKEN = createCredentials({
  cluster: 'orlop',
  keys: undefined,
  authToken: 'token',
}).token;
const MULTICAST_KEY = announcementKey(CLUSTER_KEY, 'orlop');

export const GOSSIP_FORMATS: readonly Format[] = [
  {
    name: 'gossip-messages',
    kinds: Object.keys(KINDS),
    samples: samples(encodeMessage, (bytes) => readMessages(bytes)[0], {
      ping: { kind: 'ping', ...PING },
      ack: { kind: 'ack', seq: 5 },
      nack: { kind: 'nack', seq: 5 },
      indirectPing: { kind: 'indirectPing', ...PING, endpoint: '10.0.0.2:7701' },
      ...Object.fromEntries(
        MEMBER_STATES.map((state) => [
          `update: ${state}`,
          { kind: 'update', record: { ...RECORD, state, suspectedBy: 'c' } },
        ]),
      ),
      'update: with a Redis port': { kind: 'update', record: WITH_RESP_PORT },
      'update: with both Redis ports': {
        kind: 'update',
        record: { ...WITH_RESP_PORT, plainRespPort: 6380 },
      },
      appState: APP_STATE,
      request: { kind: 'request', ...FRAGMENT, topic: 5, from: 'a' },
      response: { kind: 'response', ...FRAGMENT },
      'fragmentAck: request': { kind: 'fragmentAck', call: 8, part: 1, of: 'request' },
      'fragmentAck: response': { kind: 'fragmentAck', call: 8, part: 1, of: 'response' },
    }),
  },
  {
    name: 'gossip-state',
    samples: {
      'two members and an application state': {
        write: writePushPull,
        read: readState,
        meaning: { records: [RECORD, WITH_RESP_PORT], appStates: [APP_STATE] },
      },
    },
  },
  {
    name: 'datagrams',
    kinds: Object.keys(PACKET_TYPES),
    samples: {
      plain: datagramSample(openPlain, 0),
      'handshake: challenge': datagramSample(openEncrypted, 0),
      'handshake: proof and challenge': datagramSample(openEncrypted, 1),
      'handshake: proof': datagramSample(openEncrypted, 2),
      encrypted: datagramSample(openEncrypted, 3),
      'multicast announcement': sample(
        (announcement: { address: string; sentMs: number }) =>
          encodeAnnouncement(announcement, MULTICAST_KEY),
        (bytes) => decodeAnnouncement(Buffer.from(bytes), [MULTICAST_KEY]),
        { address: '10.0.0.1:7701', sentMs: START_MS },
      ),
    },
  },
  {
    name: 'peer-link',
    samples: {
      'token of a cluster without keys': agreedSample(bytesOf(PEER_TOKEN)),
      'ALPN and cipher suite': agreedSample(
        bytesOf(`${LINK_TLS.ALPNProtocols} ${LINK_TLS.ciphers}`),
      ),
      'PSK identity': agreedSample(bytesOf(LINK_KEY.identity)),
      PSK: agreedSample(LINK_KEY.psk),
      'key proof: initiator': agreedSample(proofOf(LINK_KEY, 'initiator', BINDING)),
      'key proof: responder': agreedSample(proofOf(LINK_KEY, 'responder', BINDING)),
    },
  },
];
