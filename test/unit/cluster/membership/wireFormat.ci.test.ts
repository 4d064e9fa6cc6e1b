/** Checks the gossip wire formats against their documented layouts. */
import { describe, expect, it } from 'vitest';
import { FieldReader, FieldWriter, FormatError } from '../../../../src/base/fields.js';
import { seededRandom } from '../../../../src/base/random.js';
import type { MemberRecord } from '../../../../src/cluster/membership/member.js';
import { MEMBERS_MAX } from '../../../../src/cluster/membership/memberList.js';
import {
  APP_STATE_MAX,
  FRAGMENT_BYTES,
  KINDS,
  type Message,
  type MessageOf,
  readMessages,
  writeMessage,
} from '../../../../src/cluster/membership/message.js';
import { encodeMessage } from '../../../../src/cluster/membership/packetWriter.js';
import { readRecord, writeRecord } from '../../../../src/cluster/membership/recordCodec.js';
import { encodeState, readState } from '../../../../src/cluster/membership/stateCodec.js';
import { DATAGRAM_MAX } from '../../../../src/cluster/transport/channel.js';
import {
  AUTH_TAG_BYTES,
  BODY_MAX,
  clusterTag,
  ENCRYPTED_HEADER_BYTES,
  ENVELOPE,
  PACKET_TYPES,
  PLAIN_HEADER_BYTES,
  packetTypeOf,
  senderOf,
  writeEnvelope,
} from '../../../../src/cluster/transport/envelope.js';
import { RPC_BODY_MAX } from '../../../../src/cluster/transport/rpc.js';
import { bySet } from '../../../support/sets.js';

const LONGEST: MemberRecord = {
  id: 'i'.repeat(64),
  bootId: 'ffeeddccbbaa9988',
  host: 'f'.repeat(45),
  port: 65_535,
  gossipPort: 65_535,
  zone: 'z'.repeat(32),
  weight: 1000,
  version: 'v'.repeat(32),
  incarnation: 2 ** 32 - 2,
  state: 'left',
  suspectedBy: 'a'.repeat(64),
};

const ALL: readonly Message[] = [
  { kind: 'ping', seq: 1, state: 'suspect', incarnation: 7, target: 'b' },
  { kind: 'ack', seq: 2 },
  { kind: 'nack', seq: 3 },
  {
    kind: 'indirectPing',
    seq: 4,
    state: 'alive',
    incarnation: 1,
    target: 'b',
    endpoint: '[fd00::1]:7701',
  },
  { kind: 'update', record: LONGEST },
  { kind: 'appState', topic: 9, version: 2 ** 52 + 1, from: 'a', bytes: Uint8Array.of(1, 2) },
  {
    kind: 'request',
    call: 5,
    part: 1,
    parts: 2,
    topic: 3,
    from: 'a',
    bytes: Uint8Array.of(7),
  },
  { kind: 'response', call: 5, part: 0, parts: 1, bytes: new Uint8Array(0) },
  { kind: 'fragmentAck', call: 5, part: 0, of: 'response' },
];

function encodeRecord(record: MemberRecord): Uint8Array {
  const writer = new FieldWriter();
  writeRecord(writer, record);
  return writer.toBytes();
}

describe('a member record', () => {
  it('has the documented layout', () => {
    const bytes = Buffer.from(encodeRecord({ ...LONGEST, state: 'dead' }));
    expect(bytes.length).toBe(19 + 65 + 46 + 33 + 33 + 65);
    expect(bytes[0]).toBe(2);
    expect(bytes.readUInt32LE(1)).toBe(2 ** 32 - 2);
    expect(bytes.toString('hex', 5, 13)).toBe(LONGEST.bootId);
    expect([bytes.readUInt16LE(13), bytes.readUInt16LE(15)]).toEqual([65_535, 65_535]);
    expect(bytes.readUInt16LE(17)).toBe(1000);
    expect(bytes[19]).toBe(64);
  });

  it('round-trips', () => {
    expect(readRecord(new FieldReader(encodeRecord(LONGEST)))).toEqual(LONGEST);
  });
});

