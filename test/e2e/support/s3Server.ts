/** SeaweedFS as an S3 server on loopback. Needs micromamba: not for `npm test`. */
import { writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { condaTools } from '../../../bench/lib/condaTools.js';
import { ServerProcess } from '../../../bench/lib/serverProcess.js';
import { tempDir } from '../../support/tempDir.js';
import { freePorts } from './ports.js';

/** Generous, to allow for heavily loaded machines. */
const START_TIMEOUT_MS = 120_000;
const HOST = '127.0.0.1';
const PARTS = ['master', 'volume', 'filer', 's3'];

export const BUCKET = 'backups';

/** With these, the SDK reads none of the machine's files, and asks no metadata service. */
export const S3_ENVIRONMENT = {
  AWS_ACCESS_KEY_ID: 'test-id',
  AWS_SECRET_ACCESS_KEY: 'test-secret',
  AWS_SESSION_TOKEN: '',
  AWS_PROFILE: '',
  AWS_CONFIG_FILE: '/dev/null',
  AWS_SHARED_CREDENTIALS_FILE: '/dev/null',
  AWS_DEFAULTS_MODE: 'legacy',
  AWS_EC2_METADATA_DISABLED: 'true',
};

function writeIdentities(folder: string): string {
  const { AWS_ACCESS_KEY_ID: accessKey, AWS_SECRET_ACCESS_KEY: secretKey } = S3_ENVIRONMENT;
  const identity = { name: 'test', credentials: [{ accessKey, secretKey }], actions: ['Admin'] };
  const path = join(folder, 'identities.json');
  writeFileSync(path, JSON.stringify({ identities: [identity] }));
  return path;
}

export interface S3Server {
  readonly port: number;
  /** The sorted names in a folder of `BUCKET`. */
  list(folder: string): Promise<string[]>;
  stop(): Promise<void>;
}

/** Resolves once `BUCKET` takes objects. */
export async function startS3Server(): Promise<S3Server> {
  const program = join(await condaTools('seaweedfs', ['seaweedfs=4.18']), 'weed');
  const folder = tempDir();
  const ports = await freePorts(2 * PARTS.length);
  const flags = [
    ...[`-dir=${folder}`, `-ip=${HOST}`, `-ip.bind=${HOST}`, '-master.telemetry=false'],
    ...PARTS.map((part, at) => `-${part}.port=${ports[at]}`),
    ...PARTS.map((part, at) => `-${part}.port.grpc=${ports[PARTS.length + at]}`),
    ...['-master.peers=none', '-master.volumeSizeLimitMB=64', '-volume.max=100'],
    ...['-volume.minFreeSpace=0', '-filer', `-filer.localSocket=${folder}/filer.sock`],
    ...['-s3', `-s3.config=${writeIdentities(folder)}`, `-s3.localSocket=${folder}/s3.sock`],
    ...['-s3.iam=false', '-s3.port.iceberg=0'],
  ];
  const [, , filerPort, port = 0] = ports;
  const server = new ServerProcess([program, 'server', ...flags], port, S3_ENVIRONMENT);
  // A bucket is a folder of the filer, which takes a file only once a volume has room.
  const bucketUrl = `http://${HOST}:${filerPort}/buckets/${BUCKET}`;
  const isReady = async (): Promise<boolean> => {
    await fetch(`http://${HOST}:${port}/healthz`);
    return (await fetch(`${bucketUrl}/ready`, { method: 'PUT', body: 'ready' })).ok;
  };
  await server.waitUntil(isReady, START_TIMEOUT_MS);
  const list = async (name: string): Promise<string[]> => {
    const headers = { accept: 'application/json' };
    const page = await (await fetch(`${bucketUrl}/${name}/`, { headers })).json();
    return (page as { Entries: { FullPath: string }[] }).Entries.map((it) => basename(it.FullPath));
  };
  return { port, list, stop: () => server.stop('SIGKILL') };
}
