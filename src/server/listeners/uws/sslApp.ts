/**
 * Creates a uWebSockets.js app that speaks TLS. It takes only file names, and the configured files
 * may have changed or become invalid since they were validated. So it reads private copies, which
 * exist only during the call.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { InputError, messageOf } from '../../../base/errors.js';
import {
  TLS_CIPHERS,
  type TlsCredentials,
  unusableCertificate,
} from '../../../security/tlsFiles.js';
import type { SslOptions, UwsApp, UwsBinding } from './binding.js';

/** Keeps the key off the disk, and is writable in a container with a read-only root. */
const MEMORY_DIRECTORY = '/dev/shm';

function createPrivateDirectory(): string {
  let failure: unknown;
  for (const parent of [MEMORY_DIRECTORY, tmpdir()]) {
    try {
      return mkdtempSync(join(parent, 'orlop-tls-'));
    } catch (error) {
      failure = error;
    }
  }
  throw new InputError(
    `TLS on the native listener needs a temporary directory: ${messageOf(failure)}. Set TMPDIR ` +
      'to a writable one, or use --listener portable.',
  );
}

function construct(binding: UwsBinding, options: SslOptions): UwsApp {
  try {
    return binding.SSLApp(options);
  } catch (error) {
    throw unusableCertificate('tls-cert', `uWebSockets.js: ${messageOf(error)}`);
  }
}

/** Throws `InputError`. */
export function createSslApp(binding: UwsBinding, { cert, key, ca }: TlsCredentials): UwsApp {
  const directory = createPrivateDirectory();
  const copy = (name: string, pem: string): string => {
    const path = join(directory, name);
    writeFileSync(path, pem, { mode: 0o600 });
    return path;
  };
  try {
    return construct(binding, {
      ssl_ciphers: TLS_CIPHERS,
      cert_file_name: copy('cert.pem', cert),
      key_file_name: copy('key.pem', key),
      ...(ca !== undefined && { ca_file_name: copy('ca.pem', ca) }),
    });
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
