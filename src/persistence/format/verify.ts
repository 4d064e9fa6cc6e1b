/** Verifies a log file: scans every block and reports the file's contents and condition. */

import { closing, type Device } from '../disk/device.js';
import { logFileName, logPath } from '../disk/fileNames.js';
import { FLAG_CONTINUED } from './block.js';
import type { DamageLocation } from './damage.js';
import type { Purpose } from './fileHeader.js';
import { FileScan } from './fileScan.js';
import { Footer } from './footer.js';
import type { ManifestFile } from './manifest.js';
import { RecordCursor } from './record.js';
import {
  classifyFile,
  countTrailingBlocks,
  countTrailingBytes,
  type FileCondition,
  type TrailingBlocks,
} from './tornWrite.js';

export interface FileReport {
  readonly name: string;
  readonly number: number;
  /** Undefined if the file header is damaged. */
  readonly purpose: Purpose | undefined;
  /** False if the file is missing or belongs to another node. */
  readonly belongsToLog: boolean;
  readonly condition: FileCondition;
  readonly fileBytes: number;
  /** End of the valid prefix. `problem` says why it ends there, or is '' if no data follows. */
  readonly end: number;
  readonly problem: string;
  readonly blocks: number;
  /** The highest synced offset recorded in the valid blocks. */
  readonly synced: number;
  readonly footer: Footer;
  /** Bytes after `end`, not counting zeros at the end of the file. */
  readonly trailingBytes: number;
  /** The kind of data that follows the consecutive valid blocks, even those after `end`. */
  readonly tail: 'none' | 'zeros' | 'invalid';
  /** Valid blocks found after `end`. */
  readonly trailingBlocks: TrailingBlocks;
}

/** Calls `onBlock` for each valid block. An invalid record ends the scan as `broken`. */
export function scanBlocks(scan: FileScan, onBlock: (cursor: RecordCursor) => void): void {
  const cursor = new RecordCursor();
  while (scan.step()) {
    cursor.reset(scan.bytes, scan.recordsAt, scan.recordsEnd);
    onBlock(cursor);
    if (cursor.problem !== undefined) scan.abort(cursor.problem);
  }
}

/** See `classifyFile` for the last two parameters. A torn file is valid to its last cut. */
export function verifyFile(
  device: Device,
  folder: string,
  { number, end }: ManifestFile,
  active: boolean,
  isSameBoot = false,
): FileReport {
  return closing(new FileScan(device, logPath(folder, number), end), (scan) => {
    const footer = new Footer();
    let blocks = 0;
    let synced = 0;
    let cutEnd = scan.next;
    scanBlocks(scan, (cursor) => {
      blocks++;
      if ((scan.block.flags & FLAG_CONTINUED) === 0) cutEnd = scan.next;
      synced = Math.max(synced, scan.block.synced);
      while (cursor.next()) {
        footer.add(cursor);
        if (cursor.kind === 'footer' && !Footer.decode(cursor.value()))
          scan.abort('invalid footer');
      }
    });
    const condition = classifyFile(scan, active, end !== undefined, isSameBoot);
    const trailingBytes = countTrailingBytes(scan, scan.next);
    const tail = scan.ended !== 'broken' ? 'none' : trailingBytes === 0 ? 'zeros' : 'invalid';
    if (condition === 'torn' && cutEnd < scan.next) {
      return {
        ...verifyFile(device, folder, { number, end: cutEnd }, active),
        condition,
        tail,
        fileBytes: scan.fileBytes,
        problem: 'incomplete transaction',
        trailingBytes: countTrailingBytes(scan, cutEnd),
        trailingBlocks: countTrailingBlocks(scan, cutEnd),
      };
    }
    return {
      name: logFileName(number),
      number,
      purpose: scan.header?.purpose,
      belongsToLog: true,
      condition,
      fileBytes: scan.fileBytes,
      end: scan.next,
      problem: condition === 'torn' && trailingBytes === 0 ? '' : scan.problem,
      blocks,
      synced,
      footer,
      trailingBytes,
      tail,
      trailingBlocks: countTrailingBlocks(scan, scan.next),
    };
  });
}

/** Like `scanBlocks`, for a file that must be intact. Returns the location of any damage. */
export function scanFinishedFile(
  device: Device,
  folder: string,
  { number, end }: ManifestFile,
  onBlock: (scan: FileScan, cursor: RecordCursor) => void,
): DamageLocation | undefined {
  return closing(new FileScan(device, logPath(folder, number), end), (scan) => {
    scanBlocks(scan, (cursor) => onBlock(scan, cursor));
    if (classifyFile(scan, false, end !== undefined) === 'intact') return undefined;
    const reason = scan.problem || 'the footer is missing';
    return { folder, file: logFileName(number), offset: scan.next, reason };
  });
}
