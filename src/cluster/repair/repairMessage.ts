/**
 * Wire format of the repair protocol. A request is a u8 kind followed by its fields. A response is
 * a u8 outcome and, if that is `ok`, the result. The transport identifies the sender. Keys and
 * values do not travel here, but in walks on the peer link.
 */
import * as field from '../../base/fieldCodec.js';
import { SLOTS } from '../../base/slot.js';
import { GROUP_WORDS, GROUPS } from './hashTree.js';

/** A response with this many groups of leaves has 32 KiB. */
export const GROUPS_PER_REQUEST = 4;

const version: field.Codec<bigint> = {
  write: (to, n) => to.u64(n),
  read: (from) => BigInt(from.u32()) | (BigInt(from.u32()) << 32n),
};

/** A fixed number of little-endian words. */
function words(count: number): field.Codec<Int32Array> {
  const bytes = field.checked(field.block(4 * count), ({ length }) => length === 4 * count);
  return {
    write: (to, { buffer, byteOffset }) =>
      bytes.write(to, new Uint8Array(buffer, byteOffset, 4 * count)),
    read: (from) => new Int32Array(new Uint8Array(bytes.read(from)).buffer),
  };
}

/** A node with another topology rejects the request. */
const topology = { cluster: field.hex64, topologyVersion: field.count };
const tree = { ...topology, cutoffMs: field.count, isPeriodic: field.flag };
const groupCount = field.checked(field.u8, (count) => count <= GROUPS_PER_REQUEST);

/** The keys that a master has listed in a client's scan (`unlistedCopies.ts`). */
export const scanDoubtCodec = field.struct({
  witness: field.text(),
  run: field.hex64,
  topologyVersion: field.count,
  untilMs: field.count,
  /** See `scannedPrefix.ts`. */
  prefixes: field.list(field.u16, field.u32),
  unsharded: field.u16,
  ranges: field.list(field.u16, field.block(0xffff)),
  mask: field.optional(field.block(SLOTS / 8)),
});
export type ScanDoubt = field.ValueOf<typeof scanDoubtCodec>;
export type DoubtNotice = field.ValueOf<typeof REQUESTS.doubt>;

/** The position in this table is the kind on the wire. */
const REQUESTS = {
  /** `run` is the sender's. No supported release reads it. */
  status: field.struct({ ...topology, run: field.hex64 }),
  /** The top level of a hash tree, over a mask of partitions or over all. */
  groups: field.struct({ ...tree, mask: field.optional(field.block(SLOTS / 8)) }),
  leaves: field.struct({
    ...tree,
    groups: field.list(
      groupCount,
      field.checked(field.u8, (group) => group < GROUPS),
    ),
  }),
  /** Asks the receiver to repair from the sender. */
  repair: field.struct({}),
  deletionHorizon: field.struct({}),
  clearVersion: field.struct({}),
  keyCount: field.struct(topology),
  /** The sender has had all writes up to that Unix time. */
  losses: field.struct({ sinceMs: field.count }),
  watermarks: field.struct({}),
  /** See `DoubtRecord`. A node of cluster version 3 does not respond. */
  doubt: field.struct({
    scan: field.optional(scanDoubtCodec),
    /** Whether the sender is about to stop. */
    isUrgent: field.flag,
    wroteUntilMs: field.count,
  }),
};

const RESULTS = {
  status: field.struct({
    run: field.hex64,
    /** A new checkpoint of the receiver's store. */
    checkpoint: field.u32,
    /** No supported release reads it. */
    knownCheckpoint: field.optional(field.u32),
    /** Changes when the store gains or loses an item, or is cleared. */
    changeCount: field.u32,
    isRecovering: field.flag,
  }),
  groups: field.struct({ checkpoint: field.u32, sums: words(2 * GROUPS) }),
  leaves: field.list(groupCount, words(GROUP_WORDS)),
  repair: field.struct({}),
  /** The Unix time in milliseconds up to which the receiver knows of all deletions. */
  deletionHorizon: field.count,
  /** The latest CLEAR of each target; 0 if none. */
  clearVersion: field.list(field.u8, version),
  /** Of the whole store. */
  keyCount: field.count,
  /** See `forgetting.ts`. The times are Unix milliseconds. */
  losses: field.struct({
    /** Present if the receiver has evicted keys. It knows of the writes from this time on. */
    evictedFromMs: field.optional(field.count),
    /** The receiver may have lost writes for the sender that it had made up to this time. */
    lostUntilMs: field.count,
    /** All members for which it has lost writes in the time that was asked about. */
    lostFor: field.list(field.u16, field.text()),
    /** Whether it has yet to deliver hints to the sender. */
    hasHints: field.flag,
  }),
  /** `Store.watermarks`; empty unless the receiver has evicted keys for lack of room. */
  watermarks: field.list(field.u8, version),
  /** Whether the receiver has yet to check keys of the sender's scans. */
  doubt: field.flag,
};

export const KINDS = Object.keys(REQUESTS);
export const OUTCOMES = ['rejected', 'pending', 'ok'] as const;

export const requestCodec = field.union('kind', REQUESTS);
export type RepairRequest = field.ValueOf<typeof requestCodec>;
export type RepairKind = RepairRequest['kind'];
export type RepairResult<Kind extends RepairKind> = field.ValueOf<(typeof RESULTS)[Kind]>;
/** `pending` means that the tree is still being built. */
export type RepairResponse<Kind extends RepairKind> = RepairResult<Kind> | 'rejected' | 'pending';

export function responseCodec<Kind extends RepairKind>(
  kind: Kind,
): field.Codec<RepairResponse<Kind>> {
  const outcomes = field.oneOf(OUTCOMES);
  const results = RESULTS[kind] as field.Codec<RepairResult<Kind>>;
  return {
    write(to, response) {
      const isOk = response !== 'rejected' && response !== 'pending';
      outcomes.write(to, isOk ? 'ok' : (response as 'rejected' | 'pending'));
      if (isOk) results.write(to, response);
    },
    read(from) {
      const outcome = outcomes.read(from);
      return outcome === 'ok' ? results.read(from) : outcome;
    },
  };
}