describe('gossip messages', () => {
  it('round-trip when concatenated', () => {
    const body = Buffer.concat(ALL.map((message) => encodeMessage(message)));
    expect(readMessages(body)).toEqual(ALL);
  });

  it('start with a kind and a length', () => {
    const bytes = Buffer.from(encodeMessage({ kind: 'ack', seq: 0x01020304 }));
    expect(bytes.toString('hex')).toBe('02040004030201');
    expect(bytes.length).toBe(3 + 4);
    expect(new Set(Object.values(KINDS)).size).toBe(Object.keys(KINDS).length);
  });

  it('of unknown kinds are skipped', () => {
    const unknown = Buffer.from([250, 2, 0, 1, 2]);
    const body = Buffer.concat([unknown, encodeMessage({ kind: 'ack', seq: 1 })]);
    expect(readMessages(body)).toEqual([{ kind: 'ack', seq: 1 }]);
  });

  it('of maximum size fit in a datagram', () => {
    const [id, bytes] = ['i'.repeat(64), new Uint8Array(FRAGMENT_BYTES)];
    const part = {
      kind: 'request',
      call: 1,
      part: 0,
      parts: 1,
      topic: 1,
      from: id,
      bytes,
    } as const;
    const value = new Uint8Array(APP_STATE_MAX);
    const appState = { kind: 'appState', topic: 1, version: 1, from: id, bytes: value } as const;
    for (const message of [part, appState, { kind: 'update', record: LONGEST } as const]) {
      const writer = new FieldWriter();
      writeMessage(writer, message);
      expect(writer.length).toBeLessThanOrEqual(BODY_MAX);
    }
  });

  it('with an invalid port are malformed', () => {
    for (const port of [0, 65_536, 99_999]) {
      const [indirectPing] = ALL.filter(({ kind }) => kind === 'indirectPing');
      const bytes = encodeMessage({
        ...(indirectPing as MessageOf<'indirectPing'>),
        endpoint: `10.0.0.1:${port}`,
      });
      expect(() => readMessages(bytes), String(port)).toThrow(FormatError);
    }
  });

  it('throw only FormatError when truncated or corrupted', () => {
    const seed = 20_261_120;
    const random = seededRandom(seed);
    const valid = Buffer.concat(ALL.map((message) => encodeMessage(message)));
    for (let round = 0; round < bySet({ ci: 4000, nightly: 20_000 }); round++) {
      const bytes = Buffer.from(valid.subarray(0, 1 + random.below(valid.length)));
      for (let flips = random.below(4); flips > 0; flips--) {
        bytes[random.below(bytes.length)] = random.below(256);
      }
      try {
        readMessages(bytes);
      } catch (error) {
        expect(error, `seed ${seed}, round ${round}`).toBeInstanceOf(FormatError);
      }
    }
  });
});

describe('push/pull state', () => {
  const random = seededRandom(1);

  it('round-trips with the sender first', () => {
    const member = { ...LONGEST, sinceMs: 0 };
    const other = { ...member, id: 'b', bootId: '0000000000000001' };
    const value = {
      kind: 'appState',
      topic: 2,
      version: 5,
      from: 'b',
      bytes: Uint8Array.of(7),
    } as const;
    const state = readState(encodeState(other, [member, other], [value], random));
    expect(state.records.map(({ id }) => id)).toEqual(['b', member.id]);
    expect(state.appStates).toEqual([value]);
  });

  it('is trimmed to fit a body, and eventually includes everything', () => {
    const members = Array.from({ length: MEMBERS_MAX }, (_, n) => {
      return { ...LONGEST, sinceMs: 0, id: `${n}`.padStart(64, 'i') };
    });
    const bytes = new Uint8Array(APP_STATE_MAX);
    const values = Array.from({ length: 255 }, (_, topic) => {
      return { kind: 'appState', topic, version: 1, from: LONGEST.id, bytes } as const;
    });
    const [self = { ...LONGEST, sinceMs: 0 }] = members;
    const [ids, topics] = [new Set<string>(), new Set<number>()];
    for (let round = 0; round < 30; round++) {
      const body = encodeState(self, members, values, random);
      expect(body.length).toBeLessThanOrEqual(RPC_BODY_MAX);
      const state = readState(body);
      expect(state.records[0]?.id).toBe(self.id);
      for (const { id } of state.records) ids.add(id);
      for (const { topic } of state.appStates) topics.add(topic);
    }
    expect([ids.size, topics.size]).toEqual([MEMBERS_MAX, 255]);
  });

  it('is malformed if truncated', () => {
    const member = { ...LONGEST, sinceMs: 0 };
    const bytes = encodeState(member, [member], [], random);
    for (let length = 0; length < bytes.length; length++) {
      expect(() => readState(bytes.subarray(0, length))).toThrow(FormatError);
    }
  });
});

describe('an envelope', () => {
  it('has the documented layout', () => {
    expect(ENVELOPE).toEqual({
      magic: 0,
      version: 2,
      type: 3,
      cluster: 4,
      from: 8,
      to: 16,
      counter: 24,
      keyTag: 30,
    });
    expect([PLAIN_HEADER_BYTES, ENCRYPTED_HEADER_BYTES, AUTH_TAG_BYTES]).toEqual([16, 32, 16]);
    expect(BODY_MAX + ENCRYPTED_HEADER_BYTES + AUTH_TAG_BYTES).toBe(DATAGRAM_MAX);
    const bytes = Buffer.alloc(16);
    writeEnvelope(bytes, PACKET_TYPES.plain, clusterTag('orlop'), '0123456789abcdef');
    expect(bytes.toString('latin1', 0, 2)).toBe('og');
    expect(senderOf(bytes)).toBe('0123456789abcdef');
    expect(packetTypeOf(bytes, clusterTag('orlop'))).toBe(PACKET_TYPES.plain);
    expect(packetTypeOf(bytes, clusterTag('other'))).toBeUndefined();
  });

  it('is rejected if its length or version is wrong', () => {
    const cluster = clusterTag('orlop');
    const bytes = Buffer.alloc(DATAGRAM_MAX + 1);
    writeEnvelope(bytes, PACKET_TYPES.encrypted, cluster, '0123456789abcdef');
    expect(packetTypeOf(bytes, cluster)).toBeUndefined();
    expect(packetTypeOf(bytes.subarray(0, DATAGRAM_MAX), cluster)).toBe(PACKET_TYPES.encrypted);
    expect(packetTypeOf(bytes.subarray(0, 47), cluster)).toBeUndefined();
    expect(packetTypeOf(bytes.subarray(0, 15), cluster)).toBeUndefined();
    bytes[2] = 2;
    expect(packetTypeOf(bytes.subarray(0, 100), cluster)).toBeUndefined();
  });
});
