/** The records of a feed as a thread streams them, and their application by a peer's core. */
import { RECORD_STREAM } from '../../src/security/principal.js';
import type { FeedReader } from '../../src/store/feedReader.js';
import type { Message, Rig } from './rig.js';

/** A copy of the reader's current record. */
export const recordOf = ({ memory, recordAt, recordEnd }: FeedReader): Uint8Array =>
  Uint8Array.from(memory.subarray(recordAt, recordEnd));

export function streamRecords(
  rig: Rig,
  records: Uint8Array,
  { maxLeadMs = Number.POSITIVE_INFINITY, durable = 0 } = {},
): Message[] {
  const { permissions } = rig;
  for (const { core } of rig.lane.arenaLanes) core.functions.setRecordLimits(maxLeadMs, durable);
  rig.permissions = RECORD_STREAM.permissions;
  const messages = rig.send(records);
  rig.permissions = permissions;
  return messages;
}
