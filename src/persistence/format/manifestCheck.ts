/** Checks that a file on disk is the one the manifest lists: same node, number and length. */
import { codeOf } from '../../base/errors.js';
import { type Device, type DeviceFile, describeReadError, readFully } from '../disk/device.js';
import { logFileName, logPath } from '../disk/fileNames.js';
import { decodeFileHeader, FILE_HEADER_BYTES, type FileHeader } from './fileHeader.js';
import { Footer } from './footer.js';
import { isSameBoot, type Manifest, type ManifestFile } from './manifest.js';
import { type FileReport, verifyFile } from './verify.js';

/** A file's header, or the reason why it is invalid, and the file's size. */
export interface HeaderInfo {
  readonly header: FileHeader | string;
  readonly bytes: number;
}

/** A difference between a file and its manifest entry. */
export interface Mismatch {
  readonly offset: number;
  readonly reason: string;
  /** The file belongs to another node. */
  readonly foreign?: boolean;
}

export const FILE_MISSING = 'the file is missing';

function openIfExists(device: Device, path: string): DeviceFile | undefined {
  try {
    return device.openToRead(path);
  } catch (error) {
    if (codeOf(error) !== 'ENOENT') throw error;
    return undefined;
  }
}

/** Reads the header of a log file. Needs no key. */
export function readHeader(device: Device, folder: string, number: number): HeaderInfo {
  const file = openIfExists(device, logPath(folder, number));
  if (file === undefined) return { header: FILE_MISSING, bytes: 0 };
  try {
    const bytes = file.size();
    const headerBytes = new Uint8Array(FILE_HEADER_BYTES);
    try {
      const length = readFully(file, headerBytes, 0, FILE_HEADER_BYTES, 0);
      return { header: decodeFileHeader(headerBytes.subarray(0, length)), bytes };
    } catch (error) {
      return { header: describeReadError(error), bytes };
    }
  } finally {
    file.close();
  }
}

/** Returns undefined if the file matches its manifest entry. */
export function findMismatch(
  header: FileHeader,
  bytes: number,
  { number, end }: ManifestFile,
  { node }: Manifest,
): Mismatch | undefined {
  if (Buffer.compare(header.node, node) !== 0) {
    return { offset: 0, reason: 'the file belongs to another node', foreign: true };
  }
  if (header.number !== number) {
    return { offset: 0, reason: `the header has file number ${header.number}` };
  }
  if (end === undefined || bytes >= end) return undefined;
  return { offset: bytes, reason: `the file ends here, but the manifest expects ${end} bytes` };
}

/** Like `verifyFile`, but also reports a missing or mismatched file as damaged. */
export function verifyListedFile(
  device: Device,
  folder: string,
  file: ManifestFile,
  manifest: Manifest,
  bootId?: string,
): FileReport {
  try {
    const { header, bytes } = readHeader(device, folder, file.number);
    const hasHeader = typeof header === 'object';
    const mismatch = hasHeader ? findMismatch(header, bytes, file, manifest) : undefined;
    // Do not scan it: it may be encrypted with a key that only the other node has.
    if (mismatch?.foreign) return absentFileReport(file, mismatch.reason, bytes);
    const active = file.number === manifest.files.at(-1)?.number;
    const report = verifyFile(device, folder, file, active, isSameBoot(manifest, bootId));
    if (mismatch === undefined || report.condition === 'damaged') return report;
    return { ...report, condition: 'damaged', end: mismatch.offset, problem: mismatch.reason };
  } catch (error) {
    if (codeOf(error) !== 'ENOENT') throw error;
    return absentFileReport(file, FILE_MISSING, 0);
  }
}

/** The result for a file that is missing or belongs to another node. */
function absentFileReport(
  { number }: ManifestFile,
  problem: string,
  fileBytes: number,
): FileReport {
  return {
    name: logFileName(number),
    number,
    purpose: undefined,
    belongsToLog: false,
    condition: 'damaged',
    fileBytes,
    end: 0,
    problem,
    blocks: 0,
    synced: 0,
    footer: new Footer(),
    trailingBytes: fileBytes,
    tail: 'none',
    trailingBlocks: { blocks: 0, bytes: 0, synced: 0 },
  };
}
