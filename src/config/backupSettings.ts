/** The settings of scheduled backups, and the rules between them. */
import { createRequire } from 'node:module';
import type * as Croner from 'croner';
import { DAY_MS, HOUR_MS } from '../base/durations.js';
import { InputError, messageOf } from '../base/errors.js';
import { parseBackupLocation } from './backupLocation.js';
import type { BackupConfig } from './config.js';
import {
  checkedText,
  durationSetting,
  integerSetting,
  pathField,
  setting,
  type ValuesOf,
} from './fields.js';

const DEFAULT_SCHEDULE = '0 3 * * *';
const SCHEDULE_RULE = 'must be a cron expression that recurs, such as "0 3 * * *" or @hourly';

/** Loaded at the first use, so that a node without backups pays nothing for it. */
const croner = (): typeof Croner => createRequire(import.meta.url)('croner');

/** The first scheduled time after `afterMs`, or infinity if there is none. */
export function nextBackupMs(
  { schedule, timeZone }: Pick<BackupConfig, 'schedule' | 'timeZone'>,
  afterMs: number,
): number {
  const options = timeZone === 'UTC' ? { utcOffset: 0 } : { timezone: timeZone };
  const cron = new (croner().Cron)(schedule, { ...options, mode: '5-or-6-parts' });
  return cron.nextRun(new Date(afterMs))?.getTime() ?? Number.POSITIVE_INFINITY;
}

function hasNextBackup(schedule: string, timeZone: string): boolean {
  try {
    // The library takes text with a colon for a single date.
    return !schedule.includes(':') && Number.isFinite(nextBackupMs({ schedule, timeZone }, 0));
  } catch {
    return false;
  }
}

const targetField = pathField.superRefine((text, context) => {
  try {
    parseBackupLocation(text);
  } catch (error) {
    context.addIssue({ code: 'custom', message: messageOf(error) });
  }
});
const scheduleField = checkedText((text) => hasNextBackup(text, 'UTC'), SCHEDULE_RULE);
const timeZoneField = checkedText(
  (text) => hasNextBackup(DEFAULT_SCHEDULE, text),
  'must be a time zone such as UTC or Europe/Berlin',
);

export const backupSettings = {
  // It is not dynamic, because a client could then make the node write to any place.
  'backup-target': setting(targetField, 'place', {
    help: 'folder or s3://BUCKET/PATH for scheduled backups, which are off without it',
  }),
  'backup-schedule': setting(scheduleField, 'cron', {
    defaultValue: DEFAULT_SCHEDULE,
    help: 'when the cluster takes a backup, as a cron expression',
    isDynamic: true,
  }),
  'backup-time-zone': setting(timeZoneField, 'zone', {
    defaultValue: 'UTC',
    help: 'time zone of backup-schedule',
    isDynamic: true,
  }),
  'backup-keep': integerSetting(1, 100_000, {
    defaultValue: 7,
    help: 'scheduled backups to keep; older ones are removed once a new one is verified',
    isDynamic: true,
  }),
  'backup-timeout': durationSetting(1000, 7 * DAY_MS, {
    defaultValue: HOUR_MS,
    help: 'how long a scheduled backup may take, with its verification',
    isDynamic: true,
  }),
};

/** Throws `InputError` if a schedule would have no effect. */
export function toBackupConfig(values: ValuesOf<typeof backupSettings>): BackupConfig | undefined {
  const { 'backup-target': target, 'backup-schedule': schedule } = values;
  if (target === undefined) {
    if (schedule === DEFAULT_SCHEDULE) return undefined;
    throw new InputError('backup-schedule requires a place for the backups. Set backup-target.');
  }
  const { 'backup-time-zone': timeZone, 'backup-keep': keep, 'backup-timeout': timeoutMs } = values;
  return { target, schedule, timeZone, keep, timeoutMs };
}
