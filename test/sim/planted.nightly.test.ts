/** Checks that the simulator detects every planted bug. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { describe, expect, it } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { bySet } from '../support/sets.js';
import { PLANTED } from './planted.js';

const MAIN = packageFile('dist', 'test', 'sim', 'main.js');
const MIB = 1024 * 1024;
const WITHIN = 300;
/** One of the first few seeds finds each of these. */
const FOUND_EARLY = [
  'no-rejoin',
  'lease-too-long',
  'takeover-from-too-few',
  'bootstrap-beside-cluster',
  'unconfirmed-cluster-serves',
  'migration-committed-early',
  'acknowledged-early',
  'acknowledged-on-behind',
  'renewal-not-compacted',
  'nothing-forgotten',
  'nearest-owner-by-default',
  'unanswered-write-repeated',
  'backlog-dropped',
  'dot-by-node-name',
  'stale-reads',
  'relayed-write-resent',
  'master-without-handover',
  'recent-writes-ignored',
  'dead-master-resumes',
  'accepted-before-sync',
];
const NAMES = bySet({ ci: FOUND_EARLY, nightly: Object.keys(PLANTED) });

describe('a planted bug', () => {
  it.each(NAMES)(`%s is found within ${WITHIN} seeds`, async (name) => {
    const args = [MAIN, '--planted', name, '--seeds', `${WITHIN}`, '--once', '--json'];
    const run = promisify(execFile)(process.execPath, args, { maxBuffer: 64 * MIB });
    // A bug that cannot be planted also exits with 1, but reports no problem.
    const stdout = expect.stringContaining('"problems":["');
    const hint = `npm run sim -- --planted ${name} --seeds ${WITHIN} --once`;
    await expect(run, hint).rejects.toMatchObject({ code: 1, stdout });
  });
});
