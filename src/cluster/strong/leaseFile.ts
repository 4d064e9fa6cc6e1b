/**
 * Where a node without a data directory notes its leases (`leaseLedger.ts`): one file for each
 * port, in the user's state directory. It need only outlast the process, so it is never synced.
 */
import { appendFileSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { isAbsolute, join } from 'node:path';
import { codeOf } from '../../base/errors.js';
import type { LeaseFiles } from './leaseLedger.js';

/** Follows the XDG Base Directory Specification. Throws if the user has no home. */
function stateFolder(): string {
  const { XDG_STATE_HOME: folder = '' } = process.env;
  return join(isAbsolute(folder) ? folder : join(homedir(), '.local', 'state'), 'orlop');
}

export function systemLeaseFiles(ownPort: number, folderOf = stateFolder): LeaseFiles {
  const pathOf = (port: number): string => join(folderOf(), `leases-${port}`);
  const append = (text: string): void => appendFileSync(pathOf(ownPort), text);
  return {
    ownPort,
    read(port) {
      try {
        return readFileSync(pathOf(port), 'latin1');
      } catch (error) {
        if (codeOf(error) === 'ENOENT') return '';
        throw error;
      }
    },
    append,
    replace(text) {
      const path = pathOf(ownPort);
      mkdirSync(folderOf(), { recursive: true, mode: 0o700 });
      writeFileSync(`${path}.new`, text);
      renameSync(`${path}.new`, path);
    },
  };
}
