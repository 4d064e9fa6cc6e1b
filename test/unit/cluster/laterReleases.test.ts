/** The messages that every release must read, with fields that a later one has appended. */
import { expect, test } from 'vitest';
import { SUPPORTED_VERSIONS } from '../../../src/base/clusterVersion.js';
import { FormatError } from '../../../src/base/fields.js';
import { type Message, readMessages } from '../../../src/cluster/membership/message.js';
import { encodeMessage } from '../../../src/cluster/membership/packetWriter.js';
import { decodeStatus, encodeStatus } from '../../../src/cluster/metadata/bootstrapStatus.js';
import { BackupReader } from '../../../src/persistence/backup/backupReader.js';
import { BackupWriter } from '../../../src/persistence/backup/backupWriter.js';
import { checksum } from '../../../src/persistence/format/checksum.js';
import { FILE_HEADER_BYTES, SALT_BYTES } from '../../../src/persistence/format/fileHeader.js';
import { decodeTopology, encodeTopology } from '../../../src/topology/topologyCodec.js';
import { firstTopology, member } from './support/clusters.js';

const ID = '0123456789abcdef';
const extended = (bytes: Uint8Array): Buffer =>
  Buffer.concat([bytes, Buffer.of(0, 0, 0, 0, 7, 7, 7)]);

test('clients and remote clusters read the topology of a later cluster version', () => {
  const versions = { lowest: 1, highest: SUPPORTED_VERSIONS.highest + 1 };
  const first = firstTopology([member('a', { versions, clientAddress: 'a:1' })]);
  const later = { ...first, clusterVersion: versions.highest };
  expect(decodeTopology(extended(encodeTopology(later)))).toEqual(later);
  expect(() => decodeTopology(extended(encodeTopology(first)))).toThrow(FormatError);
});

const RECORD = {
  id: 'a',
  bootId: ID,
  host: 'a',
  port: 1,
  gossipPort: 2,
  zone: '',
  weight: 1,
  version: '9.0.0',
  incarnation: 1,
  state: 'alive',
  suspectedBy: '',
} as const;

test.each<Message>([
  { kind: 'ping', seq: 1, state: 'alive', incarnation: 1, target: 'a' },
  { kind: 'ack', seq: 1 },
  { kind: 'update', record: RECORD },
  { kind: 'update', record: { ...RECORD, respPort: 6379 } },
  { kind: 'update', record: { ...RECORD, plainRespPort: 6379 } },
])('gossip skips the unknown fields of $kind', (message) => {
  const bytes = extended(encodeMessage(message));
  bytes.writeUInt16LE(bytes.length - 3, 1);
  expect(readMessages(Buffer.concat([bytes, bytes]))).toEqual([message, message]);
});

test('the unknown fields of a bootstrap status are skipped', () => {
  const flags = { hasSeeds: true, listsAllMembers: false };
  const status = { id: 'a', bootId: ID, cluster: ID, rank: 3, view: ID, settings: '', ...flags };
  expect(decodeStatus(extended(encodeStatus(status)))).toEqual(status);
});

test('a backup in a later format is not reported as damaged', () => {
  const chunks: Buffer[] = [];
  new BackupWriter(new Uint8Array(SALT_BYTES), 0, (it) => chunks.push(Buffer.from(it))).finish();
  const bytes = Buffer.concat(chunks);
  const checksumAt = FILE_HEADER_BYTES - 4;
  bytes.writeUInt16LE(99, 8);
  bytes.writeUInt32LE(checksum(bytes.subarray(0, checksumAt)), checksumAt);
  expect(() => new BackupReader(1024, () => {}).push(bytes)).toThrow('from a later release');
});
