/** `orlop log`: inspects, verifies and salvages a data directory without connecting to a node. */

import { systemClock } from '../../base/clock.js';
import { higherVersion } from '../../base/databases.js';
import { systemRandom } from '../../base/random.js';
import { versionTimeMs } from '../../base/versionTime.js';
import { readKeyFile } from '../../config/keys.js';
import { readBootId } from '../../config/machine.js';
import { type Device, encryptedDevice, systemDevice } from '../../persistence/disk/device.js';
import { DataKeys } from '../../persistence/disk/encryption.js';
import { lockFolder } from '../../persistence/disk/lock.js';
import type { FileReport } from '../../persistence/format/verify.js';
import {
  describeCondition,
  type FolderReport,
  inspectFolder,
} from '../../persistence/recovery/inspect.js';
import {
  type SalvagedFile,
  type SalvageReport,
  salvageFolder,
} from '../../persistence/recovery/salvage.js';
import {
  checkFormats,
  inspectStateFiles,
  type StateFileReport,
} from '../../upgrade/directoryCheck.js';
import { type CliCommand, print, printResult, type Shell } from '../context.js';
import { EXIT } from '../exitCodes.js';
import { jsonText } from '../formatValue.js';
import { formatTable } from '../table.js';

const EXAMPLES = `
Examples:
  orlop log inspect /var/lib/orlop            files, records and times; no keys
  orlop log verify /var/lib/orlop && echo ok  checks all files; exits with 1 on damage
  orlop log salvage /var/lib/orlop            repairs a damaged log; stop the node first

inspect and verify are read-only and safe while the node is running. salvage keeps each damaged file
under a new name and replaces it with its intact records. In a durable database, it drops the rest
of a transaction that is partly lost.`;

interface LogFlags {
  readonly dataKeyFile?: string;
}

/** The local file system, with encryption if a key file was given. */
function openDevice({ dataKeyFile }: LogFlags): Device {
  if (dataKeyFile === undefined) return systemDevice;
  return encryptedDevice(new DataKeys(readKeyFile(dataKeyFile)));
}

const HEADINGS = [
  'FILE',
  'PURPOSE',
  'BYTES',
  'BLOCKS',
  'PUTS',
  'EDITS',
  'RENEWALS',
  'REMOVES',
  'CLEARS',
  'FROM',
  'TO',
];

function formatVersionTime(version: bigint): string {
  return version === 0n ? '-' : new Date(versionTimeMs(version)).toISOString();
}

function toRow(file: FileReport): string[] {
  const { footer } = file;
  const { puts, edits, renewals, removes, clears } = footer;
  const counts = [puts, edits, renewals, removes, clears].map(String);
  const times = [formatVersionTime(footer.minVersion), formatVersionTime(footer.maxVersion)];
  const sizes = [String(file.fileBytes), String(file.blocks)];
  return [file.name, file.purpose ?? '?', ...sizes, ...counts, ...times, describeCondition(file)];
}

function toJson(file: FileReport): object {
  const { footer, trailingBlocks, name, purpose, condition, fileBytes, end, problem, blocks } =
    file;
  const { records, puts, edits, renewals, removes, clears, bytes } = footer;
  const versions = {
    lowest: String(footer.minVersion),
    highest: String(footer.maxVersion),
    cleared: String(footer.clearVersions.reduce(higherVersion)),
  };
  const counts = { blocks, records, puts, edits, renewals, removes, clears, bytes };
  return {
    name,
    purpose,
    condition,
    file_bytes: fileBytes,
    end,
    problem,
    ...counts,
    versions,
    trailing_blocks: trailingBlocks,
  };
}

const formatState = ({ name, problem = 'intact' }: StateFileReport): string =>
  `${name}: ${problem}`;
const isDamaged = ({ problem }: StateFileReport): boolean => problem !== undefined;

