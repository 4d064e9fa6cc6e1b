/** The place of a backup, or of a folder of backups, as settings and commands name it. */
import { InputError } from '../base/errors.js';

export interface S3Location {
  readonly bucket: string;
  /** An object's key, or a prefix. It has no leading slash. */
  readonly key: string;
  /** Absent for AWS, or if the environment names the server. */
  readonly endpoint: string | undefined;
  readonly region: string | undefined;
}

const S3_URL = /^s3:\/\/([\w.-]{1,255})(?:\/([^?#]*))?(?:\?([^#]*))?$/;
const ENDPOINT = /^https?:\/\/[^@?#]+$/;

export const isS3Url = (text: string): boolean => text.startsWith('s3://');

/** Throws `InputError`, whose message omits the text, because that may contain a secret. */
export function parseS3Url(text: string): S3Location {
  const [, bucket, key = '', queryText] = S3_URL.exec(text) ?? [];
  if (bucket === undefined)
    throw new InputError('an S3 URL must be s3://BUCKET/PATH, without credentials');
  const query = new URLSearchParams(queryText);
  const { endpoint, region, ...others } = Object.fromEntries(query);
  if (Object.keys(others).length > 0 || new Set(query.keys()).size < query.size)
    throw new InputError('an S3 URL takes only the parameters endpoint and region, once each');
  if (endpoint !== undefined && !(ENDPOINT.test(endpoint) && URL.canParse(endpoint)))
    throw new InputError('the endpoint of an S3 URL must be http(s)://HOST, without credentials');
  if (region !== undefined && !/^[\w-]+$/.test(region))
    throw new InputError('the region of an S3 URL must be a name such as eu-west-1');
  return { bucket, key, endpoint, region };
}

export function formatS3Url({ bucket, key, endpoint, region }: S3Location): string {
  const query = [endpoint && `endpoint=${endpoint}`, region && `region=${region}`].filter(Boolean);
  return `s3://${bucket}/${key}${query.length === 0 ? '' : '?'}${query.join('&')}`;
}

/** Returns a path unchanged. Throws `InputError` for any URL but a valid one of S3. */
export function parseBackupLocation(text: string): S3Location | string {
  if (isS3Url(text)) return parseS3Url(text);
  if (!/^\w+:\/\//.test(text)) return text;
  throw new InputError('the place of a backup must be a path, or s3://BUCKET/PATH');
}
