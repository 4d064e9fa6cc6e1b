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
 *
 *   response 0 rejected         different topology, or an unknown or expired tree
 *            1 pending          the scan is still running
 *            2 ok               begin: tree u32, recovering u32 (0 or 1)
 *                               digests: 12 bytes each; page: entries as in a SCAN page
 *                               deletionHorizon: Unix ms u64
 *                               clearVersion: 17 x u64, 0 if none
 *            3 tooMany          list: too many keys to list
 */
import { type ClearVersions, NO_CLEARS } from '../../base/databases.js';
import { FieldReader, FieldWriter, FormatError, tryDecode } from '../../base/fields.js';
import type { Depth } from './hashTree.js';

export type RepairRequest =
  | {
      readonly kind: 'begin';
      readonly cluster: string;
      readonly topologyVersion: number;
      readonly seed: number;
    }
  | {
      readonly kind: 'digests';
      readonly treeId: number;
      readonly depth: Depth;
      readonly parents: readonly number[];
    }
  | { readonly kind: 'list'; readonly treeId: number; readonly leaves: readonly number[] }
  | { readonly kind: 'page'; readonly treeId: number; readonly from: number }
  | { readonly kind: 'repair' }
  | { readonly kind: 'deletionHorizon' }
  | { readonly kind: 'clearVersion' };

/** `body` is empty unless `kind` is `ok`. */
export interface RepairResponse {
  readonly kind: 'rejected' | 'pending' | 'ok' | 'tooMany';
  readonly body: Uint8Array;
}

/** Maximum parents per `digests` request, and leaves per `list` request. */
const PARENTS_MAX = 1024;
export const LIST_LEAVES_MAX = 16_384;

export const KINDS = [
  'begin',
  'digests',
  'list',
  'page',
  'repair',
  'deletionHorizon',
  'clearVersion',
] as const;
export const RESPONSES = ['rejected', 'pending', 'ok', 'tooMany'] as const;
const DEPTHS: readonly Depth[] = ['groups', 'slots', 'leaves'];
const EMPTY = new Uint8Array(0);

export function encodeRepairRequest(request: RepairRequest): Uint8Array {
  const writer = new FieldWriter();
  writer.u8(KINDS.indexOf(request.kind));
  if (request.kind === 'begin') {
    writer.hex64(request.cluster);
    writer.count(request.topologyVersion);
    writer.u32(request.seed);
  } else if (request.kind === 'digests') {
    writer.u32(request.treeId);
    writer.u8(DEPTHS.indexOf(request.depth));
    writer.u16(request.parents.length);
    for (const parent of request.parents) writer.u32(parent);
  } else if (request.kind === 'list') {
    writer.u32(request.treeId);
    writer.u32(request.leaves.length);
    for (const leaf of request.leaves) writer.u32(leaf);
  } else if (request.kind === 'page') {
    writer.u32(request.treeId);
    writer.u32(request.from);
  }
  return writer.toBytes();
}

function readWords(reader: FieldReader, count: number, max: number): number[] {
  if (count > max) throw new FormatError('list is too long');
  return Array.from({ length: count }, () => reader.u32());
}

function readRequest(reader: FieldReader): RepairRequest {
  const kind = KINDS[reader.u8()];
  switch (kind) {
    case 'begin':
      return { kind, cluster: reader.hex64(), topologyVersion: reader.count(), seed: reader.u32() };
    case 'digests': {
      const [treeId, depth] = [reader.u32(), DEPTHS[reader.u8()]];
      if (depth === undefined) throw new FormatError('unknown tree depth');
      return { kind, treeId, depth, parents: readWords(reader, reader.u16(), PARENTS_MAX) };
    }
    case 'list': {
      const treeId = reader.u32();
      return { kind, treeId, leaves: readWords(reader, reader.u32(), LIST_LEAVES_MAX) };
    }
    case 'page':
      return { kind, treeId: reader.u32(), from: reader.u32() };
    case 'repair':
    case 'deletionHorizon':
    case 'clearVersion':
      return { kind };
    default:
      throw new FormatError('unknown request kind');
  }
}

/** Decodes the body of a `clearVersion` response; undefined if the length is wrong. */
export function decodeClearVersions(bytes: Uint8Array): ClearVersions | undefined {
  if (bytes.length !== 8 * NO_CLEARS.length) return undefined;
  const view = new DataView(bytes.buffer, bytes.byteOffset);
  return NO_CLEARS.map((_, target) => view.getBigUint64(8 * target, true));
}

/** Returns undefined if the request is malformed. */
export function decodeRepairRequest(bytes: Uint8Array): RepairRequest | undefined {
  return tryDecode(() => {
    const reader = new FieldReader(bytes);
    const request = readRequest(reader);
    reader.end();
    return request;
  });
}

export function encodeRepairResponse(
  kind: RepairResponse['kind'],
  body: Uint8Array = EMPTY,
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
