/**
 * The MANIFEST file lists the files that make up the log. It is one line of JSON (wrapped here) and
 * one line with its checksum, so it is human-readable but accidental edits are detected:
 *
 *   {"format":1,"node":"5f0c…","next":8,"floor":"7340032000000000000",
 *    "files":[{"number":6,"end":4096,"summary":"…"},{"number":7}]}
 *   crc32c 1a2b3c4d
 *
 * Files are ordered oldest first, with this invariant: no file holds an older version of a key than
 * an earlier file does. The last file is the active one. `floor` is the highest version in any file
 * removed from the log, and is omitted while 0.
 *
 * A file has an `end` if it was the active file at a clean shutdown, or once recovery has
 * determined its valid length. It is durable up to that offset. It may lack a footer, so the
 * manifest stores a copy, in base64, under `summary`. Unlisted files are not part of the log.
 *
 * `boot` and `loss` tell a crash of the process, after which the kernel still has every write, from
 * the events that lose acknowledged ones. A release ignores the fields that it does not know.
 *
 * `birth` is the creation time of the manifest's own file. If that differs, the directory is a
 * copy, and may be older than the one that has acknowledged the node's last writes.
 */

import { join } from 'node:path';
import { codeOf } from '../../base/errors.js';
import type { Random } from '../../base/random.js';
import { UnsupportedFormatError } from '../../base/unsupportedFormat.js';
import { replaceFile } from '../disk/atomicFile.js';
import { type Device, readWholeFile } from '../disk/device.js';
import { MANIFEST, parseFileNumber } from '../disk/fileNames.js';
import { checksum } from './checksum.js';
import { LogDamageError } from './damage.js';
import { FORMAT, NODE_ID_BYTES } from './fileHeader.js';
import { Footer } from './footer.js';

export interface ManifestFile {
  readonly number: number;
  /** Length in bytes. Set only for a file that was the active one when a run ended. */
  readonly end?: number | undefined;
  /** Set together with `end`. */
  readonly footer?: Footer;
}

export interface Manifest {
  /** Node id: 16 random bytes, generated when the folder was first used. */
  readonly node: Uint8Array;
  /** The next unused file number. */
  readonly next: number;
  /** The highest version in any file removed from the log. */
  readonly floor: bigint;
  /**
   * The highest version of an evicted item whose record compaction may have dropped. It keeps the
   * eviction watermarks over a restart.
   */
  readonly evicted?: bigint | undefined;
  /** Oldest first. */
  readonly files: readonly ManifestFile[];
  /** The machine's boot id, if writes to the active file are acknowledged before their sync. */
  readonly boot?: string | undefined;
  /** The boot id otherwise. A restart of the machine then loses no acknowledged write. */
  readonly syncedBoot?: string | undefined;
  /** The mask of the durable databases, if there are any. Salvage keeps their batches whole. */
  readonly durable?: number | undefined;
  /**
   * The log may have lost its `tail`, or any records through `damage`. This is kept
   * until the next file begins, whose positions account for it (`wal/positionLog.ts`).
   */
  readonly loss?: 'tail' | 'damage' | undefined;
}

const MANIFEST_PATTERN = /^(\{.*\})\ncrc32c ([0-9a-f]{8})\n$/;
const NODE_ID_PATTERN = new RegExp(`^[0-9a-f]{${NODE_ID_BYTES * 2}}$`);

export function emptyManifest(random: Random): Manifest {
  return { node: random.bytes(NODE_ID_BYTES), next: 1, floor: 0n, files: [] };
}

/** Whether the machine has run without a restart since the active file was written. */
export function isSameBoot({ boot, syncedBoot }: Manifest, bootId: string | undefined): boolean {
  return bootId !== undefined && (boot ?? syncedBoot) === bootId;
}

export function encodeManifest(manifest: Manifest, birth?: string): string {
  const { node, next, floor, evicted, files, boot, syncedBoot, durable, loss } = manifest;
  const nodeText = Buffer.from(node).toString('hex');
  const listed = files.map(({ number, end, footer }) => ({
    number,
    end,
    summary: footer && Buffer.from(footer.encode()).toString('base64'),
  }));
  const floorText = floor === 0n ? undefined : String(floor);
  const line = JSON.stringify({
    format: FORMAT,
    node: nodeText,
    next,
    floor: floorText,
    evicted: evicted?.toString(),
    files: listed,
    boot,
    syncedBoot,
    durable,
    loss,
    birth,
  });
  return `${line}\ncrc32c ${checksumHex(line)}\n`;
}

