/** What a log's folder holds, for people who look into it. It changes nothing. */

import type { Device } from '../disk/device.js';
import { DAMAGED_SUFFIX, logName } from '../disk/names.js';
import { strangersIn } from '../format/folder.js';
import { surveyListed } from '../format/listedFile.js';
import type { Manifest } from '../format/manifest.js';
import type { Survey } from '../format/survey.js';
import { findManifest } from './foundManifest.js';

/** So often a log is read in which something is damaged. */
const TRIES = 3;

/** The files of a log, read from the first byte to the last. */
export interface FolderReport {
  readonly folder: string;
  /** The identity of the node, in hexadecimal digits. */
  readonly node: string;
  /** What is wrong with the manifest; all files that are there were read then. */
  readonly manifestProblem: string | undefined;
  readonly surveys: readonly Survey[];
  /** Files that are named like the log's, but left over or set aside by a salvage. */
  readonly strangers: readonly string[];
}

/**
 * Surveys every file of a log. Throws `InputError` when the folder holds none. A node that runs
 * writes the last file meanwhile, and replaces others: only what is damaged each time is damaged.
 */
export function reportOn(device: Device, folder: string): FolderReport {
  const whole = new Map<number, Survey>();
  for (let tries = 1; ; tries++) {
    const { manifest, problem: manifestProblem } = findManifest(device, folder);
    const surveys = manifest.files.map((file) => {
      return whole.get(file.number) ?? surveyListed(device, folder, file, manifest);
    });
    const isDamaged = surveys.some(({ condition }) => condition === 'damaged');
    if (!isDamaged || tries === TRIES) {
      const node = Buffer.from(manifest.node).toString('hex');
      const strangers = leftIn(device, folder, manifest);
      return { folder, node, manifestProblem, surveys, strangers };
    }
    for (const survey of surveys) {
      if (survey.condition === 'whole') whole.set(survey.number, survey);
    }
  }
}

function leftIn(device: Device, folder: string, manifest: Manifest): string[] {
  const setAside = device.list(folder).filter((name) => name.endsWith(DAMAGED_SUFFIX));
  return [...strangersIn(device, folder, manifest).map(logName), ...setAside];
}

/** What there is to say about the state of one file. */
export function stateOf(survey: Survey): string {
  const { condition, end, rest, problem, beyond } = survey;
  if (condition === 'whole') return 'whole';
  if (condition === 'torn') {
    return rest === 0 ? 'whole, not ended' : `torn: the last ${rest} bytes do not count`;
  }
  const whole = beyond.blocks === 0 ? '' : `; ${beyond.blocks} whole blocks behind it`;
  return `damaged at ${end}: ${problem || 'its end is missing'}${whole}`;
}
