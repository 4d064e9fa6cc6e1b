import { expect, it } from 'vitest';
import { nextBackupMs } from '../../../src/config/backupSettings.js';
import { configFromFlags } from '../../../src/config/load.js';

it.each([
  [{ backupSchedule: '@hourly' }, 'Set backup-target'],
  [{ backupTarget: '/b', backupSchedule: 'daily' }, 'must be a cron expression'],
  [{ backupTarget: '/b', backupSchedule: '0 0 30 2 *' }, 'must be a cron expression'],
  [{ backupTarget: '/b', backupSchedule: '2099-01-01T03:00:00' }, 'must be a cron expression'],
  [{ backupTarget: '/b', backupTimeZone: 'Mars/Olympus' }, 'must be a time zone'],
  [{ backupTarget: 'gs://bucket' }, 'must be a path, or s3://'],
  [{ backupTarget: 's3://id:hunter2@bucket/x' }, /^(?!.*hunter2).*without credentials/],
  [{ backupTarget: 's3://bucket?endpoint=host:9000' }, 'the endpoint of an S3 URL'],
  [{ backupTarget: 's3://bucket?secret=hunter2' }, /^(?!.*hunter2).*only the parameters/],
])('refuses %j', (flags, message) => {
  expect(() => configFromFlags(flags)).toThrow(message);
});

it.each([
  ['UTC', '2027-07-02T03:00:00.000Z'],
  ['Europe/Berlin', '2027-07-02T01:00:00.000Z'],
])('reads the schedule in the time zone %s', (timeZone, expected) => {
  const nextMs = nextBackupMs({ schedule: '0 3 * * *', timeZone }, Date.parse('2027-07-01T03:00Z'));
  expect(new Date(nextMs).toISOString()).toBe(expected);
});