function show(
  report: FolderReport,
  state: readonly StateFileReport[],
  shell: Shell<LogFlags>,
): void {
  const { folder, node, manifestProblem, files, orphans } = report;
  const summary = { directory: folder, node, manifest_problem: manifestProblem, orphans };
  if (shell.flags.json) {
    print(shell, jsonText({ ...summary, files: files.map(toJson), state_files: state }));
    return;
  }
  print(shell, `data log of node ${node} in ${folder}`);
  if (manifestProblem !== undefined) print(shell, `MANIFEST is damaged: ${manifestProblem}`);
  print(shell, formatTable([[...HEADINGS, 'STATE'], ...files.map(toRow)]));
  for (const file of state) print(shell, formatState(file));
  for (const name of orphans) print(shell, `${name} is not in the manifest and is ignored`);
}

/** Returns whether a node would start on the directory. */
function inspect(device: Device, folder: string, shell: Shell<LogFlags>): boolean {
  const report = inspectFolder(device, folder, readBootId());
  const state = inspectStateFiles(device, folder);
  show(report, state, shell);
  const hasDamagedLog = report.files.some(({ condition }) => condition === 'damaged');
  return !hasDamagedLog && report.manifestProblem === undefined && !state.some(isDamaged);
}

function verify(device: Device, folder: string, shell: Shell<LogFlags>): void {
  if (!inspect(device, folder, shell)) shell.setExitCode(EXIT.negative);
}

function salvage(device: Device, folder: string, shell: Shell<LogFlags>): void {
  const lock = lockFolder(folder);
  try {
    const deps = { device, clock: systemClock, random: systemRandom, bootId: readBootId() };
    const report = salvageFolder(deps, folder);
    // Only the log can be salvaged. The message about another file says what to do with it.
    const left = inspectStateFiles(device, folder).filter(isDamaged);
    const lines = [...formatSalvageReport(report), ...left.map(formatState)];
    const json = { ...salvageReportToJson(report), state_files: left };
    printResult(shell, json, lines.join('\n') || 'no damage found');
    if (left.length > 0) shell.setExitCode(EXIT.negative);
  } finally {
    lock.release();
  }
}

function salvageReportToJson({ manifestProblem, files }: SalvageReport): object {
  return {
    manifest_problem: manifestProblem,
    files: files.map(({ name, problem, into, keptRecords, droppedRecords, lostBytes, keptAs }) => ({
      name,
      problem,
      into,
      kept_records: keptRecords,
      dropped_records: droppedRecords,
      lost_bytes: lostBytes,
      kept_as: keptAs,
    })),
  };
}

function formatSalvageReport({ manifestProblem, files }: SalvageReport): string[] {
  const lines = files.map(formatSalvagedFile);
  if (manifestProblem !== undefined) lines.unshift(`MANIFEST rebuilt: ${manifestProblem}`);
  if (lines.length === 0) return [];
  return [...lines, 'keys written in the lost part may revert to older values'];
}

function formatSalvagedFile(file: SalvagedFile): string {
  const { name, problem, into, keptRecords, droppedRecords, lostBytes, keptAs } = file;
  const kept = `${keptRecords} records salvaged into ${into}, at least ${lostBytes} bytes lost`;
  const parts = [problem, into === undefined ? 'no records salvaged' : kept];
  if (droppedRecords > 0)
    parts.push(`${droppedRecords} records of partly lost transactions dropped`);
  if (keptAs !== undefined) parts.push(`original kept as ${keptAs}`);
  return `${name}: ${parts.join('; ')}`;
}

export function define(command: CliCommand): void {
  command.description('Inspects and repairs a data log.').addHelpText('after', EXAMPLES);
  const subcommand = (name: string, run: typeof verify, description: string): CliCommand =>
    command
      .command(`${name} <directory>`)
      .description(description)
      .option('--json', 'print JSON')
      .option('--data-key-file <file>', 'key file of an encrypted data log')
      .handle((shell: Shell<LogFlags>, folder: string) => {
        const device = openDevice(shell.flags);
        // The formats of a later release would look like damage.
        checkFormats(device, folder);
        run(device, folder, shell);
      });
  subcommand('inspect', inspect, 'Lists the files of a data log and summarizes their contents.');
  subcommand('verify', verify, 'Verifies every file that a node reads when it starts.');
  subcommand('salvage', salvage, 'Replaces damaged files with the records that can still be read.');
}
