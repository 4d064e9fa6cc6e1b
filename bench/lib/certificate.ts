import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { systemClock } from '../../src/base/clock.js';
import { issueCertificate } from '../../src/security/certificateAuthority.js';
import type { TlsFiles } from './servers.js';

const DAY_MS = 86_400_000;

/** Writes a self-signed certificate and its key into a directory. */
export async function writeCertificate(directory: string): Promise<TlsFiles> {
  const nowMs = systemClock.nowMs();
  const validity = { notBeforeMs: nowMs, notAfterMs: nowMs + DAY_MS };
  const { cert, key } = await issueCertificate({
    commonName: 'bench',
    usage: 'server',
    ...validity,
  });
  const files = { certFile: join(directory, 'cert.pem'), keyFile: join(directory, 'key.pem') };
  writeFileSync(files.certFile, cert);
  writeFileSync(files.keyFile, key);
  return files;
}
