import { describe, expect, it } from 'vitest';
import { VIOLATIONS_FILE_ENV } from '../../src/base/invariant.js';
import { takeViolations } from '../support/violations.js';
import { fetchMetric } from './support/documents.js';
import { startTemporaryServer } from './support/temporaryServer.js';

const METRIC = 'orlop_invariant_violations_total';
const NODE_OPTIONS = `--import ${new URL('./support/violateInvariant.mjs', import.meta.url)}`;

describe('a violation on a worker thread of a node', () => {
  it('reaches the test that started the node', async () => {
    const server = await startTemporaryServer({ environment: { NODE_OPTIONS } });
    server.process.kill('SIGUSR2');
    await expect.poll(takeViolations).toEqual([expect.stringContaining('violated: a rule')]);
  });

  it('is counted and logged in production', async () => {
    const environment = { NODE_OPTIONS, [VIOLATIONS_FILE_ENV]: '' };
    const server = await startTemporaryServer({ environment });
    expect(await fetchMetric(server, METRIC)).toBe(0);
    server.process.kill('SIGUSR2');
    await expect.poll(() => fetchMetric(server, METRIC)).toBe(2);
    await expect.poll(() => server.output().match(/"invariant":"a rule"/g)).toHaveLength(1);
  });
});
