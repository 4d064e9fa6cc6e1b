/**
 * A fixture is an archive of what one release's own build has stored:
 *
 *   node/                 a node with the disk tier, stopped with SIGTERM
 *   standalone/           an encrypted node without gossip, compacted and then killed
 *   a/ b/ c/              a killed cluster. c had failed earlier, so the others have hints for it
 *   plain.orlop           a backup of `node`
 *   encrypted.orlop       a backup of `standalone`
 *   data.key              the key of `standalone` and of its backup
 *   users.yaml            the users of `standalone`
 *   expected.json         what that release served from each (`Expected`)
 */
import { join } from 'node:path';
import { keyOf } from '../../support/security.js';
import type { Contents } from './contents.js';

export interface Expected {
  /** Whether the release had databases, and so a durable one. */
  readonly hasQuotas: boolean;
  readonly node: Contents;
  readonly standalone: Contents;
  readonly cluster: Contents;
  readonly 'plain.orlop': Contents;
  readonly 'encrypted.orlop': Contents;
}

export const TOKEN = keyOf('ada');
export const MEMBERS = ['a', 'b', 'c'] as const;

/** The flags that a node of a fixture has both when it is written and when it is opened. */
export function flagsOf(folder: string, name: string, hasQuotas: boolean): string[] {
  return [
    ...['--data-dir', join(folder, name), '--name', name, '--cluster', 'fixture'],
    ...['--resp-port', '0', '--strong-shards', '2', '--data-file-size', '1mb'],
    ...['--memory', process.env.FIXTURE_MEMORY ?? '64mb'],
    ...(hasQuotas ? ['--quota', `1=${process.env.FIXTURE_QUOTA ?? '16mb'}:noeviction`] : []),
    ...(name === 'node' ? ['--tier', 'ssd:1gb', '--policy', 'tinylfu'] : []),
    // With users and no cluster key, a node does not gossip.
    ...(name === 'standalone' ? ['--users-file', join(folder, 'users.yaml')] : []),
  ];
}
