/**
 * Where a node without a data directory notes its leases (`leaseLedger.ts`): one file for each
 * port, in `state-dir`. It need only outlast the process, so it is never synced.
 */
import { closeSync, mkdirSync, openSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { microtasks } from '../base/coalesce.js';
import { codeOf } from '../base/errors.js';
import type { LeaseFiles } from './leaseLedger.js';

export function systemLeaseFiles(ownPort: number, folderOf: () => string): LeaseFiles {
  const pathOf = (port: number): string => join(folderOf(), `leases-${port}`);
  /** The grants of one batch share a descriptor. The next batch notices if the file has gone. */
  let descriptor: number | undefined;
  const closeFile = (): void => {
    try {
      if (descriptor !== undefined) closeSync(descriptor);
    } catch {
      // The descriptor is freed in any case, and a failing disk also fails the next append.
    }
    descriptor = undefined;
  };
  const append = (text: string): void => {
    if (descriptor === undefined) microtasks.soon(closeFile);
    descriptor ??= openSync(pathOf(ownPort), 'a');
    writeFileSync(descriptor, text);
  };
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
      closeFile();
      const path = pathOf(ownPort);
      mkdirSync(folderOf(), { recursive: true, mode: 0o700 });
      writeFileSync(`${path}.new`, text);
      renameSync(`${path}.new`, path);
    },
  };
}