function checksumHex(line: string): string {
  return checksum(Buffer.from(line)).toString(16).padStart(8, '0');
}

/** Returns the manifest, or the reason why it is invalid. Throws `UnsupportedFormatError`. */
export function decodeManifest(text: string, path = MANIFEST, device?: Device): Manifest | string {
  const [, line, sum] = MANIFEST_PATTERN.exec(text) ?? [];
  if (line === undefined) return 'the manifest is truncated or malformed';
  if (checksumHex(line) !== sum) return 'the manifest checksum does not match';
  const fields = JSON.parse(line) as Record<string, unknown>;
  const {
    format,
    node,
    next,
    floor = '0',
    evicted,
    files,
    boot,
    syncedBoot,
    durable,
    loss,
  } = fields;
  if (format !== FORMAT) throw new UnsupportedFormatError(path, `format ${format}`);
  if (typeof node !== 'string' || !NODE_ID_PATTERN.test(node))
    return 'the manifest has an invalid node id';
  if (![floor, evicted ?? 0].every((it) => /^\d{1,20}$/.test(String(it))))
    return 'the manifest has an invalid version floor';
  if (!isPositiveInteger(next) || !Array.isArray(files))
    return 'the manifest has an invalid file list';
  const listed = files.map((file) => decodeFileEntry(file, next));
  if (!listed.every((file) => file !== undefined)) return 'the manifest has an invalid file entry';
  const bytes = Uint8Array.from(Buffer.from(node, 'hex'));
  const { birth } = fields;
  const isCopy = birth !== undefined && device !== undefined && birth !== device.birthOf?.(path);
  return {
    node: bytes,
    next,
    floor: BigInt(String(floor)),
    ...(evicted !== undefined && { evicted: BigInt(String(evicted)) }),
    files: listed,
    ...(boot !== undefined && { boot: String(boot) }),
    ...(syncedBoot !== undefined && { syncedBoot: String(syncedBoot) }),
    ...(isPositiveInteger(durable) && { durable }),
    ...(isCopy && { loss: 'tail' }),
    ...(loss !== undefined && { loss: loss === 'tail' ? 'tail' : 'damage' }),
  };
}

const isPositiveInteger = (value: unknown): value is number =>
  typeof value === 'number' && Number.isSafeInteger(value) && value > 0;

function decodeFileEntry(value: unknown, next: number): ManifestFile | undefined {
  const { number, end, summary } = (value ?? {}) as Record<string, unknown>;
  if (!isPositiveInteger(number) || number >= next) return undefined;
  if (end === undefined && summary === undefined) return { number };
  const decoded = Footer.decode(Buffer.from(String(summary), 'base64'));
  return isPositiveInteger(end) && decoded !== undefined
    ? { number, end, footer: decoded }
    : undefined;
}

/** Returns undefined if the folder has never held a log. Throws `LogDamageError`. */
export function readManifest(device: Device, folder: string): Manifest | undefined {
  const text = readManifestText(device, folder);
  const decoded =
    text === undefined ? undefined : decodeManifest(text, join(folder, MANIFEST), device);
  if (typeof decoded === 'object') return decoded;
  const isEmpty = device.list(folder).every((name) => parseFileNumber(name) === undefined);
  if (decoded === undefined && isEmpty) return undefined;
  const reason = decoded ?? 'log files exist, but the manifest is missing';
  throw new LogDamageError({ folder, file: MANIFEST, offset: 0, reason });
}

function readManifestText(device: Device, folder: string): string | undefined {
  try {
    return Buffer.from(readWholeFile(device, join(folder, MANIFEST))).toString('utf8');
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return undefined;
    throw error;
  }
}

/** Replaces the manifest atomically and durably. */
export function replaceManifest(device: Device, folder: string, manifest: Manifest): void {
  replaceFile(device, folder, MANIFEST, (path) =>
    Buffer.from(encodeManifest(manifest, device.birthOf?.(path))),
  );
}

/** Returns the numbers of log files in the folder that the manifest does not list. */
export function findOrphanFiles(device: Device, folder: string, manifest: Manifest): number[] {
  const known = new Set(manifest.files.map(({ number }) => number));
  const numbers = device.list(folder).map(parseFileNumber);
  return numbers.filter((number) => number !== undefined && !known.has(number)) as number[];
}
