/**
 * Wire format of the anti-entropy repair protocol. A message is a u8 kind followed by its fields.
 * The transport identifies the sender.
 *
 *   request  0 begin            cluster u64, topology version u64, seed u32: build a hash tree
 *            1 digests          tree u32, depth u8, n u16, n x u32: children of these nodes
 *            2 list             tree u32, n u32, n x u32: list the keys in these leaves
 *            3 page             tree u32, from u32: one page of that list
 *            4 repair           asks the receiver to repair from the sender
 *            5 deletionHorizon  the time up to which the receiver knows of all deletions
 *            6 clearVersion     the latest CLEAR version of each target
 *            7 changeCount      a number that changes with the receiver's store
 *
 *   response 0 rejected         different topology, or an unknown or expired tree
 *            1 pending          the scan is still running
 *            2 ok               begin: tree u32, recovering u32 (0 or 1)
 *                               digests: 12 bytes each; page: entries as in a SCAN page
 *                               deletionHorizon: Unix ms u64
 *                               clearVersion: 17 x u64, 0 if none; changeCount: u64
 *            3 tooMany          list: too many keys to list
 */

import { type ClearVersions, NO_CLEARS } from '../../base/databases.js';
import * as field from '../../base/fieldCodec.js';
import { FieldWriter, tryDecode } from '../../base/fields.js';
import type { Depth } from './hashTree.js';

/** `body` is empty unless `kind` is `ok`. */
export interface RepairResponse {
  readonly kind: 'rejected' | 'pending' | 'ok' | 'tooMany';
  readonly body: Uint8Array;
}

/** Maximum parents per `digests` request, and leaves per `list` request. */
const PARENTS_MAX = 1024;
export const LIST_LEAVES_MAX = 16_384;

const treeId = field.u32;
const wordsUpTo = (max: number, length: field.Codec<number>) =>
  field.list(
    field.checked(length, (count) => count <= max),
    field.u32,
  );
/** The position in this table is the kind on the wire. */
const REQUESTS = {
  begin: field.struct({ cluster: field.hex64, topologyVersion: field.count, seed: field.u32 }),
  digests: field.struct({
    treeId,
    depth: field.oneOf<Depth>(['groups', 'slots', 'leaves']),
    parents: wordsUpTo(PARENTS_MAX, field.u16),
  }),
  list: field.struct({ treeId, leaves: wordsUpTo(LIST_LEAVES_MAX, field.u32) }),
  page: field.struct({ treeId, from: field.u32 }),
  repair: field.struct({}),
  deletionHorizon: field.struct({}),
  clearVersion: field.struct({}),
  changeCount: field.struct({}),
};
export const KINDS = Object.keys(REQUESTS);
const requestCodec = field.union('kind', REQUESTS);
export type RepairRequest = field.ValueOf<typeof requestCodec>;

export const RESPONSES = ['rejected', 'pending', 'ok', 'tooMany'] as const;

export function encodeRepairRequest(request: RepairRequest): Uint8Array {
  return field.encode(requestCodec, request);
}

/** Decodes the body of a `clearVersion` response; undefined if the length is wrong. */
export function decodeClearVersions(bytes: Uint8Array): ClearVersions | undefined {
  if (bytes.length !== 8 * NO_CLEARS.length) return undefined;
  const view = new DataView(bytes.buffer, bytes.byteOffset);
  return NO_CLEARS.map((_, target) => view.getBigUint64(8 * target, true));
}

/** Returns undefined if the request is malformed. */
export function decodeRepairRequest(bytes: Uint8Array): RepairRequest | undefined {
  return tryDecode(() => field.decode(requestCodec, bytes));
}

export function encodeRepairResponse(
  kind: RepairResponse['kind'],
  body: Uint8Array = new Uint8Array(0),
): Uint8Array {
  const bytes = new Uint8Array(1 + body.length);
  bytes[0] = RESPONSES.indexOf(kind);
  bytes.set(body, 1);
  return bytes;
}

/** Returns undefined if the response is missing or malformed. */
export function decodeRepairResponse(bytes: Uint8Array | undefined): RepairResponse | undefined {
  const kind = RESPONSES[bytes?.[0] ?? RESPONSES.length];
  return kind === undefined || bytes === undefined ? undefined : { kind, body: bytes.slice(1) };
}

/** Concatenates word arrays as little-endian bytes. */
export function encodeWords(arrays: readonly Uint32Array[]): Uint8Array {
  const writer = new FieldWriter();
  for (const array of arrays) for (const word of array) writer.u32(word);
  return writer.view();
}

/** Decodes little-endian words, ignoring trailing bytes. */
export function decodeWords(bytes: Uint8Array): Uint32Array {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const count = Math.floor(bytes.length / 4);
  return Uint32Array.from({ length: count }, (_, n) => view.getUint32(4 * n, true));
}
