/** Whether the file that stands where the manifest lists one is that file. */
import { codeOf } from '../../base/errors.js';
import { type Device, type DeviceFile, readFully, unreadable } from '../disk/device.js';
import { logName, logPath } from '../disk/names.js';
import { decodeFileHeader, FILE_HEADER_BYTES, type FileHeader } from './fileHeader.js';
import type { Manifest, ManifestFile } from './manifest.js';
import { Summary } from './summary.js';
import { type Survey, surveyFile } from './survey.js';

/** What a file begins with, or in a few words why that is no header; and its size in bytes. */
export interface Head {
  readonly header: FileHeader | string;
  readonly bytes: number;
}

/** Where in a file, in bytes, and why it is not the one that is listed. */
export interface Misfit {
  readonly offset: number;
  readonly reason: string;
  /** It is of another node. */
  readonly foreign?: boolean;
}

/** Why a file is not the one that is listed when there is none. */
export const MISSING = 'the file is missing';

function openIfThere(device: Device, path: string): DeviceFile | undefined {
  try {
    return device.openToRead(path);
  } catch (error) {
    if (codeOf(error) !== 'ENOENT') throw error;
    return undefined;
  }
}

/** Reads the head of log file `number`, which takes no key. */
export function readHead(device: Device, folder: string, number: number): Head {
  const file = openIfThere(device, logPath(folder, number));
  if (file === undefined) return { header: MISSING, bytes: 0 };
  try {
    const bytes = file.size();
    const head = new Uint8Array(FILE_HEADER_BYTES);
    try {
      const length = readFully(file, head, 0, FILE_HEADER_BYTES, 0);
      return { header: decodeFileHeader(head.subarray(0, length)), bytes };
    } catch (error) {
      return { header: unreadable(error), bytes };
    }
  } finally {
    file.close();
  }
}

/** What is wrong with a file in the place of a listed one; nothing when it is that. */
export function misfitOf(
  header: FileHeader,
  bytes: number,
  { number, end }: ManifestFile,
  { node }: Manifest,
): Misfit | undefined {
  if (Buffer.compare(header.node, node) !== 0) {
    return { offset: 0, reason: 'the file is of another node', foreign: true };
  }
  if (header.number !== number) {
    return { offset: 0, reason: `the file is number ${header.number} of its log` };
  }
  if (end === undefined || bytes >= end) return undefined;
  return { offset: bytes, reason: `the file ends there, and not at ${end}` };
}

/** Surveys a file of a manifest, which is damaged also when it is missing or another one. */
export function surveyListed(
  device: Device,
  folder: string,
  file: ManifestFile,
  manifest: Manifest,
): Survey {
  try {
    const { header, bytes } = readHead(device, folder, file.number);
    const whole = typeof header === 'object';
    const misfit = whole ? misfitOf(header, bytes, file, manifest) : undefined;
    // It may be encrypted with a key that only the other node has.
    if (misfit?.foreign) return surveyOfNone(file, misfit.reason, bytes);
    const active = file.number === manifest.files.at(-1)?.number;
    const survey = surveyFile(device, folder, file, active);
    if (misfit === undefined || survey.condition === 'damaged') return survey;
    return { ...survey, condition: 'damaged', end: misfit.offset, problem: misfit.reason };
  } catch (error) {
    if (codeOf(error) !== 'ENOENT') throw error;
    return surveyOfNone(file, MISSING, 0);
  }
}

/** What there is to say where no file of this log stands. */
function surveyOfNone({ number }: ManifestFile, problem: string, fileBytes: number): Survey {
  return {
    name: logName(number),
    number,
    purpose: undefined,
    ours: false,
    condition: 'damaged',
    fileBytes,
    end: 0,
    problem,
    blocks: 0,
    synced: 0,
    summary: new Summary(),
    rest: fileBytes,
    beyond: { blocks: 0, bytes: 0, synced: 0 },
  };
}
