/** What is said of metrics: each one that a node has is on its page, and the page has no other. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { startServer } from './support/server.js';

const PAGE = readFileSync(packageFile('docs', 'http.md'), 'utf8');

const folder = mkdtempSync(join(tmpdir(), 'orlop-metrics-'));
afterAll(() => rmSync(folder, { recursive: true }));

describe('the metrics of a node with everything', () => {
  it('are those that docs/http.md explains', async () => {
    const server = await startServer({
      flags: [
        '--memory',
        '32mb',
        '--max-value',
        '1mb',
        '--data-dir',
        folder,
        '--tier',
        'ssd:512mb',
      ],
    });
    const response = await fetch(`${server.httpUrl}/metrics?scope=cluster`);
    const text = await response.text();
    await server.stop();
    const told = [...text.matchAll(/^# HELP (\S+)/gm)].map(([, name]) => name);
    const explained = [...PAGE.matchAll(/^\| (`(?:orlop|process)_.*?) \|/gm)].flatMap(([, cell]) =>
      [...(cell ?? '').matchAll(/`(\w+)`/g)].map(([, name]) => name),
    );
    expect(explained.sort()).toEqual(told.sort());
  });
});
