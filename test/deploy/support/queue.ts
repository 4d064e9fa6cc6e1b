/** Checks that a deployment has the durable queue of docs/production.md. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ConnectionOptions } from 'node:tls';
import { expect } from 'vitest';
import { packageFile } from '../../../src/base/packageRoot.js';
import { execute } from '../../support/programs.js';
import { tempDir } from '../../support/tempDir.js';

interface QueueAccess {
  readonly host: string;
  /** The API key of the application's user. */
  readonly password: string;
  readonly tls: ConnectionOptions;
}

/**
 * `master` matches the host to which Sentinel clients are sent, which the certificate must name.
 * `prefix` is a command that enters the network of the nodes.
 */
export async function expectDurableQueue(
  access: QueueAccess,
  master: RegExp,
  prefix: readonly string[] = [],
): Promise<void> {
  const file = join(tempDir(), 'options.json');
  writeFileSync(file, JSON.stringify(access));
  const script = packageFile('test', 'deploy', 'support', 'useQueue.mjs');
  const output = await execute('env', ...prefix, process.execPath, script, file);
  expect(JSON.parse(output)).toEqual({
    refusal: 'NOAUTH',
    job: 'job',
    policy: 'noeviction',
    master: expect.stringMatching(master),
  });
}
