/**
 * Binary encoding of a member record, used in updates and in push/pull state:
 *
 *   0      1            5     13    15           17      19
 *   +------+------------+-----+-----+------------+-------+-----------------------------------+
 *   |state |incarnation |boot |port |gossip port |weight |id, host, zone, version, suspector |
 *   +------+------------+-----+-----+------------+-------+-----------------------------------+
 *    u8     u32          8     u16   u16          u16      strings: u8 length, then ASCII
 *
 * A node with a port for Redis Cluster clients appends it as a u16. A record always ends where its
 * container does, so a later release may append more, after a port of 0 if it has none.
 */
import * as field from '../../base/fieldCodec.js';
import type { FieldReader, FieldWriter } from '../../base/fields.js';
import { ID_PATTERN } from '../../base/memberId.js';
import { MAX_WEIGHT } from '../../topology/topology.js';
import { MEMBER_STATES, type MemberRecord } from './member.js';

/** Valid zone names. */
export const ZONE_PATTERN = /^[A-Za-z0-9._/-]{0,32}$/;
/** Maximum incarnation, chosen so that incrementing it still fits in a u32. */
export const INCARNATION_MAX = 2 ** 32 - 2;

export const memberState = field.oneOf(MEMBER_STATES);
export const nodeId = field.text(ID_PATTERN);
const required = field.struct<Omit<MemberRecord, 'respPort'>>({
  state: memberState,
  incarnation: field.checked(field.u32, (incarnation) => incarnation <= INCARNATION_MAX),
  bootId: { write: (to, id) => to.hexBytes(id), read: (from) => from.hexBytes() },
  port: field.u16,
  gossipPort: field.checked(field.u16, (port) => port > 0),
  weight: field.checked(field.u16, (weight) => weight <= MAX_WEIGHT),
  id: nodeId,
  host: field.text(/^([0-9A-Fa-f.:]{2,45}|[\w.-]{1,249})$/),
  zone: field.text(ZONE_PATTERN),
  version: field.text(/^[\x21-\x7e]{0,32}$/),
  suspectedBy: field.text(/^[A-Za-z0-9._-]{0,64}$/),
});

/** Writes a member record. */
export function writeRecord(to: FieldWriter, record: MemberRecord): void {
  required.write(to, record);
  if (record.respPort !== undefined) to.u16(record.respPort);
}

/** Reads a member record. Throws `FormatError`. */
export function readRecord(from: FieldReader): MemberRecord {
  const record = required.read(from);
  const respPort = from.remaining >= 2 ? from.u16() : 0;
  return respPort > 0 ? { ...record, respPort } : record;
}
