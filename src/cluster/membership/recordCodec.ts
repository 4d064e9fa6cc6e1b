/**
 * Binary encoding of a member record, used in updates and in push/pull state:
 *
 *   0      1            5     13    15           17      19
 *   +------+------------+-----+-----+------------+-------+-----------------------------------+
 *   |state |incarnation |boot |port |gossip port |weight |id, host, zone, version, suspector |
 *   +------+------------+-----+-----+------------+-------+-----------------------------------+
 *    u8     u32          8     u16   u16          u16      strings: u8 length, then ASCII
 *
 * The ports for Redis Cluster clients and for plain Redis clients follow, each as a u16. One that a
 * node lacks is 0, or is left out at the end. A record always ends where its container does, so a
 * later release may append more after both ports.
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
const required = field.struct<Omit<MemberRecord, 'respPort' | 'plainRespPort'>>({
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
  const { respPort = 0, plainRespPort = 0 } = record;
  if (respPort > 0 || plainRespPort > 0) to.u16(respPort);
  if (plainRespPort > 0) to.u16(plainRespPort);
}

/** Reads a member record. Throws `FormatError`. */
export function readRecord(from: FieldReader): MemberRecord {
  const record = required.read(from);
  const respPort = from.remaining >= 2 ? from.u16() : 0;
  const plainRespPort = from.remaining >= 2 ? from.u16() : 0;
  return {
    ...record,
    ...(respPort > 0 && { respPort }),
    ...(plainRespPort > 0 && { plainRespPort }),
  };
}
