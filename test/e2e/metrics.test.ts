/** Checks that docs/reference/metrics.md documents exactly the metrics that a node exports. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { tempDir } from '../support/tempDir.js';
import { fetchTls, makeCertificate, writeCertificate } from './support/certificates.js';
import { startServer } from './support/server.js';

const DOCS = readFileSync(packageFile('docs', 'reference', 'metrics.md'), 'utf8');

const folder = tempDir();

describe('the metrics of a node with all features enabled', () => {
  it('match those documented in docs/reference/metrics.md', async () => {
    const certificate = await makeCertificate();
    const tls = { ca: certificate.cert };
    const server = await startServer({
      tls,
      flags: [
        ...['--memory', '32mb', '--max-value', '1mb'],
        ...['--data-dir', join(folder, 'data'), '--tier', 'ssd:512mb'],
        ...['--cluster-key', 'ab'.repeat(32), '--remote', 'west=ws://127.0.0.1:1'],
        ...['--backup-target', folder],
        ...writeCertificate(folder, 'node', certificate),
      ],
    });
    const url = `${server.httpUrl}/metrics?scope=cluster`;
    const { body: text } = await fetchTls(url, tls);
    await server.stop();
    const exported = [...text.matchAll(/^# HELP (\S+)/gm)].map(([, name]) => name);
    const documented = [...DOCS.matchAll(/^\| (`(?:orlop|process)_.*?) \|/gm)].flatMap(([, cell]) =>
      [...(cell ?? '').matchAll(/`(\w+)`/g)].map(([, name]) => name),
    );
    expect(documented.sort()).toEqual(exported.sort());
    expect(text).not.toMatch(/^orlop_backup_last_\w+\S* 0$/m);
  });
});
