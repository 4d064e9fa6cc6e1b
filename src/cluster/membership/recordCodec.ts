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
import { type FieldReader, type FieldWriter, FormatError } from '../../base/fields.js';
import { ID_PATTERN } from '../../base/memberId.js';
import { MEMBER_STATES, type MemberRecord, precedenceOf } from './member.js';

/** Valid zone names. */
export const ZONE_PATTERN = /^[A-Za-z0-9._/-]{0,32}$/;
/** Maximum member weight. */
export const WEIGHT_MAX = 1000;
/** Maximum incarnation, chosen so that incrementing it still fits in a u32. */
export const INCARNATION_MAX = 2 ** 32 - 2;

const HOST_PATTERN = /^([0-9A-Fa-f.:]{2,45}|[\w.-]{1,249})$/;
const VERSION_PATTERN = /^[\x21-\x7e]{0,32}$/;
const SUSPECTED_BY_PATTERN = /^[A-Za-z0-9._-]{0,64}$/;

/** Writes a member record. */
export function writeRecord(to: FieldWriter, record: MemberRecord): void {
  to.u8(precedenceOf(record.state));
  to.u32(record.incarnation);
  to.hexBytes(record.bootId);
  to.u16(record.port);
  to.u16(record.gossipPort);
  to.u16(record.weight);
  to.text(record.id);
  to.text(record.host);
  to.text(record.zone);
  to.text(record.version);
  to.text(record.suspectedBy);
  if (record.respPort !== undefined) to.u16(record.respPort);
}

/** Reads a member record. Throws `FormatError`. */
export function readRecord(from: FieldReader): MemberRecord {
  const state = MEMBER_STATES[from.u8()];
  const incarnation = from.u32();
  if (state === undefined || incarnation > INCARNATION_MAX)
    throw new FormatError('invalid member state');
  const bootId = from.hexBytes();
  const port = from.u16();
  const gossipPort = from.u16();
  const weight = from.u16();
  if (gossipPort === 0 || weight > WEIGHT_MAX)
    throw new FormatError('gossip port or weight is out of range');
  const id = from.text(ID_PATTERN);
  const host = from.text(HOST_PATTERN);
  const zone = from.text(ZONE_PATTERN);
  const version = from.text(VERSION_PATTERN);
  const suspectedBy = from.text(SUSPECTED_BY_PATTERN);
  const respPort = from.remaining >= 2 ? from.u16() : 0;
  return {
    id,
    bootId,
    host,
    port,
    gossipPort,
    zone,
    weight,
    version,
    incarnation,
    state,
    suspectedBy,
    ...(respPort > 0 && { respPort }),
  };
}
