/** `orlop cert dev`: makes a local certificate authority and certificates issued by it. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { existsSync, mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { systemClock } from '../../base/clock.js';
import { DAY_MS, HOUR_MS } from '../../base/durations.js';
import { InputError, messageOf } from '../../base/errors.js';
import { parseHostPort } from '../../base/hosts.js';
import {
  type CertificateRequest,
  type CertifiedKey,
  issueCertificate,
} from '../../security/certificateAuthority.js';
import { loadTlsFiles } from '../../security/tlsFiles.js';
import { append, type CliCommand, type Context, print, type Shell } from '../context.js';

const EXAMPLES = `
Examples:
  orlop cert dev --dir certs
  orlop cert dev --dir certs --host cache.internal --host 10.0.0.5 --client alice
  orlop serve --tls-cert certs/server.pem --tls-key certs/server-key.pem
  orlop ping --url wss://localhost:7700 --tls-ca certs/ca.pem

An authority that is already in the directory is reused. The other files are replaced.`;

const YEAR_MS = 365 * DAY_MS;
const LOOPBACK_HOSTS = ['localhost', '127.0.0.1', '::1'];
/** Safe in a file name, and within the 64 characters of a common name. */
const CLIENT_NAME = /^\w[\w.@-]{0,63}$/;

interface DevFlags {
  readonly dir: string;
  readonly host?: readonly string[];
  readonly client?: readonly string[];
}

/** Starts an hour ago, for machines whose clocks are behind. */
function validFor(years: number): Pick<CertificateRequest, 'notBeforeMs' | 'notAfterMs'> {
  const nowMs = systemClock.nowMs();
  return { notBeforeMs: nowMs - HOUR_MS, notAfterMs: nowMs + years * YEAR_MS };
}

function parseHost(text: string): string {
  if (text.toLowerCase() === 'localhost') return 'localhost';
  const wildcard = /^\*\.(?=.*[a-z])/i.test(text) ? '*.' : '';
  const parsed = parseHostPort(text.slice(wildcard.length));
  if (parsed !== undefined && parsed.port === undefined) return wildcard + parsed.host;
  throw new InputError(`--host must be a DNS name or an IP address without a port, got "${text}"`);
}

function checkClientName(name: string): void {
  if (CLIENT_NAME.test(name)) return;
  throw new InputError(`--client must be 1 to 64 letters, digits and _.@-, got "${name}"`);
}

/** Renames a new file into place, so that `mode` applies even if the file exists. */
function replaceFile(path: string, text: string, mode: number): void {
  const temporary = `${path}.tmp`;
  rmSync(temporary, { force: true });
  writeFileSync(temporary, text, { mode, flag: 'wx' });
  renameSync(temporary, path);
}

function save(stem: string, { cert, key }: CertifiedKey, context: Context): void {
  replaceFile(`${stem}-key.pem`, key, 0o600);
  replaceFile(`${stem}.pem`, cert, 0o644);
  print(context, `wrote ${stem}.pem and ${stem}-key.pem`);
}

function readAuthority(certFile: string, keyFile: string): CertifiedKey {
  const authority = loadTlsFiles({ certFile, keyFile, clientAuth: 'none' }, systemClock.nowMs());
  const curve = createPrivateKey(authority.key).asymmetricKeyDetails?.namedCurve;
  if (new X509Certificate(authority.cert).ca && curve === 'prime256v1') return authority;
  throw new InputError(`${certFile} is not an authority with a P-256 key. Use another --dir.`);
}

async function openAuthority(directory: string, context: Context): Promise<CertifiedKey> {
  const stem = join(directory, 'ca');
  const certFile = `${stem}.pem`;
  const keyFile = `${stem}-key.pem`;
  if (existsSync(certFile) || existsSync(keyFile)) return readAuthority(certFile, keyFile);
  const commonName = 'Orlop development CA';
  const authority = await issueCertificate({ commonName, usage: 'authority', ...validFor(10) });
  save(stem, authority, context);
  return authority;
}

async function dev(shell: Shell<DevFlags>): Promise<void> {
  const { dir, host = [], client = [] } = shell.flags;
  const hosts = [...new Set([...LOOPBACK_HOSTS, ...host.map(parseHost)])];
  client.forEach(checkClientName);
  try {
    mkdirSync(dir, { recursive: true });
  } catch (error) {
    throw new InputError(`cannot create the directory ${dir}: ${messageOf(error)}`);
  }
  const authority = await openAuthority(dir, shell);
  const server = { commonName: 'Orlop node', usage: 'server', hosts, ...validFor(1) } as const;
  save(join(dir, 'server'), await issueCertificate(server, authority), shell);
  for (const commonName of client) {
    const request = { commonName, usage: 'client', ...validFor(1) } as const;
    save(join(dir, `client-${commonName}`), await issueCertificate(request, authority), shell);
  }
}

export function define(command: CliCommand): void {
  command
    .description('Makes TLS certificates.')
    .addHelpText('after', EXAMPLES)
    .command('dev')
    .description('Makes a local certificate authority, and certificates that last one year.')
    .requiredOption('--dir <directory>', 'where to write the PEM files')
    .option('--host <name>', 'a name or IP address of the nodes besides loopback; repeats', append)
    .option('--client <name>', 'also make a client certificate for this user; repeats', append)
    .addHelpText('after', EXAMPLES)
    .handle(dev);
}
